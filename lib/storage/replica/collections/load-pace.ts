/**
 * Whether a collection is read behind a look-up of one of its elements, once memory is scarce. It
 * would push out another one, and may be pushed out itself before its next use. So each look-up
 * pays for a few rows, and the next collection is read when the last one is paid for. Keys that are
 * looked up often are the likeliest to be read, and no look-up costs more with the size of its key.
 */

/** Reading these takes a quarter of the time of a look-up. */
const rowsPerLookUp = 2;
/** A cursor costs as much as reading so many rows. */
const cursorRows = 25;

export class LoadPace {
  #owedRows = 0;

  /** Counts a look-up. True: its collection may be read; call `loaded` afterwards. */
  admits(): boolean {
    this.#owedRows -= rowsPerLookUp;
    if (this.#owedRows > 0) return false;
    this.#owedRows = Number.POSITIVE_INFINITY;
    return true;
  }

  loaded(rows: number): void {
    this.#owedRows = cursorRows + rows;
  }
}
