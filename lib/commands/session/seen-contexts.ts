/**
 * DYN.CONTEXT TRACK: what one connection has seen of each key, so that unchanged code becomes a
 * causal client. A GET or a write of a key replaces what is remembered of it by the context of its
 * result; the next plain SET carries that, and DEL and GETDEL remove what it covers.
 *
 * What a SET carries depends on the answer before it. Under TRACK the commands of a connection
 * therefore do not overlap (dispatcher.ts), and neither do the steps of one command (`inOrder`).
 */
import { RedisError } from '../../base/errors.ts';
import { isLater, type Later } from '../../base/later.ts';
import type { VersionVector } from '../../model/causal/version-vector.ts';
import { type Key, keyText } from '../../replication/transactions/unit.ts';

export const trackedKeysMax = 1000;

const tooManyKeys =
  `ERR this connection tracks ${trackedKeysMax} keys, the most it may: ` +
  'DYN.CONTEXT TRACK OFF and ON forgets them, DYN.GET and DYN.PUT need no tracking';

export class SeenContexts {
  readonly #seen = new Map<string, VersionVector>();
  readonly #before: SeenContexts | undefined;
  #last: Later<unknown> = undefined;

  constructor(before?: SeenContexts) {
    this.#before = before;
  }

  /** For a unit of work, which may run again from the start: `adopt` keeps what it has learned. */
  fork(): SeenContexts {
    return new SeenContexts(this);
  }

  adopt(fork: SeenContexts): void {
    for (const [key, seen] of fork.#seen) this.#seen.set(key, seen);
  }

  /** Starts an operation when the one before it has ended, however it ended. */
  inOrder<T>(start: () => Later<T>): Later<T> {
    const started = isLater(this.#last) ? this.#last.then(start, start) : start();
    this.#last = isLater(started) ? started : undefined;
    return started;
  }

  /** The context of the key for this connection; undefined if it has not read or written it. */
  recall(target: Key): VersionVector | undefined {
    return this.#seen.get(keyText(target.db, target.key)) ?? this.#before?.recall(target);
  }

  remember({ db, key }: Key, seen: VersionVector): void {
    this.#seen.set(keyText(db, key), seen);
  }

  /** Refuses a key that there is no room to remember, before anything is done to it. */
  admit(key: Key): void {
    if (this.#size < trackedKeysMax || this.recall(key) !== undefined) return;
    throw new RedisError(tooManyKeys);
  }

  get #size(): number {
    return this.#seen.size + (this.#before === undefined ? 0 : this.#before.#size);
  }
}
