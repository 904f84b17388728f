/**
 * Helpers for results that may be synchronous or asynchronous. On the hot path most results are
 * available immediately (cache hits), and the rest arrive by the hundred in one tick (a committed
 * batch). A native promise would cost up to three allocations and a microtask for each. Functions
 * therefore return `MaybePromise<T>`: a plain value or a thenable. `await` accepts both.
 */
export type Later<T> = T | PromiseLike<T>;

export function isLater<T>(value: Later<T>): value is PromiseLike<T> {
  return typeof value === 'object' && (value instanceof Deferred || value instanceof Promise);
}

/**
 * Applies `next` to a plain value immediately, or to a promise when it resolves. An exception from
 * `next` is thrown to the caller in the first case and rejects the result in the second.
 */
export function after<T, U>(value: Later<T>, next: (value: T) => Later<U>): Later<U> {
  return isLater(value) ? value.then(next) : next(value);
}

/** True if the result is already known and only awaits confirmation (see `Deferred`). */
export function isExpected<T>(value: PromiseLike<T>): boolean {
  return value instanceof Deferred && value.isExpected;
}

/**
 * Returns the value of a resolved `Deferred` and throws the error of a rejected one. Anything else
 * is returned unchanged.
 */
export function unwrapped<T>(value: Later<T>): Later<T> {
  return value instanceof Deferred ? value.unwrapped : value;
}

/**
 * Like `andThen`, for pure conversions such as turning a result into a reply. An expected value
 * (see `Deferred`) is converted immediately. `onError` converts a rejection. Neither callback may
 * throw.
 */
export function shaped<T, U>(
  value: Later<T>,
  next: (value: T) => U,
  onError?: (error: unknown) => U,
): Later<U> {
  if (!isLater(value)) return next(value);
  return value instanceof Deferred ? value.shape(next, onError) : value.then(next, onError);
}

/**
 * Calls `start` and passes its result to `onValue` or its error to `onError`, whether it completes
 * synchronously or asynchronously.
 */
export function outcomeOf<T>(
  start: () => Later<T>,
  onValue: (value: T) => void,
  onError: (error: unknown) => void,
): void {
  let value: Later<T>;
  try {
    value = start();
  } catch (error) {
    onError(error);
    return;
  }
  if (!isLater(value)) onValue(value);
  else if (value instanceof Deferred) value.listen(onValue, onError);
  else value.then(onValue, onError);
}

/**
 * Calls `start` for each item. Resolves when all calls complete, or rejects with the first error.
 */
export function allOf<T>(items: readonly T[], start: (item: T) => Later<unknown>): Deferred<void> {
  const done = new Deferred<void>();
  let left = items.length;
  const end = (): void => {
    left -= 1;
    if (left === 0) done.settle();
  };
  const fail = (error: unknown): void => done.fail(error);
  if (left === 0) done.settle();
  for (const item of items) outcomeOf(() => start(item), end, fail);
  return done;
}

export function nothing(): void {}

/** See `Deferred`. */
type State = 'pending' | 'expecting' | 'settled' | 'failed';

/** Notified synchronously when a `Deferred` settles. The methods must not throw. */
export interface Listener<T> {
  onValue(value: T): void;
  onError(error: unknown): void;
}

/** Notifies the listener when the promise settles. */
export function tell<T>(value: PromiseLike<T>, listener: Listener<T>): void {
  if (value instanceof Deferred) value.tell(listener);
  else {
    value.then(
      (outcome) => listener.onValue(outcome),
      (error: unknown) => listener.onError(error),
    );
  }
}

/**
 * A promise that calls its listeners synchronously when it settles, in the order they were added.
 * Unhandled rejections are ignored.
 *
 *   pending --resolve(value)--------------------------> settled
 *   pending --expect(value)--> expecting --confirm()--> settled
 *   pending, expecting --reject(error)----------------> failed
 *
 * `expecting` is for results that are known before they are final: the reply to a write is ready
 * when the write is applied, but valid only once it commits. In that state `map` converts the value
 * immediately, while its bytes are still available, instead of queueing a callback.
 *
 * `then` returns a new `Deferred` that holds the callbacks and acts as the listener, so it
 * allocates one object and no closure.
 */
export class Deferred<T> implements PromiseLike<T>, Listener<never> {
  #state: State = 'pending';
  /** The resolved value or the rejection error. */
  #outcome: unknown;
  /**
   * The first two listeners are stored inline, because a third is rare and an array costs two
   * allocations.
   */
  #first: Listener<T> | undefined;
  #second: Listener<T> | undefined;
  #more: Listener<T>[] | undefined;
  /** The callbacks passed to `then` or `map`, held until the result arrives. */
  #withValue: ((value: never) => unknown) | null | undefined;
  #withError: ((error: unknown) => unknown) | null | undefined;

  get pending(): boolean {
    return this.#state === 'pending' || this.#state === 'expecting';
  }

  get isExpected(): boolean {
    return this.#state === 'expecting';
  }

  /** Returns the value if resolved, throws if rejected, and returns `this` while pending. */
  get unwrapped(): Later<T> {
    if (this.#state === 'failed') throw this.#outcome;
    return this.#state === 'settled' ? (this.#outcome as T) : this;
  }

  settle(value: T): void {
    if (this.#state !== 'pending') return;
    this.#state = 'settled';
    this.#outcome = value;
    this.#tellAll();
  }

  /** Sets the value that `confirm` will resolve with. Until then, only `map` may change it. */
  expect(value: T): void {
    if (this.#state !== 'pending') return;
    this.#state = 'expecting';
    this.#outcome = value;
  }

  /** Resolves with the value passed to `expect`. */
  confirm(): void {
    if (this.#state !== 'expecting') return;
    this.#state = 'settled';
    this.#tellAll();
  }

  /**
   * Like `then`, but the caller must hold the only reference to this `Deferred`. An expected value
   * is converted immediately and in place, so a write awaiting its commit needs one `Deferred`
   * however many layers transform its result. The callbacks must not throw.
   */
  shape<U, E = never>(onValue: (value: T) => U, onError?: (error: unknown) => E): Deferred<U | E> {
    const mayChange = this.#state === 'expecting' && this.#first === undefined;
    if (!mayChange || this.#withError) return this.then(onValue, onError);
    this.#outcome = onValue(this.#outcome as T);
    this.#withError = onError;
    return this as Deferred<unknown> as Deferred<U | E>;
  }

  fail(error: unknown): void {
    if (!this.pending) return;
    if (this.#withError) {
      this.#state = 'pending';
      this.onError(error);
      return;
    }
    this.#state = 'failed';
    this.#outcome = error;
    this.#tellAll();
  }

  /** Registers a listener object, which is cheaper than passing callbacks to `then`. */
  tell(listener: Listener<T>): void {
    if (this.#state === 'settled') listener.onValue(this.#outcome as T);
    else if (this.#state === 'failed') listener.onError(this.#outcome);
    else if (this.#first === undefined) this.#first = listener;
    else if (this.#second === undefined) this.#second = listener;
    else if (this.#more === undefined) this.#more = [listener];
    else this.#more.push(listener);
  }

  /** Like `then`, but returns nothing. The callbacks must not throw. */
  listen(onValue: (value: T) => void, onError: (error: unknown) => void): void {
    this.then(onValue, onError);
  }

  // biome-ignore lint/suspicious/noThenProperty: being awaitable is what this class is for.
  then<U = T, E = never>(
    onValue?: ((value: T) => Later<U>) | null,
    onError?: ((error: unknown) => Later<E>) | null,
  ): Deferred<U | E> {
    const listener = new Deferred<U | E>();
    listener.#withValue = onValue;
    listener.#withError = onError;
    this.tell(listener);
    return listener;
  }

  #tellAll(): void {
    const first = this.#first;
    const second = this.#second;
    const more = this.#more;
    if (first === undefined) return;
    this.#first = undefined;
    this.#second = undefined;
    this.#more = undefined;
    this.tell(first);
    if (second !== undefined) this.tell(second);
    if (more !== undefined) for (const other of more) this.tell(other);
  }

  /** Resolves with the result of `start`, or rejects with its error. */
  follow(start: () => Later<T>): void {
    outcomeOf(
      start,
      (value) => this.settle(value),
      (error) => this.fail(error),
    );
  }

  /** Called when the upstream `Deferred` resolves. */
  onValue(value: never): void {
    const step = this.#withValue as ((value: unknown) => Later<T>) | null | undefined;
    this.#forgetSteps();
    if (step) this.#take(step, value);
    else this.settle(value);
  }

  onError(error: unknown): void {
    const step = this.#withError as ((error: unknown) => Later<T>) | null | undefined;
    this.#forgetSteps();
    if (step) this.#take(step, error);
    else this.fail(error);
  }

  #forgetSteps(): void {
    this.#withValue = undefined;
    this.#withError = undefined;
  }

  #take(step: (outcome: unknown) => Later<T>, outcome: unknown): void {
    try {
      const next = step(outcome);
      if (isLater(next)) tell(next, this as Listener<unknown>);
      else this.settle(next);
    } catch (error) {
      this.fail(error);
    }
  }
}
