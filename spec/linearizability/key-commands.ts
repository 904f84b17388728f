/** Models of the generic key commands: existence, deletion, expiry, renaming and copying. */
import {
  Between,
  type CommandTable,
  deadlineIn,
  type Expected,
  errors,
  everyKey,
  firstTwoKeys,
  has,
  onKey,
} from './command-model.ts';
import type { Decide } from './decisions.ts';
import type { Entry, Span, Turn } from './keyspace.ts';

const secondMs = 1000;

/** True if expiry time `a` is later than `b`. A missing expiry counts as infinitely late. */
function isLater(a: Span, b: Span | undefined, decide: Decide): boolean {
  if (b === undefined || a.toMs < b.fromMs) return false;
  return a.fromMs > b.toMs || decide();
}

function expire(way: string) {
  return onKey((turn, key, entry, [amount = '', ...conditions]) => {
    const deadline = deadlineIn(turn, [way, amount]);
    if (entry === undefined || deadline === undefined) return 0;
    const { deadline: before } = entry;
    const isRefused =
      (has(conditions, 'nx') && before !== undefined) ||
      (has(conditions, 'xx') && before === undefined) ||
      (has(conditions, 'gt') && !isLater(deadline, before, turn.decide)) ||
      (has(conditions, 'lt') && before !== undefined && !isLater(before, deadline, turn.decide));
    if (isRefused) return 0;
    if (Number(amount) <= 0) turn.remove(key);
    else turn.put(key, entry.value, deadline);
    return 1;
  });
}

/** Models TTL and related commands, which return -2 for a missing key and -1 for no expiry. */
function tell(toldOf: (turn: Turn, deadline: Span) => Span, unitMs: number) {
  return onKey((turn, _key, entry) => {
    if (entry === undefined) return -2;
    if (entry.deadline === undefined) return -1;
    const { fromMs, toMs } = toldOf(turn, entry.deadline);
    const told = (ms: number): number => Math.max(0, ms / unitMs);
    // The server may round in either direction.
    return new Between({ fromMs: told(fromMs - unitMs), toMs: told(toMs + unitMs) });
  });
}

/** Models RENAME, RENAMENX and COPY. Returns the reason for failure, or undefined on success. */
function transfer(
  turn: Turn,
  [source = '', target = '']: readonly string[],
  { isMove, isGentle }: { readonly isMove: boolean; readonly isGentle: boolean },
): 'no source' | 'taken' | undefined {
  const entry: Entry | undefined = turn.find(source);
  if (entry === undefined) return 'no source';
  if (isGentle && turn.find(target) !== undefined) return 'taken';
  if (source === target) return undefined;
  if (isMove) turn.remove(source);
  turn.put(target, entry.value, entry.deadline);
  return undefined;
}

function countThere(keys: readonly string[], isThere: (key: string) => boolean): Expected {
  return keys.filter(isThere).length;
}

export const keyCommands: CommandTable = {
  del: { keys: everyKey, run: (turn, keys) => countThere(keys, (key) => turn.remove(key)) },
  unlink: { keys: everyKey, run: (turn, keys) => countThere(keys, (key) => turn.remove(key)) },
  exists: {
    keys: everyKey,
    run: (turn, keys) => countThere(keys, (key) => turn.find(key) !== undefined),
  },
  expire: expire('ex'),
  pexpire: expire('px'),
  expireat: expire('exat'),
  pexpireat: expire('pxat'),
  persist: onKey((turn, key, entry) => {
    if (entry?.deadline === undefined) return 0;
    turn.put(key, entry.value);
    return 1;
  }),
  ttl: tell((turn, deadline) => turn.until(deadline), secondMs),
  pttl: tell((turn, deadline) => turn.until(deadline), 1),
  expiretime: tell((turn, deadline) => turn.onWall(deadline), secondMs),
  pexpiretime: tell((turn, deadline) => turn.onWall(deadline), 1),
  rename: {
    keys: firstTwoKeys,
    run: (turn, args) =>
      transfer(turn, args, { isMove: true, isGentle: false }) === undefined ? 'OK' : errors.noKey,
  },
  renamenx: {
    keys: firstTwoKeys,
    run: (turn, args) => {
      const lack = transfer(turn, args, { isMove: true, isGentle: true });
      if (lack === 'no source') return errors.noKey;
      return lack === 'taken' ? 0 : 1;
    },
  },
  copy: {
    keys: firstTwoKeys,
    run: (turn, [source = '', target = '', ...options]) => {
      const isGentle = !has(options, 'replace');
      const lack = transfer(turn, [source, target], { isMove: false, isGentle });
      return lack === undefined ? 1 : 0;
    },
  },
};
