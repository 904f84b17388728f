/**
 * Rate-limits background collection loads triggered by point lookups when memory is scarce. Such a
 * load evicts another collection and may itself be evicted before it is used. Each lookup therefore
 * earns credit for a few rows, and the next load starts only when the previous one is paid off. Hot
 * keys are the most likely to be loaded, and the amortized cost of a lookup does not depend on
 * collection size.
 */

/** Credit earned per lookup. Loading this many rows takes a quarter of the time of a lookup. */
const rowsPerLookup = 2;
/** The cost of opening a cursor, expressed in rows read. */
const cursorRows = 25;

export class LoadRateLimiter {
  #owedRows = 0;

  /**
   * Counts a lookup and returns true if its collection may be loaded. The caller must then call
   * `loaded`.
   */
  tryAdmit(): boolean {
    this.#owedRows -= rowsPerLookup;
    if (this.#owedRows > 0) return false;
    this.#owedRows = Number.POSITIVE_INFINITY;
    return true;
  }

  loaded(rows: number): void {
    this.#owedRows = cursorRows + rows;
  }
}
