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
import type { MaybePromise } from '../../base/later.ts';
import type { System, Timer } from '../../base/runtime/ports.ts';
import { forEachConcurrently } from '../../base/runtime/side-by-side.ts';
import { isTransientError } from '../../cluster/transport/transport.ts';
import { isSameSet } from '../../model/ring/preference-list.ts';
import { slotCount } from '../../model/ring/slots.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { SlotInterval } from '../../storage/replica/record-pages.ts';
import { type PullParts, pull } from './pull.ts';

interface FillingParts extends PullParts {
  readonly store: Store;
  readonly system: System;
}

export interface FillingOptions {
  /**
   * Returns the partitions of the newest layout that this node has yet to bootstrap, in ascending
   * order.
   */
  pending(): readonly number[];
  /** Marks the partitions as bootstrapped. Resolves once that is on disk. */
  filled(partitions: readonly number[]): MaybePromise<void>;
  /** The old owners of a partition. */
  sourcesOf(partition: number): readonly number[];
  /** Returns the number of sources required: N - W + 1 in the old layout. */
  needed(partition: number): number;
}

/** Adjacent partitions with the same sources. */
interface Run {
  readonly first: number;
  readonly partitions: readonly number[];
  readonly sources: readonly number[];
}

const periodMs = 200;
/** Limits the work lost when a range fails and has to be restarted. */
const runPartitionsMax = 64;
/** Number of ranges whose completion is persisted together. */
const runsNoted = 64;
/** Ranges are copied concurrently because each spends most of its time waiting for its sources. */
const runsAtOnce = 16;
/**
 * Number of rounds without progress after which N - W + 1 sources suffice, instead of all live
 * ones.
 */
const patientRounds = 15;
const stalledMs = 30_000;

export class Filling {
  readonly #parts: FillingParts;
  readonly #options: FillingOptions;
  #timer: Timer | undefined;
  #running: Promise<void> | undefined;
  #stopped = false;
  /** Number of consecutive rounds in which no partition was completed. */
  #idleRounds = 0;
  #progressAtMs = 0;
  /** The reason for the most recent failure, for logging. */
  #reason = 'no source has been contacted';

  constructor(parts: FillingParts, options: FillingOptions) {
    this.#parts = parts;
    this.#options = options;
  }

  start(): void {
    const { system, ring } = this.#parts;
    this.#timer = system.timers.every(periodMs, () => this.#look());
    ring.onChange(() => this.#look());
  }

  /**
   * Resolves when the current round has ended. Outstanding peer calls fail when the links close.
   */
  async stop(): Promise<void> {
    this.#stopped = true;
    this.#timer?.cancel();
    await this.#running;
  }

  #look(): void {
    if (this.#stopped || this.#running !== undefined) return;
    if (this.#options.pending().length === 0) {
      this.#progressed();
      return;
    }
    this.#running = this.#round().finally(() => {
      this.#running = undefined;
    });
  }

  /** Tries each pending partition once. */
  async #round(): Promise<void> {
    const runs = this.#runs();
    let hasFilled = false;
    for (let at = 0; at < runs.length && !this.#stopped; at += runsNoted) {
      if (await this.#fillAll(runs.slice(at, at + runsNoted))) hasFilled = true;
    }
    if (hasFilled) this.#progressed();
    else this.#stalled();
  }

  /** Copies the ranges and persists their completion. Returns true if at least one succeeded. */
  async #fillAll(runs: readonly Run[]): Promise<boolean> {
    const { ring, store } = this.#parts;
    const { version } = ring;
    const partitions: number[] = [];
    try {
      await forEachConcurrently(runs, runsAtOnce, async (run) => {
        if (!this.#stopped && (await this.#fill(run))) partitions.push(...run.partitions);
      });
      if (this.#stopped || partitions.length === 0 || ring.version !== version) return false;
      await store.sync();
      if (ring.version !== version) return false;
      await this.#options.filled(partitions);
      return true;
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      this.#reason = error.message;
      return false;
    }
  }

  /** Copies one range. Returns true if enough old owners sent all their records. */
  async #fill({ first, partitions, sources }: Run): Promise<boolean> {
    const { ring } = this.#parts;
    const slotsEach = slotCount / ring.readLayout.partitions;
    const slots = { from: first * slotsEach, to: (first + partitions.length) * slotsEach };
    const askable = sources.filter((source) => source !== ring.self && !ring.isDown(source));
    const needed = this.#options.needed(first);
    if (askable.length < needed) {
      this.#reason = `only ${askable.length} of the ${needed} required previous owners are reachable`;
      return false;
    }
    let pulled = 0;
    for (const source of askable) if (await this.#pull(source, slots)) pulled += 1;
    const wanted = this.#idleRounds < patientRounds ? askable.length : needed;
    return pulled >= Math.max(wanted, needed);
  }

  /** Copies all records in `slots` from one old owner. Returns true on success. */
  async #pull(source: number, slots: SlotInterval): Promise<boolean> {
    const { ring, system } = this.#parts;
    const { version } = ring;
    const isOver = (): boolean => this.#stopped || ring.version !== version;
    try {
      return await pull(this.#parts, source, { version, slots, skipsEqual: true, isOver });
    } catch (error) {
      if (!isTransientError(error)) throw error;
      this.#reason = `${ring.nameOf(source)}: ${error.message}`;
      system.log.verbose('partition transfer failed and will be retried', { reason: this.#reason });
      return false;
    }
  }

  #runs(): readonly Run[] {
    const runs: (Run & { readonly partitions: number[] })[] = [];
    for (const partition of this.#options.pending()) {
      const sources = this.#options.sourcesOf(partition);
      const last = runs.at(-1);
      const goesOn =
        last !== undefined &&
        last.partitions.length < runPartitionsMax &&
        last.first + last.partitions.length === partition &&
        isSameSet(last.sources, sources) &&
        this.#options.needed(last.first) === this.#options.needed(partition);
      if (goesOn) last.partitions.push(partition);
      else runs.push({ first: partition, partitions: [partition], sources });
    }
    return runs;
  }

  #progressed(): void {
    this.#idleRounds = 0;
    this.#progressAtMs = this.#parts.system.clock.monotonicMs();
  }

  #stalled(): void {
    this.#idleRounds += 1;
    const { clock, log } = this.#parts.system;
    if (clock.monotonicMs() - this.#progressAtMs < stalledMs) return;
    this.#progressAtMs = clock.monotonicMs();
    const partitions = this.#options.pending().length;
    log.warning('partition bootstrap is stalled, waiting for the previous owners', {
      partitions,
      reason: this.#reason,
    });
  }
}
