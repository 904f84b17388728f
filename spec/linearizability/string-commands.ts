/** Models of the string commands: SET variants, counters, substrings and multi-key commands. */
import {
  type CommandTable,
  type ExpectedReply,
  errors,
  everyKey,
  hasOption,
  isStringOrMissing,
  parseExpiryOption,
  type StringEntry,
  singleKeyCommand,
  stringCommand,
} from './command-model.ts';
import type { Entry, KeyspaceView } from './keyspace.ts';

const integer = /^(0|-?[1-9]\d{0,18})$/;
const float = /^-?\d+(\.\d+)?$/;
const max = 2n ** 63n - 1n;

function set(
  view: KeyspaceView,
  key: string,
  entry: Entry | undefined,
  [value = '', ...options]: readonly string[],
): ExpectedReply {
  const before = isStringOrMissing(entry) ? (entry?.value ?? null) : errors.wrongType;
  if (hasOption(options, 'get') && !isStringOrMissing(entry)) return before;
  const isRefused =
    (hasOption(options, 'nx') && entry !== undefined) ||
    (hasOption(options, 'xx') && entry === undefined);
  const deadline = hasOption(options, 'keepttl')
    ? entry?.deadline
    : parseExpiryOption(view, options);
  if (!isRefused) view.put(key, value, deadline);
  if (hasOption(options, 'get')) return before;
  return isRefused ? null : 'OK';
}

function isTooLarge(value: bigint): boolean {
  return value > max || value < -max - 1n;
}

function increment(
  view: KeyspaceView,
  key: string,
  entry: StringEntry | undefined,
  by: bigint,
): ExpectedReply {
  const before = entry?.value ?? '0';
  if (!integer.test(before) || isTooLarge(BigInt(before))) return errors.integer;
  const sum = BigInt(before) + by;
  if (isTooLarge(sum)) return errors.overflow;
  view.put(key, String(sum), entry?.deadline);
  return Number(sum);
}

/** Exact only for small multiples of 0.5, which is all that the request generator uses. */
function incrementFloat(
  view: KeyspaceView,
  key: string,
  entry: StringEntry | undefined,
  by: string,
): ExpectedReply {
  const before = entry?.value ?? '0';
  if (!float.test(before)) return errors.float;
  const sum = String(Number(before) + Number(by));
  view.put(key, sum, entry?.deadline);
  return sum;
}

function append(
  view: KeyspaceView,
  key: string,
  entry: StringEntry | undefined,
  tail: string,
): ExpectedReply {
  const value = (entry?.value ?? '') + tail;
  view.put(key, value, entry?.deadline);
  return value.length;
}

function setRange(
  view: KeyspaceView,
  key: string,
  entry: StringEntry | undefined,
  [start, part = '']: readonly string[],
): ExpectedReply {
  const offset = Number(start);
  const before = entry?.value ?? '';
  if (offset < 0) return errors.offset;
  if (part === '') return before.length;
  const value =
    before.slice(0, offset).padEnd(offset, '\0') + part + before.slice(offset + part.length);
  view.put(key, value, entry?.deadline);
  return value.length;
}

function getRange(entry: StringEntry | undefined, [start, end]: readonly string[]): ExpectedReply {
  const value = entry?.value ?? '';
  const toOffset = (text: string | undefined): number => {
    const at = Number(text);
    return Math.max(0, at < 0 ? value.length + at : at);
  };
  return value.slice(toOffset(start), toOffset(end) + 1);
}

function pairsOf(args: readonly string[]): readonly (readonly [key: string, value: string])[] {
  return args.flatMap((key, at) => (at % 2 === 0 ? [[key, args[at + 1] ?? ''] as const] : []));
}

const keysOfPairs = (args: readonly string[]): readonly string[] => pairsOf(args).map(([k]) => k);

export const stringCommands: CommandTable = {
  get: stringCommand((_view, _key, entry) => entry?.value ?? null),
  set: singleKeyCommand(set),
  setnx: singleKeyCommand((view, key, entry, [value = '']) =>
    set(view, key, entry, [value, 'nx']) === 'OK' ? 1 : 0,
  ),
  setex: singleKeyCommand((view, key, entry, [seconds = '', value = '']) =>
    set(view, key, entry, [value, 'ex', seconds]),
  ),
  psetex: singleKeyCommand((view, key, entry, [ms = '', value = '']) =>
    set(view, key, entry, [value, 'px', ms]),
  ),
  getset: singleKeyCommand((view, key, entry, [value = '']) =>
    set(view, key, entry, [value, 'get']),
  ),
  getdel: stringCommand((view, key, entry) => {
    view.remove(key);
    return entry?.value ?? null;
  }),
  getex: stringCommand((view, key, entry, options) => {
    if (entry === undefined) return null;
    const deadline = parseExpiryOption(view, options);
    const isPersisted = hasOption(options, 'persist') && entry.deadline !== undefined;
    if (deadline !== undefined || isPersisted) view.put(key, entry.value, deadline);
    return entry.value;
  }),
  incr: stringCommand((view, key, entry) => increment(view, key, entry, 1n)),
  decr: stringCommand((view, key, entry) => increment(view, key, entry, -1n)),
  incrby: stringCommand((view, key, entry, [by = '']) => increment(view, key, entry, BigInt(by))),
  decrby: stringCommand((view, key, entry, [by = '']) => increment(view, key, entry, -BigInt(by))),
  incrbyfloat: stringCommand((view, key, entry, [by = '']) => incrementFloat(view, key, entry, by)),
  append: stringCommand((view, key, entry, [tail = '']) => append(view, key, entry, tail)),
  strlen: stringCommand((_view, _key, entry) => entry?.value.length ?? 0),
  setrange: stringCommand(setRange),
  getrange: stringCommand((_view, _key, entry, args) => getRange(entry, args)),
  mget: {
    keys: everyKey,
    run: (view, keys) =>
      keys.map((key) => {
        const entry = view.find(key);
        return isStringOrMissing(entry) ? (entry?.value ?? null) : null;
      }),
    split: (keys) => keys.map((key) => ['get', key]),
  },
  mset: {
    keys: keysOfPairs,
    run: (view, args) => {
      for (const [key, value] of pairsOf(args)) view.put(key, value);
      return 'OK';
    },
    split: (args) => pairsOf(args).map(([key, value]) => ['set', key, value]),
  },
  msetnx: {
    keys: keysOfPairs,
    run: (view, args) => {
      const pairs = pairsOf(args);
      if (pairs.some(([key]) => view.find(key) !== undefined)) return 0;
      for (const [key, value] of pairs) view.put(key, value);
      return 1;
    },
  },
};
