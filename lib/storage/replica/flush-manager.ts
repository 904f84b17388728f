/**
 * Manages this node's FLUSHDB timestamps. A flush takes effect as soon as the node learns of it,
 * before it is stored, so that no reader sees flushed values. It is rolled back if its commit
 * fails.
 */

import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import type { HybridClock, Timestamp } from '../../model/causal/hybrid-clock.ts';
import type { StoreChange } from '../engine/batch-row.ts';
import {
  encodeMetadataCopies,
  metadataCopyNames,
  readNodeMetadata,
} from '../engine/node-metadata.ts';
import type { Store } from '../engine/store.ts';
import { expiringKeysCounter, liveBytesCounter, liveKeysCounter } from '../records/counters.ts';
import { FlushTimestamps, flushMetaName, maxDatabases } from '../records/flush-timestamps.ts';
import type { RecordObserver } from './rows/record-observer.ts';
import { clusterDatabase, type SlotCounts } from './rows/slot-counts.ts';

export interface FlushManagerOptions {
  readonly databases: number;
  /** Returns an upper bound on the timestamps of all locally stored records. */
  readonly newest: () => Timestamp;
  /** Called synchronously when a flush takes effect. */
  readonly onFlush: () => void;
  readonly observer: RecordObserver | undefined;
  readonly slotCounts: SlotCounts | undefined;
}

/**
 * Returns the rows that store the flush timestamps. They have an entry for every possible database,
 * because after a downgrade an older release would ignore flushes of databases without one.
 */
export function encodeFlushTimestampRows(
  timestamps: FlushTimestamps,
  { hashes }: System,
): readonly StoreChange[] {
  return encodeMetadataCopies(flushMetaName, timestamps.encode(maxDatabases), hashes.crc32);
}

export class FlushManager {
  readonly #store: Store;
  readonly #system: System;
  readonly #clock: HybridClock;
  readonly #options: FlushManagerOptions;
  #current: FlushTimestamps;
  #durable: FlushTimestamps;
  /** The commit of the latest flush, or undefined if all flushes are committed. */
  #inFlight: PromiseLike<void> | undefined;

  constructor(store: Store, system: System, clock: HybridClock, options: FlushManagerOptions) {
    this.#store = store;
    this.#system = system;
    this.#clock = clock;
    this.#options = options;
    this.#current = FlushTimestamps.none(options.databases);
    this.#durable = this.#current;
  }

  get current(): FlushTimestamps {
    return this.#current;
  }

  /**
   * Waits for pending flushes to commit. A write hidden by a flush must not be acknowledged
   * earlier, because a crash could undo the flush.
   */
  committed(): MaybePromise<void> {
    return this.#inFlight;
  }

  /**
   * Hides everything in `dbs` up to timestamp `given` (by default, now) and resolves on commit. All
   * later writes on this node get higher timestamps.
   */
  flush(dbs: readonly number[], given?: Timestamp): MaybePromise<void> {
    const newest = this.#options.newest();
    const timestamp = given ?? this.#clock.tick(this.#system.clock.wallMs());
    this.#clock.advanceTo(timestamp);
    const raised = dbs.filter((db) => timestamp > this.#current.of(db));
    if (raised.length === 0) return this.#inFlight;
    const timestamps = this.#current.raise(raised, timestamp);
    this.#current = timestamps;
    this.#options.onFlush();
    const resets = raised.flatMap((db) => [
      { index: liveKeysCounter(db), reset: true } as const,
      { index: liveBytesCounter(db), reset: true } as const,
      { index: expiringKeysCounter(db), reset: true } as const,
    ]);
    const rows = encodeFlushTimestampRows(timestamps, this.#system);
    const written = this.#store.write(rows, resets).then(
      () => {
        this.#durable = timestamps;
        this.#options.observer?.flushed(raised);
        if (raised.includes(clusterDatabase)) this.#options.slotCounts?.flushed();
        if (this.#current === timestamps) this.#inFlight = undefined;
      },
      (error: unknown) => {
        this.rollBack();
        throw error;
      },
    );
    // A flush that arrives late does not hide newer writes, so the keys must be counted again.
    if (timestamp <= newest) {
      this.#options.observer?.invalidate();
      this.#store.recount();
    }
    if (this.#current === timestamps) this.#inFlight = written;
    return written;
  }

  /** Applies a flush reported by a peer, unless it is already known. */
  applyRemote(db: number, timestamp: Timestamp): MaybePromise<void> {
    return timestamp > this.#current.of(db) ? this.flush([db], timestamp) : this.#inFlight;
  }

  /** Installs the flush timestamps read from storage at startup. */
  restore(timestamps: FlushTimestamps): void {
    this.#current = timestamps;
    this.#durable = timestamps;
  }

  /** Rolls back uncommitted flushes after a failed commit. */
  rollBack(): void {
    this.#current = this.#durable;
    this.#inFlight = undefined;
  }

  /**
   * Reloads the timestamps after storage is reopened, because a failed flush may have been
   * persisted after all.
   */
  reload(): void {
    const [first, second] = metadataCopyNames(flushMetaName);
    const stored = readNodeMetadata(this.#store, first).catch(() =>
      readNodeMetadata(this.#store, second),
    );
    stored.then(
      (bytes) => {
        if (bytes === undefined) return;
        const found = FlushTimestamps.decode(bytes);
        this.#durable = this.#durable.join(found);
        if (!found.isAheadOf(this.#current)) return;
        this.#current = this.#current.join(found);
        // Writes since then were counted as if there were no such flush.
        this.#options.observer?.invalidate();
        this.#store.recount();
      },
      (error: unknown) => {
        const reason = error instanceof Error ? error.message : String(error);
        this.#system.log.warning('could not reload the flush timestamps', { reason });
      },
    );
  }
}
