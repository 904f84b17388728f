/**
 * FLUSHDB by stamp: one number per database hides every sibling whose order is not above it, at
 * once and whatever the size; space is reclaimed behind. `reclaimed` remembers up to which flush
 * that has been done, so that a restart goes on with it. The stamps of a database only rise, so
 * nodes agree whatever the order in which they hear of flushes.
 *
 *   stored form = 7 bytes per database
 */
import { readStamp, stampBytes, writeStamp } from '../../base/bytes.ts';
import type { Stamp } from '../../model/causal/stamp-clock.ts';

/** The stamps in force, which are kept twice, and those whose space has been reclaimed. */
export const flushMetaName = 'flush';
export const reclaimedMetaName = 'reclaimed';

/** A database number is one byte of a stored key. */
export const databasesMax = 256;

export class FlushStamps {
  readonly #stamps: readonly Stamp[];

  constructor(stamps: readonly Stamp[]) {
    this.#stamps = stamps;
  }

  static none(databases: number): FlushStamps {
    return new FlushStamps(new Array<Stamp>(databases).fill(0));
  }

  static decode(bytes: Buffer): FlushStamps {
    const stamps: Stamp[] = [];
    for (let at = 0; at + stampBytes <= bytes.length; at += stampBytes) {
      stamps.push(readStamp(bytes, at));
    }
    return new FlushStamps(stamps);
  }

  of(db: number): Stamp {
    return this.#stamps[db] ?? 0;
  }

  /** Adds a flush of some databases at `stamp`; later flushes stay. */
  raise(dbs: readonly number[], stamp: Stamp): FlushStamps {
    const length = Math.min(Math.max(-1, ...dbs) + 1, databasesMax);
    const raised = Array.from({ length }, (_, db) => (dbs.includes(db) ? stamp : 0));
    return this.join(new FlushStamps(raised));
  }

  /** The later stamp for each database; `this` if `other` has nothing new. */
  join(other: FlushStamps): FlushStamps {
    if (!other.isAheadOf(this)) return this;
    const length = Math.max(this.#stamps.length, other.#stamps.length);
    return new FlushStamps(Array.from({ length }, (_, db) => Math.max(this.of(db), other.of(db))));
  }

  /** True if some database of `this` has been flushed later than `other` knows. */
  isAheadOf(other: FlushStamps): boolean {
    return this.#stamps.some((stamp, db) => stamp > other.of(db));
  }

  /** The stamps up to the last database that was ever flushed. */
  toArray(): readonly Stamp[] {
    return this.#stamps.slice(0, this.#stamps.findLastIndex((stamp) => stamp > 0) + 1);
  }

  /** Pads the result with zeros to at least `databases` entries. */
  encode(databases = 0): Buffer {
    const bytes = Buffer.alloc(Math.max(this.#stamps.length, databases) * stampBytes);
    this.#stamps.forEach((stamp, db) => {
      writeStamp(bytes, stamp, db * stampBytes);
    });
    return bytes;
  }
}
