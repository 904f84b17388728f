/**
 * Runs one operation per key for multi-key commands. Operations start in key order, and the command
 * replies only after all have finished, so none is left running in the background.
 *
 * A small request starts all its operations in one tick. A large request, whose arguments have
 * already been copied, runs in slices and yields to other clients between them. This bounds memory
 * use and keeps other writes from queueing behind a million keys.
 *
 * If a write is rejected for some keys but not for others, the command cannot claim that nothing
 * was written (rule: write outcomes), so it fails with UNCERTAIN.
 */

import { isDefiniteFailure, NotLoadedError, RedisError } from '../../base/errors.ts';
import { Deferred, isPromise, type MaybePromise } from '../../base/maybe-promise.ts';
import type { Transaction } from '../../replication/transactions/transaction.ts';
import type { CommandContext } from '../core/command.ts';
import type { CommandDeps } from '../core/deps.ts';
import { largeRequestArguments } from '../metadata/command-metadata.ts';
import { toErrorReply } from '../protocol/errors.ts';

/** Number of per-key operations started in each slice. */
const sliceKeys = largeRequestArguments;

type Start<T> = (key: Buffer, index: number) => MaybePromise<T>;

/** Returns the results in key order, or fails with the first error. */
export function readEach<T>(
  call: CommandContext,
  keys: readonly Buffer[],
  start: Start<T>,
): MaybePromise<readonly T[]> {
  if (keys.length === 0) return [];
  if (call.txn !== undefined) return runInTransaction(call.txn, keys, start);
  return new FanOut<T>(keys, start, firstError, call.deps).run();
}

/** Like `readEach`, but for writes. Fails with UNCERTAIN if only some keys were written. */
export function writeEach<T>(
  call: CommandContext,
  keys: readonly Buffer[],
  start: Start<T>,
): MaybePromise<readonly T[]> {
  if (call.txn !== undefined) return runInTransaction(call.txn, keys, start);
  return new FanOut<T>(keys, start, uncertainIfPartial, call.deps).run();
}

/**
 * Inside a transaction, requests every key before rethrowing `NotLoadedError`, so that one retry loads all
 * missing keys.
 */
function runInTransaction<T>(
  txn: Transaction,
  keys: readonly Buffer[],
  start: Start<T>,
): readonly T[] {
  let notLoaded: NotLoadedError | undefined;
  const results: T[] = [];
  for (const [index, key] of keys.entries()) {
    try {
      results.push(txn.once(() => start(key, index)));
    } catch (error) {
      if (!(error instanceof NotLoadedError)) throw error;
      notLoaded = error;
    }
  }
  if (notLoaded !== undefined) throw notLoaded;
  return results;
}

/**
 * Combines the per-key errors, given in order of occurrence, into the error for the whole command.
 */
type ErrorCombiner = (failures: readonly unknown[], keysCount: number) => unknown;

function firstError([first]: readonly unknown[]): unknown {
  return first;
}

function uncertainIfPartial(failures: readonly unknown[], keysCount: number): unknown {
  const ambiguous = failures.find((failure) => !isDefiniteFailure(failure));
  if (ambiguous !== undefined) return ambiguous;
  const [first] = failures;
  if (failures.length === keysCount || !(first instanceof Error)) return first;
  const writtenCount = keysCount - failures.length;
  return new RedisError(
    `UNCERTAIN ${writtenCount} of ${keysCount} keys written; first error: ` +
      `${toErrorReply(first).text}`,
  );
}

class FanOut<T> {
  readonly #keys: readonly Buffer[];
  readonly #start: Start<T>;
  readonly #combineErrors: ErrorCombiner;
  readonly #deps: CommandDeps;
  readonly #results: T[] = [];
  readonly #failures: unknown[] = [];
  readonly #completion = new Deferred<readonly T[]>();
  /** The index just past the last key of the current slice. */
  #sliceEnd = 0;
  #doneCount = 0;

  constructor(
    keys: readonly Buffer[],
    start: Start<T>,
    combineErrors: ErrorCombiner,
    deps: CommandDeps,
  ) {
    this.#keys = keys;
    this.#start = start;
    this.#combineErrors = combineErrors;
    this.#deps = deps;
  }

  run(): MaybePromise<readonly T[]> {
    this.#startSlice();
    return this.#completion;
  }

  #startSlice(): void {
    const first = this.#sliceEnd;
    this.#sliceEnd = Math.min(first + sliceKeys, this.#keys.length);
    const slice = this.#keys.slice(first, this.#sliceEnd);
    if (slice.length > 1) this.#deps.keyspace.prefetch(slice);
    for (const [offset, key] of slice.entries()) this.#begin(key, first + offset);
  }

  #begin(key: Buffer, index: number): void {
    try {
      const result = this.#start(key, index);
      if (isPromise(result)) {
        result.then(
          (value) => this.#onResult(value, index),
          (error: unknown) => this.#onError(error),
        );
      } else this.#onResult(result, index);
    } catch (error) {
      this.#onError(error);
    }
  }

  #onResult(result: T, index: number): void {
    this.#results[index] = result;
    this.#onKeyDone();
  }

  #onError(error: unknown): void {
    this.#failures.push(error);
    this.#onKeyDone();
  }

  #onKeyDone(): void {
    this.#doneCount += 1;
    if (this.#doneCount < this.#sliceEnd) return;
    if (this.#sliceEnd < this.#keys.length) this.#deps.system.timers.soon(() => this.#startSlice());
    else this.#finish();
  }

  #finish(): void {
    if (this.#failures.length === 0) this.#completion.resolve(this.#results);
    else this.#completion.reject(this.#combineErrors(this.#failures, this.#keys.length));
  }
}
