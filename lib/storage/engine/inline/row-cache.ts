/**
 * Copies of rows in one buffer, which is emptied when it is full. Retaining the rows' own buffers would
 * cause frequent full garbage collections.
 *
 *   entry = key length u16 | row length u16 | space for the row u16 | key | row
 */

import { copyInto, pooledCopy, sameBytes, view } from '../../../base/bytes.ts';
import { OffsetIndex } from '../../../base/offset-index.ts';
import { hashOfRowKey } from '../keys.ts';

const maxBytes = 2 * 1024 * 1024;
const firstBytes = 16 * 1024;
/** A row is not kept if it and its key together exceed this size. */
const maxEntryBytes = 12 * 1024;
const headerBytes = 6;
/** The row length of an entry whose row has been deleted. */
const noRow = 0xffff;

export class RowCache {
  readonly #secret: number;
  #entries = Buffer.alloc(0);
  #index = new OffsetIndex();
  #bytes = 0;

  /** `secret` seeds the key hash and must be unknown to clients. */
  constructor(secret: number) {
    this.#secret = secret;
  }

  /** Returns a copy of the row. */
  get(key: Buffer): Buffer | undefined {
    const at = this.#find(key, 0, true);
    if (at < 0) return undefined;
    const rowAt = at + headerBytes + key.length;
    return pooledCopy(view(this.#entries, rowAt, rowAt + this.#entries.readUInt16LE(at + 2)));
  }

  set(key: Buffer, row: Buffer): void {
    this.delete(key);
    if (key.length + row.length > maxEntryBytes) return;
    const found = this.#find(key, row.length, false);
    const at = found < 0 ? this.#add(key, row.length) : found;
    this.#entries.writeUInt16LE(row.length, at + 2);
    copyInto(this.#entries, at + headerBytes + key.length, row);
  }

  delete(key: Buffer): void {
    const at = this.#find(key, 0, true);
    if (at >= 0) this.#entries.writeUInt16LE(noRow, at + 2);
  }

  clear(): void {
    if (this.#bytes > 0) this.#index = new OffsetIndex();
    this.#bytes = 0;
  }

  /** Returns the offset of an entry for the key with this much space, or -1. At most one has a row. */
  #find(key: Buffer, space: number, needsRow: boolean): number {
    if (this.#bytes === 0 || key.length > maxEntryBytes) return -1;
    const [index, entries] = [this.#index, this.#entries];
    const hash = hashOfRowKey(key, this.#secret);
    for (let cell = index.first(hash); cell >= 0; cell = index.next(cell, hash)) {
      const at = index.offsetAt(cell);
      const keyAt = at + headerBytes;
      if (entries.readUInt16LE(at + 4) < space) continue;
      if (needsRow && entries.readUInt16LE(at + 2) === noRow) continue;
      if (sameBytes(view(entries, keyAt, keyAt + entries.readUInt16LE(at)), key)) return at;
    }
    return -1;
  }

  /** The space is rounded up, so that a slowly growing row seldom needs another entry. */
  #add(key: Buffer, rowBytes: number): number {
    const space = rowBytes + (rowBytes >> 3);
    const length = headerBytes + key.length + space;
    if (this.#bytes + length > maxBytes) this.clear();
    const at = this.#bytes;
    this.#bytes += length;
    if (this.#bytes > this.#entries.length)
      this.#entries = Buffer.concat(
        [this.#entries],
        Math.max(2 * this.#entries.length, firstBytes),
      );
    this.#entries.writeUInt16LE(key.length, at);
    this.#entries.writeUInt16LE(space, at + 4);
    copyInto(this.#entries, at + headerBytes, key);
    this.#index.insert(hashOfRowKey(key, this.#secret), at);
    return at;
  }
}
