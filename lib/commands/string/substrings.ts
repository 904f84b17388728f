/** Substring commands: APPEND, STRLEN, GETRANGE, SETRANGE and LCS. */

import { emptyBytes, pooledCopy } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { andThen } from '../../base/maybe-promise.ts';
import type { StringView } from '../../model/strings/segments.ts';
import { MapReply, type Reply } from '../../redis/resp/reply.ts';
import type { Command, Handler } from '../core/command.ts';
import { isCollection, lookUpWhole } from '../keyspace/access.ts';
import { readEach } from '../keyspace/fan-out.ts';
import { firstArgumentKey, firstTwoArgumentKeys } from '../metadata/command-metadata.ts';
import {
  argument,
  firstTwoKeys,
  OptionReader,
  parseClampedInteger,
} from '../protocol/arguments.ts';
import { isolatedRead } from '../transactions/multi-key.ts';
import { lcsTableBytes, longestCommonSubsequence } from './lcs.ts';
import { singleUpdateEdit } from './string-edits.ts';
import { editString, type RangeRead, rangeReader } from './string-ranges.ts';

const append: Handler = (call, args) =>
  editString(call, argument(args, 1), { kind: 'append', bytes: argument(args, 2) });

const setrange: Handler = (call, args) => {
  const offset = parseClampedInteger(argument(args, 2));
  if (offset < 0) throw new RedisError('ERR offset is out of range');
  return editString(call, argument(args, 1), {
    kind: 'set-range',
    offset,
    bytes: argument(args, 3),
  });
};

const lengthOf: RangeRead = (value) => value?.length ?? 0;
const strlen = rangeReader(() => lengthOf);

/** GETRANGE and SUBSTR. Both indexes are inclusive, and negative indexes count from the end. */
const getrange = rangeReader((_, args) => {
  const first = parseClampedInteger(argument(args, 2));
  const last = parseClampedInteger(argument(args, 3));
  return (value) => (value === undefined ? emptyBytes : pooledCopy(slice(value, first, last)));
});

function slice(value: StringView, first: number, last: number): Buffer {
  if (first < 0 && last < 0 && first > last) return emptyBytes;
  const { length } = value;
  const start = Math.max(first < 0 ? length + first : first, 0);
  const end = Math.min(Math.max(last < 0 ? length + last : last, 0) + 1, length);
  return start < end ? value.read(start, end) : emptyBytes;
}

interface LcsOptions {
  readonly lengthOnly: boolean;
  readonly indexes: boolean;
  readonly minMatchLength: number;
  readonly withLengths: boolean;
}

const lcs: Handler = (call, args) => {
  const options = parseLcsOptions(args);
  const maxTableBytes = call.deps.settings.number('proto-max-bulk-len');
  return andThen(
    readEach(call, args.slice(1, 3), (key) => lookUpWhole(call, key)),
    ([a, b]) => {
      if (isCollection(a) || isCollection(b)) {
        throw new RedisError('ERR The specified keys must contain string values');
      }
      return lcsReply(a?.bytes ?? emptyBytes, b?.bytes ?? emptyBytes, options, maxTableBytes);
    },
  );
};

function parseLcsOptions(args: readonly Buffer[]): LcsOptions {
  const options = new OptionReader(args, 3);
  let lengthOnly = false;
  let indexes = false;
  let minMatchLength = 0;
  let withLengths = false;
  while (!options.done) {
    if (options.take('len')) lengthOnly = true;
    else if (options.take('idx')) indexes = true;
    else if (options.take('minmatchlen')) minMatchLength = parseClampedInteger(options.value());
    else if (options.take('withmatchlen')) withLengths = true;
    else options.reject();
  }
  if (lengthOnly && indexes) {
    options.reject('ERR If you want both the length and indexes, please just use IDX.');
  }
  return { lengthOnly, indexes, minMatchLength, withLengths };
}

function lcsReply(a: Buffer, b: Buffer, options: LcsOptions, maxTableBytes: number): Reply {
  if (lcsTableBytes(a, b) > maxTableBytes) {
    throw new RedisError(
      'ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len',
    );
  }
  const { bytes, ranges } = longestCommonSubsequence(a, b);
  if (options.lengthOnly) return bytes.length;
  if (!options.indexes) return bytes;
  const matches = ranges
    .filter(({ length }) => length >= options.minMatchLength)
    .map(({ aFirst, aLast, bFirst, bLast, length }) => {
      const positions = [
        [aFirst, aLast],
        [bFirst, bLast],
      ];
      return options.withLengths ? [...positions, length] : positions;
    });
  return new MapReply([
    ['matches', matches],
    ['len', bytes.length],
  ]);
}

const onKey = { group: 'string', keys: firstArgumentKey, overlaps: true } as const;

export const substringCommands: readonly Command[] = [
  {
    ...onKey,
    name: 'append',
    arity: 3,
    flags: ['write', 'denyoom', 'fast'],
    since: '2.0.0',
    summary: 'Append a value to a key',
    syntax: 'key value',
    ...singleUpdateEdit(append),
  },
  {
    ...onKey,
    name: 'strlen',
    arity: 2,
    flags: ['readonly', 'fast'],
    since: '2.2.0',
    summary: 'Get the length of the value stored in a key',
    syntax: 'key',
    handler: strlen,
  },
  {
    ...onKey,
    name: 'getrange',
    arity: 4,
    flags: ['readonly'],
    since: '2.4.0',
    summary: 'Get a substring of the string stored at a key',
    syntax: 'key start end',
    handler: getrange,
  },
  {
    ...onKey,
    name: 'substr',
    arity: 4,
    flags: ['readonly'],
    since: '1.0.0',
    summary: 'Get a substring of the string stored at a key',
    syntax: 'key start end',
    handler: getrange,
  },
  {
    ...onKey,
    name: 'setrange',
    arity: 4,
    flags: ['write', 'denyoom'],
    since: '2.2.0',
    summary: 'Overwrite part of a string at key starting at the specified offset',
    syntax: 'key offset value',
    ...singleUpdateEdit(setrange),
  },
  {
    ...onKey,
    name: 'lcs',
    arity: -3,
    flags: ['readonly'],
    keys: firstTwoArgumentKeys,
    since: '7.0.0',
    summary: 'Find longest common substring',
    syntax: 'key1 key2 [LEN] [IDX] [MINMATCHLEN min-match-len] [WITHMATCHLEN]',
    handler: isolatedRead(lcs, firstTwoKeys),
  },
];
