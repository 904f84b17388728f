/**
 * This node's copy of its region's ledger: the other regions, and how far the links have come.
 *
 * Progress is dated in link time, which is ring time plus a lead that all regions share. A node whose
 * ring time steps back adds the step to the lead, so that link time never does (rule: link time).
 */

import { type Deferred, noop } from '../../base/maybe-promise.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import type { Store } from '../../storage/engine/store.ts';
import { readMirrored, sealMirrored, writeSynced } from '../membership/mirrored-rows.ts';
import { decodeStoredLedger, encodeLedger, type Ledger, type RegionMarks } from './region-codec.ts';
import { minStepMs, StepDetector } from './step-detector.ts';
import {
  currentRegions,
  firstRegionId,
  mergeTables,
  type Region,
  type RegionTable,
  tableVersion,
} from './table-core.ts';

const rowName = 'regions';
const emptyLedger: Ledger = { table: [], isFilled: false, purgedUpToMs: 0, marks: [], leadMs: 0 };
/** By then, the other regions have learned of a change to the table, or their progress has stopped. */
const tableSpreadMs = 2000;

export class RegionState {
  readonly selfId: number;
  readonly #store: Store;
  readonly #system: System;
  readonly #listeners: (() => void)[] = [];
  #ledger: Ledger;
  #saved: Ledger;
  #others: readonly Region[];
  #changedAtMs = 0;
  /** On the monotonic clock, because ring time may step forward afterwards. */
  #leadChangedAtMs = Number.NEGATIVE_INFINITY;
  #steps: StepDetector | undefined;

  static async load(store: Store, system: System, selfId: number): Promise<RegionState> {
    const stored = await readMirrored(store, rowName, decodeStoredLedger, system);
    return new RegionState(store, system, selfId, stored ?? emptyLedger);
  }

  private constructor(store: Store, system: System, selfId: number, ledger: Ledger) {
    this.selfId = selfId;
    this.#store = store;
    this.#system = system;
    this.#ledger = ledger;
    this.#saved = ledger;
    this.#others = this.#findOthers();
    this.#changedAtMs = this.nowMs();
  }

  /**
   * Starts to detect backward steps. Call it once ring time has been initialized.
   *
   * If the stored timestamps lie in the future, the clock stepped back while this node was down. The lead
   * is then raised past them, plus `unsavedMs` for progress that was reported but not yet stored.
   */
  startClock(unsavedMs: number): void {
    const { marks } = this.#ledger;
    const storedMs = marks.flatMap((one) => [one.deliveredUpToMs, one.contactAtMs]);
    const stepMs = Math.max(0, ...storedMs) - this.nowMs();
    if (stepMs >= minStepMs) this.#raiseLead(this.leadMs + stepMs + Math.ceil(unsavedMs));
    this.#steps = new StepDetector(this.#system.clock);
    this.#changedAtMs = this.nowMs();
  }

  /** Returns link time. */
  nowMs(): number {
    const { leadMs } = this;
    return this.#system.clock.wallMs() + leadMs;
  }

  /** The offset of link time from ring time. It grows by the size of each backward step of ring time. */
  get leadMs(): number {
    const stepMs = this.#steps?.takeStepMs() ?? 0;
    if (stepMs > 0) this.#raiseLead(this.#ledger.leadMs + stepMs);
    return this.#ledger.leadMs;
  }

  /** True once the members of all regions have reported progress since the lead last changed. */
  get isLeadShared(): boolean {
    const changedAtMs = this.nowMs() - (this.#system.clock.monotonicMs() - this.#leadChangedAtMs);
    return this.#others.every(({ id }) => {
      const { deliveredUpToMs, receivedUpToMs } = this.marksOf(id);
      return Math.min(deliveredUpToMs, receivedUpToMs) >= changedAtMs;
    });
  }

  get ledger(): Ledger {
    return this.#ledger;
  }

  get table(): RegionTable {
    return this.#ledger.table;
  }

  get version(): number {
    return tableVersion(this.table);
  }

  /** Undefined until this region has been admitted, or has admitted another. */
  get own(): Region | undefined {
    return this.table.find(({ id }) => id === this.selfId);
  }

  /** The other regions that have not been removed, oldest first. */
  get others(): readonly Region[] {
    return this.#others;
  }

  /** True if another region may write this ring's keys. */
  get isLinked(): boolean {
    return this.#others.length > 0 || !this.isFilled;
  }

  /** The link time by which all members should know of a second region, or undefined if none exists. */
  get linkedSinceMs(): number | undefined {
    const [, second] = currentRegions(this.table);
    return second && second.admittedAtMs + tableSpreadMs;
  }

  get isFilled(): boolean {
    return this.selfId === firstRegionId || this.#ledger.isFilled;
  }

  /** The oldest region admits newcomers and drives the reaper. */
  get isOldest(): boolean {
    return (currentRegions(this.table)[0]?.id ?? firstRegionId) === this.selfId;
  }

  /** This region holds the writes that all others acknowledged before this link time. */
  get completeUpToMs(): number {
    if (!this.isFilled) return 0;
    return Math.min(...this.#others.map(({ id }) => this.marksOf(id).receivedUpToMs));
  }

  /**
   * Like `completeUpToMs`, but 0 until the survivors have exchanged what each has received from a
   * removed region. A process cannot tell whether that had happened before it started.
   */
  get gaplessUpToMs(): number {
    const { completeUpToMs } = this;
    return completeUpToMs >= this.#changedAtMs + tableSpreadMs ? completeUpToMs : 0;
  }

  /**
   * Converts link time to ring time. If the lead has grown since `linkMs` was recorded, the result is too
   * early, which only understates replication progress.
   */
  toRingTime(linkMs: number): number {
    return Math.max(0, linkMs - this.leadMs);
  }

  marksOf(id: number): RegionMarks {
    return marksIn(this.#ledger, id);
  }

  /** The last contact that this node would still know of after a power failure. */
  savedContactAtMs(id: number): number {
    return marksIn(this.#saved, id).contactAtMs;
  }

  /** Calls the listener when a region has been admitted or removed. */
  onChange(listener: () => void): void {
    this.#listeners.push(listener);
  }

  raise(id: number, marks: Partial<RegionMarks>): void {
    this.merge({ marks: [{ ...marksIn(emptyLedger, id), ...marks }] });
  }

  /** Adds what another node knows. A change to the list of regions is stored at once. */
  merge(theirs: Partial<Ledger>): void {
    const other = { ...emptyLedger, ...theirs };
    if (other.leadMs > this.leadMs) this.#raiseLead(other.leadMs);
    const { version } = this;
    const before = this.#ledger;
    const table = other.table.length === 0 ? before.table : mergeTables(before.table, other.table);
    const marks = currentRegions(table).map(({ id }) =>
      laterMarks(marksIn(before, id), marksIn(other, id)),
    );
    const purgedUpToMs = Math.max(before.purgedUpToMs, other.purgedUpToMs);
    const isFilled = before.isFilled || other.isFilled;
    this.#ledger = { ...before, table, isFilled, purgedUpToMs, marks };
    this.#others = this.#findOthers();
    if (!this.isFilled && this.#hasReceivedAll())
      this.#ledger = { ...this.#ledger, isFilled: true };
    if (this.#ledger.isFilled !== before.isFilled || this.version !== version)
      this.save().listen(noop, noop);
    if (this.version === version) return;
    this.#changedAtMs = this.nowMs();
    const regions = currentRegions(table).map(({ name }) => name);
    this.#system.log.notice('the list of regions has changed', { regions });
    for (const listener of this.#listeners) listener();
  }

  save(): Deferred<void> {
    const ledger = this.#ledger;
    const rows = sealMirrored(rowName, encodeLedger(ledger), this.#system);
    return writeSynced(this.#store, rows).then(() => {
      this.#saved = ledger;
    });
  }

  #raiseLead(leadMs: number): void {
    this.#ledger = { ...this.#ledger, leadMs };
    this.#leadChangedAtMs = this.#system.clock.monotonicMs();
    if (this.own !== undefined) this.save().listen(noop, noop);
  }

  /**
   * Before `linkedSinceMs`, a pop may leave no tombstone. Waiting for that time ensures that this region
   * never serves the element of such a pop (rule: requeues between regions).
   */
  #hasReceivedAll(): boolean {
    const { own, linkedSinceMs = 0 } = this;
    if (own === undefined || own.isRemoved) return false;
    return this.#others.every(({ id }) => this.marksOf(id).receivedUpToMs > linkedSinceMs);
  }

  #findOthers(): readonly Region[] {
    return currentRegions(this.table).filter(({ id }) => id !== this.selfId);
  }
}

function marksIn({ marks }: Ledger, id: number): RegionMarks {
  const found = marks.find((one) => one.id === id);
  return found ?? { id, deliveredUpToMs: 0, receivedUpToMs: 0, contactAtMs: 0 };
}

function laterMarks(a: RegionMarks, b: RegionMarks): RegionMarks {
  return {
    id: a.id,
    deliveredUpToMs: Math.max(a.deliveredUpToMs, b.deliveredUpToMs),
    receivedUpToMs: Math.max(a.receivedUpToMs, b.receivedUpToMs),
    contactAtMs: Math.max(a.contactAtMs, b.contactAtMs),
  };
}
