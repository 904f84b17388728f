/**
 * Commands that wait until a key has something for them (BLPOP, BZPOPMIN, XREAD BLOCK, ...). Such a
 * command is a try that answers null if there is nothing. It is tried once; then its client waits
 * (replication/transactions/key-waits.ts) and tries again whenever it is called. Inside MULTI and scripts it is tried
 * once and never waits, as in Redis.
 */

import type { ErrorCode } from '../../base/error-codes.ts';
import { hasCode, isUnavailable, RedisError } from '../../base/errors.ts';
import { Deferred, isLater, type Later } from '../../base/later.ts';
import { nullArray, type Reply } from '../../redis/resp/reply.ts';
import type { Call, Handler } from '../core/command.ts';
import { countedKeys } from '../metadata/command-metadata.ts';
import { argument, double, ownAll } from '../protocol/arguments.ts';
import type { Session } from '../session/session.ts';
import { type Alone, aloneOfCounted, isNothing, popsFromFirst } from './key-by-key.ts';

/**
 * A try was refused, because a key holds something else or a group is gone. Answers the error that
 * ends the wait; undefined: it goes on.
 */
export type EndOfWait = (
  refusal: RedisError,
  call: Call,
  args: readonly Buffer[],
) => Promise<RedisError | undefined>;

export interface Blocking {
  /** A unit of work; answers null or the null array if there is nothing. */
  readonly attempt: Handler;
  readonly keysOf: (args: readonly Buffer[]) => readonly Buffer[];
  /** The same request for one of several keys, by its place among them. */
  readonly alone: Alone;
  /** Milliseconds, 0: for ever; undefined: it does not wait. Throws if the argument is wrong. */
  readonly timeoutOf: (args: readonly Buffer[]) => number | undefined;
  /** What it answers when the time is over. */
  readonly nothing: Reply;
  /** The key of which it has taken an element; left out: it only reads. */
  readonly takenFrom?: (reply: Reply, args: readonly Buffer[]) => Buffer | undefined;
  /** An element is for one client of each line (replication/transactions/waiting-room.ts). */
  readonly lineOf?: (args: readonly Buffer[]) => string;
  /** The request of the tries after the first, if that is another one. */
  readonly whileWaiting?: (args: readonly Buffer[]) => readonly Buffer[];
  /** Left out: it waits on until a key holds what it can take. */
  readonly endOf?: EndOfWait;
  /**
   * What it has taken goes back if the answer is lost (replication/transactions/parcels.ts), so it is tried again.
   */
  readonly comesBack?: true;
}

/** Timers hold no more; 24 days. */
const timerMsMax = 2 ** 31 - 1;

export function blocking(command: Blocking): Handler {
  return (call, args) => {
    const timeoutMs = command.timeoutOf(args);
    if (call.unit !== undefined || call.batched || timeoutMs === undefined) {
      return command.attempt(call, args);
    }
    const endAtMs = timeoutMs === 0 ? 0 : call.ports.system.clock.monotonicMs() + timeoutMs;
    const owned = ownAll(args);
    const first = command.attempt(call, owned);
    const waitOn = (reply: Reply, ended?: Reply): Later<Reply> => {
      if (!isNothing(reply)) return reply;
      if (ended !== undefined) return ended;
      if (!call.session.mayWait) return call.session.giveUp();
      return waitFor(call, command, command.whileWaiting?.(owned) ?? owned, endAtMs);
    };
    if (!isLater(first)) return waitOn(first);
    const tried = first.then(undefined, (error: unknown) => {
      if (isPassing(call, command, error)) return null;
      throw error;
    });
    return beforeWait(call.session, tried, waitOn);
  };
}

/**
 * A step of a command that may be going to wait, in which CLIENT UNBLOCK can reach it as in Redis,
 * where it would be waiting by then. `next` gets the reply that this has asked for.
 */
export async function beforeWait<T>(
  session: Session,
  step: PromiseLike<T>,
  next: (value: T, ended: Reply | undefined) => Later<Reply>,
): Promise<Reply> {
  let ended: Reply | undefined;
  const end = (reply: Reply): void => {
    ended ??= reply;
  };
  session.wait = { on: 'look', end };
  let value: T;
  try {
    value = await step;
  } finally {
    session.wait = undefined;
  }
  return next(value, ended);
}

/** `endAtMs`: by the monotonic clock; 0: never. */
async function waitFor(
  call: Call,
  command: Blocking,
  args: readonly Buffer[],
  endAtMs: number,
): Promise<Reply> {
  const { session, ports, statistics } = call;
  let ended: Reply | undefined;
  let next = new Deferred<void>();
  let wasCalled = false;
  let callingKey: number | undefined;
  const end = (reply: Reply): void => {
    ended ??= reply;
    next.settle();
  };
  const wait = ports.keyspace.waits.begin(
    session.db,
    command.keysOf(args),
    command.takenFrom && (command.lineOf?.(args) ?? ''),
    (at) => {
      wasCalled = true;
      callingKey ??= at;
      next.settle();
    },
  );
  const cancelTimer = atInstant(call, endAtMs, () => end(command.nothing));
  const stays = session.onLeave(() => end(command.nothing));
  session.wait = { on: 'key', end };
  statistics.blockedClients += 1;
  let taken: Buffer | undefined;
  try {
    while (ended === undefined) {
      // Made before the try: a call that comes meanwhile counts.
      next = new Deferred();
      const first = callingKey;
      callingKey = undefined;
      const calledFor = wasCalled && first !== undefined ? command.keysOf(args)[first] : undefined;
      const reply = await tryFrom(call, command, args, first);
      if (reply !== undefined && !isNothing(reply)) {
        // A call that has come since the try began, or is on its way, is for another element.
        if (calledFor && command.takenFrom?.(reply, args)?.equals(calledFor)) taken = calledFor;
        return reply;
      }
      // Of several keys each has been tried by itself, so nothing is left that others could get.
      if (reply !== undefined || command.keysOf(args).length > 1) wait.goOn(wasCalled);
      else if (wasCalled) wait.standAside();
      wasCalled = false;
      const soon = reply === undefined && wait.retry(() => next.settle());
      if (ended === undefined) await next;
      if (soon) soon.cancel();
    }
    return session.mayWait ? ended : session.giveUp();
  } finally {
    wait.end(taken);
    cancelTimer();
    stays();
    session.wait = undefined;
    statistics.blockedClients -= 1;
  }
}

/**
 * A pop begins with the key that has called it: what the others have got meanwhile may be for
 * clients that have waited longer.
 */
function tryFrom(
  call: Call,
  command: Blocking,
  args: readonly Buffer[],
  first: number | undefined,
): Promise<Reply | undefined> {
  const tryAll = (): Promise<Reply | undefined> => tryAgain(call, command, args);
  const popsFromOne = command.comesBack === true && command.keysOf(args).length > 1;
  if (first === undefined || !popsFromOne) return tryAll();
  return tryAgain(call, command, command.alone(args, first)).then((reply) =>
    reply !== undefined && isNothing(reply) ? tryAll() : reply,
  );
}

/** undefined: it has failed, and may not the next time. */
async function tryAgain(
  call: Call,
  command: Blocking,
  args: readonly Buffer[],
): Promise<Reply | undefined> {
  try {
    return await command.attempt(call, args);
  } catch (error) {
    if (isPassing(call, command, error)) {
      const isFinal = command.keysOf(args).length === 1 || hasCode(error, 'uncertain');
      return isFinal ? undefined : tryEach(call, command, args);
    }
    if (!(error instanceof RedisError && ofOtherKeys.has(error.code))) throw error;
    if (command.endOf === undefined) return tryEach(call, command, args);
    return command.endOf(error, call, args).then(
      (end) => (end === undefined ? null : Promise.reject(end)),
      (failure: unknown) =>
        isPassing(call, command, failure) ? undefined : Promise.reject(failure),
    );
  }
}

/** Errors of a try whose keys are no longer what they were when the client began to wait. */
const ofOtherKeys: ReadonlySet<ErrorCode> = new Set(['wrong-type', 'no-group']);

/** One key cannot be had, or holds something else by now. It must not hide what others have. */
async function tryEach(
  call: Call,
  command: Blocking,
  args: readonly Buffer[],
): Promise<Reply | undefined> {
  const { length } = command.keysOf(args);
  let hasFailed = false;
  for (let at = 0; length > 1 && at < length; at += 1) {
    try {
      const reply = await command.attempt(call, command.alone(args, at));
      if (!isNothing(reply)) return reply;
    } catch (error) {
      if (hasCode(error, 'wrong-type')) continue;
      if (!isPassing(call, command, error)) throw error;
      // An element may have been taken.
      if (hasCode(error, 'uncertain')) return undefined;
      hasFailed = true;
    }
  }
  return hasFailed ? undefined : null;
}

/** The owner of the key cannot be reached, or has not answered. */
function isPassing({ ports }: Call, { comesBack }: Blocking, error: unknown): boolean {
  if (hasCode(error, 'uncertain'))
    return comesBack === true && ports.cluster.members.allCan('parcels');
  return isUnavailable(error);
}

/** By the monotonic clock; 0: never. Returns what takes it back. */
function atInstant({ ports }: Pick<Call, 'ports'>, atMs: number, run: () => void): () => void {
  if (atMs === 0) return () => undefined;
  const { timers, clock } = ports.system;
  const leftMs = Math.max(0, atMs - clock.monotonicMs());
  let cancel = (): void => undefined;
  const timer = timers.after(Math.min(leftMs, timerMsMax), () => {
    if (leftMs <= timerMsMax) run();
    else cancel = atInstant({ ports }, atMs, run);
  });
  cancel = () => timer.cancel();
  return () => cancel();
}

/** Seconds with a fraction, as the blocking commands take them, in ms. */
function blockingTimeout(argument: Buffer): number {
  const seconds = double(argument, 'ERR timeout is not a float or out of range');
  const timeoutMs = Math.ceil(seconds * 1000);
  // What 64 bits cannot hold counts as negative.
  if (timeoutMs < 0 || timeoutMs >= 2 ** 63) throw new RedisError('ERR timeout is negative');
  return timeoutMs;
}

/** The timeout of `name ... timeout`. */
export function timeoutAtEnd(args: readonly Buffer[]): number {
  return blockingTimeout(argument(args, args.length - 1));
}

/** What commands have in common that pop from the first of several keys and answer its name. */
const pops = {
  nothing: nullArray,
  takenFrom: (reply: Reply): Buffer | undefined => {
    const [key] = Array.isArray(reply) ? (reply as readonly Reply[]) : [];
    return Buffer.isBuffer(key) ? key : undefined;
  },
  comesBack: true,
} as const;

/** `name key [key ...] timeout`: BLPOP and its like. `line`: see `Blocking`. */
export function popsFromKeys(
  line: string,
  pop: (call: Call, keys: readonly Buffer[]) => Reply,
): Handler {
  const keysOf = (args: readonly Buffer[]): readonly Buffer[] => args.slice(1, -1);
  const alone: Alone = (args, at) => [
    argument(args, 0),
    argument(args, 1 + at),
    argument(args, args.length - 1),
  ];
  return blocking({
    ...pops,
    attempt: popsFromFirst(keysOf, (call, args) => pop(call, keysOf(args)), alone),
    keysOf,
    alone,
    timeoutOf: timeoutAtEnd,
    lineOf: () => line,
  });
}

/** `name timeout numkeys key [key ...] ...`: BLMPOP and its like. */
export function popsFromCountedKeys(line: string, pop: Handler): Handler {
  const keysOf = (args: readonly Buffer[]): readonly Buffer[] => countedKeys(args, 2);
  const alone = aloneOfCounted(2);
  return blocking({
    ...pops,
    attempt: popsFromFirst(keysOf, pop, alone),
    keysOf,
    alone,
    timeoutOf: (args) => blockingTimeout(argument(args, 1)),
    lineOf: () => line,
  });
}
