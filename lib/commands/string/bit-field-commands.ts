/** BITFIELD and BITFIELD_RO, which access several integers within a string atomically. */

import { maxValueOf } from '../../base/arrays.ts';
import { emptyBytes, pooledCopy } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { numberIfExact, parseInt64 } from '../../model/strings/integers.ts';
import type { StringView } from '../../model/strings/segments.ts';
import type { Reply } from '../../redis/resp/reply.ts';
import type { Command, CommandContext, Handler } from '../core/command.ts';
import { firstArgumentKey } from '../metadata/command-metadata.ts';
import type { KeyEvent } from '../notifications/notifier.ts';
import {
  argument,
  OptionReader,
  parseInt64Argument,
  parseIntegerInRange,
} from '../protocol/arguments.ts';
import {
  applyOverflowMode,
  type BitFieldType,
  type OverflowMode,
  readBitField,
  writeBitField,
} from './bit-fields.ts';
import { invalidBitOffsetError, parseBitOffset } from './bit-offsets.ts';
import { stringEdit } from './string-edits.ts';
import {
  editString,
  type RangeRead,
  rangeReader,
  readRanges,
  viewForEdit,
} from './string-ranges.ts';

const invalidTypeError =
  'ERR Invalid bitfield type. Use something like i16 u8. ' +
  'Note that u64 is not supported but i64 is.';
const setbitEvent: KeyEvent = { letter: '$', name: 'setbit' };
const zeroByte = Buffer.of(0);

interface Operation {
  readonly kind: 'get' | 'set' | 'incrby';
  readonly type: BitFieldType;
  readonly offset: number;
  /** The new value for SET, or the increment for INCRBY. */
  readonly value: bigint;
  readonly overflow: OverflowMode;
}

function parseOperations(call: CommandContext, args: readonly Buffer[]): readonly Operation[] {
  const options = new OptionReader(args, 2);
  const operations: Operation[] = [];
  let overflow: OverflowMode = 'wrap';
  while (!options.done) {
    if (options.take('overflow')) {
      overflow = parseOverflow(options);
      continue;
    }
    const kind = parseKind(options);
    const [typeText, offsetText] = [options.value(), options.value()];
    const valueText = kind === 'get' ? undefined : options.value();
    const type = parseFieldType(typeText);
    const offset = parseFieldOffset(call, offsetText, type);
    const value = valueText === undefined ? 0n : parseInt64Argument(valueText);
    operations.push({ kind, type, offset, value, overflow });
  }
  return operations;
}

function parseKind(options: OptionReader): Operation['kind'] {
  if (options.take('get')) return 'get';
  if (options.take('set')) return 'set';
  return options.take('incrby') ? 'incrby' : options.reject();
}

function parseOverflow(options: OptionReader): OverflowMode {
  if (options.take('wrap')) return 'wrap';
  if (options.take('sat')) return 'sat';
  if (options.take('fail')) return 'fail';
  options.value();
  return options.reject('ERR Invalid OVERFLOW type specified');
}

/** Parses a field type: `i1` to `i64`, or `u1` to `u63`. */
function parseFieldType(text: Buffer): BitFieldType {
  const isSigned = text[0] === 0x69;
  const isKnown = isSigned || text[0] === 0x75;
  const bits = isKnown ? parseInt64(text.subarray(1)) : undefined;
  if (bits === undefined || bits < 1n || bits > (isSigned ? 64n : 63n))
    throw new RedisError(invalidTypeError);
  return { isSigned, bits: Number(bits) };
}

/** Parses an offset in bits. `#n` means n times the field width. */
function parseFieldOffset(call: CommandContext, text: Buffer, { bits }: BitFieldType): number {
  if (text[0] !== 0x23) return parseBitOffset(call, text);
  const count = parseIntegerInRange(text.subarray(1), 0, 2 ** 48, invalidBitOffsetError);
  return parseBitOffset(call, Buffer.from(String(count * bits)));
}

const bitfield: Handler = (call, args) => {
  const operations = parseOperations(call, args);
  const key = argument(args, 1);
  return operations.every(isRead)
    ? readRanges(call, key, fieldReader(operations))
    : updateFields(call, key, operations);
};

function isRead({ kind }: Operation): boolean {
  return kind === 'get';
}

const oneBit: BitFieldType = { isSigned: false, bits: 1 };

/** Runs SETBIT as a one-bit field update, which avoids copying the previous value. */
export function setBitInTransaction(
  call: CommandContext,
  key: Buffer,
  offset: number,
  bit: 0 | 1,
): Reply {
  const set = { kind: 'set', type: oneBit, offset, value: BigInt(bit), overflow: 'wrap' } as const;
  return updateFields(call, key, [set])[0] ?? null;
}

function fieldReader(operations: readonly Operation[]): RangeRead {
  return (value) =>
    operations.map((operation) =>
      numberIfExact(
        readBitField(bytesOfField(value, operation), operation.offset % 8, operation.type),
      ),
    );
}

/** Returns the bytes that hold the field, as far as the string reaches. They may be borrowed. */
function bytesOfField(value: StringView | undefined, { offset, type }: Operation): Buffer {
  const from = Math.floor(offset / 8);
  const to = Math.min(Math.ceil((offset + type.bits) / 8), value?.length ?? 0);
  return value !== undefined && from < to ? value.read(from, to) : emptyBytes;
}

/**
 * Must run inside a transaction, where reads and writes are synchronous. Only the bytes of the
 * fields are written. As in Redis, the string is extended first, even if every write then fails.
 */
function updateFields(
  call: CommandContext,
  key: Buffer,
  operations: readonly Operation[],
): readonly Reply[] {
  let value = viewForEdit(call, key);
  let events: readonly KeyEvent[] = [setbitEvent];
  const write = (offset: number, bytes: Buffer, eventsToEmit: readonly KeyEvent[]): void => {
    void editString(call, key, { kind: 'set-range', offset, bytes }, eventsToEmit);
    value = undefined;
  };
  const length = maxValueOf(operations, ({ kind, offset, type }) =>
    kind === 'get' ? 0 : Math.ceil((offset + type.bits) / 8),
  );
  const grows = length > (value?.length ?? 0);
  if (grows) write(length - 1, zeroByte, []);
  return operations.map((operation): Reply => {
    const { kind, type, offset } = operation;
    value ??= viewForEdit(call, key);
    const bytes = bytesOfField(value, operation);
    const old = readBitField(bytes, offset % 8, type);
    if (kind === 'get') return numberIfExact(old);
    const next = newFieldValue(operation, old);
    if (next === undefined) return null;
    if (grows || next !== old) {
      const part = pooledCopy(bytes);
      writeBitField(part, offset % 8, type.bits, next);
      write(Math.floor(offset / 8), part, events);
      events = [];
    }
    return numberIfExact(kind === 'incrby' ? next : old);
  });
}

/** Returns the field's new value, or undefined if it overflows under OVERFLOW FAIL. */
function newFieldValue(
  { kind, type, value, overflow }: Operation,
  old: bigint,
): bigint | undefined {
  const operand = type.isSigned ? value : BigInt.asUintN(64, value);
  return applyOverflowMode(kind === 'incrby' ? old + value : operand, type, overflow);
}

const bitfieldRo = rangeReader((call, args) => {
  const operations = parseOperations(call, args);
  if (!operations.every(isRead))
    throw new RedisError('ERR BITFIELD_RO only supports the GET subcommand');
  return fieldReader(operations);
});

const onKey = { group: 'bitmap', keys: firstArgumentKey, overlaps: true } as const;

export const bitFieldCommands: readonly Command[] = [
  {
    ...onKey,
    name: 'bitfield',
    arity: -2,
    flags: ['write', 'denyoom'],
    since: '3.2.0',
    summary: 'Read and change integers of any width within a string',
    syntax:
      'key [GET encoding offset | [OVERFLOW <WRAP | SAT | FAIL>] <SET encoding offset value | ' +
      'INCRBY encoding offset increment> [GET encoding offset | [OVERFLOW <WRAP | SAT | FAIL>] ' +
      '<SET encoding offset value | INCRBY encoding offset increment> ...]]',
    ...stringEdit(bitfield),
  },
  {
    ...onKey,
    name: 'bitfield_ro',
    arity: -2,
    flags: ['readonly', 'fast'],
    since: '6.0.0',
    summary: 'Read integers of any width within a string',
    syntax: 'key [GET encoding offset [GET encoding offset ...]]',
    handler: bitfieldRo,
  },
];
