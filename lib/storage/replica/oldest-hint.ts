/**
 * Tracks the age of the oldest hint for monitoring. Hints are added and removed in any order, and
 * an index by age would cost an extra row per hint. Instead, a background scan runs when the value
 * is requested and the previous oldest hint is gone or unknown.
 */
import { StoreError } from '../../base/errors.ts';
import type { MaybePromise } from '../../base/later.ts';
import type { System } from '../../base/runtime/ports.ts';
import { hintsFrom } from '../engine/keys.ts';
import type { Store } from '../engine/store.ts';
import { readStanding } from '../records/stored-record.ts';

const lookPeriodMs = 10_000;
const lookRows = 256;

export class OldestHint {
  readonly #store: Store;
  readonly #system: System;
  readonly #newest: (key: Buffer) => MaybePromise<Buffer | undefined>;
  /** Creation time of the oldest hint, or 0 if not known yet. */
  #sinceMs = 0;
  #isSure = false;
  #lookedAtMs = Number.NEGATIVE_INFINITY;

  /** `repair` replaces a corrupt hint row and returns the new row, if any. */
  constructor(
    store: Store,
    system: System,
    newest: (key: Buffer) => MaybePromise<Buffer | undefined>,
  ) {
    this.#store = store;
    this.#system = system;
    this.#newest = newest;
  }

  /**
   * Returns the wall-clock creation time of the oldest hint, which may be stale until the next
   * scan. Call only while hints exist.
   */
  sinceMs(): number {
    const nowMs = this.#system.clock.monotonicMs();
    if (!this.#isSure && nowMs - this.#lookedAtMs >= lookPeriodMs) {
      this.#lookedAtMs = nowMs;
      this.#look();
    }
    return this.#sinceMs;
  }

  /** Records that a hint created at `atMs` was stored. */
  kept(atMs: number): void {
    if (this.#sinceMs === 0 || atMs < this.#sinceMs) this.#sinceMs = atMs;
  }

  /**
   * Records that a hint created at `atMs` (0 if unknown) was removed, leaving `remaining` hints.
   */
  removed(atMs: number, left: number): void {
    if (left === 0) this.#sinceMs = 0;
    else if (atMs === 0 || atMs === this.#sinceMs) this.#isSure = false;
  }

  #look(): void {
    this.#isSure = true;
    this.#find().then(
      (atMs) => {
        this.#sinceMs = atMs;
      },
      (error: unknown) => {
        if (!(error instanceof StoreError)) throw error;
        this.#isSure = false;
      },
    );
  }

  async #find(): Promise<number> {
    const cursor = this.#store.cursor(hintsFrom());
    let oldestAtMs = 0;
    try {
      for (;;) {
        const rows = await cursor.next(lookRows);
        if (rows.length === 0) return oldestAtMs;
        for (const { key, value } of rows) {
          const row = this.#store.sound(key, value) ? value : await this.#newest(key);
          if (row === undefined) continue;
          const { agendaAtMs } = readStanding(row);
          if (oldestAtMs === 0 || agendaAtMs < oldestAtMs) oldestAtMs = agendaAtMs;
        }
      }
    } finally {
      await cursor.close();
    }
  }
}
