/**
 * Caches the results of a transaction's asynchronous steps (`Transaction.once`,
 * `Transaction.memoize`). Each step is started once, and later attempts reuse its result.
 */
import { RedisError } from '../../base/errors.ts';
import {
  isPromise,
  type MaybePromise,
  noop,
  runWithCallbacks,
  unwrapIfSettled,
} from '../../base/later.ts';
import { NotHere, notHere } from './unit.ts';

type Answer = { readonly value: unknown } | { readonly error: unknown };

/** The arguments of the command to which a step belongs, used to detect attempts that diverge. */
export type Request = readonly Buffer[];
export const noRequest: Request = [];

/** Maximum number of times that a step's result may be discarded because its command changed. */
const changesMax = 50;
/** Maximum number of attempts that miss a key for a different command without making progress. */
const straysMax = 200;

const unsteady =
  'TRYAGAIN the script used different keys or scan arguments on every attempt; nothing ' +
  'was written';

export class Steps {
  /** The command of each started step, by step number. */
  #requests:
    | Map<number | string, { readonly request: Request; readonly changes: number }>
    | undefined;
  /** Allocated lazily, because most transactions have no asynchronous steps. */
  #answers: Map<number | string, Answer> | undefined;
  #waits: PromiseLike<unknown>[] = [];
  /** The highest step count that any attempt has reached. */
  furthest = 0;
  /** True if an attempt issued a different command than the previous attempt. */
  hasStrayed = false;
  #strays = 0;
  #lackedAt = -1;
  #lackedFor = noRequest;

  /**
   * Records the step and command at which an attempt first missed a key. Throws if attempts keep
   * diverging.
   */
  noteLack(at: number, request: Request): void {
    const isStray = at <= this.#lackedAt && !isSame(request, this.#lackedFor);
    this.#lackedAt = at;
    this.#lackedFor = request;
    if (!isStray) return;
    this.hasStrayed = true;
    this.#strays += 1;
    if (this.#strays > straysMax) throw new RedisError(unsteady);
  }

  /** Resolves when all started steps have completed. */
  settled(): MaybePromise<void> {
    const waits = this.#waits;
    this.#waits = [];
    if (waits.length === 0) return undefined;
    return Promise.all(waits).then(noop);
  }

  keep<A>(name: string, start: () => MaybePromise<A>, holds: (kept: A) => boolean = () => true): A {
    const known = this.#answers?.get(name);
    if (known !== undefined && 'value' in known && !holds(known.value as A)) {
      this.#answers?.delete(name);
    }
    const value = this.take(name, start);
    this.#answers ??= new Map();
    this.#answers.set(name, { value });
    return value;
  }

  /**
   * Returns the result of the step with number or name `at`. If it is not available yet, starts the
   * step and aborts the attempt.
   */
  take<A>(at: number | string, start: () => MaybePromise<A>, request: Request = noRequest): A {
    const known = this.#answers?.get(at);
    if (known !== undefined && this.#isFor(at, request)) {
      if ('error' in known) throw known.error;
      return known.value as A;
    }
    const answer = unwrapIfSettled(start());
    if (!isPromise(answer)) return answer;
    this.#begin(at, request);
    const answers = this.#answers ?? new Map<number | string, Answer>();
    this.#answers = answers;
    this.#waits.push(
      new Promise<void>((settle) => {
        runWithCallbacks(
          () => answer,
          (value) => {
            answers.set(at, { value });
            settle();
          },
          (error) => {
            // If the step itself was missing data, the next attempt starts it again.
            if (!(error instanceof NotHere)) answers.set(at, { error });
            settle();
          },
        );
      }),
    );
    if (this.#changesOf(at) <= changesMax) throw notHere;
    throw new RedisError(unsteady);
  }

  #isFor(at: number | string, request: Request): boolean {
    return isSame(this.#requests?.get(at)?.request ?? noRequest, request);
  }

  #begin(at: number | string, request: Request): void {
    const changes = this.#changesOf(at) + (this.#answers?.delete(at) === true ? 1 : 0);
    this.hasStrayed ||= changes > 0;
    this.#requests ??= new Map();
    this.#requests.set(at, { request, changes });
  }

  #changesOf(at: number | string): number {
    return this.#requests?.get(at)?.changes ?? 0;
  }
}

function isSame(one: Request, other: Request): boolean {
  return one.length === other.length && one.every((word, at) => other[at]?.equals(word));
}
