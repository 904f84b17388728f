/** Models of the string commands: SET variants, counters, substrings and multi-key commands. */
import {
  type CommandTable,
  deadlineIn,
  type Expected,
  errors,
  everyKey,
  has,
  isText,
  onKey,
  onText,
  type TextEntry,
} from './command-model.ts';
import type { Entry, Turn } from './keyspace.ts';

const integer = /^(0|-?[1-9]\d{0,18})$/;
const float = /^-?\d+(\.\d+)?$/;
const max = 2n ** 63n - 1n;

function set(
  turn: Turn,
  key: string,
  entry: Entry | undefined,
  [value = '', ...options]: readonly string[],
): Expected {
  const before = isText(entry) ? (entry?.value ?? null) : errors.wrongType;
  if (has(options, 'get') && !isText(entry)) return before;
  const isRefused =
    (has(options, 'nx') && entry !== undefined) || (has(options, 'xx') && entry === undefined);
  const deadline = has(options, 'keepttl') ? entry?.deadline : deadlineIn(turn, options);
  if (!isRefused) turn.put(key, value, deadline);
  if (has(options, 'get')) return before;
  return isRefused ? null : 'OK';
}

function isTooLarge(value: bigint): boolean {
  return value > max || value < -max - 1n;
}

function increment(turn: Turn, key: string, entry: TextEntry | undefined, by: bigint): Expected {
  const before = entry?.value ?? '0';
  if (!integer.test(before) || isTooLarge(BigInt(before))) return errors.integer;
  const sum = BigInt(before) + by;
  if (isTooLarge(sum)) return errors.overflow;
  turn.put(key, String(sum), entry?.deadline);
  return Number(sum);
}

/** Exact only for small multiples of 0.5, which is all that the request generator uses. */
function incrementFloat(
  turn: Turn,
  key: string,
  entry: TextEntry | undefined,
  by: string,
): Expected {
  const before = entry?.value ?? '0';
  if (!float.test(before)) return errors.float;
  const sum = String(Number(before) + Number(by));
  turn.put(key, sum, entry?.deadline);
  return sum;
}

function append(turn: Turn, key: string, entry: TextEntry | undefined, tail: string): Expected {
  const value = (entry?.value ?? '') + tail;
  turn.put(key, value, entry?.deadline);
  return value.length;
}

function setRange(
  turn: Turn,
  key: string,
  entry: TextEntry | undefined,
  [start, part = '']: readonly string[],
): Expected {
  const offset = Number(start);
  const before = entry?.value ?? '';
  if (offset < 0) return errors.offset;
  if (part === '') return before.length;
  const value =
    before.slice(0, offset).padEnd(offset, '\0') + part + before.slice(offset + part.length);
  turn.put(key, value, entry?.deadline);
  return value.length;
}

function getRange(entry: TextEntry | undefined, [start, end]: readonly string[]): Expected {
  const value = entry?.value ?? '';
  const place = (text: string | undefined): number => {
    const at = Number(text);
    return Math.max(0, at < 0 ? value.length + at : at);
  };
  return value.slice(place(start), place(end) + 1);
}

function pairsOf(args: readonly string[]): readonly (readonly [key: string, value: string])[] {
  return args.flatMap((key, at) => (at % 2 === 0 ? [[key, args[at + 1] ?? ''] as const] : []));
}

const keysOfPairs = (args: readonly string[]): readonly string[] => pairsOf(args).map(([k]) => k);

export const stringCommands: CommandTable = {
  get: onText((_turn, _key, entry) => entry?.value ?? null),
  set: onKey(set),
  setnx: onKey((turn, key, entry, [value = '']) =>
    set(turn, key, entry, [value, 'nx']) === 'OK' ? 1 : 0,
  ),
  setex: onKey((turn, key, entry, [seconds = '', value = '']) =>
    set(turn, key, entry, [value, 'ex', seconds]),
  ),
  psetex: onKey((turn, key, entry, [ms = '', value = '']) =>
    set(turn, key, entry, [value, 'px', ms]),
  ),
  getset: onKey((turn, key, entry, [value = '']) => set(turn, key, entry, [value, 'get'])),
  getdel: onText((turn, key, entry) => {
    turn.remove(key);
    return entry?.value ?? null;
  }),
  getex: onText((turn, key, entry, options) => {
    if (entry === undefined) return null;
    const deadline = deadlineIn(turn, options);
    const isPersisted = has(options, 'persist') && entry.deadline !== undefined;
    if (deadline !== undefined || isPersisted) turn.put(key, entry.value, deadline);
    return entry.value;
  }),
  incr: onText((turn, key, entry) => increment(turn, key, entry, 1n)),
  decr: onText((turn, key, entry) => increment(turn, key, entry, -1n)),
  incrby: onText((turn, key, entry, [by = '']) => increment(turn, key, entry, BigInt(by))),
  decrby: onText((turn, key, entry, [by = '']) => increment(turn, key, entry, -BigInt(by))),
  incrbyfloat: onText((turn, key, entry, [by = '']) => incrementFloat(turn, key, entry, by)),
  append: onText((turn, key, entry, [tail = '']) => append(turn, key, entry, tail)),
  strlen: onText((_turn, _key, entry) => entry?.value.length ?? 0),
  setrange: onText(setRange),
  getrange: onText((_turn, _key, entry, args) => getRange(entry, args)),
  mget: {
    keys: everyKey,
    run: (turn, keys) =>
      keys.map((key) => {
        const entry = turn.find(key);
        return isText(entry) ? (entry?.value ?? null) : null;
      }),
    split: (keys) => keys.map((key) => ['get', key]),
  },
  mset: {
    keys: keysOfPairs,
    run: (turn, args) => {
      for (const [key, value] of pairsOf(args)) turn.put(key, value);
      return 'OK';
    },
    split: (args) => pairsOf(args).map(([key, value]) => ['set', key, value]),
  },
  msetnx: {
    keys: keysOfPairs,
    run: (turn, args) => {
      const pairs = pairsOf(args);
      if (pairs.some(([key]) => turn.find(key) !== undefined)) return 0;
      for (const [key, value] of pairs) turn.put(key, value);
      return 1;
    },
  },
};
