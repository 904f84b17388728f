/**
 * A hash index from 32-bit hashes to offsets that allocates no object per entry. It uses open
 * addressing with linear probing in one integer array. An offset is any integer from 0 to 2^32 - 2.
 * The index stores no keys, so the caller compares them:
 *
 *   for (let cell = index.first(hash); cell >= 0; cell = index.next(cell, hash)) {
 *     if (hasKey(index.offsetAt(cell), key)) return cell;
 *   }
 */
import { consumePrefetched } from './prefetch.ts';

export class OffsetIndex {
  /**
   * Pairs of offset + 1 (0 means free) and hash. They are adjacent so that a probe costs one cache
   * miss.
   */
  #pairs: Uint32Array;
  #count = 0;

  /** `pairs` is the initial capacity and must be a power of two. The table grows when half full. */
  constructor(pairs = 1024) {
    this.#pairs = new Uint32Array(2 * pairs);
  }

  get count(): number {
    return this.#count;
  }

  get bytes(): number {
    return this.#pairs.length * 4;
  }

  /** Returns the first cell with this unsigned 32-bit hash, or -1. */
  first(hash: number): number {
    return this.#probe((hash << 1) & (this.#pairs.length - 1), hash);
  }

  /**
   * Writes the first offset for each hash to `offsets`, skipping hashes that are absent, and
   * returns the number written. Call it before a batch of lookups so that the CPU fetches their
   * cells in parallel (see prefetch.ts). `offsets` may be the same array as `hashes`.
   */
  firstOffsets(hashes: Uint32Array, count: number, offsets: Uint32Array): number {
    const pairs = this.#pairs;
    const mask = pairs.length - 1;
    let sum = 0;
    for (let at = 0; at < count; at += 1) {
      sum ^= pairs[((hashes[at] as number) << 1) & mask] as number;
    }
    consumePrefetched(sum);
    let found = 0;
    for (let at = 0; at < count; at += 1) {
      const cell = this.first(hashes[at] as number);
      if (cell < 0) continue;
      offsets[found] = this.offsetAt(cell);
      found += 1;
    }
    return found;
  }

  /** Returns the next cell with this hash, or -1. */
  next(cell: number, hash: number): number {
    return this.#probe((cell + 2) & (this.#pairs.length - 1), hash);
  }

  /** Yields the offsets whose hashes lie in [from, to). */
  *inHashRange(from: number, to: number): Generator<number> {
    const pairs = this.#pairs;
    for (let cell = 0; cell < pairs.length; cell += 2) {
      const hash = pairs[cell + 1] as number;
      if (pairs[cell] !== 0 && hash >= from && hash < to) yield this.offsetAt(cell);
    }
  }

  /** Returns the offset stored in a cell, or -1 if the cell is free. */
  offsetAt(cell: number): number {
    return (this.#pairs[cell] as number) - 1;
  }

  /** Returns the cell that holds exactly this offset, or -1. */
  cellOf(hash: number, offset: number): number {
    let cell = this.first(hash);
    while (cell >= 0 && this.offsetAt(cell) !== offset) cell = this.next(cell, hash);
    return cell;
  }

  /** Replaces the offset stored in a cell. */
  move(cell: number, offset: number): void {
    this.#pairs[cell] = offset + 1;
  }

  /** Adds an offset that is not yet in the index. Invalidates previously returned cells. */
  insert(hash: number, offset: number): void {
    if ((this.#count + 1) * 4 > this.#pairs.length) this.#grow();
    this.#store(hash, offset + 1);
    this.#count += 1;
  }

  /**
   * Deletes by shifting later cells back instead of leaving a tombstone. Invalidates previously
   * returned cells.
   */
  removeAt(cell: number): void {
    const pairs = this.#pairs;
    const mask = pairs.length - 1;
    let hole = cell;
    for (let next = (hole + 2) & mask; pairs[next] !== 0; next = (next + 2) & mask) {
      const home = ((pairs[next + 1] as number) << 1) & mask;
      if (((next - home) & mask) >= ((next - hole) & mask)) {
        pairs[hole] = pairs[next] as number;
        pairs[hole + 1] = pairs[next + 1] as number;
        hole = next;
      }
    }
    pairs[hole] = 0;
    this.#count -= 1;
  }

  #probe(start: number, hash: number): number {
    const pairs = this.#pairs;
    const mask = pairs.length - 1;
    for (let cell = start; ; cell = (cell + 2) & mask) {
      if (pairs[cell] === 0) return -1;
      if (pairs[cell + 1] === hash) return cell;
    }
  }

  #store(hash: number, stored: number): void {
    const mask = this.#pairs.length - 1;
    let cell = (hash << 1) & mask;
    while (this.#pairs[cell] !== 0) cell = (cell + 2) & mask;
    this.#pairs[cell] = stored;
    this.#pairs[cell + 1] = hash;
  }

  #grow(): void {
    const pairs = this.#pairs;
    this.#pairs = new Uint32Array(pairs.length * 2);
    for (let cell = 0; cell < pairs.length; cell += 2) {
      const stored = pairs[cell] as number;
      if (stored !== 0) this.#store(pairs[cell + 1] as number, stored);
    }
  }
}
