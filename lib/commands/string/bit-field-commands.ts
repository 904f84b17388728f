/** BITFIELD: several integers within one string are read and changed together. */
import { emptyBytes } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { after } from '../../base/later.ts';
import { highestOf } from '../../base/lists.ts';
import type { Reply } from '../../protocol/reply.ts';
import { ringStringBytesMax } from '../../updates/apply.ts';
import { numberIfExact, parseInt64 } from '../../updates/integers.ts';
import { lookUp, lookUpToWrite, update } from '../access.ts';
import { argument, firstKey, integer64, integerWithin, Options } from '../arguments.ts';
import type { Call, Command, Handler } from '../command.ts';
import { firstArgument } from '../key-positions.ts';
import type { KeyEvent } from '../notifier.ts';
import { onlyAsUnit } from '../together.ts';
import { type FieldType, fitted, type Overflow, readField, writeField } from './bit-fields.ts';
import { bitOffset, noOffset } from './bit-offsets.ts';

const noType =
  'ERR Invalid bitfield type. Use something like i16 u8. ' +
  'Note that u64 is not supported but i64 is.';
const setbitEvent: KeyEvent = { letter: '$', name: 'setbit' };

interface Operation {
  readonly kind: 'get' | 'set' | 'incrby';
  readonly type: FieldType;
  readonly offset: number;
  /** The new value, or what is added. */
  readonly value: bigint;
  readonly overflow: Overflow;
}

function operationsOf(call: Call, args: readonly Buffer[]): readonly Operation[] {
  const options = new Options(args, 2);
  const operations: Operation[] = [];
  let overflow: Overflow = 'wrap';
  while (!options.done) {
    if (options.take('overflow')) {
      overflow = overflowOf(options);
      continue;
    }
    const kind = kindOf(options);
    const [typeText, offsetText] = [options.value(), options.value()];
    const valueText = kind === 'get' ? undefined : options.value();
    const type = typeOf(typeText);
    const offset = fieldOffset(call, offsetText, type);
    const value = valueText === undefined ? 0n : integer64(valueText);
    operations.push({ kind, type, offset, value, overflow });
  }
  return operations;
}

function kindOf(options: Options): Operation['kind'] {
  if (options.take('get')) return 'get';
  if (options.take('set')) return 'set';
  return options.take('incrby') ? 'incrby' : options.refuse();
}

function overflowOf(options: Options): Overflow {
  if (options.take('wrap')) return 'wrap';
  if (options.take('sat')) return 'sat';
  if (options.take('fail')) return 'fail';
  options.value();
  return options.refuse('ERR Invalid OVERFLOW type specified');
}

/** `i1` to `i64`, `u1` to `u63`. */
function typeOf(text: Buffer): FieldType {
  const isSigned = text[0] === 0x69;
  const isKnown = isSigned || text[0] === 0x75;
  const bits = isKnown ? parseInt64(text.subarray(1)) : undefined;
  if (bits === undefined || bits < 1n || bits > (isSigned ? 64n : 63n))
    throw new RedisError(noType);
  return { isSigned, bits: Number(bits) };
}

/** In bits, or `#n`: behind n fields of this type. */
function fieldOffset(call: Call, text: Buffer, { bits }: FieldType): number {
  if (text[0] !== 0x23) return bitOffset(call, text);
  const count = integerWithin(text.subarray(1), 0, 2 ** 48, noOffset);
  return bitOffset(call, Buffer.from(String(count * bits)));
}

const bitfield: Handler = (call, args) => {
  const operations = operationsOf(call, args);
  const key = argument(args, 1);
  const onlyReads = operations.every(({ kind }) => kind === 'get');
  return after(onlyReads ? lookUp(call, key) : lookUpToWrite(call, key), (shown) => {
    const before = shown?.bytes;
    if (onlyReads) {
      return operations.map(({ offset, type }) =>
        numberIfExact(readField(before ?? emptyBytes, offset, type)),
      );
    }
    const { answers, bytes, isChanged } = changed(before, operations, call.ports.severalMembers);
    const grows = bytes.length !== before?.length;
    if (!isChanged && !grows) return answers;
    const change = { kind: 'set', bytes, expireAtMs: 'keep' } as const;
    const events = isChanged ? [setbitEvent] : [];
    return after(update(call, key, change, call.session.db, events), () => answers);
  });
};

/** As Redis does it, a string that is written to grows first, whatever comes of the writes. */
function changed(
  before: Buffer | undefined,
  operations: readonly Operation[],
  severalMembers: boolean,
) {
  const end = highestOf(operations, ({ kind, offset, type }) =>
    kind === 'get' ? 0 : offset + type.bits,
  );
  const length = Math.max(before?.length ?? 0, Math.ceil(end / 8));
  const isTooLong = length > ringStringBytesMax && length !== before?.length;
  if (severalMembers && isTooLong) throw new RedisError(noOffset);
  const bytes = Buffer.alloc(length);
  if (before !== undefined) bytes.set(before);
  const grows = bytes.length !== before?.length;
  let isChanged = false;
  const answers = operations.map(({ kind, type, offset, value, overflow }): Reply => {
    const old = readField(bytes, offset, type);
    if (kind === 'get') return numberIfExact(old);
    const wanted =
      kind === 'incrby' ? old + value : type.isSigned ? value : BigInt.asUintN(64, value);
    const next = fitted(wanted, type, overflow);
    if (next === undefined) return null;
    writeField(bytes, offset, type.bits, next);
    isChanged ||= grows || next !== old;
    return numberIfExact(kind === 'incrby' ? next : old);
  });
  return { answers, bytes, isChanged };
}

const bitfieldRo: Handler = (call, args) => {
  const operations = operationsOf(call, args);
  const isReading = operations.every(({ kind }) => kind === 'get');
  if (!isReading) throw new RedisError('ERR BITFIELD_RO only supports the GET subcommand');
  return after(lookUp(call, argument(args, 1)), (shown) =>
    operations.map(({ offset, type }) =>
      numberIfExact(readField(shown?.bytes ?? emptyBytes, offset, type)),
    ),
  );
};

const onKey = { group: 'bitmap', keys: firstArgument, overlaps: true } as const;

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
    path: 'unit',
    handler: onlyAsUnit(bitfield, firstKey),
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
