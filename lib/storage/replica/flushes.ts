/**
 * Manages this node's FLUSHDB timestamps. A flush takes effect as soon as the node learns of it,
 * before it is stored, so that no reader sees flushed values. It is rolled back if its commit
 * fails.
 */
import type { MaybePromise } from '../../base/later.ts';
import type { System } from '../../base/runtime/ports.ts';
import type { HybridClock, Timestamp } from '../../model/causal/stamp-clock.ts';
import type { Change } from '../engine/batch-row.ts';
import { copiesOf, readMeta, sealCopies } from '../engine/meta.ts';
import type { Store } from '../engine/store.ts';
import { databasesMax, FlushStamps, flushMetaName } from '../records/flush-stamps.ts';
import { tallyExpiring, tallyLive } from '../records/tallies.ts';
import type { RecordFollower } from './rows/record-follower.ts';
import { clusterDatabase, type SlotCounts } from './rows/slot-counts.ts';

export interface FlushesOptions {
  readonly databases: number;
  /** Returns an upper bound on the timestamps of all locally stored records. */
  readonly newest: () => Timestamp;
  /** Called synchronously when a flush takes effect. */
  readonly onFlush: () => void;
  readonly follower: RecordFollower | undefined;
  readonly slotCounts: SlotCounts | undefined;
}

/**
 * Returns the rows that store the flush timestamps. They have an entry for every possible database,
 * because after a downgrade an older release would ignore flushes of databases without one.
 */
export function sealFlushStamps(stamps: FlushStamps, { hashes }: System): readonly Change[] {
  return sealCopies(flushMetaName, stamps.encode(databasesMax), hashes.crc32);
}

export class Flushes {
  readonly #store: Store;
  readonly #system: System;
  readonly #clock: HybridClock;
  readonly #options: FlushesOptions;
  #inForce: FlushStamps;
  #durable: FlushStamps;
  /** The commit of the latest flush, or undefined if all flushes are committed. */
  #underWay: PromiseLike<void> | undefined;

  constructor(store: Store, system: System, clock: HybridClock, options: FlushesOptions) {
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

  /**
   * Waits for pending flushes to commit. A write hidden by a flush must not be acknowledged
   * earlier, because a crash could undo the flush.
   */
  committed(): MaybePromise<void> {
    return this.#underWay;
  }

  /**
   * Hides everything in `dbs` up to timestamp `given` (by default, now) and resolves on commit. All
   * later writes on this node get higher timestamps.
   */
  flush(dbs: readonly number[], given?: Timestamp): MaybePromise<void> {
    const newest = this.#options.newest();
    const stamp = given ?? this.#clock.tick(this.#system.clock.wallMs());
    this.#clock.advanceTo(stamp);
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

  /** Applies a flush reported by a peer, unless it is already known. */
  hear(db: number, stamp: Timestamp): MaybePromise<void> {
    return stamp > this.#inForce.of(db) ? this.flush([db], stamp) : this.#underWay;
  }

  /** Installs the flush timestamps read from storage at startup. */
  restore(stamps: FlushStamps): void {
    this.#inForce = stamps;
    this.#durable = stamps;
  }

  /** Rolls back uncommitted flushes after a failed commit. */
  takeBack(): void {
    this.#inForce = this.#durable;
    this.#underWay = undefined;
  }

  /**
   * Reloads the timestamps after storage is reopened, because a failed flush may have been
   * persisted after all.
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
        this.#system.log.warning('could not reload the flush timestamps', { reason });
      },
    );
  }
}
