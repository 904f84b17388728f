/**
 * DYN.CONTEXT TRACK records the causal context that a connection last saw for each key, so that
 * unmodified applications act as causal clients. A GET or write stores the context of its result.
 * The next plain SET sends that context, and DEL and GETDEL remove the values that it covers.
 *
 * The context of a SET depends on the previous reply. While tracking is on, a connection therefore
 * runs its commands one at a time (dispatcher.ts), and also the steps within a command (`inOrder`).
 */
import { RedisError } from '../../base/errors.ts';
import { isPromise, type MaybePromise } from '../../base/maybe-promise.ts';
import type { VersionVector } from '../../model/causal/version-vector.ts';
import { type DatabaseKey, databaseKeyId } from '../../replication/transactions/transaction.ts';

export const maxTrackedKeys = 1000;

const tooManyKeys =
  `ERR this connection tracks ${maxTrackedKeys} keys, which is the limit; reset it ` +
  'with DYN.CONTEXT TRACK OFF and ON, or use DYN.GET and DYN.PUT, which need no ' +
  'tracking';

export class TrackedContexts {
  readonly #seen = new Map<string, VersionVector>();
  readonly #parent: TrackedContexts | undefined;
  #last: MaybePromise<unknown> = undefined;

  constructor(parent?: TrackedContexts) {
    this.#parent = parent;
  }

  /** Creates an overlay for a transaction, which may be restarted. `adopt` merges it back. */
  fork(): TrackedContexts {
    return new TrackedContexts(this);
  }

  adopt(fork: TrackedContexts): void {
    for (const [key, seen] of fork.#seen) this.#seen.set(key, seen);
  }

  /** Starts an operation once the previous one has succeeded or failed. */
  inOrder<T>(start: () => MaybePromise<T>): MaybePromise<T> {
    const started = isPromise(this.#last) ? this.#last.then(start, start) : start();
    this.#last = isPromise(started) ? started : undefined;
    return started;
  }

  /** Returns the key's context, or undefined if this connection has not read or written it. */
  get(target: DatabaseKey): VersionVector | undefined {
    return this.#seen.get(databaseKeyId(target.db, target.key)) ?? this.#parent?.get(target);
  }

  set({ db, key }: DatabaseKey, seen: VersionVector): void {
    this.#seen.set(databaseKeyId(db, key), seen);
  }

  /** Throws if tracking the key would exceed the limit. Call this before accessing the key. */
  checkCapacity(key: DatabaseKey): void {
    if (this.#size < maxTrackedKeys || this.get(key) !== undefined) return;
    throw new RedisError(tooManyKeys);
  }

  get #size(): number {
    return this.#seen.size + (this.#parent === undefined ? 0 : this.#parent.#size);
  }
}
