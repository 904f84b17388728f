/** Models of the generic key commands: existence, deletion, expiry, renaming and copying. */
import {
  type CommandTable,
  ExpectedRange,
  type ExpectedReply,
  errors,
  everyKey,
  firstTwoKeys,
  hasOption,
  parseExpiryOption,
  singleKeyCommand,
} from './command-model.ts';
import type { Decide } from './decisions.ts';
import type { Entry, KeyspaceView, TimeInterval } from './keyspace.ts';

const secondMs = 1000;

/** True if expiry time `a` is later than `b`. A missing expiry counts as infinitely late. */
function isLater(a: TimeInterval, b: TimeInterval | undefined, decide: Decide): boolean {
  if (b === undefined || a.toMs < b.fromMs) return false;
  return a.fromMs > b.toMs || decide();
}

function expire(option: string) {
  return singleKeyCommand((view, key, entry, [amount = '', ...conditions]) => {
    const deadline = parseExpiryOption(view, [option, amount]);
    if (entry === undefined || deadline === undefined) return 0;
    const { deadline: before } = entry;
    const isRefused =
      (hasOption(conditions, 'nx') && before !== undefined) ||
      (hasOption(conditions, 'xx') && before === undefined) ||
      (hasOption(conditions, 'gt') && !isLater(deadline, before, view.decide)) ||
      (hasOption(conditions, 'lt') &&
        before !== undefined &&
        !isLater(before, deadline, view.decide));
    if (isRefused) return 0;
    if (Number(amount) <= 0) view.remove(key);
    else view.put(key, entry.value, deadline);
    return 1;
  });
}

/** Models TTL and related commands, which return -2 for a missing key and -1 for no expiry. */
function expiryQuery(
  convert: (view: KeyspaceView, deadline: TimeInterval) => TimeInterval,
  unitMs: number,
) {
  return singleKeyCommand((view, _key, entry) => {
    if (entry === undefined) return -2;
    if (entry.deadline === undefined) return -1;
    const { fromMs, toMs } = convert(view, entry.deadline);
    const toUnits = (ms: number): number => Math.max(0, ms / unitMs);
    // The server may round in either direction.
    return new ExpectedRange({ fromMs: toUnits(fromMs - unitMs), toMs: toUnits(toMs + unitMs) });
  });
}

/** Models RENAME, RENAMENX and COPY. Returns the reason for failure, or undefined on success. */
function transfer(
  view: KeyspaceView,
  [source = '', target = '']: readonly string[],
  { isMove, keepsTarget }: { readonly isMove: boolean; readonly keepsTarget: boolean },
): 'no source' | 'taken' | undefined {
  const entry: Entry | undefined = view.find(source);
  if (entry === undefined) return 'no source';
  if (keepsTarget && view.find(target) !== undefined) return 'taken';
  if (source === target) return undefined;
  if (isMove) view.remove(source);
  view.put(target, entry.value, entry.deadline);
  return undefined;
}

function countMatching(keys: readonly string[], matches: (key: string) => boolean): ExpectedReply {
  return keys.filter(matches).length;
}

export const keyCommands: CommandTable = {
  del: { keys: everyKey, run: (view, keys) => countMatching(keys, (key) => view.remove(key)) },
  unlink: { keys: everyKey, run: (view, keys) => countMatching(keys, (key) => view.remove(key)) },
  exists: {
    keys: everyKey,
    run: (view, keys) => countMatching(keys, (key) => view.find(key) !== undefined),
  },
  expire: expire('ex'),
  pexpire: expire('px'),
  expireat: expire('exat'),
  pexpireat: expire('pxat'),
  persist: singleKeyCommand((view, key, entry) => {
    if (entry?.deadline === undefined) return 0;
    view.put(key, entry.value);
    return 1;
  }),
  ttl: expiryQuery((view, deadline) => view.until(deadline), secondMs),
  pttl: expiryQuery((view, deadline) => view.until(deadline), 1),
  expiretime: expiryQuery((view, deadline) => view.toWallClock(deadline), secondMs),
  pexpiretime: expiryQuery((view, deadline) => view.toWallClock(deadline), 1),
  rename: {
    keys: firstTwoKeys,
    run: (view, args) =>
      transfer(view, args, { isMove: true, keepsTarget: false }) === undefined
        ? 'OK'
        : errors.noKey,
  },
  renamenx: {
    keys: firstTwoKeys,
    run: (view, args) => {
      const failure = transfer(view, args, { isMove: true, keepsTarget: true });
      if (failure === 'no source') return errors.noKey;
      return failure === 'taken' ? 0 : 1;
    },
  },
  copy: {
    keys: firstTwoKeys,
    run: (view, [source = '', target = '', ...options]) => {
      const keepsTarget = !hasOption(options, 'replace');
      const failure = transfer(view, [source, target], { isMove: false, keepsTarget });
      return failure === undefined ? 1 : 0;
    },
  },
};
