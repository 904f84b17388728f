/**
 * An ordered map from names to rows. Names are bytes encoded as latin1, so string order equals byte
 * order. `freeze` returns an immutable snapshot without copying: each later change saves the
 * replaced row in an undo log, which the snapshot consults first.
 */
export interface FrozenMap {
  get(name: string): Buffer | undefined;
  /** Returns the names in [from, to) in order, as a new array. */
  range(from: string, to: string): string[];
}

/** The rows at the time of one `freeze`, for the names that changed before the next. */
interface UndoLog {
  readonly rows: Map<string, Buffer | undefined>;
  next?: UndoLog;
}

export class SortedMap implements FrozenMap {
  readonly #names: string[];
  readonly #rows: Map<string, Buffer>;
  #undo: UndoLog | undefined;

  constructor(names: string[] = [], rows = new Map<string, Buffer>()) {
    this.#names = names;
    this.#rows = rows;
  }

  get(name: string): Buffer | undefined {
    return this.#rows.get(name);
  }

  get names(): readonly string[] {
    return this.#names;
  }

  get rows(): ReadonlyMap<string, Buffer> {
    return this.#rows;
  }

  set(name: string, row: Buffer | undefined): void {
    if (this.#undo?.rows.has(name) === false) this.#undo.rows.set(name, this.#rows.get(name));
    if (row !== undefined) {
      if (!this.#rows.has(name)) this.#names.splice(this.#indexOf(name), 0, name);
      this.#rows.set(name, row);
    } else if (this.#rows.delete(name)) this.#names.splice(this.#indexOf(name), 1);
  }

  range(from: string, to: string): string[] {
    return this.#names.slice(this.#indexOf(from), this.#indexOf(to));
  }

  freeze(): FrozenMap {
    const last = this.#undo;
    const undo: UndoLog = last?.rows.size === 0 ? last : { rows: new Map() };
    if (last !== undefined && last !== undo) last.next = undo;
    this.#undo = undo;
    return {
      get: (name) => this.#getBefore(undo, name),
      range: (from, to) => this.#rangeBefore(undo, from, to),
    };
  }

  copy(): SortedMap {
    return new SortedMap([...this.#names], new Map(this.#rows));
  }

  #getBefore(undo: UndoLog, name: string): Buffer | undefined {
    for (let log: UndoLog | undefined = undo; log !== undefined; log = log.next) {
      if (log.rows.has(name)) return log.rows.get(name);
    }
    return this.#rows.get(name);
  }

  #rangeBefore(undo: UndoLog, from: string, to: string): string[] {
    const now = this.range(from, to);
    const changed: string[] = [];
    for (let log: UndoLog | undefined = undo; log !== undefined; log = log.next) {
      for (const name of log.rows.keys()) if (name >= from && name < to) changed.push(name);
    }
    if (changed.length === 0) return now;
    return [...new Set([...now, ...changed])]
      .filter((name) => this.#getBefore(undo, name) !== undefined)
      .sort();
  }

  /** Returns the index of `name`, or its insertion point. */
  #indexOf(name: string): number {
    let low = 0;
    let high = this.#names.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((this.#names[middle] ?? '') < name) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}
