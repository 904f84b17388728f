/**
 * The part of the record cache for rows that are too long for a slab. Each stays in the memory in
 * which it came, and is never changed: a bit of a bitmap is then found without reading, checking or
 * copying the rest.
 */
import { own } from '../../../base/bytes.ts';

export interface LongRow {
  readonly key: Buffer;
  readonly row: Buffer;
  /** It was read since it came, or since its last chance. */
  isTouched: boolean;
}

export class LongRows {
  bytes = 0;
  /** By the hashes of their keys, oldest first. Of two with one hash the later one stays. */
  readonly #rows = new Map<number, LongRow>();

  get count(): number {
    return this.#rows.size;
  }

  /** The row of some key with this hash. */
  at(hash: number): LongRow | undefined {
    return this.#rows.size === 0 ? undefined : this.#rows.get(hash);
  }

  put(hash: number, key: Buffer, row: Buffer): void {
    this.remove(hash);
    this.#rows.set(hash, { key: own(key), row, isTouched: false });
    this.bytes += key.length + row.length;
  }

  remove(hash: number): void {
    const found = this.at(hash);
    if (found === undefined) return;
    this.#rows.delete(hash);
    this.bytes -= found.key.length + found.row.length;
  }

  /** Forgets the oldest row, or gives it a second chance if it was read. */
  age(): void {
    const [oldest] = this.#rows;
    if (oldest === undefined) return;
    const [hash, { key, row, isTouched }] = oldest;
    if (isTouched) this.put(hash, key, row);
    else this.remove(hash);
  }
}
