/**
 * FLUSHDB stores one timestamp per database, which instantly hides every sibling ordered at or
 * before it. Disk space is reclaimed in the background, and the `reclaimed` row records the last
 * flush that was cleaned up so that the work resumes after a restart. Flush timestamps only
 * increase, so nodes converge regardless of the order in which they learn of flushes.
 *
 *   stored form = 7 bytes per database
 */
import { readTimestamp, timestampBytes, writeTimestamp } from '../../base/bytes.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';

/**
 * Metadata row names for the current flush timestamps (stored twice) and for the flushes already
 * reclaimed.
 */
export const flushMetaName = 'flush';
export const reclaimedMetaName = 'reclaimed';

/** The database number must fit in one byte of a storage key. */
export const maxDatabases = 256;

export class FlushTimestamps {
  readonly #timestamps: readonly Timestamp[];

  constructor(timestamps: readonly Timestamp[]) {
    this.#timestamps = timestamps;
  }

  static none(databases: number): FlushTimestamps {
    return new FlushTimestamps(new Array<Timestamp>(databases).fill(0));
  }

  static decode(bytes: Buffer): FlushTimestamps {
    const timestamps: Timestamp[] = [];
    for (let at = 0; at + timestampBytes <= bytes.length; at += timestampBytes) {
      timestamps.push(readTimestamp(bytes, at));
    }
    return new FlushTimestamps(timestamps);
  }

  of(db: number): Timestamp {
    return this.#timestamps[db] ?? 0;
  }

  /** Returns the timestamps after a flush of `dbs` at `timestamp`. Later flushes are preserved. */
  raise(dbs: readonly number[], timestamp: Timestamp): FlushTimestamps {
    const length = Math.min(Math.max(-1, ...dbs) + 1, maxDatabases);
    const raised = Array.from({ length }, (_, db) => (dbs.includes(db) ? timestamp : 0));
    return this.join(new FlushTimestamps(raised));
  }

  /** Returns the per-database maximum, or `this` if `other` has nothing newer. */
  join(other: FlushTimestamps): FlushTimestamps {
    if (!other.isAheadOf(this)) return this;
    const length = Math.max(this.#timestamps.length, other.#timestamps.length);
    return new FlushTimestamps(
      Array.from({ length }, (_, db) => Math.max(this.of(db), other.of(db))),
    );
  }

  /** True if any database has a later flush timestamp here than in `other`. */
  isAheadOf(other: FlushTimestamps): boolean {
    return this.#timestamps.some((timestamp, db) => timestamp > other.of(db));
  }

  /** Returns the timestamps by database, without trailing zeros. */
  toArray(): readonly Timestamp[] {
    return this.#timestamps.slice(
      0,
      this.#timestamps.findLastIndex((timestamp) => timestamp > 0) + 1,
    );
  }

  /** Pads the result with zeros to at least `databases` entries. */
  encode(databases = 0): Buffer {
    const bytes = Buffer.alloc(Math.max(this.#timestamps.length, databases) * timestampBytes);
    this.#timestamps.forEach((timestamp, db) => {
      writeTimestamp(bytes, timestamp, db * timestampBytes);
    });
    return bytes;
  }
}
