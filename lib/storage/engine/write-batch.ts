/**
 * Collects writes that are committed as one storage batch. Their effect on the row totals is
 * computed as they are added, because the rows they replace are borrowed buffers.
 */
import type { StoreError } from '../../base/errors.ts';
import { type CounterChange, emptyTotals, type RowTotals, type StoreChange } from './batch-row.ts';
import { cleanupIndexTime, isDataOrHintKey, keyFamilies } from './keys.ts';
import { RowSetChecksum } from './row.ts';
import type { RowChange } from './storage.ts';

/** Larger batches do not improve throughput, and they delay later writes. */
const maxBytes = 1024 * 1024;
const maxChanges = 2000;

/** Notified when a write commits or fails. `Deferred` satisfies this interface. */
export interface CommitWaiter {
  resolve(): void;
  reject(error: unknown): void;
}

/**
 * An adjustment to the stored totals and counters after a scan, applied without blocking writes.
 */
export interface TotalsCorrection {
  readonly sums: RowTotals;
  readonly counters: ReadonlyMap<number, number>;
  /** The batch at which the scan started. Counters that were reset after it need no correction. */
  readonly sinceNumber: number;
  /** Number of the oldest batch row that must exist from now on. */
  readonly first: number;
}

export class WriteBatch {
  /** Monotonic time at which the batch's first write arrived. */
  readonly sinceMs: number;
  readonly changes: RowChange[] = [];
  readonly counters: CounterChange[] = [];
  /** Corrections from a scan that are applied with this batch. */
  readonly corrections: TotalsCorrection[] = [];
  readonly waiters: CommitWaiter[] = [];
  readonly sums = new RowSetChecksum(emptyTotals);
  /** Bytes of records and hints that this batch deletes or replaces, and bytes that it writes. */
  removedBytes = 0;
  addedBytes = 0;
  /** The earliest expiry time that this batch adds to the expiry index, or infinity if it adds none. */
  firstExpiryMs: number = Number.POSITIVE_INFINITY;
  /**
   * While set, the size limits are ignored so that an atomic group of writes stays in one batch.
   */
  ignoresLimits = false;
  /** The size of all keys and rows. */
  bytes = 0;

  constructor(sinceMs: number) {
    this.sinceMs = sinceMs;
  }

  /** Adds a write, or returns false if it does not fit in this batch. */
  add(
    waiter: CommitWaiter,
    changes: readonly StoreChange[],
    counters: readonly CounterChange[],
  ): boolean {
    let bytes = this.bytes;
    for (const { key, row } of changes) bytes += key.length + (row === undefined ? 0 : row.length);
    const isFull = bytes > maxBytes || this.changes.length + changes.length > maxChanges;
    if (isFull && this.waiters.length > 0 && !this.ignoresLimits) return false;
    this.bytes = bytes;
    this.waiters.push(waiter);
    for (const change of changes) this.#include(change);
    for (const change of counters) this.counters.push(change);
    return true;
  }

  fail(error: StoreError): void {
    for (const waiter of this.waiters) waiter.reject(error);
  }

  #include(change: StoreChange): void {
    const { key, row, previous } = change;
    // Omit `previous` so that the batch does not keep the old row in memory.
    const kept: StoreChange = previous === undefined ? change : { key, row, previous: undefined };
    this.changes.push(kept);
    if (key[0] === keyFamilies.expires && row !== undefined)
      this.firstExpiryMs = Math.min(this.firstExpiryMs, cleanupIndexTime(key));
    if (!isDataOrHintKey(key)) return;
    if (previous !== undefined) this.removedBytes += key.length + previous.length;
    if (row !== undefined) this.addedBytes += key.length + row.length;
    if (previous !== undefined) this.sums.remove(key, previous);
    if (row !== undefined) this.sums.add(key, row);
  }
}
