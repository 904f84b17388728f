/**
 * Tracks since when the oldest hint has been waiting, for operators. Hints come and go in any
 * order, and an index of their ages would cost a row for each. So the oldest one is searched in the
 * background, when it was asked for and the previous oldest is gone or unknown.
 */
import { StoreError } from '../../base/errors.ts';
import type { Later } from '../../base/later.ts';
import type { System } from '../../base/runtime/ports.ts';
import { hintsFrom } from '../engine/keys.ts';
import type { Store } from '../engine/store.ts';
import { readStanding } from '../records/stored-record.ts';

const lookPeriodMs = 10_000;
const lookRows = 256;

export class OldestHint {
  readonly #store: Store;
  readonly #system: System;
  readonly #newest: (key: Buffer) => Later<Buffer | undefined>;
  /** 0 if it is not known yet. */
  #sinceMs = 0;
  #isSure = false;
  #lookedAtMs = Number.NEGATIVE_INFINITY;

  /** `newest`: replaces a corrupt row and returns the new one. */
  constructor(store: Store, system: System, newest: (key: Buffer) => Later<Buffer | undefined>) {
    this.#store = store;
    this.#system = system;
    this.#newest = newest;
  }

  /**
   * Since when the oldest hint has waited; wall clock. Call it only while there are hints. Changes
   * appear after the next search.
   */
  sinceMs(): number {
    const nowMs = this.#system.clock.monotonicMs();
    if (!this.#isSure && nowMs - this.#lookedAtMs >= lookPeriodMs) {
      this.#lookedAtMs = nowMs;
      this.#look();
    }
    return this.#sinceMs;
  }

  /** A hint was added at `atMs`. */
  kept(atMs: number): void {
    if (this.#sinceMs === 0 || atMs < this.#sinceMs) this.#sinceMs = atMs;
  }

  /** A hint from `atMs` (0 if unknown) was removed, and `left` remain. */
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
