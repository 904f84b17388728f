/**
 * Fills a new owner with the records from before it became one (rule: layout change). It copies
 * from every old owner that can be reached, and from at least N - W + 1 of them, so that one of
 * them holds each acknowledged write. New writes are sent to it anyway, and merging makes the order
 * irrelevant. A partition counts as filled once everything is on the disk.
 *
 * Neighbouring partitions with the same old owners are filled together. These are asked one after
 * another, because each sends only what the ones before it did not have. Failures are retried for
 * ever: no client reads from here before all is filled, so they cost only time. In the first rounds
 * every old owner that is up must succeed, because it may hold writes that were never acknowledged;
 * later N - W + 1 are enough.
 */
import { StoreError } from '../../base/errors.ts';
import type { Later } from '../../base/later.ts';
import type { System, Timer } from '../../base/runtime/ports.ts';
import { sideBySide } from '../../base/runtime/side-by-side.ts';
import { mayPass } from '../../cluster/transport/transport.ts';
import { isSameSet } from '../../model/ring/preference-list.ts';
import { slotCount } from '../../model/ring/slots.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { Slots } from '../../storage/replica/record-pages.ts';
import { type PullParts, pull } from './pull.ts';

interface FillingParts extends PullParts {
  readonly store: Store;
  readonly system: System;
}

export interface FillingOptions {
  /** Partitions of the newest layout that this node has yet to fill, ascending. */
  pending(): readonly number[];
  /** Notes that these partitions are filled; settles once that is on the disk. */
  filled(partitions: readonly number[]): Later<void>;
  /** The old owners of a partition. */
  sourcesOf(partition: number): readonly number[];
  /** How many of them are needed: N - W + 1 of the layout in which they own it. */
  needed(partition: number): number;
}

/** Neighbouring partitions with the same sources. */
interface Run {
  readonly first: number;
  readonly partitions: readonly number[];
  readonly sources: readonly number[];
}

const periodMs = 200;
/** The longest run; one that fails begins anew, so it must not be too long. */
const runPartitionsMax = 64;
/** How many runs are noted as filled together. */
const runsNoted = 64;
/** How many runs are filled at once, because each mostly waits for its sources. */
const runsAtOnce = 16;
/** For how many rounds without progress every old owner that is up must succeed. */
const patientRounds = 15;
const stalledMs = 30_000;

export class Filling {
  readonly #parts: FillingParts;
  readonly #options: FillingOptions;
  #timer: Timer | undefined;
  #running: Promise<void> | undefined;
  #stopped = false;
  /** The number of rounds in a row that have filled nothing. */
  #idleRounds = 0;
  #progressAtMs = 0;
  /** Why the last source failed. */
  #reason = 'no member was asked';

  constructor(parts: FillingParts, options: FillingOptions) {
    this.#parts = parts;
    this.#options = options;
  }

  start(): void {
    const { system, ring } = this.#parts;
    this.#timer = system.timers.every(periodMs, () => this.#look());
    ring.onChange(() => this.#look());
  }

  /** Settles when nothing is under way any more; running calls end with the links. */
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

  /** Fills these runs; true if some of them succeeded. */
  async #fillAll(runs: readonly Run[]): Promise<boolean> {
    const { ring, store } = this.#parts;
    const { version } = ring;
    const partitions: number[] = [];
    try {
      await sideBySide(runs, runsAtOnce, async (run) => {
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

  /** Fills one run; true if enough old owners have sent all their records. */
  async #fill({ first, partitions, sources }: Run): Promise<boolean> {
    const { ring } = this.#parts;
    const slotsEach = slotCount / ring.reading.partitions;
    const slots = { from: first * slotsEach, to: (first + partitions.length) * slotsEach };
    const askable = sources.filter((source) => source !== ring.self && !ring.isDown(source));
    const needed = this.#options.needed(first);
    if (askable.length < needed) {
      this.#reason = `${askable.length} of ${needed} old owners can be reached`;
      return false;
    }
    let pulled = 0;
    for (const source of askable) if (await this.#pull(source, slots)) pulled += 1;
    const wanted = this.#idleRounds < patientRounds ? askable.length : needed;
    return pulled >= Math.max(wanted, needed);
  }

  /** Copies all records of these slots from one old owner; true if that succeeded. */
  async #pull(source: number, slots: Slots): Promise<boolean> {
    const { ring, system } = this.#parts;
    const { version } = ring;
    const isOver = (): boolean => this.#stopped || ring.version !== version;
    try {
      return await pull(this.#parts, source, { version, slots, skipsEqual: true, isOver });
    } catch (error) {
      if (!mayPass(error)) throw error;
      this.#reason = `${ring.nameOf(source)}: ${error.message}`;
      system.log.verbose('a transfer will be tried again', { reason: this.#reason });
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
    log.warning('partitions wait for their old owners', { partitions, reason: this.#reason });
  }
}
