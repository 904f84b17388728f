/**
 * Computes what a stored row adds to its leaf of the hash tree: a 64-bit hash of the record's
 * place, version vector and dots, keyed by the ring key. Two replicas that hold equal states get
 * equal hashes, whatever else they keep beside the record. Expiry does not change the hash, and
 * flushed records have none, so neither makes replicas differ.
 *
 * A leaf is the XOR of its records, so two equal hashes would hide each other. Dots tell records
 * apart, but all crates of a fill have the same: of those the number is hashed too.
 */
import { type Hash64, halfSipHash64 } from '../../base/keyed-hash.ts';
import { peekState, stateBytes } from '../../model/causal/record-codec.ts';
import type { Stamp } from '../../model/causal/stamp-clock.ts';
import { crateNumberBytes, isCrate } from '../engine/element-keys.ts';
import { bodyEnd } from '../engine/row.ts';
import { recordStart } from './stored-record.ts';

/** Slot, hash32 and database, behind the family byte of a storage key. */
const placeFrom = 1;
const placeTo = 8;
const placeBytes = placeTo - placeFrom;
/** Room for the usual record; it grows for longer ones. */
const usualBytes = 512;

export class RecordHash implements Hash64 {
  /** The hash of the latest row; both halves are 0 if there is no record. */
  low = 0;
  high = 0;
  readonly #key: Hash64;
  #scratch = Buffer.alloc(usualBytes);

  constructor(ringKey: Buffer) {
    this.#key = { low: ringKey.readInt32LE(8), high: ringKey.readInt32LE(12) };
  }

  /** `row` is sealed and sound. */
  take(storageKey: Buffer, row: Buffer, flushStamp: Stamp): this {
    const start = recordStart(row);
    const bytesMost = placeBytes + crateNumberBytes + bodyEnd(row) - start;
    if (bytesMost > this.#scratch.length) this.#makeRoom(row, start);
    const scratch = this.#scratch;
    for (let at = 0; at < placeBytes; at += 1) scratch[at] = storageKey[placeFrom + at] as number;
    const end = peekState(row, start, flushStamp, scratch, placeBytes);
    if (end === placeBytes) this.clear();
    else halfSipHash64(this.#key, scratch, end + this.#addNumber(storageKey, end), this);
    return this;
  }

  /** Answers how many bytes it has added. */
  #addNumber(storageKey: Buffer, at: number): number {
    if (!isCrate(storageKey)) return 0;
    return storageKey.copy(this.#scratch, at, storageKey.length - crateNumberBytes);
  }

  /** Values are not hashed, so a long row usually needs no more room than others. */
  #makeRoom(row: Buffer, start: number): void {
    const bytes = placeBytes + crateNumberBytes + stateBytes(row, start);
    if (bytes > this.#scratch.length) this.#scratch = Buffer.alloc(bytes * 2);
  }

  clear(): void {
    this.low = 0;
    this.high = 0;
  }
}
