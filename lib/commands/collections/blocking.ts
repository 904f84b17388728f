/**
 * Shared logic for blocking commands (BLPOP, BZPOPMIN, XREAD BLOCK, ...). Each command supplies a
 * non-blocking attempt that returns null if no data is available. If the first attempt finds
 * nothing, the client blocks (replication/transactions/key-waits.ts) and retries on every wakeup.
 * As in Redis, a command inside MULTI or a script makes one attempt and never blocks.
 */

import type { ErrorCode } from '../../base/error-codes.ts';
import { hasCode, isUnavailable, RedisError } from '../../base/errors.ts';
import { Deferred, isPromise, type MaybePromise } from '../../base/later.ts';
import { nullArray, type Reply } from '../../redis/resp/reply.ts';
import type { Call, Handler } from '../core/command.ts';
import { countedKeys } from '../metadata/command-metadata.ts';
import { argument, double, ownAll } from '../protocol/arguments.ts';
import type { Session } from '../session/session.ts';
import { type Alone, aloneOfCounted, isNothing, popsFromFirst } from './key-by-key.ts';

/**
 * Called when an attempt fails because a key has changed type or a consumer group was deleted.
 * Returns the error with which to unblock the client, or undefined to keep waiting.
 */
export type EndOfWait = (
  refusal: RedisError,
  call: Call,
  args: readonly Buffer[],
) => Promise<RedisError | undefined>;

export interface Blocking {
  /**
   * Runs the command once as a transaction. Returns null or the null array if no data is available.
   */
  readonly attempt: Handler;
  readonly keysOf: (args: readonly Buffer[]) => readonly Buffer[];
  /** Rewrites a multi-key request to use only the key at the given index. */
  readonly alone: Alone;
  /**
   * Returns the timeout in milliseconds, 0 to block forever, or undefined not to block. Throws if
   * the argument is invalid.
   */
  readonly timeoutOf: (args: readonly Buffer[]) => number | undefined;
  readonly nothing: Reply;
  /** Returns the key from which an element was consumed. Omitted by commands that only read. */
  readonly takenFrom?: (reply: Reply, args: readonly Buffer[]) => Buffer | undefined;
  /**
   * Names the client's wait queue. A new element wakes one client per queue
   * (replication/transactions/waiting-room.ts).
   */
  readonly lineOf?: (args: readonly Buffer[]) => string;
  /** Returns the request to use for retries, if it differs from the original. */
  readonly whileWaiting?: (args: readonly Buffer[]) => readonly Buffer[];
  /** If omitted, the client stays blocked until a key of the right type has data. */
  readonly endOf?: EndOfWait;
  /**
   * Set if popped elements are requeued when the reply is lost
   * (replication/transactions/parcels.ts), which makes it safe to retry an uncertain attempt.
   */
  readonly comesBack?: true;
}

/** The longest delay that a timer supports, about 24 days. */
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
    const waitOn = (reply: Reply, ended?: Reply): MaybePromise<Reply> => {
      if (!isNothing(reply)) return reply;
      if (ended !== undefined) return ended;
      if (!call.session.mayWait) return call.session.giveUp();
      return waitFor(call, command, command.whileWaiting?.(owned) ?? owned, endAtMs);
    };
    if (!isPromise(first)) return waitOn(first);
    const tried = first.then(undefined, (error: unknown) => {
      if (isPassing(call, command, error)) return null;
      throw error;
    });
    return beforeWait(call.session, tried, waitOn);
  };
}

/**
 * Awaits a step that precedes blocking, and lets CLIENT UNBLOCK reach the client meanwhile, because
 * in Redis it would already be blocked. `next` receives the step's result and the reply requested
 * by CLIENT UNBLOCK, if any.
 */
export async function beforeWait<T>(
  session: Session,
  step: PromiseLike<T>,
  next: (value: T, ended: Reply | undefined) => MaybePromise<Reply>,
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

/** `deadlineMs` is a monotonic time, or 0 to block forever. */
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
    next.resolve();
  };
  const wait = ports.keyspace.waits.begin(
    session.db,
    command.keysOf(args),
    command.takenFrom && (command.lineOf?.(args) ?? ''),
    (at) => {
      wasCalled = true;
      callingKey ??= at;
      next.resolve();
    },
  );
  const cancelTimer = atInstant(call, endAtMs, () => end(command.nothing));
  const stays = session.onLeave(() => end(command.nothing));
  session.wait = { on: 'key', end };
  statistics.blockedClients += 1;
  let taken: Buffer | undefined;
  try {
    while (ended === undefined) {
      // Created before the attempt, so that a wakeup during the attempt is not lost.
      next = new Deferred();
      const first = callingKey;
      callingKey = undefined;
      const calledFor = wasCalled && first !== undefined ? command.keysOf(args)[first] : undefined;
      const reply = await tryFrom(call, command, args, first);
      if (reply !== undefined && !isNothing(reply)) {
        // Only the wakeup that triggered this attempt is consumed. Any later or in-flight wakeup is
        // for another element.
        if (calledFor && command.takenFrom?.(reply, args)?.equals(calledFor)) taken = calledFor;
        return reply;
      }
      // In a multi-key request each key has been tried individually, so nothing is left for other
      // clients to pop.
      if (reply !== undefined || command.keysOf(args).length > 1) wait.resume(wasCalled);
      else if (wasCalled) wait.suspend();
      wasCalled = false;
      const soon = reply === undefined && wait.retry(() => next.resolve());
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
 * A pop first tries the key that woke it, because new elements in the other keys may be meant for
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

/** Returns undefined if the attempt failed with a transient error. */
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

/**
 * Errors that mean a key was replaced, or its consumer group deleted, while the client was blocked.
 */
const ofOtherKeys: ReadonlySet<ErrorCode> = new Set(['wrong-type', 'no-group']);

/**
 * Tries each key separately, so that a key that is unavailable or has changed type does not hide
 * data in the other keys.
 */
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
      // Stop here, because an element may already have been popped.
      if (hasCode(error, 'uncertain')) return undefined;
      hasFailed = true;
    }
  }
  return hasFailed ? undefined : null;
}

/**
 * True if the key's owners are unavailable, or if the outcome is uncertain but any popped element
 * will be requeued.
 */
function isPassing({ ports }: Call, { comesBack }: Blocking, error: unknown): boolean {
  if (hasCode(error, 'uncertain'))
    return comesBack === true && ports.cluster.members.allSupport('parcels');
  return isUnavailable(error);
}

/**
 * Calls `run` at the monotonic time `atMs`, or never if that is 0. Returns a function that cancels
 * the timer.
 */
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

/** Parses a timeout in fractional seconds and returns it in milliseconds. */
function blockingTimeout(argument: Buffer): number {
  const seconds = double(argument, 'ERR timeout is not a float or out of range');
  const timeoutMs = Math.ceil(seconds * 1000);
  // A value that overflows a signed 64-bit integer is reported as negative.
  if (timeoutMs < 0 || timeoutMs >= 2 ** 63) throw new RedisError('ERR timeout is negative');
  return timeoutMs;
}

/** Parses the request's last argument as a blocking timeout and returns it in milliseconds. */
export function timeoutAtEnd(args: readonly Buffer[]): number {
  return blockingTimeout(argument(args, args.length - 1));
}

/**
 * Properties shared by commands that pop from the first non-empty key and include its name in the
 * reply.
 */
const pops = {
  nothing: nullArray,
  takenFrom: (reply: Reply): Buffer | undefined => {
    const [key] = Array.isArray(reply) ? (reply as readonly Reply[]) : [];
    return Buffer.isBuffer(key) ? key : undefined;
  },
  comesBack: true,
} as const;

/**
 * Creates the handler for a command of the form `name key [key ...] timeout`, such as BLPOP.
 * `queue` names its wait queue.
 */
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

/**
 * Creates the handler for a command of the form `name timeout numkeys key [key ...] ...`, such as
 * BLMPOP.
 */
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
