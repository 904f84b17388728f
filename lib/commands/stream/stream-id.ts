/**
 * A stream entry ID consists of a millisecond time and a sequence number, both unsigned 64-bit. In
 * memory it is a 16-byte binary string (`mapKey`), so IDs can be compared with `<` and used in
 * element names directly.
 */
import { fromMapKey, mapKey } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';

export type StreamId = string;

const u64Max = 2n ** 64n - 1n;
const idBytes = 16;

export const lowestId: StreamId = '\0'.repeat(idBytes);
export const highestId: StreamId = '\xff'.repeat(idBytes);

const invalidId = 'ERR Invalid stream ID specified as stream command argument';

interface IdParts {
  readonly ms: bigint;
  readonly sequence: bigint;
}

export function idOf(ms: bigint, sequence: bigint): StreamId {
  const bytes = Buffer.allocUnsafe(idBytes);
  bytes.writeBigUInt64BE(ms, 0);
  bytes.writeBigUInt64BE(sequence, 8);
  return mapKey(bytes);
}

export function partsOf(id: StreamId): IdParts {
  const bytes = fromMapKey(id);
  return { ms: bytes.readBigUInt64BE(0), sequence: bytes.readBigUInt64BE(8) };
}

/** Formats an ID for clients: `1526919030474-55`. */
export function shownId(id: StreamId): string {
  const { ms, sequence } = partsOf(id);
  return `${ms}-${sequence}`;
}

/** Returns undefined if `id` is the highest possible ID. */
export function idAfter(id: StreamId): StreamId | undefined {
  const { ms, sequence } = partsOf(id);
  if (sequence < u64Max) return idOf(ms, sequence + 1n);
  return ms < u64Max ? idOf(ms + 1n, 0n) : undefined;
}

/** Returns undefined if `id` is 0-0. */
export function idBefore(id: StreamId): StreamId | undefined {
  const { ms, sequence } = partsOf(id);
  if (sequence > 0n) return idOf(ms, sequence - 1n);
  return ms > 0n ? idOf(ms - 1n, u64Max) : undefined;
}

/**
 * Redis parses the parts of an ID with strtoull, which allows leading whitespace and a plus sign.
 */
const number = /^[\t-\r ]*\+?(\d+)$/;

function unsigned(text: string): bigint | undefined {
  const [, digits] = number.exec(text) ?? [];
  const value = digits === undefined ? undefined : BigInt(digits);
  return value !== undefined && value <= u64Max ? value : undefined;
}

const idTextMax = 127;

/**
 * Parses `ms-sequence`, or a bare `ms` with `sequence` as the default. Returns undefined if the ID
 * is invalid.
 */
export function parseId(argument: Buffer, sequence = 0n): StreamId | undefined {
  if (argument.length > idTextMax) return undefined;
  const text = argument.toString('latin1');
  const dash = text.indexOf('-');
  const ms = unsigned(dash < 0 ? text : text.slice(0, dash));
  const last = dash < 0 ? sequence : unsigned(text.slice(dash + 1));
  return ms === undefined || last === undefined ? undefined : idOf(ms, last);
}

export function readId(argument: Buffer, sequence?: bigint): StreamId {
  const id = parseId(argument, sequence);
  if (id === undefined) throw new RedisError(invalidId);
  return id;
}

/** An inclusive range of stream IDs. */
export interface IdRange {
  readonly from: StreamId;
  readonly to: StreamId;
}

/** Parses a range bound: `-`, `+`, an ID, or `(id` for an exclusive bound. */
export function readStart(argument: Buffer): StreamId {
  return readBound(argument, 0n, idAfter, 'ERR invalid start ID for the interval');
}

export function readEnd(argument: Buffer): StreamId {
  return readBound(argument, u64Max, idBefore, 'ERR invalid end ID for the interval');
}

function readBound(
  argument: Buffer,
  sequence: bigint,
  inside: (id: StreamId) => StreamId | undefined,
  refusal: string,
): StreamId {
  const text = argument.toString('latin1');
  if (text === '-') return lowestId;
  if (text === '+') return highestId;
  if (argument.length < 2 || !text.startsWith('(')) return readId(argument, sequence);
  const id = inside(readId(argument.subarray(1), sequence));
  if (id === undefined) throw new RedisError(refusal);
  return id;
}
