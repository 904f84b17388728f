/**
 * Slows writers down so that the engine can keep up with compaction. LevelDB itself does nothing
 * until there are twelve tables in its level 0, and then stops all writes until these are merged:
 * for a second or two, if values of 1 KB come in at full speed. Here each batch waits a little, and
 * longer the more tables there are, so that such stops are rare.
 */

/** The engine begins to merge at four. */
const tablesAtRest = 3;
/** The pause for each megabyte, times the square of the number of tables above that. */
const pauseMs = 1;
/** The tables are counted again after so many bytes; one more comes with eight megabytes. */
const stepBytes = 256 * 1024;

export class WritePace {
  readonly #tables: () => number;
  #bytes = 0;
  #owedMs = 0;

  /** `tables`: counts the tables in level 0. */
  constructor(tables: () => number) {
    this.#tables = tables;
  }

  wrote(bytes: number): void {
    this.#bytes += bytes;
    if (this.#bytes < stepBytes) return;
    const above = Math.max(0, this.#tables() - tablesAtRest);
    this.#owedMs += (this.#bytes / 1e6) * pauseMs * above ** 2;
    this.#bytes = 0;
  }

  /** Milliseconds for which the next batch has to wait, asked for once; below one it can wait. */
  takePause(): number {
    if (this.#owedMs < 1) return 0;
    const owedMs = this.#owedMs;
    this.#owedMs = 0;
    return owedMs;
  }
}
