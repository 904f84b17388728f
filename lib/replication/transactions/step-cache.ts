/**
 * Caches the results of a transaction's asynchronous steps (`Transaction.once`,
 * `Transaction.memoize`). Each step is started once, and later attempts reuse its result.
 */
import { NotLoadedError, notLoaded, RedisError } from '../../base/errors.ts';
import {
  isPromise,
  type MaybePromise,
  noop,
  runWithCallbacks,
  unwrapIfSettled,
} from '../../base/maybe-promise.ts';

type StepResult = { readonly value: unknown } | { readonly error: unknown };

/** The arguments of the command to which a step belongs, used to detect attempts that diverge. */
export type StepCommand = readonly Buffer[];
export const noStepCommand: StepCommand = [];

/** Maximum number of times that a step's result may be discarded because its command changed. */
const maxChanges = 50;
/** Maximum number of attempts that miss a key for a different command without making progress. */
const maxDivergences = 200;

const divergedMessage =
  'TRYAGAIN the script used different keys or scan arguments on every attempt; nothing ' +
  'was written';

export class StepCache {
  /** The command of each started step, by step number. */
  #requests:
    | Map<number | string, { readonly request: StepCommand; readonly changes: number }>
    | undefined;
  /** Allocated lazily, because most transactions have no asynchronous steps. */
  #results: Map<number | string, StepResult> | undefined;
  #waits: PromiseLike<unknown>[] = [];
  /** The highest step count that any attempt has reached. */
  furthest = 0;
  /** True if an attempt issued a different command than the previous attempt. */
  hasDiverged = false;
  #strays = 0;
  #lackedAt = -1;
  #lackedFor = noStepCommand;

  get isEmpty(): boolean {
    return this.#results === undefined;
  }

  /**
   * Records the step and command at which an attempt first missed a key. Throws if attempts keep
   * diverging.
   */
  recordMiss(at: number, request: StepCommand): void {
    const isStray = at <= this.#lackedAt && !isSame(request, this.#lackedFor);
    this.#lackedAt = at;
    this.#lackedFor = request;
    if (!isStray) return;
    this.hasDiverged = true;
    this.#strays += 1;
    if (this.#strays > maxDivergences) throw new RedisError(divergedMessage);
  }

  /** Resolves when all started steps have completed. */
  settled(): MaybePromise<void> {
    const waits = this.#waits;
    this.#waits = [];
    if (waits.length === 0) return undefined;
    return Promise.all(waits).then(noop);
  }

  memoize<A>(
    name: string,
    start: () => MaybePromise<A>,
    isValid: (kept: A) => boolean = () => true,
  ): A {
    const known = this.#results?.get(name);
    if (known !== undefined && 'value' in known && !isValid(known.value as A)) {
      this.#results?.delete(name);
    }
    const value = this.take(name, start);
    this.#results ??= new Map();
    this.#results.set(name, { value });
    return value;
  }

  /**
   * Returns the result of the step with number or name `at`. If it is not available yet, starts the
   * step and aborts the attempt.
   */
  take<A>(
    at: number | string,
    start: () => MaybePromise<A>,
    request: StepCommand = noStepCommand,
  ): A {
    const known = this.#results?.get(at);
    if (known !== undefined && this.#isFor(at, request)) {
      if ('error' in known) throw known.error;
      return known.value as A;
    }
    const result = unwrapIfSettled(start());
    if (!isPromise(result)) return result;
    this.#begin(at, request);
    const results = this.#results ?? new Map<number | string, StepResult>();
    this.#results = results;
    this.#waits.push(
      new Promise<void>((settle) => {
        runWithCallbacks(
          () => result,
          (value) => {
            results.set(at, { value });
            settle();
          },
          (error) => {
            // If the step itself was missing data, the next attempt starts it again.
            if (!(error instanceof NotLoadedError)) results.set(at, { error });
            settle();
          },
        );
      }),
    );
    if (this.#changesOf(at) <= maxChanges) throw notLoaded;
    throw new RedisError(divergedMessage);
  }

  #isFor(at: number | string, request: StepCommand): boolean {
    return isSame(this.#requests?.get(at)?.request ?? noStepCommand, request);
  }

  #begin(at: number | string, request: StepCommand): void {
    const changes = this.#changesOf(at) + (this.#results?.delete(at) === true ? 1 : 0);
    this.hasDiverged ||= changes > 0;
    this.#requests ??= new Map();
    this.#requests.set(at, { request, changes });
  }

  #changesOf(at: number | string): number {
    return this.#requests?.get(at)?.changes ?? 0;
  }
}

function isSame(one: StepCommand, other: StepCommand): boolean {
  return one.length === other.length && one.every((word, at) => other[at]?.equals(word));
}
