/**
 * Runs a blocking command while it waits. The command reads only the keys that may have data
 * (replication/blocking/key-watch.ts). Before it times out or passes over a key that is presumed
 * empty, it confirms that key with a read that the node's other clients share
 * (rule: confirmed emptiness).
 */

import type { ErrorCode } from '../../base/error-codes.ts';
import { hasCode, isUnavailable, RedisError } from '../../base/errors.ts';
import { andThen, type MaybePromise } from '../../base/maybe-promise.ts';
import type { Timer } from '../../base/runtime/interfaces.ts';
import type { Reply } from '../../redis/resp/reply.ts';
import type { KeyWaitHandle, WaitRequest } from '../../replication/blocking/key-waits.ts';
import type { KeyOutcome } from '../../replication/blocking/key-watch.ts';
import type { CommandContext, Handler } from '../core/command.ts';
import { peekKey } from '../keyspace/access.ts';
import { argument } from '../protocol/arguments.ts';
import { isNullReply } from './cross-shard.ts';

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
  /** Rewrites a request to use only the keys at the given indexes. */
  readonly forKeys: (args: readonly Buffer[], indexes: readonly number[]) => readonly Buffer[];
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
   * (replication/blocking/wait-queues.ts). Omitted by commands that only read.
   */
  readonly queueOf?: (args: readonly Buffer[]) => string;
  /**
   * Returns the ID after which each stream is read. A stream command returns the data of all its
   * keys, whereas the others stop at the first key that has any.
   */
  readonly positionsOf?: (args: readonly Buffer[]) => readonly Buffer[];
  /** Set by commands that only read. Requests with the same id share their attempts. */
  readonly readIdOf?: (args: readonly Buffer[]) => string;
  /** Set if the command blocks exactly on missing keys, which a plain read can detect. */
  readonly needsKey?: true;
  /** Returns the request to use once the client has blocked, if it differs from the original. */
  readonly retryArgs?: (args: readonly Buffer[]) => readonly Buffer[];
  /**
   * Returns how often to repeat the attempt, for a request that can succeed without any write to its
   * keys. Returns undefined for other requests.
   */
  readonly pollIntervalOf?: (args: readonly Buffer[]) => number | undefined;
  /** If omitted, the client stays blocked until a key of the right type has data. */
  readonly unblockError?: UnblockErrorResolver;
  /**
   * Set if popped elements are requeued when the reply is lost
   * (replication/pops/unacked-pops.ts), which makes it safe to retry an uncertain attempt.
   */
  readonly requeuesIfUnacked?: true;
}

/** Resolves with true if the key at this index has no data for the command. */
type Probe = (index: number) => MaybePromise<boolean>;

/** The longest delay that a timer supports, about 24 days. */
const maxTimerMs = 2 ** 31 - 1;

/**
 * Errors that mean a key was replaced, or its consumer group deleted, while the client was blocked.
 */
const keyChangedErrors: ReadonlySet<ErrorCode> = new Set(['wrong-type', 'no-group']);

export class BlockedCommand {
  readonly #call: CommandContext;
  readonly #command: BlockingCommand;
  readonly #keys: readonly Buffer[];
  readonly #wait: KeyWaitHandle;
  readonly #pollIntervalMs: number | undefined;
  #pollTimer: Timer | undefined;
  #isPollDue: boolean;
  #args: readonly Buffer[];
  /** Set once the wait is over, by its timeout or otherwise. */
  #unblockReply: Reply | undefined;
  #isBlocked = false;
  #isDisconnected = false;

  /** `hasTried` is true if an attempt has already found all keys empty. */
  constructor(
    call: CommandContext,
    command: BlockingCommand,
    args: readonly Buffer[],
    hasTried: boolean,
  ) {
    const request = waitRequestOf(call, command, args);
    this.#call = call;
    this.#command = command;
    this.#args = args;
    this.#keys = request.keys;
    this.#pollIntervalMs = command.pollIntervalOf?.(args);
    // A polling request makes its own first attempt, because it can match data that others skip.
    this.#isPollDue = this.#pollIntervalMs !== undefined && !hasTried;
    this.#wait = call.deps.keyspace.waits.begin(request, hasTried);
    call.session.wait = { on: 'first-attempt', end: this.#end };
    if (hasTried) this.#block();
  }

  /** `deadlineMs` is a monotonic time, or 0 to block forever. */
  async run(deadlineMs: number): Promise<Reply> {
    const { session, statistics } = this.#call;
    const { timeoutReply } = this.#command;
    const cancelTimer = scheduleAt(this.#call, deadlineMs, () => this.#end(timeoutReply));
    const removeCloseListener = session.onDisconnect(() => {
      this.#isDisconnected = true;
      this.#end(timeoutReply);
    });
    try {
      while (!this.#isAbandoned()) {
        const reading = this.#readNextKeys();
        if (reading !== undefined) {
          const reply = await reading;
          if (reply !== undefined) return reply;
        } else if (this.#unblockReply !== undefined || !session.mayBlock) break;
        else {
          this.#block();
          this.#schedulePoll();
          await this.#wait.sleep();
        }
      }
      return session.mayBlock ? (this.#unblockReply ?? timeoutReply) : session.closeWithoutReply();
    } finally {
      this.#wait.end();
      cancelTimer();
      this.#pollTimer?.cancel();
      removeCloseListener();
      session.wait = undefined;
      if (this.#isBlocked) statistics.blockedClients -= 1;
    }
  }

  readonly #end = (reply: Reply): void => {
    this.#unblockReply ??= reply;
    this.#wait.client.wake();
  };

  #block(): void {
    if (this.#isBlocked) return;
    this.#isBlocked = true;
    this.#args = this.#command.retryArgs?.(this.#args) ?? this.#args;
    this.#call.session.wait = { on: 'key', end: this.#end };
    this.#call.statistics.blockedClients += 1;
  }

  #schedulePoll(): void {
    if (this.#pollIntervalMs === undefined) return;
    this.#pollTimer ??= this.#call.deps.system.timers.after(this.#pollIntervalMs, () => {
      this.#pollTimer = undefined;
      this.#isPollDue = true;
      this.#wait.client.wake();
    });
  }

  /** True if nothing may be consumed any more, because the client would not receive it. */
  #isAbandoned(): boolean {
    return this.#isDisconnected || (this.#isBlocked && !this.#call.session.mayBlock);
  }

  /**
   * Starts the next read, or returns undefined if none is needed. The promise resolves with the
   * command's reply if the read found data.
   */
  #readNextKeys(): PromiseLike<Reply | undefined> | undefined {
    const { client, isConfirmationDue } = this.#wait;
    const isOver = this.#unblockReply !== undefined;
    if (this.#isPollDue && !isOver) {
      this.#isPollDue = false;
      return this.#attempt([...this.#keys.keys()]);
    }
    const due = client.dueKeys(isOver);
    const last = due.at(-1);
    if (last === undefined) {
      const unread = isOver || isConfirmationDue ? client.unreadKeys() : [];
      return unread.length === 0 ? undefined : this.#confirm(unread, unread);
    }
    const returnsAllKeys = this.#command.positionsOf !== undefined;
    const unread = client.unreadKeys().filter((index) => returnsAllKeys || index <= last);
    const needed = [...new Set([...due, ...unread])].sort((a, b) => a - b);
    if (this.#haveOneCoordinator(needed)) return this.#attempt(needed);
    // An attempt across coordinators is expensive, so shared reads first narrow down the keys.
    if (unread.length > 0) return this.#confirm(unread, needed);
    const [first = last] = due;
    if (due.some((index) => client.isUnconfirmed(index)))
      return this.#attempt(returnsAllKeys ? due : [first]);
    return this.#attempt(due.filter((index) => this.#haveOneCoordinator([first, index])));
  }

  #haveOneCoordinator(indexes: readonly number[]): boolean {
    const keys = indexes.map((index) => argument(this.#keys, index));
    return haveOneCoordinator(this.#call, keys);
  }

  /** Reads the `unread` keys. A command that cannot probe them attempts the `needed` ones instead. */
  #confirm(unread: readonly number[], needed: readonly number[]): Promise<Reply | undefined> {
    const probe = this.#probe();
    if (probe !== undefined) return this.#confirmByProbes(unread, probe);
    return this.#wait.client.hasGrant ? this.#attempt(needed) : this.#confirmByAttempt(needed);
  }

  async #confirmByProbes(indexes: readonly number[], probe: Probe): Promise<undefined> {
    const { client, watchId } = this.#wait;
    const { reads } = this.#call.deps.keyspace.waits;
    const startedAt = client.startRead();
    const confirmKey = (index: number): PromiseLike<void> =>
      reads
        .read(`probe ${watchId(index)}`, () => probe(index))
        .then(
          (isEmpty) => client.recordProbe(index, startedAt, isEmpty),
          (error: unknown) => {
            if (isUnavailable(error)) client.recordAttempt(index, startedAt, 'failed');
            // The client's own attempt will meet the same error and handle it.
            else client.recordProbe(index, startedAt, false);
          },
        );
    await Promise.all(indexes.map(confirmKey));
  }

  /** One client runs its command. If it finds nothing, it has confirmed the keys for the others. */
  async #confirmByAttempt(indexes: readonly number[]): Promise<Reply | undefined> {
    const id = `confirm ${JSON.stringify(indexes.map(this.#wait.watchId))}`;
    let ownAttempt: Promise<Reply | undefined> | undefined;
    await this.#call.deps.keyspace.waits.reads.read(id, () => {
      const isNeeded = this.#wait.client.unreadKeys().length > 0 && !this.#isAbandoned();
      if (isNeeded) ownAttempt = this.#attempt(indexes);
      return ownAttempt?.catch(() => undefined);
    });
    return ownAttempt;
  }

  /** Returns undefined if only an attempt can tell whether a key is empty. */
  #probe(): Probe | undefined {
    const call = this.#call;
    const { attempt, forKeys, needsKey, readIdOf } = this.#command;
    if (readIdOf !== undefined)
      return (index) => andThen(attempt(call, forKeys(this.#args, [index])), isNullReply);
    const { n, r, w } = call.coordinator.quorum(call.session.db);
    // Without overlapping quorums, only the key's coordinator has seen every acknowledged write.
    if (!needsKey || (call.session.r ?? r) + w <= n) return undefined;
    return (index) =>
      andThen(peekKey(call, argument(this.#keys, index)), (value) => value === undefined);
  }

  /** Runs the command on some of its keys, and resolves with its reply if it found data. */
  async #attempt(indexes: readonly number[]): Promise<Reply | undefined> {
    const { client } = this.#wait;
    const command = this.#command;
    const args = command.forKeys(this.#args, indexes);
    const startedAt = client.startRead();
    const record = (outcome: KeyOutcome, keys = indexes): undefined => {
      for (const index of keys) client.recordAttempt(index, startedAt, outcome);
    };
    let reply: Reply;
    try {
      reply = await runSharedAttempt(this.#call, command, args);
    } catch (error) {
      if (isRetryable(command, error)) {
        // After an uncertain attempt, an element may already have been popped.
        const isFinal = indexes.length === 1 || hasCode(error, 'uncertain');
        return isFinal ? record('failed') : this.#attemptEach(indexes);
      }
      const hasKeyChanged = error instanceof RedisError && keyChangedErrors.has(error.code);
      if (!hasKeyChanged || !indexes.some((index) => client.wasBlockedOn(index))) throw error;
      if (indexes.length > 1) return this.#attemptEach(indexes);
      return record(await this.#unblockOrIgnore(error, args));
    }
    if (isNullReply(reply)) return record('empty');
    const consumed = command.consumedKey?.(reply, args);
    const at = indexes.findIndex((index) => consumed?.equals(argument(this.#keys, index)));
    if (at < 0) return reply;
    if (command.positionsOf === undefined) record('empty', indexes.slice(0, at));
    record('found', indexes.slice(at, at + 1));
    return reply;
  }

  /**
   * Tries each key separately, so that a key that is unavailable or has changed type does not hide
   * data in the other keys.
   */
  async #attemptEach(indexes: readonly number[]): Promise<Reply | undefined> {
    for (const index of indexes) {
      const reply = this.#isAbandoned() ? undefined : await this.#attempt([index]);
      if (reply !== undefined) return reply;
    }
    return undefined;
  }

  /** Throws the error that unblocks the client, if the change to its key calls for one. */
  async #unblockOrIgnore(error: RedisError, args: readonly Buffer[]): Promise<KeyOutcome> {
    let unblockError: RedisError | undefined;
    try {
      unblockError = await this.#command.unblockError?.(error, this.#call, args);
    } catch (failure) {
      if (isRetryable(this.#command, failure)) return 'failed';
      throw failure;
    }
    if (unblockError !== undefined) throw unblockError;
    return 'refused';
  }
}

export function waitRequestOf(
  call: CommandContext,
  command: BlockingCommand,
  args: readonly Buffer[],
): WaitRequest {
  return {
    db: call.session.db,
    keys: command.keysOf(args),
    queue: command.queueOf?.(args),
    scope: readScopeOf(call),
    positions: command.positionsOf?.(args),
  };
}

export function haveOneCoordinator(
  { coordinator, session }: CommandContext,
  keys: readonly Buffer[],
): boolean {
  return keys.length === 1 || coordinator.coordinatorOf(session.db, keys) !== 'cross-shard';
}

/** Runs an attempt. Equal read-only requests share one. */
export function runSharedAttempt(
  call: CommandContext,
  { attempt, readIdOf }: BlockingCommand,
  args: readonly Buffer[],
): MaybePromise<Reply> {
  if (readIdOf === undefined) return attempt(call, args);
  return shareRead(call, `attempt ${readIdOf(args)}`, () => attempt(call, args));
}

/**
 * Shares a read with the node's other clients that use the same id. Permissions, statistics and
 * client tracking are unaffected, because they were handled when each command was dispatched.
 */
export function shareRead(
  call: CommandContext,
  id: string,
  read: () => MaybePromise<Reply>,
): PromiseLike<Reply> {
  return call.deps.keyspace.waits.reads.read(`${readScopeOf(call)} ${id}`, read);
}

/** Lists the connection's settings on which the result of a read depends. */
function readScopeOf({ session, policy }: CommandContext): string {
  const { db, r, w, contexts } = session;
  return `${db} ${r} ${w} ${policy.strict} ${contexts !== undefined}`;
}

/**
 * True if the key's owners are unavailable, or if the outcome is uncertain but any popped element
 * will be requeued.
 */
export function isRetryable({ requeuesIfUnacked }: BlockingCommand, error: unknown): boolean {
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
