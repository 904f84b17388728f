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
import { RedisError, StoreError } from '../../base/errors.ts';
import { Deferred, isPromise, type MaybePromise } from '../../base/later.ts';
import { NotLoadedError, type Transaction } from '../../replication/transactions/unit.ts';
import type { Call } from '../core/command.ts';
import type { Ports } from '../core/ports.ts';
import { largeRequestArguments } from '../metadata/command-metadata.ts';
import { errorReply } from '../protocol/errors.ts';

/** Number of per-key operations started in each slice. */
const sliceKeys = largeRequestArguments;

type Start<T> = (key: Buffer, index: number) => MaybePromise<T>;

/** Returns the results in key order, or fails with the first error. */
export function readEach<T>(
  call: Call,
  keys: readonly Buffer[],
  start: Start<T>,
): MaybePromise<readonly T[]> {
  if (keys.length === 0) return [];
  if (call.unit !== undefined) return inTurn(call.unit, keys, start);
  return new FanOut<T>(keys, start, firstOf, call.ports).run();
}

/** Like `readEach`, but for writes. Fails with UNCERTAIN if only some keys were written. */
export function writeEach<T>(
  call: Call,
  keys: readonly Buffer[],
  start: Start<T>,
): MaybePromise<readonly T[]> {
  if (call.unit !== undefined) return inTurn(call.unit, keys, start);
  return new FanOut<T>(keys, start, uncertainIfPartial, call.ports).run();
}

/**
 * Inside a transaction, requests every key before rethrowing `NotLoadedError`, so that one retry loads all
 * missing keys.
 */
function inTurn<T>(unit: Transaction, keys: readonly Buffer[], start: Start<T>): readonly T[] {
  let lacks: NotLoadedError | undefined;
  const answers: T[] = [];
  for (const [index, key] of keys.entries()) {
    try {
      answers.push(unit.once(() => start(key, index)));
    } catch (error) {
      if (!(error instanceof NotLoadedError)) throw error;
      lacks = error;
    }
  }
  if (lacks !== undefined) throw lacks;
  return answers;
}

/**
 * Combines the per-key errors, given in order of occurrence, into the error for the whole command.
 */
type Judge = (failures: readonly unknown[], keysCount: number) => unknown;

function firstOf([first]: readonly unknown[]): unknown {
  return first;
}

function uncertainIfPartial(failures: readonly unknown[], keysCount: number): unknown {
  const fault = failures.find((failure) => !isRefusal(failure));
  if (fault !== undefined) return fault;
  const [first] = failures;
  if (failures.length === keysCount || !(first instanceof Error)) return first;
  const writtenCount = keysCount - failures.length;
  return new RedisError(
    `UNCERTAIN ${writtenCount} of ${keysCount} keys written; first error: ` +
      `${errorReply(first).text}`,
  );
}

/** True if the error guarantees that the write was not applied. */
function isRefusal(failure: unknown): boolean {
  if (failure instanceof StoreError) return failure.code !== 'unknown';
  return failure instanceof RedisError && failure.code !== 'uncertain';
}

class FanOut<T> {
  readonly #keys: readonly Buffer[];
  readonly #start: Start<T>;
  readonly #judge: Judge;
  readonly #ports: Ports;
  readonly #answers: T[] = [];
  readonly #failures: unknown[] = [];
  readonly #whole = new Deferred<readonly T[]>();
  /** The index just past the last key of the current slice. */
  #sliceEnd = 0;
  #endedCount = 0;

  constructor(keys: readonly Buffer[], start: Start<T>, judge: Judge, ports: Ports) {
    this.#keys = keys;
    this.#start = start;
    this.#judge = judge;
    this.#ports = ports;
  }

  run(): MaybePromise<readonly T[]> {
    this.#startSlice();
    return this.#whole;
  }

  #startSlice(): void {
    const first = this.#sliceEnd;
    this.#sliceEnd = Math.min(first + sliceKeys, this.#keys.length);
    const slice = this.#keys.slice(first, this.#sliceEnd);
    if (slice.length > 1) this.#ports.keyspace.prefetch(slice);
    for (const [offset, key] of slice.entries()) this.#begin(key, first + offset);
  }

  #begin(key: Buffer, index: number): void {
    try {
      const answer = this.#start(key, index);
      if (isPromise(answer)) {
        answer.then(
          (value) => this.#answered(value, index),
          (error: unknown) => this.#failed(error),
        );
      } else this.#answered(answer, index);
    } catch (error) {
      this.#failed(error);
    }
  }

  #answered(answer: T, index: number): void {
    this.#answers[index] = answer;
    this.#ended();
  }

  #failed(error: unknown): void {
    this.#failures.push(error);
    this.#ended();
  }

  #ended(): void {
    this.#endedCount += 1;
    if (this.#endedCount < this.#sliceEnd) return;
    if (this.#sliceEnd < this.#keys.length)
      this.#ports.system.timers.soon(() => this.#startSlice());
    else this.#end();
  }

  #end(): void {
    if (this.#failures.length === 0) this.#whole.resolve(this.#answers);
    else this.#whole.reject(this.#judge(this.#failures, this.#keys.length));
  }
}
