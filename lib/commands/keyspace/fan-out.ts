/**
 * One operation per key, for the commands that take many. All are started in the order of the keys,
 * and all have ended before the command is answered, so that nothing runs on unseen.
 *
 * All start in one turn if they are few. A large request, which owns its bytes by now, runs in
 * slices: the next one starts when the last has ended and other clients had their turn. So a
 * million writes are never in memory at once, and no other write waits behind them.
 *
 * A write refused for one key after another key's was begun has not "certainly not happened" (rule:
 * honest answers), so the command as a whole is UNCERTAIN then.
 */
import { RedisError, StoreError } from '../../base/errors.ts';
import { Deferred, isLater, type Later } from '../../base/later.ts';
import { NotHere, type Unit } from '../../replication/transactions/unit.ts';
import type { Call } from '../core/command.ts';
import type { Ports } from '../core/ports.ts';
import { largeRequestArguments } from '../metadata/command-metadata.ts';
import { errorReply } from '../protocol/errors.ts';

/** How many keys are started in one slice. */
const sliceKeys = largeRequestArguments;

type Start<T> = (key: Buffer, index: number) => Later<T>;

/** The answers in the order of the keys; else the first failure. */
export function readEach<T>(
  call: Call,
  keys: readonly Buffer[],
  start: Start<T>,
): Later<readonly T[]> {
  if (keys.length === 0) return [];
  if (call.unit !== undefined) return inTurn(call.unit, keys, start);
  return new FanOut<T>(keys, start, firstOf, call.ports).run();
}

/** As `readEach`, for writes: if only some keys fail, the failure is UNCERTAIN. */
export function writeEach<T>(
  call: Call,
  keys: readonly Buffer[],
  start: Start<T>,
): Later<readonly T[]> {
  if (call.unit !== undefined) return inTurn(call.unit, keys, start);
  return new FanOut<T>(keys, start, uncertainIfPartial, call.ports).run();
}

/** Inside a unit of work: all keys are asked for before the run ends for one that is not here. */
function inTurn<T>(unit: Unit, keys: readonly Buffer[], start: Start<T>): readonly T[] {
  let lacks: NotHere | undefined;
  const answers: T[] = [];
  for (const [index, key] of keys.entries()) {
    try {
      answers.push(unit.once(() => start(key, index)));
    } catch (error) {
      if (!(error instanceof NotHere)) throw error;
      lacks = error;
    }
  }
  if (lacks !== undefined) throw lacks;
  return answers;
}

/**
 * Makes the failure of the whole command from the failures of its keys, in the order in which they
 * came.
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
    `UNCERTAIN ${writtenCount} of ${keysCount} keys written, then: ${errorReply(first).text}`,
  );
}

/** True for a failure after which the write has certainly not happened. */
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
  /** How many keys the slices started so far have. */
  #sliceEnd = 0;
  #endedCount = 0;

  constructor(keys: readonly Buffer[], start: Start<T>, judge: Judge, ports: Ports) {
    this.#keys = keys;
    this.#start = start;
    this.#judge = judge;
    this.#ports = ports;
  }

  run(): Later<readonly T[]> {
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
      if (isLater(answer)) {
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
    if (this.#failures.length === 0) this.#whole.settle(this.#answers);
    else this.#whole.fail(this.#judge(this.#failures, this.#keys.length));
  }
}
