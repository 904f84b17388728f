/**
 * A whole database as a unit of work sees it: what the coordinator outside answers, with what the
 * unit has written itself.
 */
import { hashableKey } from '../../base/hashable.ts';
import { after, type Later } from '../../base/later.ts';
import { visible } from '../../model/causal/visible.ts';
import type { Draft } from '../../storage/replica/draft.ts';
import type { Coordinator, DatabaseCounts, Page } from '../coordinator/common/coordinator.ts';

export interface DatabaseChanges {
  /** The keys that the unit has written. */
  readonly changed: readonly Draft[];
  /** It has emptied the database before that. */
  readonly isFlushed: boolean;
  readonly nowMs: number;
}

interface Written {
  readonly key: Buffer;
  /** Whether a reader would see it now. */
  readonly isThere: boolean;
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

  /** Keys that the unit has written are named on the last page. */
  scan(cursor: bigint, count: number): Later<Page> {
    const written = this.#written();
    const page = this.#changes.isFlushed
      ? { cursor: 0n, keys: [] }
      : this.#outside.scan(this.#db, cursor, count);
    return after<Page, Page>(page, ({ cursor: next, keys }) => {
      const others = keys.filter((key) => !written.has(hashableKey(key)));
      if (next !== 0n) return { cursor: next, keys: others };
      const own = [...written.values()].filter(({ isThere }) => isThere).map(({ key }) => key);
      return { cursor: next, keys: [...others, ...own] };
    });
  }

  randomKey(): Later<Buffer | undefined> {
    const written = this.#written();
    const other = this.#changes.isFlushed ? undefined : this.#outside.randomKey(this.#db);
    return after<Buffer | undefined, Buffer | undefined>(other, (key) => {
      if (key !== undefined && written.get(hashableKey(key))?.isThere !== false) return key;
      const own = [...written.values()].find(({ isThere }) => isThere)?.key;
      return own !== undefined || key === undefined ? own : this.#firstBut(written);
    });
  }

  /** For a unit that has removed what it was given. */
  async #firstBut(gone: ReadonlyMap<string, unknown>): Promise<Buffer | undefined> {
    let cursor = 0n;
    do {
      const page = await this.#outside.scan(this.#db, cursor, gone.size + 1);
      const found = page.keys.find((key) => !gone.has(hashableKey(key)));
      if (found !== undefined) return found;
      cursor = page.cursor;
    } while (cursor !== 0n);
    return undefined;
  }

  counts(): Later<DatabaseCounts> {
    const { changed, isFlushed, nowMs } = this.#changes;
    let keysMore = 0;
    let expiresMore = 0;
    for (const draft of changed) {
      const before = visible(draft.stored.record, nowMs);
      const now = visible(draft.record, nowMs);
      keysMore += Number(now !== undefined) - Number(before !== undefined);
      expiresMore += Number((now?.expireAtMs ?? 0) !== 0) - Number((before?.expireAtMs ?? 0) !== 0);
    }
    const others = isFlushed ? noCounts : this.#outside.counts(this.#db);
    return after<DatabaseCounts, DatabaseCounts>(others, ({ keys, expires }) => ({
      keys: keys + keysMore,
      expires: expires + expiresMore,
    }));
  }

  /** The keys that the unit has written, by text. */
  #written(): ReadonlyMap<string, Written> {
    const { changed, nowMs } = this.#changes;
    return new Map(
      changed.map(({ place: { key }, record }) => {
        return [hashableKey(key), { key, isThere: visible(record, nowMs) !== undefined }];
      }),
    );
  }
}
