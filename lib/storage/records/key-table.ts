/**
 * A hash table of per-key state, indexed by the hash that every `RecordKey` already has. A `Map`
 * keyed by ID would hash the ID again and read every other ID in its bucket, at one CPU cache miss
 * each. Here, looking up an absent key reads one cache line and does not need the ID.
 */

import { OffsetIndex } from '../../base/offset-index.ts';

/** Identifies a top-level key. `RecordKey` satisfies this interface. */
export interface HashedKey {
  readonly id: string;
  readonly hash32: number;
}

/** Scratch space for `candidatesFor`, which ignores any further hashes. */
const positions = new Uint32Array(256);

export class KeyTable<T extends HashedKey> {
  /** Maps hashes to positions in `#entries`, which has no gaps. */
  #index = new OffsetIndex();
  #entries: T[] = [];
  /** Memoizes the last lookup, because a command looks up its key several times. */
  #lastKey: HashedKey | undefined;
  #lastEntry: T | undefined;

  /** All entries, in no particular order. Valid until the next change. */
  get entries(): readonly T[] {
    return this.#entries;
  }

  get(key: HashedKey): T | undefined {
    if (key !== this.#lastKey) {
      const cell = this.#find(key);
      this.#lastKey = key;
      this.#lastEntry = cell < 0 ? undefined : this.#entries[this.#index.offsetAt(cell)];
    }
    return this.#lastEntry;
  }

  /** Returns an entry for each hash that has one, without comparing keys or reading the entries. */
  candidatesFor(hashes: Uint32Array): readonly T[] {
    const count = Math.min(hashes.length, positions.length);
    const found = new Array<T>(this.#index.firstOffsets(hashes, count, positions));
    for (let at = 0; at < found.length; at += 1)
      found[at] = this.#entries[positions[at] as number] as T;
    return found;
  }

  /** Adds an entry whose key is not in the table. */
  add(entry: T): void {
    this.#clearMemo();
    this.#index.insert(entry.hash32, this.#entries.length);
    this.#entries.push(entry);
  }

  delete(key: HashedKey): void {
    const cell = this.#find(key);
    if (cell < 0) return;
    this.#clearMemo();
    const index = this.#index;
    const position = index.offsetAt(cell);
    index.removeAt(cell);
    const last = this.#entries.pop() as T;
    if (position === this.#entries.length) return;
    this.#entries[position] = last;
    index.move(index.cellOf(last.hash32, this.#entries.length), position);
  }

  clear(): void {
    this.#clearMemo();
    this.#index = new OffsetIndex();
    this.#entries = [];
  }

  #find(key: HashedKey): number {
    const index = this.#index;
    const { hash32 } = key;
    let cell = index.first(hash32);
    while (cell >= 0 && (this.#entries[index.offsetAt(cell)] as T).id !== key.id)
      cell = index.next(cell, hash32);
    return cell;
  }

  #clearMemo(): void {
    this.#lastKey = undefined;
    this.#lastEntry = undefined;
  }
}
