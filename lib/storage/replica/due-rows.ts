/**
 * Reads an agenda in its order, going on where the last reading ended. What lies before that has
 * been attended to and is gone as a rule, and the engine would walk over all that it has not
 * cleaned up yet. So it is read again only once a lap, for rows that were left and for late ones.
 */
import { type Agenda, agendaRange, parseAgendaKey } from '../engine/keys.ts';
import type { Range } from '../engine/storage.ts';
import type { Store } from '../engine/store.ts';
import { pagesOf } from './rows/row-pages.ts';

/** Rows are read so many at a time. */
const pageRows = 1000;

/** False ends the reading; the next one begins with the same rows. */
export type Visit = (agendaKeys: readonly Buffer[]) => Promise<boolean>;

export class DueRows {
  readonly #store: Store;
  readonly #agenda: Agenda;
  readonly #lapMs: number;
  /** The next instant of the first reading of all rows. */
  #nextMs = 0;
  /** Rows from one instant up to another are read for a second time. */
  #again = { nextMs: 0, untilMs: -1 };
  #lapAtMs = Number.NEGATIVE_INFINITY;
  #nextAtLapMs = 0;

  /** `lapMs`: a row that is still there so long after it was read is read again. */
  constructor(store: Store, agenda: Agenda, lapMs: number) {
    this.#store = store;
    this.#agenda = agenda;
    this.#lapMs = lapMs;
  }

  /** Shows the rows that are due by `nowMs` (wall clock), page after page. */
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

  /** `reached`: told where to go on. False if `visit` has ended it. */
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

/** Shows the rows of an agenda in a range, page after page. False if `visit` has ended it. */
export async function eachPage(store: Store, range: Range, visit: Visit): Promise<boolean> {
  for await (const { rows } of pagesOf(store, range, pageRows)) {
    if (rows.length > 0 && !(await visit(rows.map(({ key }) => key)))) return false;
  }
  return true;
}
