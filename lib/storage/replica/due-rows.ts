/**
 * Reads due entries from a cleanup index in time order, resuming where the previous read ended.
 * Earlier entries have usually been deleted, and scanning them would make LevelDB step over its
 * uncompacted tombstones. That range is therefore rescanned only periodically, to catch skipped and
 * late entries.
 */
import { type Agenda, agendaRange, parseAgendaKey } from '../engine/keys.ts';
import type { Range } from '../engine/storage.ts';
import type { Store } from '../engine/store.ts';
import { pagesOf } from './rows/row-pages.ts';

const pageRows = 1000;

/**
 * Handles a page of index keys. Returning false stops the scan, and the next scan repeats that
 * page.
 */
export type Visit = (agendaKeys: readonly Buffer[]) => Promise<boolean>;

export class DueRows {
  readonly #store: Store;
  readonly #agenda: Agenda;
  readonly #lapMs: number;
  /** Index time at which the forward scan resumes. */
  #nextMs = 0;
  /** The remaining time range of the current rescan. */
  #again = { nextMs: 0, untilMs: -1 };
  #lapAtMs = Number.NEGATIVE_INFINITY;
  #nextAtLapMs = 0;

  /** An entry that still exists `rescanMs` after it was read is read again. */
  constructor(store: Store, agenda: Agenda, lapMs: number) {
    this.#store = store;
    this.#agenda = agenda;
    this.#lapMs = lapMs;
  }

  /** Visits the entries that are due by wall-clock time `nowMs`, page by page. */
  async each(nowMs: number, visit: Visit): Promise<void> {
    this.#nextMs = Math.min(this.#nextMs, nowMs);
    if (Math.abs(nowMs - this.#lapAtMs) >= this.#lapMs) {
      this.#again = { nextMs: 0, untilMs: this.#nextAtLapMs - 1 };
      this.#nextAtLapMs = this.#nextMs;
      this.#lapAtMs = nowMs;
    }
    const { nextMs, untilMs } = this.#again;
    const isThrough = await this.#read(nextMs, untilMs, visit, (atMs) => {
      this.#again = { nextMs: atMs, untilMs };
    });
    if (!isThrough) return;
    await this.#read(this.#nextMs, nowMs, visit, (atMs) => {
      this.#nextMs = atMs;
    });
  }

  /**
   * Scans a time range and reports each resume point to `onProgress`. Returns false if `visit`
   * stopped the scan.
   */
  async #read(
    fromMs: number,
    untilMs: number,
    visit: Visit,
    reached: (atMs: number) => void,
  ): Promise<boolean> {
    if (fromMs > untilMs) return true;
    const range = agendaRange(this.#agenda, untilMs, fromMs);
    const isThrough = await eachPage(this.#store, range, (keys) => {
      reached(parseAgendaKey(keys[0] as Buffer).atMs);
      return visit(keys);
    });
    if (isThrough) reached(untilMs + 1);
    return isThrough;
  }
}

/**
 * Visits the cleanup index keys in a range, page by page. Returns false if `visit` stopped the
 * scan.
 */
export async function eachPage(store: Store, range: Range, visit: Visit): Promise<boolean> {
  for await (const { rows } of pagesOf(store, range, pageRows)) {
    if (rows.length > 0 && !(await visit(rows.map(({ key }) => key)))) return false;
  }
  return true;
}
