/**
 * Computes a record's contribution to its Merkle tree leaf: a 64-bit hash of its location, version
 * vector and dots, keyed with the ring's secret. Replicas with the same causal state get the same
 * hash regardless of their local metadata. Expiry does not change the hash and flushed records have
 * none, so neither makes replicas appear to diverge.
 *
 * A leaf is the XOR of its records' hashes, so equal hashes would cancel out. Dots normally make
 * records distinct, but all chunks of a base snapshot share one dot, so the chunk index is hashed
 * too.
 */
import { type Hash64, halfSipHash64 } from '../../base/keyed-hash.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import { maxCausalStateBytes, peekCausalState } from '../../model/causal/record-codec.ts';
import { chunkIndexBytes, isChunkKey } from '../engine/element-keys.ts';
import { rowBodyEnd } from '../engine/row.ts';
import { recordStart } from './stored-record.ts';

/** Byte range of the slot, hash32 and database in a storage key. */
const locationStart = 1;
const locationEnd = 8;
const locationBytes = locationEnd - locationStart;
/** Initial size of the scratch buffer. It grows for larger records. */
const initialScratchBytes = 512;

export class RecordHash implements Hash64 {
  /** Result of the last `compute` call. Both halves are 0 if there is no record. */
  low = 0;
  high = 0;
  readonly #key: Hash64;
  #scratch = Buffer.alloc(initialScratchBytes);

  constructor(ringKey: Buffer) {
    this.#key = { low: ringKey.readInt32LE(8), high: ringKey.readInt32LE(12) };
  }

  /** Hashes a stored row, whose checksum must already be verified. */
  compute(storageKey: Buffer, row: Buffer, flushTimestamp: Timestamp): this {
    const start = recordStart(row);
    const maxBytes = locationBytes + chunkIndexBytes + rowBodyEnd(row) - start;
    if (maxBytes > this.#scratch.length) this.#growScratch(row, start);
    const scratch = this.#scratch;
    for (let at = 0; at < locationBytes; at += 1)
      scratch[at] = storageKey[locationStart + at] as number;
    const end = peekCausalState(row, start, flushTimestamp, scratch, locationBytes);
    if (end === locationBytes) this.clear();
    else halfSipHash64(this.#key, scratch, end + this.#appendChunkIndex(storageKey, end), this);
    return this;
  }

  /**
   * Appends the chunk index to the hash input if the key is a chunk key. Returns the number of
   * bytes added.
   */
  #appendChunkIndex(storageKey: Buffer, at: number): number {
    if (!isChunkKey(storageKey)) return 0;
    return storageKey.copy(this.#scratch, at, storageKey.length - chunkIndexBytes);
  }

  /** Grows the scratch buffer if needed. Values are not hashed, so even large rows usually fit. */
  #growScratch(row: Buffer, start: number): void {
    const bytes = locationBytes + chunkIndexBytes + maxCausalStateBytes(row, start);
    if (bytes > this.#scratch.length) this.#scratch = Buffer.alloc(bytes * 2);
  }

  clear(): void {
    this.low = 0;
    this.high = 0;
  }
}
