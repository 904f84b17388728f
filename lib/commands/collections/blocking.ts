/**
 * Shared logic for blocking commands (BLPOP, BZPOPMIN, XREAD BLOCK, ...). Each command supplies a
 * non-blocking attempt that returns null if no data is available. If the first attempt finds
 * nothing, the client blocks (replication/transactions/key-waits.ts) and retries on every wakeup.
 * As in Redis, a command inside MULTI or a script makes one attempt and never blocks.
 */

import type { ErrorCode } from '../../base/error-codes.ts';
import { hasCode, isUnavailable, RedisError } from '../../base/errors.ts';
import { Deferred, isPromise, type MaybePromise } from '../../base/maybe-promise.ts';
import { nullArray, type Reply } from '../../redis/resp/reply.ts';
import type { CommandContext, Handler } from '../core/command.ts';
import { keysAfterNumkeys } from '../metadata/command-metadata.ts';
import { argument, parseDoubleArgument, retainArguments } from '../protocol/arguments.ts';
import type { Session } from '../session/session.ts';
import {
  isNullReply,
  numkeysRewriter,
  popFirstNonEmptyHandler,
  type SingleKeyRewriter,
} from './cross-shard.ts';

/**
 * Called when an attempt fails because a key has changed type or a consumer group was deleted.
 * Returns the error with which to unblock the client, or undefined to keep waiting.
 */
export type UnblockErrorResolver = (
  error: RedisError,
  call: CommandContext,
  args: readonly Buffer[],
) => Promise<RedisError | undefined>;

export interface BlockingCommand {
  /**
   * Runs the command once as a transaction. Returns null or the null array if no data is available.
   */
  readonly attempt: Handler;
  readonly keysOf: (args: readonly Buffer[]) => readonly Buffer[];
  /** Rewrites a multi-key request to use only the key at the given index. */
  readonly forSingleKey: SingleKeyRewriter;
  /**
   * Returns the timeout in milliseconds, 0 to block forever, or undefined not to block. Throws if
   * the argument is invalid.
   */
  readonly timeoutOf: (args: readonly Buffer[]) => number | undefined;
  readonly timeoutReply: Reply;
  /** Returns the key from which an element was consumed. Omitted by commands that only read. */
  readonly consumedKey?: (reply: Reply, args: readonly Buffer[]) => Buffer | undefined;
  /**
   * Names the client's wait queue. A new element wakes one client per queue
   * (replication/transactions/wait-queues.ts).
   */
  readonly queueOf?: (args: readonly Buffer[]) => string;
  /** Returns the request to use for retries, if it differs from the original. */
  readonly retryArgs?: (args: readonly Buffer[]) => readonly Buffer[];
  /** If omitted, the client stays blocked until a key of the right type has data. */
  readonly unblockError?: UnblockErrorResolver;
  /**
   * Set if popped elements are requeued when the reply is lost
   * (replication/transactions/unacked-pops.ts), which makes it safe to retry an uncertain attempt.
   */
  readonly requeuesIfUnacked?: true;
}

/** The longest delay that a timer supports, about 24 days. */
const maxTimerMs = 2 ** 31 - 1;

export function blockingHandler(command: BlockingCommand): Handler {
  return (call, args) => {
    const timeoutMs = command.timeoutOf(args);
    if (call.txn !== undefined || call.batched || timeoutMs === undefined) {
      return command.attempt(call, args);
    }
    const deadlineMs = timeoutMs === 0 ? 0 : call.deps.system.clock.monotonicMs() + timeoutMs;
    const owned = retainArguments(args);
    const first = command.attempt(call, owned);
    const replyOrBlock = (reply: Reply, unblockReply?: Reply): MaybePromise<Reply> => {
      if (!isNullReply(reply)) return reply;
      if (unblockReply !== undefined) return unblockReply;
      if (!call.session.mayBlock) return call.session.closeWithoutReply();
      return blockAndRetry(call, command, command.retryArgs?.(owned) ?? owned, deadlineMs);
    };
    if (!isPromise(first)) return replyOrBlock(first);
    const tried = first.then(undefined, (error: unknown) => {
      if (isRetryable(command, error)) return null;
      throw error;
    });
    return awaitBeforeBlocking(call.session, tried, replyOrBlock);
  };
}

/**
 * Awaits a step that precedes blocking, and lets CLIENT UNBLOCK reach the client meanwhile, because
 * in Redis it would already be blocked. `next` receives the step's result and the reply requested
 * by CLIENT UNBLOCK, if any.
 */
export async function awaitBeforeBlocking<T>(
  session: Session,
  step: PromiseLike<T>,
  next: (value: T, unblockReply: Reply | undefined) => MaybePromise<Reply>,
): Promise<Reply> {
  let unblockReply: Reply | undefined;
  const end = (reply: Reply): void => {
    unblockReply ??= reply;
  };
  session.wait = { on: 'first-attempt', end };
  let value: T;
  try {
    value = await step;
  } finally {
    session.wait = undefined;
  }
  return next(value, unblockReply);
}

/** `deadlineMs` is a monotonic time, or 0 to block forever. */
async function blockAndRetry(
  call: CommandContext,
  command: BlockingCommand,
  args: readonly Buffer[],
  deadlineMs: number,
): Promise<Reply> {
  const { session, deps, statistics } = call;
  let unblockReply: Reply | undefined;
  let next = new Deferred<void>();
  let wasWoken = false;
  let wakingKeyIndex: number | undefined;
  const end = (reply: Reply): void => {
    unblockReply ??= reply;
    next.resolve();
  };
  const wait = deps.keyspace.waits.begin(
    session.db,
    command.keysOf(args),
    command.consumedKey && (command.queueOf?.(args) ?? ''),
    (at) => {
      wasWoken = true;
      wakingKeyIndex ??= at;
      next.resolve();
    },
  );
  const cancelTimer = scheduleAt(call, deadlineMs, () => end(command.timeoutReply));
  const removeCloseListener = session.onDisconnect(() => end(command.timeoutReply));
  session.wait = { on: 'key', end };
  statistics.blockedClients += 1;
  let poppedKey: Buffer | undefined;
  try {
    while (unblockReply === undefined) {
      // Created before the attempt, so that a wakeup during the attempt is not lost.
      next = new Deferred();
      const first = wakingKeyIndex;
      wakingKeyIndex = undefined;
      const wakingKey = wasWoken && first !== undefined ? command.keysOf(args)[first] : undefined;
      const reply = await tryWakingKeyFirst(call, command, args, first);
      if (reply !== undefined && !isNullReply(reply)) {
        // Only the wakeup that triggered this attempt is consumed. Any later or in-flight wakeup is
        // for another element.
        if (wakingKey && command.consumedKey?.(reply, args)?.equals(wakingKey))
          poppedKey = wakingKey;
        return reply;
      }
      // In a multi-key request each key has been tried individually, so nothing is left for other
      // clients to pop.
      if (reply !== undefined || command.keysOf(args).length > 1) wait.resume(wasWoken);
      else if (wasWoken) wait.suspend();
      wasWoken = false;
      const retryTimer = reply === undefined && wait.retry(() => next.resolve());
      if (unblockReply === undefined) await next;
      if (retryTimer) retryTimer.cancel();
    }
    return session.mayBlock ? unblockReply : session.closeWithoutReply();
  } finally {
    wait.end(poppedKey);
    cancelTimer();
    removeCloseListener();
    session.wait = undefined;
    statistics.blockedClients -= 1;
  }
}

/**
 * A pop first tries the key that woke it, because new elements in the other keys may be meant for
 * clients that have waited longer.
 */
function tryWakingKeyFirst(
  call: CommandContext,
  command: BlockingCommand,
  args: readonly Buffer[],
  first: number | undefined,
): Promise<Reply | undefined> {
  const tryAll = (): Promise<Reply | undefined> => tryAgain(call, command, args);
  const popsFromOne = command.requeuesIfUnacked === true && command.keysOf(args).length > 1;
  if (first === undefined || !popsFromOne) return tryAll();
  return tryAgain(call, command, command.forSingleKey(args, first)).then((reply) =>
    reply !== undefined && isNullReply(reply) ? tryAll() : reply,
  );
}

/** Returns undefined if the attempt failed with a transient error. */
async function tryAgain(
  call: CommandContext,
  command: BlockingCommand,
  args: readonly Buffer[],
): Promise<Reply | undefined> {
  try {
    return await command.attempt(call, args);
  } catch (error) {
    if (isRetryable(command, error)) {
      const isFinal = command.keysOf(args).length === 1 || hasCode(error, 'uncertain');
      return isFinal ? undefined : tryEachKey(call, command, args);
    }
    if (!(error instanceof RedisError && keyChangedErrors.has(error.code))) throw error;
    if (command.unblockError === undefined) return tryEachKey(call, command, args);
    return command.unblockError(error, call, args).then(
      (end) => (end === undefined ? null : Promise.reject(end)),
      (failure: unknown) => (isRetryable(command, failure) ? undefined : Promise.reject(failure)),
    );
  }
}

/**
 * Errors that mean a key was replaced, or its consumer group deleted, while the client was blocked.
 */
const keyChangedErrors: ReadonlySet<ErrorCode> = new Set(['wrong-type', 'no-group']);

/**
 * Tries each key separately, so that a key that is unavailable or has changed type does not hide
 * data in the other keys.
 */
async function tryEachKey(
  call: CommandContext,
  command: BlockingCommand,
  args: readonly Buffer[],
): Promise<Reply | undefined> {
  const { length } = command.keysOf(args);
  let hasFailed = false;
  for (let at = 0; length > 1 && at < length; at += 1) {
    try {
      const reply = await command.attempt(call, command.forSingleKey(args, at));
      if (!isNullReply(reply)) return reply;
    } catch (error) {
      if (hasCode(error, 'wrong-type')) continue;
      if (!isRetryable(command, error)) throw error;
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
function isRetryable({ requeuesIfUnacked }: BlockingCommand, error: unknown): boolean {
  if (hasCode(error, 'uncertain')) return requeuesIfUnacked === true;
  return isUnavailable(error);
}

/**
 * Calls `run` at the monotonic time `atMs`, or never if that is 0. Returns a function that cancels
 * the timer.
 */
function scheduleAt(
  { deps }: Pick<CommandContext, 'deps'>,
  atMs: number,
  run: () => void,
): () => void {
  if (atMs === 0) return () => undefined;
  const { timers, clock } = deps.system;
  const remainingMs = Math.max(0, atMs - clock.monotonicMs());
  let cancel = (): void => undefined;
  const timer = timers.after(Math.min(remainingMs, maxTimerMs), () => {
    if (remainingMs <= maxTimerMs) run();
    else cancel = scheduleAt({ deps }, atMs, run);
  });
  cancel = () => timer.cancel();
  return () => cancel();
}

/** Parses a timeout in fractional seconds and returns it in milliseconds. */
function parseBlockingTimeout(argument: Buffer): number {
  const seconds = parseDoubleArgument(argument, 'ERR timeout is not a float or out of range');
  const timeoutMs = Math.ceil(seconds * 1000);
  // A value that overflows a signed 64-bit integer is reported as negative.
  if (timeoutMs < 0 || timeoutMs >= 2 ** 63) throw new RedisError('ERR timeout is negative');
  return timeoutMs;
}

/** Parses the request's last argument as a blocking timeout and returns it in milliseconds. */
export function parseTrailingTimeout(args: readonly Buffer[]): number {
  return parseBlockingTimeout(argument(args, args.length - 1));
}

/**
 * Properties shared by commands that pop from the first non-empty key and include its name in the
 * reply.
 */
const popDefaults = {
  timeoutReply: nullArray,
  consumedKey: (reply: Reply): Buffer | undefined => {
    const [key] = Array.isArray(reply) ? (reply as readonly Reply[]) : [];
    return Buffer.isBuffer(key) ? key : undefined;
  },
  requeuesIfUnacked: true,
} as const;

/**
 * Creates the handler for a command of the form `name key [key ...] timeout`, such as BLPOP.
 * `queue` names its wait queue.
 */
export function blockingPopHandler(
  queue: string,
  pop: (call: CommandContext, keys: readonly Buffer[]) => Reply,
): Handler {
  const keysOf = (args: readonly Buffer[]): readonly Buffer[] => args.slice(1, -1);
  const forSingleKey: SingleKeyRewriter = (args, at) => [
    argument(args, 0),
    argument(args, 1 + at),
    argument(args, args.length - 1),
  ];
  return blockingHandler({
    ...popDefaults,
    attempt: popFirstNonEmptyHandler(keysOf, (call, args) => pop(call, keysOf(args)), forSingleKey),
    keysOf,
    forSingleKey,
    timeoutOf: parseTrailingTimeout,
    queueOf: () => queue,
  });
}

/**
 * Creates the handler for a command of the form `name timeout numkeys key [key ...] ...`, such as
 * BLMPOP.
 */
export function blockingMultiPopHandler(queue: string, pop: Handler): Handler {
  const keysOf = (args: readonly Buffer[]): readonly Buffer[] => keysAfterNumkeys(args, 2);
  const forSingleKey = numkeysRewriter(2);
  return blockingHandler({
    ...popDefaults,
    attempt: popFirstNonEmptyHandler(keysOf, pop, forSingleKey),
    keysOf,
    forSingleKey,
    timeoutOf: (args) => parseBlockingTimeout(argument(args, 1)),
    queueOf: () => queue,
  });
}
