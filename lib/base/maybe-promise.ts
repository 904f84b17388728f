/**
 * Helpers for results that may be synchronous or asynchronous. On the hot path most results are
 * available immediately (cache hits), and the rest arrive by the hundred in one tick (a committed
 * batch). A native promise would cost up to three allocations and a microtask for each. Functions
 * therefore return `MaybePromise<T>`: a plain value or a thenable. `await` accepts both.
 */
export type MaybePromise<T> = T | PromiseLike<T>;

export function isPromise<T>(value: MaybePromise<T>): value is PromiseLike<T> {
  return typeof value === 'object' && (value instanceof Deferred || value instanceof Promise);
}

/**
 * Applies `next` to a plain value immediately, or to a promise when it resolves. An exception from
 * `next` is thrown to the caller in the first case and rejects the result in the second.
 */
export function andThen<T, U>(
  value: MaybePromise<T>,
  next: (value: T) => MaybePromise<U>,
): MaybePromise<U> {
  return isPromise(value) ? value.then(next) : next(value);
}

/** True if the result is already known and only awaits confirmation (see `Deferred`). */
export function isExpected<T>(value: PromiseLike<T>): boolean {
  return value instanceof Deferred && value.isExpected;
}

/**
 * Returns the value of a resolved `Deferred` and throws the error of a rejected one. Anything else
 * is returned unchanged.
 */
export function unwrapIfSettled<T>(value: MaybePromise<T>): MaybePromise<T> {
  return value instanceof Deferred ? value.unwrapped : value;
}

/**
 * Like `andThen`, for pure conversions such as turning a result into a reply. An expected value
 * (see `Deferred`) is converted immediately. `onError` converts a rejection. Neither callback may
 * throw.
 */
export function mapResult<T, U>(
  value: MaybePromise<T>,
  next: (value: T) => U,
  onError?: (error: unknown) => U,
): MaybePromise<U> {
  if (!isPromise(value)) return next(value);
  return value instanceof Deferred ? value.map(next, onError) : value.then(next, onError);
}

/**
 * Calls `start` and passes its result to `onValue` or its error to `onError`, whether it completes
 * synchronously or asynchronously.
 */
export function runWithCallbacks<T>(
  start: () => MaybePromise<T>,
  onValue: (value: T) => void,
  onError: (error: unknown) => void,
): void {
  let value: MaybePromise<T>;
  try {
    value = start();
  } catch (error) {
    onError(error);
    return;
  }
  if (!isPromise(value)) onValue(value);
  else if (value instanceof Deferred) value.listen(onValue, onError);
  else value.then(onValue, onError);
}

/**
 * Calls `start` for each item. Resolves when all calls complete, or rejects with the first error.
 */
export function awaitAll<T>(
  items: readonly T[],
  start: (item: T) => MaybePromise<unknown>,
): Deferred<void> {
  const done = new Deferred<void>();
  let remaining = items.length;
  const onItemDone = (): void => {
    remaining -= 1;
    if (remaining === 0) done.resolve();
  };
  const reject = (error: unknown): void => done.reject(error);
  if (remaining === 0) done.resolve();
  for (const item of items) runWithCallbacks(() => start(item), onItemDone, reject);
  return done;
}

/** Returns the result or the exception of `start` as a `Deferred`, and creates one only if necessary. */
export function toDeferred<T>(start: () => MaybePromise<T>): Deferred<T> {
  let result: MaybePromise<T>;
  try {
    result = start();
  } catch (error) {
    const failed = new Deferred<T>();
    failed.reject(error);
    return failed;
  }
  if (result instanceof Deferred) return result;
  const deferred = new Deferred<T>();
  if (isPromise(result)) addListener(result, deferred as Listener<T>);
  else deferred.resolve(result);
  return deferred;
}

export function noop(): void {}

/** See `Deferred`. */
type State = 'pending' | 'expecting' | 'settled' | 'failed';

/** Notified synchronously when a `Deferred` settles. The methods must not throw. */
export interface Listener<T> {
  onValue(value: T): void;
  onError(error: unknown): void;
}

/** Notifies the listener when the promise settles. */
export function addListener<T>(value: PromiseLike<T>, listener: Listener<T>): void {
  if (value instanceof Deferred) value.addListener(listener);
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
  /**
   * The resolved value or the rejection error. It starts as a number, or V8 would specialize the field
   * for objects, and discard all code that uses a `Deferred` when the first integer result arrives.
   */
  #outcome: unknown = 0;
  /**
   * The first two listeners are stored inline, because a third is rare and an array costs two
   * allocations.
   */
  #first: Listener<T> | undefined;
  #second: Listener<T> | undefined;
  #more: Listener<T>[] | undefined;
  /** The callbacks passed to `then` or `map`, held until the result arrives. */
  #valueCallback: ((value: never) => unknown) | null | undefined;
  #errorCallback: ((error: unknown) => unknown) | null | undefined;

  get pending(): boolean {
    return this.#state === 'pending' || this.#state === 'expecting';
  }

  get isExpected(): boolean {
    return this.#state === 'expecting';
  }

  /** Returns the value if resolved, throws if rejected, and returns `this` while pending. */
  get unwrapped(): MaybePromise<T> {
    if (this.#state === 'failed') throw this.#outcome;
    return this.#state === 'settled' ? (this.#outcome as T) : this;
  }

  resolve(value: T): void {
    if (this.#state !== 'pending') return;
    this.#state = 'settled';
    this.#outcome = value;
    this.#notifyListeners();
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
    this.#notifyListeners();
  }

  /**
   * Like `then`, but the caller must hold the only reference to this `Deferred`. An expected value
   * is converted immediately and in place, so a write awaiting its commit needs one `Deferred`
   * however many layers transform its result. The callbacks must not throw.
   */
  map<U, E = never>(onValue: (value: T) => U, onError?: (error: unknown) => E): Deferred<U | E> {
    const canMapInPlace = this.#state === 'expecting' && this.#first === undefined;
    if (!canMapInPlace || this.#errorCallback) return this.then(onValue, onError);
    this.#outcome = onValue(this.#outcome as T);
    this.#errorCallback = onError;
    return this as Deferred<unknown> as Deferred<U | E>;
  }

  reject(error: unknown): void {
    if (!this.pending) return;
    if (this.#errorCallback) {
      this.#state = 'pending';
      this.onError(error);
      return;
    }
    this.#state = 'failed';
    this.#outcome = error;
    this.#notifyListeners();
  }

  /** Registers a listener object, which is cheaper than passing callbacks to `then`. */
  addListener(listener: Listener<T>): void {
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
    onValue?: ((value: T) => MaybePromise<U>) | null,
    onError?: ((error: unknown) => MaybePromise<E>) | null,
  ): Deferred<U | E> {
    const listener = new Deferred<U | E>();
    listener.#valueCallback = onValue;
    listener.#errorCallback = onError;
    this.addListener(listener);
    return listener;
  }

  #notifyListeners(): void {
    const first = this.#first;
    const second = this.#second;
    const more = this.#more;
    if (first === undefined) return;
    this.#first = undefined;
    this.#second = undefined;
    this.#more = undefined;
    this.addListener(first);
    if (second !== undefined) this.addListener(second);
    if (more !== undefined) for (const other of more) this.addListener(other);
  }

  /** Resolves with the result of `start`, or rejects with its error. */
  resolveWith(start: () => MaybePromise<T>): void {
    runWithCallbacks(
      start,
      (value) => this.resolve(value),
      (error) => this.reject(error),
    );
  }

  /** Called when the upstream `Deferred` resolves. */
  onValue(value: never): void {
    const callback = this.#valueCallback as
      | ((value: unknown) => MaybePromise<T>)
      | null
      | undefined;
    this.#clearCallbacks();
    if (callback) this.#runCallback(callback, value);
    else this.resolve(value);
  }

  onError(error: unknown): void {
    const callback = this.#errorCallback as
      | ((error: unknown) => MaybePromise<T>)
      | null
      | undefined;
    this.#clearCallbacks();
    if (callback) this.#runCallback(callback, error);
    else this.reject(error);
  }

  #clearCallbacks(): void {
    this.#valueCallback = undefined;
    this.#errorCallback = undefined;
  }

  #runCallback(callback: (outcome: unknown) => MaybePromise<T>, outcome: unknown): void {
    try {
      const next = callback(outcome);
      if (isPromise(next)) addListener(next, this as Listener<unknown>);
      else this.resolve(next);
    } catch (error) {
      this.reject(error);
    }
  }
}
