/**
 * Bootstraps a new owner with the existing records of its partitions (rule: layout change). It
 * copies from every reachable old owner, and from at least N - W + 1 of them, so that it receives
 * each acknowledged write. New writes are replicated to it directly, and merging makes the order
 * irrelevant. A partition is complete once all its records are synced to disk.
 *
 * Adjacent partitions with the same old owners are copied as one range. The sources are queried
 * sequentially, so that each sends only the slots that still differ. Failures are retried
 * indefinitely and only cost time, because clients do not read from the new owner yet. In the first
 * rounds every live old owner must succeed, since it may hold unacknowledged writes. After that, N
 * - W + 1 suffice.
 */

import { StoreError } from '../../base/errors.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { forEachConcurrently } from '../../base/runtime/for-each-concurrently.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import { Worker } from '../../base/runtime/worker.ts';
import { isTransientError } from '../../cluster/transport/transport.ts';
import { isSameSet } from '../../model/ring/preference-list.ts';
import { slotCount } from '../../model/ring/slots.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { SlotInterval } from '../../storage/replica/record-pages.ts';
import { type PullSlotsDeps, pullSlots } from './pull-slots.ts';

interface PartitionBootstrapDeps extends PullSlotsDeps {
  readonly store: Store;
  readonly system: System;
}

export interface PartitionBootstrapOptions {
  /**
   * Returns the partitions of the newest layout that this node has yet to bootstrap, in ascending
   * order.
   */
  pending(): readonly number[];
  /** Marks the partitions as bootstrapped. Resolves once that is on disk. */
  markBootstrapped(partitions: readonly number[]): MaybePromise<void>;
  /** The old owners of a partition. */
  sourcesOf(partition: number): readonly number[];
  /** Returns the number of sources required: N - W + 1 in the old layout. */
  needed(partition: number): number;
}

/** Adjacent partitions with the same sources. */
interface PartitionRange {
  readonly first: number;
  readonly partitions: readonly number[];
  readonly sources: readonly number[];
}

const periodMs = 200;
/** Limits the work lost when a range fails and has to be restarted. */
const maxRangePartitions = 64;
/** Number of ranges whose completion is persisted together. */
const rangesPerSave = 64;
/** Ranges are copied concurrently because each spends most of its time waiting for its sources. */
const maxConcurrentRanges = 16;
/**
 * Number of rounds without progress after which N - W + 1 sources suffice, instead of all live
 * ones.
 */
const allSourcesRounds = 15;
const stalledMs = 30_000;

export class PartitionBootstrap {
  readonly #worker: Worker;
  readonly #deps: PartitionBootstrapDeps;
  readonly #options: PartitionBootstrapOptions;
  /** Number of consecutive rounds in which no partition was completed. */
  #idleRounds = 0;
  #progressAtMs = 0;
  /** The reason for the most recent failure, for logging. */
  #reason = 'no source has been contacted';
  /** Pending partitions that at least one source has sent in the current round. */
  readonly #received = new Set<number>();

  constructor(deps: PartitionBootstrapDeps, options: PartitionBootstrapOptions) {
    this.#deps = deps;
    this.#worker = new Worker(deps.system, 'partition-bootstrap', () => this.#copyPending());
    this.#options = options;
  }

  start(): void {
    this.#worker.runEvery(periodMs);
    this.#deps.ring.onChange(() => this.#worker.wake());
  }

  /**
   * Resolves when the current round has ended. Outstanding peer calls fail when the links close.
   */
  stop(): Promise<void> {
    return this.#worker.stop();
  }

  /**
   * Estimates the partitions left, for progress reports. The pending list alone is too coarse: in a
   * small ring, one saved step covers all partitions. The result is 0 only if none is pending.
   */
  get remaining(): number {
    const pending = this.#options.pending();
    const unsent = pending.filter((partition) => !this.#received.has(partition));
    return Math.max(unsent.length, Math.min(1, pending.length));
  }

  #copyPending(): Promise<void> | undefined {
    if (this.#options.pending().length > 0)
      return this.#round().finally(() => this.#received.clear());
    this.#recordProgress();
    return undefined;
  }

  /** Tries each pending partition once. */
  async #round(): Promise<void> {
    const ranges = this.#pendingRanges();
    let madeProgress = false;
    for (let at = 0; at < ranges.length && !this.#worker.isStopped; at += rangesPerSave) {
      if (await this.#copyRanges(ranges.slice(at, at + rangesPerSave))) madeProgress = true;
    }
    if (madeProgress) this.#recordProgress();
    else this.#recordStall();
  }

  /** Copies the ranges and persists their completion. Returns true if at least one succeeded. */
  async #copyRanges(ranges: readonly PartitionRange[]): Promise<boolean> {
    const { ring, store } = this.#deps;
    const { version } = ring;
    const partitions: number[] = [];
    try {
      await forEachConcurrently(ranges, maxConcurrentRanges, async (range) => {
        if (!this.#worker.isStopped && (await this.#copyRange(range)))
          partitions.push(...range.partitions);
      });
      if (this.#worker.isStopped || partitions.length === 0 || ring.version !== version)
        return false;
      await store.sync();
      if (ring.version !== version) return false;
      await this.#options.markBootstrapped(partitions);
      return true;
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      this.#reason = error.message;
      return false;
    }
  }

  /** Copies one range. Returns true if enough old owners sent all their records. */
  async #copyRange({ first, partitions, sources }: PartitionRange): Promise<boolean> {
    const { ring } = this.#deps;
    const slotsPerPartition = slotCount / ring.readLayout.partitions;
    const slots = {
      from: first * slotsPerPartition,
      to: (first + partitions.length) * slotsPerPartition,
    };
    const reachable = sources.filter((source) => source !== ring.self && !ring.isDown(source));
    const needed = this.#options.needed(first);
    if (reachable.length < needed) {
      this.#reason = `only ${reachable.length} of the ${needed} required previous owners are reachable`;
      return false;
    }
    let pulled = 0;
    for (const source of reachable) if (await this.#pull(source, slots)) pulled += 1;
    const wanted = this.#idleRounds < allSourcesRounds ? reachable.length : needed;
    return pulled >= Math.max(wanted, needed);
  }

  /** Copies all records in `slots` from one old owner. Returns true on success. */
  async #pull(source: number, slots: SlotInterval): Promise<boolean> {
    const { ring, system } = this.#deps;
    const { version } = ring;
    const isCancelled = (): boolean => this.#worker.isStopped || ring.version !== version;
    const slotsPerPartition = slotCount / ring.readLayout.partitions;
    const onProgress = (slot: number): void => {
      const end = Math.floor(slot / slotsPerPartition);
      for (let at = slots.from / slotsPerPartition; at < end; at += 1) this.#received.add(at);
    };
    try {
      const options = { version, slots, skipsEqual: true, isCancelled, onProgress };
      return await pullSlots(this.#deps, source, options);
    } catch (error) {
      if (!isTransientError(error)) throw error;
      this.#reason = `${ring.nameOf(source)}: ${error.message}`;
      system.log.verbose('partition transfer failed and will be retried', { reason: this.#reason });
      return false;
    }
  }

  #pendingRanges(): readonly PartitionRange[] {
    const ranges: (PartitionRange & { readonly partitions: number[] })[] = [];
    for (const partition of this.#options.pending()) {
      const sources = this.#options.sourcesOf(partition);
      const last = ranges.at(-1);
      const extendsLast =
        last !== undefined &&
        last.partitions.length < maxRangePartitions &&
        last.first + last.partitions.length === partition &&
        isSameSet(last.sources, sources) &&
        this.#options.needed(last.first) === this.#options.needed(partition);
      if (extendsLast) last.partitions.push(partition);
      else ranges.push({ first: partition, partitions: [partition], sources });
    }
    return ranges;
  }

  #recordProgress(): void {
    this.#idleRounds = 0;
    this.#progressAtMs = this.#deps.system.clock.monotonicMs();
  }

  #recordStall(): void {
    this.#worker.reportFailure(this.#reason);
    this.#idleRounds += 1;
    const { clock, log } = this.#deps.system;
    if (clock.monotonicMs() - this.#progressAtMs < stalledMs) return;
    this.#progressAtMs = clock.monotonicMs();
    const partitions = this.#options.pending().length;
    log.warning('partition bootstrap is stalled, waiting for the previous owners', {
      partitions,
      reason: this.#reason,
    });
  }
}
