/**
 * A stream entry ID consists of a millisecond time and a sequence number, both unsigned 64-bit. In
 * memory it is a 16-byte binary string (`mapKey`), so IDs can be compared with `<` and used in
 * element names directly.
 */

import { fromMapKey, mapKey } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';

export type StreamId = string;

const maxU64 = 2n ** 64n - 1n;
const idBytes = 16;

export const minStreamId: StreamId = '\0'.repeat(idBytes);
export const maxStreamId: StreamId = '\xff'.repeat(idBytes);

const invalidId = 'ERR Invalid stream ID specified as stream command argument';

export interface IdParts {
  readonly ms: bigint;
  readonly sequence: bigint;
}

export function createStreamId(ms: bigint, sequence: bigint): StreamId {
  const bytes = Buffer.allocUnsafe(idBytes);
  bytes.writeBigUInt64BE(ms, 0);
  bytes.writeBigUInt64BE(sequence, 8);
  return mapKey(bytes);
}

export function splitStreamId(id: StreamId): IdParts {
  const bytes = fromMapKey(id);
  return { ms: bytes.readBigUInt64BE(0), sequence: bytes.readBigUInt64BE(8) };
}

/** Formats an ID for clients: `1526919030474-55`. */
export function formatStreamId(id: StreamId): string {
  const { ms, sequence } = splitStreamId(id);
  return `${ms}-${sequence}`;
}

export function higherStreamId(a: StreamId, b: StreamId): StreamId {
  return a > b ? a : b;
}

/** Returns undefined if `id` is the highest possible ID. */
export function nextStreamId(id: StreamId): StreamId | undefined {
  const { ms, sequence } = splitStreamId(id);
  if (sequence < maxU64) return createStreamId(ms, sequence + 1n);
  return ms < maxU64 ? createStreamId(ms + 1n, 0n) : undefined;
}

/** Returns undefined if `id` is 0-0. */
export function previousStreamId(id: StreamId): StreamId | undefined {
  const { ms, sequence } = splitStreamId(id);
  if (sequence > 0n) return createStreamId(ms, sequence - 1n);
  return ms > 0n ? createStreamId(ms - 1n, maxU64) : undefined;
}

/**
 * Redis parses the parts of an ID with strtoull, which allows leading whitespace and a plus sign.
 */
const number = /^[\t-\r ]*\+?(\d+)$/;

function parseU64(text: string): bigint | undefined {
  const [, digits] = number.exec(text) ?? [];
  const value = digits === undefined ? undefined : BigInt(digits);
  return value !== undefined && value <= maxU64 ? value : undefined;
}

const maxIdText = 127;

/**
 * Parses `ms-sequence`, or a bare `ms` with `sequence` as the default. Returns undefined if the ID
 * is invalid.
 */
export function tryParseStreamId(argument: Buffer, sequence = 0n): StreamId | undefined {
  if (argument.length > maxIdText) return undefined;
  const text = argument.toString('latin1');
  const dash = text.indexOf('-');
  const ms = parseU64(dash < 0 ? text : text.slice(0, dash));
  const last = dash < 0 ? sequence : parseU64(text.slice(dash + 1));
  return ms === undefined || last === undefined ? undefined : createStreamId(ms, last);
}

export function parseStreamId(argument: Buffer, sequence?: bigint): StreamId {
  const id = tryParseStreamId(argument, sequence);
  if (id === undefined) throw new RedisError(invalidId);
  return id;
}

/** An inclusive range of stream IDs. */
export interface StreamIdRange {
  readonly from: StreamId;
  readonly to: StreamId;
}

/** Parses a range bound: `-`, `+`, an ID, or `(id` for an exclusive bound. */
export function parseStartId(argument: Buffer): StreamId {
  return parseBound(argument, 0n, nextStreamId, 'ERR invalid start ID for the interval');
}

export function parseEndId(argument: Buffer): StreamId {
  return parseBound(argument, maxU64, previousStreamId, 'ERR invalid end ID for the interval');
}

function parseBound(
  argument: Buffer,
  sequence: bigint,
  stepInward: (id: StreamId) => StreamId | undefined,
  errorText: string,
): StreamId {
  const text = argument.toString('latin1');
  if (text === '-') return minStreamId;
  if (text === '+') return maxStreamId;
  if (argument.length < 2 || !text.startsWith('(')) return parseStreamId(argument, sequence);
  const id = stepInward(parseStreamId(argument.subarray(1), sequence));
  if (id === undefined) throw new RedisError(errorText);
  return id;
}
