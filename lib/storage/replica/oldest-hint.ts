/**
 * Tracks the age of the oldest hint for monitoring. Hints are added and removed in any order, and
 * an index by age would cost an extra row per hint. Instead, a background scan runs when the value
 * is requested and the previous oldest hint is gone or unknown.
 */
import { StoreError } from '../../base/errors.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import { hintRangeAfterNode } from '../engine/keys.ts';
import type { Store } from '../engine/store.ts';
import { readRecordStatus } from '../records/stored-record.ts';

const scanIntervalMs = 10_000;
const pageRows = 256;

export class OldestHintTracker {
  readonly #store: Store;
  readonly #system: System;
  readonly #repair: (key: Buffer) => MaybePromise<Buffer | undefined>;
  /** Creation time of the oldest hint, or 0 if not known yet. */
  #sinceMs = 0;
  #isCurrent = false;
  #scannedAtMs = Number.NEGATIVE_INFINITY;

  /** `repair` replaces a corrupt hint row and returns the new row, if any. */
  constructor(
    store: Store,
    system: System,
    repair: (key: Buffer) => MaybePromise<Buffer | undefined>,
  ) {
    this.#store = store;
    this.#system = system;
    this.#repair = repair;
  }

  /**
   * Returns the wall-clock creation time of the oldest hint, which may be stale until the next
   * scan. Call only while hints exist.
   */
  sinceMs(): number {
    const nowMs = this.#system.clock.monotonicMs();
    if (!this.#isCurrent && nowMs - this.#scannedAtMs >= scanIntervalMs) {
      this.#scannedAtMs = nowMs;
      this.#startScan();
    }
    return this.#sinceMs;
  }

  /** Records that a hint created at `atMs` was stored. */
  added(atMs: number): void {
    if (this.#sinceMs === 0 || atMs < this.#sinceMs) this.#sinceMs = atMs;
  }

  /**
   * Records that a hint created at `atMs` (0 if unknown) was removed, leaving `remaining` hints.
   */
  removed(atMs: number, remaining: number): void {
    if (remaining === 0) this.#sinceMs = 0;
    else if (atMs === 0 || atMs === this.#sinceMs) this.#isCurrent = false;
  }

  #startScan(): void {
    this.#isCurrent = true;
    this.#find().then(
      (atMs) => {
        this.#sinceMs = atMs;
      },
      (error: unknown) => {
        if (!(error instanceof StoreError)) throw error;
        this.#isCurrent = false;
      },
    );
  }

  async #find(): Promise<number> {
    const cursor = this.#store.cursor(hintRangeAfterNode());
    let oldestAtMs = 0;
    try {
      for (;;) {
        const rows = await cursor.next(pageRows);
        if (rows.length === 0) return oldestAtMs;
        for (const { key, value } of rows) {
          const row = this.#store.verify(key, value) ? value : await this.#repair(key);
          if (row === undefined) continue;
          const { dueAtMs } = readRecordStatus(row);
          if (oldestAtMs === 0 || dueAtMs < oldestAtMs) oldestAtMs = dueAtMs;
        }
      }
    } finally {
      await cursor.close();
    }
  }
}
