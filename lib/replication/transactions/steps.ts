/**
 * What a unit of work asks that cannot be answered in its turn (`Unit.once`, `Unit.keep`). Each
 * step is begun once, and the runs after it find its answer here.
 */
import { RedisError } from '../../base/errors.ts';
import { isLater, type Later, nothing, outcomeOf, unwrapped } from '../../base/later.ts';
import { NotHere, notHere } from './unit.ts';

type Answer = { readonly value: unknown } | { readonly error: unknown };

/** The words of the command that a step belongs to, where runs may differ in that. */
export type Request = readonly Buffer[];
export const noRequest: Request = [];

/** How often the answer to a step may prove to be that to another request. */
const changesMax = 50;
/** How many runs may lack a key for another request, and get no further than the one before. */
const straysMax = 200;

const unsteady = 'TRYAGAIN the script asks for something else each time that it is begun';

export class Steps {
  /** Of the steps that were begun, by their numbers. */
  #requests:
    | Map<number | string, { readonly request: Request; readonly changes: number }>
    | undefined;
  /** Made for the first one: most units ask for nothing. */
  #answers: Map<number | string, Answer> | undefined;
  #waits: PromiseLike<unknown>[] = [];
  /** How many the longest run has begun. */
  furthest = 0;
  /** A run has asked for something else than the one before it. */
  hasStrayed = false;
  #strays = 0;
  #lackedAt = -1;
  #lackedFor = noRequest;

  /** A run has lacked a key, first for this request at this step. */
  noteLack(at: number, request: Request): void {
    const isStray = at <= this.#lackedAt && !isSame(request, this.#lackedFor);
    this.#lackedAt = at;
    this.#lackedFor = request;
    if (!isStray) return;
    this.hasStrayed = true;
    this.#strays += 1;
    if (this.#strays > straysMax) throw new RedisError(unsteady);
  }

  /** Settles when all answers are here. */
  settled(): Later<void> {
    const waits = this.#waits;
    this.#waits = [];
    if (waits.length === 0) return undefined;
    return Promise.all(waits).then(nothing);
  }

  keep<A>(name: string, start: () => Later<A>, holds: (kept: A) => boolean = () => true): A {
    const known = this.#answers?.get(name);
    if (known !== undefined && 'value' in known && !holds(known.value as A)) {
      this.#answers?.delete(name);
    }
    const value = this.take(name, start);
    this.#answers ??= new Map();
    this.#answers.set(name, { value });
    return value;
  }

  /** `at`: its number, or its name. */
  take<A>(at: number | string, start: () => Later<A>, request: Request = noRequest): A {
    const known = this.#answers?.get(at);
    if (known !== undefined && this.#isFor(at, request)) {
      if ('error' in known) throw known.error;
      return known.value as A;
    }
    const answer = unwrapped(start());
    if (!isLater(answer)) return answer;
    this.#begin(at, request);
    const answers = this.#answers ?? new Map<number | string, Answer>();
    this.#answers = answers;
    this.#waits.push(
      new Promise<void>((settle) => {
        outcomeOf(
          () => answer,
          (value) => {
            answers.set(at, { value });
            settle();
          },
          (error) => {
            // If the step itself lacked something, the next run starts it again.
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
