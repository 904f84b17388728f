/**
 * Throttles writes so that compaction can keep up. On its own, LevelDB waits until level 0 has
 * twelve tables and then stalls all writes until they are compacted, which takes a second or two
 * under a full load of 1 KB values. To make such stalls rare, each batch is delayed slightly, and
 * longer as level 0 grows.
 */

/** Writes are not throttled up to this many level-0 tables. LevelDB starts compacting at four. */
const maxUnthrottledTables = 3;
/**
 * Delay per megabyte written. It is multiplied by the square of the number of excess level-0
 * tables.
 */
const pauseMs = 1;
/** Bytes written between checks of the table count. A new table appears every 8 MB or more. */
const stepBytes = 256 * 1024;

export class CompactionThrottle {
  readonly #tables: () => number;
  #bytes = 0;
  #pendingDelayMs = 0;

  /** `tables` returns the number of tables in level 0. */
  constructor(tables: () => number) {
    this.#tables = tables;
  }

  recordWrite(bytes: number): void {
    this.#bytes += bytes;
    if (this.#bytes < stepBytes) return;
    const excessTables = Math.max(0, this.#tables() - maxUnthrottledTables);
    this.#pendingDelayMs += (this.#bytes / 1e6) * pauseMs * excessTables ** 2;
    this.#bytes = 0;
  }

  /**
   * Returns and resets the delay for the next batch, in milliseconds. Delays below 1 ms are carried
   * over.
   */
  takeDelayMs(): number {
    if (this.#pendingDelayMs < 1) return 0;
    const delayMs = this.#pendingDelayMs;
    this.#pendingDelayMs = 0;
    return delayMs;
  }
}
