/**
 * The flushes in force on this node. One is in force from the turn in which the node hears of it,
 * before it is stored, so that no reader sees flushed values. A flush whose commit failed is taken
 * back.
 */
import type { Later } from '../../base/later.ts';
import type { System } from '../../base/runtime/ports.ts';
import type { Stamp, StampClock } from '../../model/causal/stamp-clock.ts';
import type { Change } from '../engine/batch-row.ts';
import { copiesOf, readMeta, sealCopies } from '../engine/meta.ts';
import type { Store } from '../engine/store.ts';
import { databasesMax, FlushStamps, flushMetaName } from '../records/flush-stamps.ts';
import { tallyExpiring, tallyLive } from '../records/tallies.ts';
import type { RecordFollower } from './rows/record-follower.ts';
import { clusterDatabase, type SlotCounts } from './rows/slot-counts.ts';

export interface FlushesOptions {
  readonly databases: number;
  /** The highest stamp that anything stored here may have. */
  readonly newest: () => Stamp;
  /** Called in the turn in which a flush comes into force. */
  readonly onFlush: () => void;
  readonly follower: RecordFollower | undefined;
  readonly slotCounts: SlotCounts | undefined;
}

/**
 * Returns the rows that store the stamps. They have an entry for every possible database, because
 * after a downgrade an older version would ignore flushes of databases without one.
 */
export function sealFlushStamps(stamps: FlushStamps, { hashes }: System): readonly Change[] {
  return sealCopies(flushMetaName, stamps.encode(databasesMax), hashes.crc32);
}

export class Flushes {
  readonly #store: Store;
  readonly #system: System;
  readonly #clock: StampClock;
  readonly #options: FlushesOptions;
  #inForce: FlushStamps;
  #durable: FlushStamps;
  /** Settles when the flushes in force are durable; undefined if they are. */
  #underWay: PromiseLike<void> | undefined;

  constructor(store: Store, system: System, clock: StampClock, options: FlushesOptions) {
    this.#store = store;
    this.#system = system;
    this.#clock = clock;
    this.#options = options;
    this.#inForce = FlushStamps.none(options.databases);
    this.#durable = this.#inForce;
  }

  get inForce(): FlushStamps {
    return this.#inForce;
  }

  /** A write that a flush hides is acknowledged behind this: a crash could take the flush back. */
  committed(): Later<void> {
    return this.#underWay;
  }

  /**
   * Hides everything in these databases up to the stamp `given`, or up to now; settles when that is
   * committed. All later writes of this node get higher stamps.
   */
  flush(dbs: readonly number[], given?: Stamp): Later<void> {
    const newest = this.#options.newest();
    const stamp = given ?? this.#clock.tick(this.#system.clock.wallMs());
    this.#clock.lift(stamp);
    const raised = dbs.filter((db) => stamp > this.#inForce.of(db));
    if (raised.length === 0) return this.#underWay;
    const stamps = this.#inForce.raise(raised, stamp);
    this.#inForce = stamps;
    this.#options.onFlush();
    const resets = raised.flatMap((db) => [
      { index: tallyLive(db), reset: true } as const,
      { index: tallyExpiring(db), reset: true } as const,
    ]);
    const rows = sealFlushStamps(stamps, this.#system);
    const written = this.#store.write(rows, resets).then(
      () => {
        this.#durable = stamps;
        this.#options.follower?.flushed(raised);
        if (raised.includes(clusterDatabase)) this.#options.slotCounts?.flushed();
        if (this.#inForce === stamps) this.#underWay = undefined;
      },
      (error: unknown) => {
        this.takeBack();
        throw error;
      },
    );
    // A flush that arrives late does not hide newer writes, so the keys must be counted again.
    if (stamp <= newest) {
      this.#options.follower?.doubt();
      this.#store.recount();
    }
    if (this.#inForce === stamps) this.#underWay = written;
    return written;
  }

  /** Takes over a flush that another node reports; usually it is known already. */
  hear(db: number, stamp: Stamp): Later<void> {
    return stamp > this.#inForce.of(db) ? this.flush([db], stamp) : this.#underWay;
  }

  /** At open: the stamps found in the storage. */
  restore(stamps: FlushStamps): void {
    this.#inForce = stamps;
    this.#durable = stamps;
  }

  /** A commit failed: takes back the pending flushes. */
  takeBack(): void {
    this.#inForce = this.#durable;
    this.#underWay = undefined;
  }

  /**
   * Reads the stamps again: after the storage was reopened, a flush that failed may be there after
   * all.
   */
  reread(): void {
    const [first, second] = copiesOf(flushMetaName);
    const stored = readMeta(this.#store, first).catch(() => readMeta(this.#store, second));
    stored.then(
      (bytes) => {
        if (bytes === undefined) return;
        const found = FlushStamps.decode(bytes);
        this.#durable = this.#durable.join(found);
        if (!found.isAheadOf(this.#inForce)) return;
        this.#inForce = this.#inForce.join(found);
        // Writes since then were counted as if there were no such flush.
        this.#options.follower?.doubt();
        this.#store.recount();
      },
      (error: unknown) => {
        const reason = error instanceof Error ? error.message : String(error);
        this.#system.log.warning('the flush stamps could not be read again', { reason });
      },
    );
  }
}
