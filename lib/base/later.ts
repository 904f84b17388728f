/**
 * A value that is here now or will come later. On the hot path most answers are here at once (a
 * read from the cache), and the rest arrive by the hundred in one turn (the writes of one batch). A
 * promise would cost up to three allocations and a trip through the microtask queue each time. So
 * functions return `Later<T>`: the bare value, or something with `then`. `await` takes either.
 */
export type Later<T> = T | PromiseLike<T>;

export function isLater<T>(value: Later<T>): value is PromiseLike<T> {
  return typeof value === 'object' && (value instanceof Deferred || value instanceof Promise);
}

/**
 * Applies `next` to the value: now if it is here, else when it comes. If `next` throws, the caller
 * gets the exception in the first case, and the result fails with it in the second.
 */
export function after<T, U>(value: Later<T>, next: (value: T) => Later<U>): Later<U> {
  return isLater(value) ? value.then(next) : next(value);
}

/** Whether the value is known and only waits to be confirmed (see `Deferred`). */
export function isExpected<T>(value: PromiseLike<T>): boolean {
  return value instanceof Deferred && value.isExpected;
}

/** The bare value, if a cell has settled by now; throws what it has failed with. */
export function unwrapped<T>(value: Later<T>): Later<T> {
  return value instanceof Deferred ? value.unwrapped : value;
}

/**
 * As `after`, for a `next` that only converts the value, such as a result into a reply. An expected
 * value (see `Deferred`) is converted at once. `onError` converts a failure. Neither may throw.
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
 * Calls `start` and passes its outcome on: a value or an error, now or later, returned or thrown.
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

/** Starts something for each item. Settles when all are done, or fails with the first that does. */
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

/** A callback for outcomes that make no difference. */
export function nothing(): void {}

/** See `Deferred`. */
type State = 'pending' | 'expecting' | 'settled' | 'failed';

/** Is called in the turn in which the outcome arrives. Its methods must not throw. */
export interface Listener<T> {
  onValue(value: T): void;
  onError(error: unknown): void;
}

/** Calls the listener when the value arrives. */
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
 * A promise that calls its listeners in the very turn in which it is settled, in the order in which
 * they were added. A failure without a listener is ignored.
 *
 *   pending --settle(value)--------------------------> settled
 *   pending --expect(value)--> expecting --confirm()--> settled
 *   pending, expecting --fail(error)-----------------> failed
 *
 * `expecting` is for results that are known before they count: the reply to a write is ready when
 * the write is applied, and becomes true with its commit. In that state `shape` converts the value
 * at once, while its bytes are at hand, instead of queueing a callback.
 *
 * `then` returns a new Deferred that is itself the listener and holds the callbacks: one object and
 * no closure.
 */
export class Deferred<T> implements PromiseLike<T>, Listener<never> {
  #state: State = 'pending';
  /** The value, or the error. */
  #outcome: unknown;
  /** Fields, because few have a third one, and a list costs two allocations. */
  #first: Listener<T> | undefined;
  #second: Listener<T> | undefined;
  #more: Listener<T>[] | undefined;
  /** The callbacks given to `then`, while this Deferred listens to another one; or to `shape`. */
  #withValue: ((value: never) => unknown) | null | undefined;
  #withError: ((error: unknown) => unknown) | null | undefined;

  get pending(): boolean {
    return this.#state === 'pending' || this.#state === 'expecting';
  }

  get isExpected(): boolean {
    return this.#state === 'expecting';
  }

  /** The value, if it is here; else the cell itself. */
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

  /** Sets the value that `confirm` will settle with. Until then only `shape` may change it. */
  expect(value: T): void {
    if (this.#state !== 'pending') return;
    this.#state = 'expecting';
    this.#outcome = value;
  }

  /** Settles with the expected value. */
  confirm(): void {
    if (this.#state !== 'expecting') return;
    this.#state = 'settled';
    this.#tellAll();
  }

  /**
   * As `then`, for a caller that holds the only reference to this Deferred. An expected value is
   * converted at once and in place: a write that waits for its commit needs one Deferred, however
   * many floors convert its result into a reply. The callbacks must not throw.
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

  /** The cheapest way to listen, for callers that have an object with these methods. */
  tell(listener: Listener<T>): void {
    if (this.#state === 'settled') listener.onValue(this.#outcome as T);
    else if (this.#state === 'failed') listener.onError(this.#outcome);
    else if (this.#first === undefined) this.#first = listener;
    else if (this.#second === undefined) this.#second = listener;
    else if (this.#more === undefined) this.#more = [listener];
    else this.#more.push(listener);
  }

  /** As `then`, without a result. The callbacks must not throw. */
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

  /** Ends as what `start` returns, or with what it throws. */
  follow(start: () => Later<T>): void {
    outcomeOf(
      start,
      (value) => this.settle(value),
      (error) => this.fail(error),
    );
  }

  /** Called by the Deferred that this one listens to. */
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
