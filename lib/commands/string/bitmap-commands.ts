/**
 * Bitmap commands. Bit 0 is the most significant bit of byte 0, and a missing key reads as all
 * zeros.
 */

import { RedisError, syntaxError } from '../../base/errors.ts';
import { mapResult } from '../../base/maybe-promise.ts';
import { viewOfBytes } from '../../model/strings/segments.ts';
import type { Command, Handler } from '../core/command.ts';
import { updateKey } from '../keyspace/access.ts';
import { firstArgumentKey } from '../metadata/command-metadata.ts';
import {
  argument,
  isKeyword,
  parseClampedInteger,
  parseIntegerInRange,
} from '../protocol/arguments.ts';
import { bitFieldCommands, setBitInTransaction } from './bit-field-commands.ts';
import { parseBitOffset } from './bit-offsets.ts';
import { bitAt, countBits, findBit } from './bit-ranges.ts';
import { bitopCommands } from './bitop.ts';
import { singleUpdateEdit } from './string-edits.ts';
import { rangeReader } from './string-ranges.ts';

const invalidBitError = 'ERR bit is not an integer or out of range';

const setbit: Handler = (call, args) => {
  const offset = parseBitOffset(call, argument(args, 2));
  const bit = parseIntegerInRange(argument(args, 3), 0, 1, invalidBitError) === 1 ? 1 : 0;
  if (call.txn !== undefined) return setBitInTransaction(call, argument(args, 1), offset, bit);
  const change = { kind: 'set-bit', offset, bit } as const;
  return mapResult(updateKey(call, argument(args, 1), change), ({ before }) =>
    before === undefined ? 0 : bitAt(viewOfBytes(before.bytes), offset),
  );
};

const getbit = rangeReader((call, args) => {
  const offset = parseBitOffset(call, argument(args, 2));
  return (value) => (value === undefined ? 0 : bitAt(value, offset));
});

/** The arguments `start end [BYTE | BIT]`. Negative indexes count from the end. */
interface Range {
  readonly first: number;
  /** Undefined means the end of the string. */
  readonly last: number | undefined;
  readonly inBits: boolean;
}

function parseIndex(argument: Buffer | undefined): number | undefined {
  return argument === undefined ? undefined : parseClampedInteger(argument);
}

function isInBits(unit: Buffer | undefined): boolean {
  if (unit === undefined || isKeyword(unit, 'byte')) return false;
  if (isKeyword(unit, 'bit')) return true;
  throw new RedisError(syntaxError);
}

/** Resolves a range to its first and last bit offset. The range is empty if last < first. */
function resolveRange(range: Range, length: number): readonly [first: number, last: number] {
  const unitBits = range.inBits ? 1 : 8;
  const total = (length * 8) / unitBits;
  const resolveIndex = (index: number): number => Math.max(index < 0 ? total + index : index, 0);
  const last = Math.min(resolveIndex(range.last ?? -1), total - 1);
  return [resolveIndex(range.first) * unitBits, (last + 1) * unitBits - 1];
}

const bitcount = rangeReader((_, args) => {
  if (args.length === 3 || args.length > 5) throw new RedisError(syntaxError);
  const [first = 0, last] = args.slice(2, 4).map(parseIndex);
  const range = { first, last, inBits: isInBits(args[4]) };
  // Compare negative indexes before clamping, which could map both to the start of the string.
  const empty = first < 0 && last !== undefined && last < 0 && first > last;
  return (value) =>
    value === undefined || empty ? 0 : countBits(value, ...resolveRange(range, value.length));
});

const bitpos = rangeReader((_, args) => {
  const bit = parseClampedInteger(argument(args, 2));
  if (bit !== 0 && bit !== 1) throw new RedisError('ERR The bit argument must be 1 or 0.');
  if (args.length > 6) throw new RedisError(syntaxError);
  // Redis validates BYTE or BIT before the end index.
  const first = parseIndex(args[3]) ?? 0;
  const inBits = isInBits(args[5]);
  const range = { first, last: parseIndex(args[4]), inBits };
  return (value) => {
    if (value === undefined) return bit === 0 ? 0 : -1;
    const [first, last] = resolveRange(range, value.length);
    if (first > last) return -1;
    const found = findBit(value, bit, first, last);
    // Without an explicit end, the string is treated as padded with zeros.
    const padded = found < 0 && bit === 0 && range.last === undefined;
    return padded ? value.length * 8 : found;
  };
});

const onKey = { group: 'bitmap', keys: firstArgumentKey, overlaps: true } as const;

export const bitmapCommands: readonly Command[] = [
  {
    ...onKey,
    name: 'setbit',
    arity: 4,
    flags: ['write', 'denyoom'],
    since: '2.2.0',
    summary: 'Sets or clears the bit at offset in the string value stored at key',
    syntax: 'key offset value',
    ...singleUpdateEdit(setbit),
  },
  {
    ...onKey,
    name: 'getbit',
    arity: 3,
    flags: ['readonly', 'fast'],
    since: '2.2.0',
    summary: 'Returns the bit value at offset in the string value stored at key',
    syntax: 'key offset',
    handler: getbit,
  },
  {
    ...onKey,
    name: 'bitcount',
    arity: -2,
    flags: ['readonly'],
    since: '2.6.0',
    summary: 'Count set bits in a string',
    syntax: 'key [start end [BYTE | BIT]]',
    handler: bitcount,
  },
  {
    ...onKey,
    name: 'bitpos',
    arity: -3,
    flags: ['readonly'],
    since: '2.8.7',
    summary: 'Find first bit set or clear in a string',
    syntax: 'key bit [start [end [BYTE | BIT]]]',
    handler: bitpos,
  },
  ...bitFieldCommands,
  ...bitopCommands,
];
