/**
 * Writes that go to the storage as one batch. Their effect on the sums is computed when they are
 * added, because the rows that they replace are borrowed.
 */
import type { StoreError } from '../../base/errors.ts';
import { type Change, noSums, type Sums, type TallyChange } from './batch-row.ts';
import { isCounted } from './keys.ts';
import { RowSum } from './row.ts';
import type { RowChange } from './storage.ts';

/** A bigger batch gains nothing and delays everything behind it. */
const bytesMax = 1024 * 1024;
const changesMax = 2000;

/** Is told when a write is committed or has failed; a Deferred is one. */
export interface Waiter {
  settle(): void;
  fail(error: unknown): void;
}

/** Corrects the sums after a scan, without stopping writes. */
export interface Correction {
  readonly sums: Sums;
  readonly tallies: ReadonlyMap<number, number>;
  /** Tallies that were reset after this batch are right already. */
  readonly sinceNumber: number;
  /** The oldest batch row that must be there from now on. */
  readonly first: number;
}

export class WriteBatch {
  /** By the monotonic clock: when its first write came. */
  readonly sinceMs: number;
  readonly changes: RowChange[] = [];
  readonly tallies: TallyChange[] = [];
  /** Corrections from a scan that are applied with this batch. */
  readonly corrections: Correction[] = [];
  readonly waiters: Waiter[] = [];
  readonly sums = new RowSum(noSums);
  /** Bytes of the records and hints that it deletes or replaces, and of those that it writes. */
  removedBytes = 0;
  addedBytes = 0;
  /** What is written now belongs together, however much it is. */
  takesAll = false;
  /** The size of all keys and rows. */
  bytes = 0;

  constructor(sinceMs: number) {
    this.sinceMs = sinceMs;
  }

  /** Adds a write, or returns false if there is no room for all of it. */
  add(waiter: Waiter, changes: readonly Change[], tallies: readonly TallyChange[]): boolean {
    let bytes = this.bytes;
    for (const { key, row } of changes) bytes += key.length + (row === undefined ? 0 : row.length);
    const isFull = bytes > bytesMax || this.changes.length + changes.length > changesMax;
    if (isFull && this.waiters.length > 0 && !this.takesAll) return false;
    this.bytes = bytes;
    this.waiters.push(waiter);
    for (const change of changes) this.#include(change);
    for (const change of tallies) this.tallies.push(change);
    return true;
  }

  fail(error: StoreError): void {
    for (const waiter of this.waiters) waiter.fail(error);
  }

  #include({ key, row, previous }: Change): void {
    // Without the row that it replaces, which would outlive its use by a batch.
    this.changes.push({ key, row });
    if (!isCounted(key)) return;
    if (previous !== undefined) this.removedBytes += key.length + previous.length;
    if (row !== undefined) this.addedBytes += key.length + row.length;
    if (previous !== undefined) this.sums.remove(key, previous);
    if (row !== undefined) this.sums.add(key, row);
  }
}
