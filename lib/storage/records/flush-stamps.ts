/**
 * FLUSHDB stores one timestamp per database, which instantly hides every sibling ordered at or
 * before it. Disk space is reclaimed in the background, and the `reclaimed` row records the last
 * flush that was cleaned up so that the work resumes after a restart. Flush timestamps only
 * increase, so nodes converge regardless of the order in which they learn of flushes.
 *
 *   stored form = 7 bytes per database
 */
import { readTimestamp, timestampBytes, writeTimestamp } from '../../base/bytes.ts';
import type { Timestamp } from '../../model/causal/stamp-clock.ts';

/**
 * Metadata row names for the current flush timestamps (stored twice) and for the flushes already
 * reclaimed.
 */
export const flushMetaName = 'flush';
export const reclaimedMetaName = 'reclaimed';

/** The database number must fit in one byte of a storage key. */
export const databasesMax = 256;

export class FlushStamps {
  readonly #stamps: readonly Timestamp[];

  constructor(stamps: readonly Timestamp[]) {
    this.#stamps = stamps;
  }

  static none(databases: number): FlushStamps {
    return new FlushStamps(new Array<Timestamp>(databases).fill(0));
  }

  static decode(bytes: Buffer): FlushStamps {
    const stamps: Timestamp[] = [];
    for (let at = 0; at + timestampBytes <= bytes.length; at += timestampBytes) {
      stamps.push(readTimestamp(bytes, at));
    }
    return new FlushStamps(stamps);
  }

  of(db: number): Timestamp {
    return this.#stamps[db] ?? 0;
  }

  /** Returns the timestamps after a flush of `dbs` at `timestamp`. Later flushes are preserved. */
  raise(dbs: readonly number[], stamp: Timestamp): FlushStamps {
    const length = Math.min(Math.max(-1, ...dbs) + 1, databasesMax);
    const raised = Array.from({ length }, (_, db) => (dbs.includes(db) ? stamp : 0));
    return this.join(new FlushStamps(raised));
  }

  /** Returns the per-database maximum, or `this` if `other` has nothing newer. */
  join(other: FlushStamps): FlushStamps {
    if (!other.isAheadOf(this)) return this;
    const length = Math.max(this.#stamps.length, other.#stamps.length);
    return new FlushStamps(Array.from({ length }, (_, db) => Math.max(this.of(db), other.of(db))));
  }

  /** True if any database has a later flush timestamp here than in `other`. */
  isAheadOf(other: FlushStamps): boolean {
    return this.#stamps.some((stamp, db) => stamp > other.of(db));
  }

  /** Returns the timestamps by database, without trailing zeros. */
  toArray(): readonly Timestamp[] {
    return this.#stamps.slice(0, this.#stamps.findLastIndex((stamp) => stamp > 0) + 1);
  }

  /** Pads the result with zeros to at least `databases` entries. */
  encode(databases = 0): Buffer {
    const bytes = Buffer.alloc(Math.max(this.#stamps.length, databases) * timestampBytes);
    this.#stamps.forEach((stamp, db) => {
      writeTimestamp(bytes, stamp, db * timestampBytes);
    });
    return bytes;
  }
}
