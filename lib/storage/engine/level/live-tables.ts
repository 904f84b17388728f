/** Follows the MANIFEST of an open database, to know which tables LevelDB is reading. */
import type { GrowingFile } from './disk-files.ts';
import { compareInternalKeys, LevelCorruptionError } from './level-coding.ts';
import { logBlockBytes } from './level-log.ts';
import { type LiveTable, Manifest } from './manifest.ts';

/** Tables in key order that do not overlap: a whole level, or one table of level 0. */
export type SortedRun = readonly LiveTable[];

export class LiveTables {
  readonly #file: GrowingFile;
  readonly #changed = new Set<number>();
  readonly #manifest = new Manifest((number) => this.#changed.add(number));
  #runs: readonly SortedRun[] = [];
  #readBytes = 0;
  /** The end of the last complete edit. */
  #appliedBytes = 0;

  constructor(file: GrowingFile) {
    this.#file = file;
  }

  /** Returns the tables at this moment. The result never changes. */
  current(): readonly SortedRun[] {
    if (this.#file.isLongerThan(this.#readBytes)) this.#readEdits();
    return this.#runs;
  }

  close(): void {
    this.#file.close();
  }

  #readEdits(): void {
    const start = this.#appliedBytes - (this.#appliedBytes % logBlockBytes);
    const piece = this.#file.readFrom(start);
    this.#readBytes = start + piece.length;
    try {
      this.#appliedBytes = start + this.#manifest.feedFrom(piece, this.#appliedBytes - start);
    } catch (error) {
      // A write to the MANIFEST has failed. LevelDB then keeps its tables until it is reopened.
      if (!(error instanceof LevelCorruptionError)) throw error;
    }
    const kept = this.#runs.flat().filter(({ number }) => !this.#changed.has(number));
    const added = [...this.#changed].flatMap((number) => this.#manifest.table(number) ?? []);
    this.#changed.clear();
    const runs = new Map<number, LiveTable[]>();
    for (const table of [...kept, ...added]) {
      const id = table.level === 0 ? -table.number : table.level;
      if (runs.get(id)?.push(table) === undefined) runs.set(id, [table]);
    }
    this.#runs = [...runs.values()].map((run) =>
      run.sort((a, b) => compareInternalKeys(a.smallest, b.smallest)),
    );
  }
}
