/**
 * A transaction's view of a whole database, for SCAN, RANDOMKEY and DBSIZE: the underlying
 * coordinator's results, overlaid with the transaction's own writes.
 */

import { hashableKey } from '../../base/hashable.ts';
import { andThen, type MaybePromise } from '../../base/maybe-promise.ts';
import type { Coordinator, DatabaseCounts, KeyScanPage } from '../operations/coordinator.ts';
import type { KeyChange } from './remote-logs.ts';

export interface DatabaseChanges {
  /** The keys that the transaction has written. */
  readonly changed: readonly { readonly key: Buffer; readonly change: KeyChange }[];
  /** True if the transaction flushed the database before those writes. */
  readonly isFlushed: boolean;
}

interface Written {
  readonly key: Buffer;
  /** True if the key exists after the write. */
  readonly exists: boolean;
}

const noCounts: DatabaseCounts = { keys: 0, expires: 0 };

export class DatabaseView {
  readonly #outside: Coordinator;
  readonly #db: number;
  readonly #changes: DatabaseChanges;

  constructor(outside: Coordinator, db: number, changes: DatabaseChanges) {
    this.#outside = outside;
    this.#db = db;
    this.#changes = changes;
  }

  /** Keys written by the transaction are returned on the last page. */
  scan(cursor: bigint, count: number, prefix?: Buffer): MaybePromise<KeyScanPage> {
    const written = this.#written();
    const page = this.#changes.isFlushed
      ? { cursor: 0n, keys: [] }
      : this.#outside.scan(this.#db, cursor, count, { prefix });
    return andThen<KeyScanPage, KeyScanPage>(page, ({ cursor: next, keys }) => {
      const others = keys.filter((key) => !written.has(hashableKey(key)));
      if (next !== 0n) return { cursor: next, keys: others };
      const own = [...written.values()].filter(({ exists }) => exists).map(({ key }) => key);
      return { cursor: next, keys: [...others, ...own] };
    });
  }

  randomKey(): MaybePromise<Buffer | undefined> {
    const written = this.#written();
    const other = this.#changes.isFlushed ? undefined : this.#outside.randomKey(this.#db);
    return andThen<Buffer | undefined, Buffer | undefined>(other, (key) => {
      if (key !== undefined && written.get(hashableKey(key))?.exists !== false) return key;
      const own = [...written.values()].find(({ exists }) => exists)?.key;
      return own !== undefined || key === undefined ? own : this.#firstKeyExcept(written);
    });
  }

  /**
   * Finds any key not in `excluded`. Used when the transaction has deleted the randomly chosen key.
   */
  async #firstKeyExcept(excluded: ReadonlyMap<string, unknown>): Promise<Buffer | undefined> {
    let cursor = 0n;
    do {
      const page = await this.#outside.scan(this.#db, cursor, excluded.size + 1);
      const found = page.keys.find((key) => !excluded.has(hashableKey(key)));
      if (found !== undefined) return found;
      cursor = page.cursor;
    } while (cursor !== 0n);
    return undefined;
  }

  counts(): MaybePromise<DatabaseCounts> {
    const { changed, isFlushed } = this.#changes;
    let keysMore = 0;
    let expiresMore = 0;
    for (const { change } of changed) {
      const [before, after] = change;
      keysMore += Number(after !== null) - Number(before !== null);
      expiresMore += Number((after ?? 0) !== 0) - Number((before ?? 0) !== 0);
    }
    const others = isFlushed ? noCounts : this.#outside.counts(this.#db);
    return andThen<DatabaseCounts, DatabaseCounts>(others, ({ keys, expires }) => ({
      keys: keys + keysMore,
      expires: expires + expiresMore,
    }));
  }

  /** Returns the keys written by the transaction, indexed by `hashableKey`. */
  #written(): ReadonlyMap<string, Written> {
    return new Map(
      this.#changes.changed.map(({ key, change }) => [
        hashableKey(key),
        { key, exists: change[1] !== null },
      ]),
    );
  }
}
