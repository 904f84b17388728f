/**
 * Verifies the storage by reading every record of a snapshot and comparing the count and aggregate
 * checksum with those in its last batch row. This detects damage that point reads cannot: missing,
 * resurrected or rolled-back records. The scan runs in short slices to protect client latency.
 * Writes continue in the meantime, so the result is a delta that is later applied to the running
 * totals.
 */
import { StoreError } from '../../base/errors.ts';
import type { BackgroundThrottle } from '../../base/runtime/admission-controller.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import {
  applyCounterChange,
  type BatchRow,
  decodeBatchRow,
  emptyTotals,
  initialBatchRow,
  type RowTotals,
  subtractTotals,
} from './batch-row.ts';
import { familyRange, slotRange } from './keys.ts';
import { RowSetChecksum } from './row.ts';
import type { KeyRange, Snapshot, Storage, StorageEntry } from './storage.ts';

/** Adds `add` to the counter at `index`. */
export type AddToCounter = (index: number, add: number) => void;
/** A visitor that recomputes the counters from every row of a snapshot. */
export interface RecountVisitor {
  /**
   * Adds a data or hint row to its counters. A corrupt row is counted as a row, but its contents
   * are ignored.
   */
  visit(key: Buffer, row: Buffer, count: AddToCounter, isIntact: boolean): void;
  /** Called after the last row. `allIntact` is true if no row was corrupt or unreadable. */
  end(allIntact: boolean): void;
}

export interface ScanOptions {
  /**
   * Creates the visitor for one scan from the snapshot's metadata, such as flush timestamps. Called
   * in the same tick in which the snapshot is taken.
   */
  createVisitor(snapshot: Snapshot): Promise<RecountVisitor>;
  /** Returns true if the row is intact, and otherwise records it as corrupt. */
  verifyRow(key: Buffer, row: Buffer): boolean;
  readonly background: BackgroundThrottle;
  /**
   * Limits a cursor's range, because an open cursor pins the tables that compactions have replaced.
   */
  slotsPerCursor?(): number;
}

export interface ScanResult {
  /** The number of the last batch in the snapshot. */
  readonly number: number;
  /** The totals found by the scan, minus the totals recorded in the batch row. */
  readonly sums: RowTotals;
  readonly counters: ReadonlyMap<number, number>;
  /** Number of ranges that the engine could not read. Each represents at least one record. */
  readonly unreadable: number;
  readonly corrupt: number;
}

const stepRows = 256;
const usedSlots = 2 ** 14;
const slotOffset = 1;
const slotEnd = 3;

export class BackgroundScan {
  readonly #system: System;
  readonly #options: ScanOptions;
  readonly #sum = new RowSetChecksum(emptyTotals);
  readonly #counters = new Map<number, number>();
  #unreadable = 0;
  #corrupt = 0;
  #stopped = false;

  constructor(system: System, options: ScanOptions) {
    this.#system = system;
    this.#options = options;
  }

  /** Resolves to undefined if the scan is stopped or the storage is closed before it finishes. */
  async run(storage: Storage): Promise<ScanResult | undefined> {
    try {
      const snapshot = storage.snapshot();
      try {
        return await this.#scan(snapshot);
      } finally {
        await snapshot.close();
      }
    } catch (error) {
      if (error instanceof StoreError && error.code === 'closed') return undefined;
      throw error;
    }
  }

  stop(): void {
    this.#stopped = true;
  }

  async #scan(snapshot: Snapshot): Promise<ScanResult | undefined> {
    const [visitor, row] = await Promise.all([
      this.#visitor(snapshot),
      this.#lastBatchRow(snapshot),
    ]);
    await this.#scanSlots(snapshot, visitor);
    await this.#scanRange(snapshot, familyRange('hint'), visitor);
    if (this.#stopped) return undefined;
    visitor.end(this.#unreadable + this.#corrupt === 0);
    const damage = { unreadable: this.#unreadable, corrupt: this.#corrupt };
    if (row === undefined) return { number: 0, sums: emptyTotals, counters: new Map(), ...damage };
    for (const [index, value] of row.counters)
      applyCounterChange(this.#counters, { index, add: -value });
    const sums = subtractTotals(this.#sum, row);
    return { number: row.number, sums, counters: this.#counters, ...damage };
  }

  /** Returns undefined if the row is unreadable, in which case the totals cannot be verified. */
  async #lastBatchRow(snapshot: Snapshot): Promise<BatchRow | undefined> {
    const cursor = snapshot.cursor({ ...familyRange('batch'), reverse: true });
    try {
      const [last] = await cursor.next(1);
      if (last === undefined) return initialBatchRow;
      const row = decodeBatchRow(last.key, last.value, this.#system.hashes.crc32);
      if (row === undefined) throw new StoreError('corrupt', 'the last batch row is damaged');
      return row;
    } catch (error) {
      this.#recordReadError(error);
      return undefined;
    } finally {
      await cursor.close();
    }
  }

  async #visitor(snapshot: Snapshot): Promise<RecountVisitor> {
    try {
      return await this.#options.createVisitor(snapshot);
    } catch (error) {
      this.#recordReadError(error);
      return { visit: () => {}, end: () => {} };
    }
  }

  /**
   * Scans all data rows. After a read error it skips to the next slot, so the scan always
   * terminates.
   */
  async #scanSlots(snapshot: Snapshot, visitor: RecountVisitor): Promise<void> {
    const slots = 2 ** 16;
    for (let slot = 0; slot < slots && !this.#stopped;) {
      const step = slot < usedSlots ? (this.#options.slotsPerCursor?.() ?? slots) : slots;
      const end = Math.min(slots, slot + step);
      const failedSlot = await this.#scanRange(snapshot, slotRange(slot, end), visitor, slot);
      slot = Math.min(end, failedSlot + 1);
    }
  }

  /** Returns the slot in which a read failed, or infinity if none did. */
  async #scanRange(
    snapshot: Snapshot,
    range: KeyRange,
    visitor: RecountVisitor,
    fromSlot = 0,
  ): Promise<number> {
    const cursor = snapshot.cursor(range);
    let slot = fromSlot;
    try {
      while (!this.#stopped) {
        const step = await cursor.next(stepRows);
        const last = step.at(-1);
        if (last === undefined) break;
        for (const entry of step) this.#visitRow(entry, visitor);
        if (last.key.length >= slotEnd) slot = Math.max(slot, last.key.readUInt16BE(slotOffset));
        await this.#options.background.slice();
      }
      return Number.POSITIVE_INFINITY;
    } catch (error) {
      this.#recordReadError(error);
      return slot;
    } finally {
      await cursor.close();
    }
  }

  #visitRow({ key, value }: StorageEntry, visitor: RecountVisitor): void {
    this.#sum.add(key, value);
    const isIntact = this.#options.verifyRow(key, value);
    if (!isIntact) this.#corrupt += 1;
    visitor.visit(key, value, this.#count, isIntact);
  }

  readonly #count: AddToCounter = (index, add) =>
    applyCounterChange(this.#counters, { index, add });

  #recordReadError(error: unknown): void {
    const damage = error instanceof StoreError && error.code !== 'closed';
    if (!damage) throw error;
    this.#unreadable += 1;
    this.#system.log.warning('part of the storage is unreadable', { error: error.message });
  }
}
