/**
 * The part of the record cache that holds rows too large for a slab. Each row stays in its
 * original, immutable buffer, so reading one bit of a large bitmap does not load, verify or copy
 * the rest.
 */
import { ownedCopy } from '../../../base/bytes.ts';

export interface LargeRowEntry {
  readonly key: Buffer;
  readonly row: Buffer;
  /** Reference bit for second-chance eviction. Set when the row is read. */
  isTouched: boolean;
}

export class LargeRowCache {
  bytes = 0;
  /** Rows by key hash, oldest first. On a hash collision the newer row replaces the older one. */
  readonly #rows = new Map<number, LargeRowEntry>();

  get count(): number {
    return this.#rows.size;
  }

  /** Returns the entry with this hash. The caller must compare the key. */
  at(hash: number): LargeRowEntry | undefined {
    return this.#rows.size === 0 ? undefined : this.#rows.get(hash);
  }

  put(hash: number, key: Buffer, row: Buffer): void {
    this.remove(hash);
    this.#rows.set(hash, { key: ownedCopy(key), row, isTouched: false });
    this.bytes += key.length + row.length;
  }

  remove(hash: number): void {
    const found = this.at(hash);
    if (found === undefined) return;
    this.#rows.delete(hash);
    this.bytes -= found.key.length + found.row.length;
  }

  /** Evicts the oldest row, or gives it a second chance if it has been read. */
  evictOldest(): void {
    const [oldest] = this.#rows;
    if (oldest === undefined) return;
    const [hash, { key, row, isTouched }] = oldest;
    if (isTouched) this.put(hash, key, row);
    else this.remove(hash);
  }
}
