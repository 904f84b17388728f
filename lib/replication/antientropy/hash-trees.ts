/**
 * The hash trees by which two owners of a partition find out where they differ (Dynamo 4.7), kept
 * in memory with every commit. They cover the whole hash space, also slots of other owners:
 *
 *   leaf    a sixteenth of a slot: the XOR of the hashes of its records (storage/records/record-hash.ts)
 *   slot    a hash over its sixteen leaves, made when it is needed
 *   root    of a partition: a hash over its slots
 *
 * A leaf is a range of the storage order, so its records are found by reading a few rows; and what
 * a record adds is found by hashing the row that gives way and the one that comes, so that no
 * leaf is ever read for a write. Each database has leaves of its own, which a flush empties.
 *
 * They are exact for the same reason as the counts in `storage/replica/rows/slot-counts.ts`, and are
 * rebuilt with them, by the scan of a snapshot. After an unclean stop or a failed commit they are
 * not `complete`, and not used, until that scan has ended.
 */
import { assert } from '../../base/assert.ts';
import { type Hash64, halfSipHash64 } from '../../base/keyed-hash.ts';
import type { Stamp } from '../../model/causal/stamp-clock.ts';
import { slotCount } from '../../model/ring/slots.ts';
import { RecordHash } from '../../storage/records/record-hash.ts';
import type { Hashed, RecordFollower } from '../../storage/replica/rows/record-follower.ts';
import { addTo, LateChanges, type Leaves, leafOf, leavesOf, leavesPerSlot } from './leaves.ts';

export class HashTrees implements RecordFollower {
  /** The leaves of each database; an empty one has none. */
  #leaves = new Map<number, Leaves>();
  /** Changes that are not in the leaves yet, nor in those of the census. */
  readonly #late = new LateChanges();
  /** The leaves of a running census, with the changes committed since it began. */
  #census: Map<number, Leaves> | undefined;
  /** Databases flushed since the census began: what it still finds there does not count. */
  readonly #flushed = new Set<number>();
  #isKept = false;
  #complete = false;
  /** Whether `doubt` was called since the census began. */
  #isDoubted = false;
  #hash: RecordHash | undefined;
  /** Cached hashes over the leaves of each slot. */
  readonly #slots = new Int32Array(slotCount * 2);
  readonly #isTrue = new Uint8Array(slotCount);
  readonly #scratch = new Int32Array(leavesPerSlot * 2);
  /** The hash of a slot without records. */
  #ofNothing: Hash64 = { low: 0, high: 0 };
  readonly #key: Hash64 = { low: 0, high: 0 };
  readonly #found: Hash64 = { low: 0, high: 0 };

  /** Sets the key; call it first. `isKept`: as if `keep` were called too. */
  begin(ringKey: Buffer, isKept: boolean): void {
    this.#isKept = isKept;
    this.#hash = new RecordHash(ringKey);
    this.#key.low = ringKey.readInt32LE(8);
    this.#key.high = ringKey.readInt32LE(12);
    this.#ofNothing = this.#hashOf(new Int32Array(leavesPerSlot * 2));
  }

  /**
   * Starts to maintain the trees. A ring of one does without, because there are no other copies to
   * compare. Returns true if they were not maintained before, so that everything must be read once.
   */
  keep(): boolean {
    const begins = !this.#isKept;
    this.#isKept = true;
    return begins;
  }

  /** Whether the trees are maintained and not complete yet. */
  get isRebuilding(): boolean {
    return this.#isKept && !this.#complete;
  }

  /** Whether the trees contain everything that is committed. */
  get complete(): boolean {
    return this.#complete;
  }

  weigh(
    change: Hash64,
    key: Buffer,
    before: Buffer | undefined,
    row: Buffer | undefined,
    flushStamp: Stamp,
  ): void {
    change.low = 0;
    change.high = 0;
    if (!this.#isKept) return;
    if (before !== undefined) this.#include(change, key, before, flushStamp);
    if (row !== undefined) this.#include(change, key, row, flushStamp);
  }

  committed({ slot, hash32, db }: Hashed, change: Hash64): void {
    if ((change.low | change.high) === 0) return;
    const leaf = leafOf(slot, hash32);
    if (!this.#late.add(db, leaf, change)) {
      this.#catchUp();
      this.#late.add(db, leaf, change);
    }
    this.#isTrue[slot] = 0;
  }

  /** Applies late changes; called before leaves are read, or changed by anything but a commit. */
  #catchUp(): void {
    if (this.#census === undefined) this.#late.moveTo(this.#leaves);
    else this.#late.moveTo(this.#leaves, this.#census);
  }

  flushed(dbs: readonly number[]): void {
    this.#catchUp();
    for (const db of dbs) {
      this.#leaves.delete(db);
      this.#census?.delete(db);
      this.#flushed.add(db);
    }
    this.#isTrue.fill(0);
  }

  doubt(): void {
    this.#complete = false;
    this.#isDoubted = true;
  }

  beginCensus(): void {
    this.#catchUp();
    this.#census = new Map();
    this.#flushed.clear();
    this.#isDoubted = false;
  }

  found({ slot, hash32, db }: Hashed, key: Buffer, row: Buffer, flushStamp: Stamp): void {
    if (this.#census === undefined || this.#flushed.has(db)) return;
    this.weigh(this.#found, key, undefined, row, flushStamp);
    addTo(leavesOf(this.#census, db), leafOf(slot, hash32), this.#found);
  }

  endCensus(): void {
    this.#catchUp();
    const isRight = this.#isKept && !this.#isDoubted;
    if (this.#census !== undefined && isRight) this.#replace(this.#census);
    this.#census = undefined;
  }

  /** Takes over the trees of an earlier process, if the data is as it left it. */
  restore(leaves: ReadonlyMap<number, Leaves>): void {
    this.#catchUp();
    if (!this.#complete) this.#replace(new Map(leaves));
  }

  /**
   * The hash of a sealed row, also if the trees are not maintained; 0 if a flush has hidden the
   * whole record.
   */
  hashOf(key: Buffer, row: Buffer, flushStamp: Stamp): Hash64 {
    const hash = { low: 0, high: 0 };
    this.#include(hash, key, row, flushStamp);
    return hash;
  }

  /** The leaves, by database. */
  get leaves(): ReadonlyMap<number, Leaves> {
    this.#catchUp();
    return this.#leaves;
  }

  leaf(leaf: number): Hash64 {
    this.#catchUp();
    const hash = { low: 0, high: 0 };
    for (const leaves of this.#leaves.values()) {
      hash.low ^= leaves[leaf * 2] ?? 0;
      hash.high ^= leaves[leaf * 2 + 1] ?? 0;
    }
    return hash;
  }

  slot(slot: number): Hash64 {
    if (this.#isTrue[slot] === 0) this.#hashSlot(slot);
    return { low: this.#slots[slot * 2] ?? 0, high: this.#slots[slot * 2 + 1] ?? 0 };
  }

  /** Corrects a leaf that was found to be wrong, in any database. */
  correct(leaf: number, by: Hash64): void {
    this.#catchUp();
    const [db = 0] = this.#leaves.keys();
    addTo(leavesOf(this.#leaves, db), leaf, by);
    this.#isTrue[Math.floor(leaf / leavesPerSlot)] = 0;
  }

  /** The root of the partition with these slots; `to` is exclusive. */
  root(from: number, to: number): Hash64 {
    for (let slot = from; slot < to; slot += 1) {
      if (this.#isTrue[slot] === 0) this.#hashSlot(slot);
    }
    return this.#hashOf(this.#slots.subarray(from * 2, to * 2));
  }

  #include(change: Hash64, key: Buffer, row: Buffer, flushStamp: Stamp): void {
    assert(this.#hash !== undefined, 'records come after the ring key');
    const { low, high } = this.#hash.take(key, row, flushStamp);
    change.low ^= low;
    change.high ^= high;
  }

  /** Computes the hash of a slot; all empty slots have the same. */
  #hashSlot(slot: number): void {
    this.#catchUp();
    const first = slot * leavesPerSlot * 2;
    let found = 0;
    this.#scratch.fill(0);
    for (const leaves of this.#leaves.values()) {
      for (let at = 0; at < this.#scratch.length; at += 1) {
        const word = leaves[first + at] ?? 0;
        this.#scratch[at] = (this.#scratch[at] ?? 0) ^ word;
        found |= word;
      }
    }
    const hash = found === 0 ? this.#ofNothing : this.#hashOf(this.#scratch);
    this.#slots[slot * 2] = hash.low;
    this.#slots[slot * 2 + 1] = hash.high;
    this.#isTrue[slot] = 1;
  }

  #hashOf(words: Leaves): Hash64 {
    const hash = { low: 0, high: 0 };
    const bytes = new Uint8Array(words.buffer, words.byteOffset, words.byteLength);
    halfSipHash64(this.#key, bytes, bytes.length, hash);
    return hash;
  }

  #replace(leaves: Map<number, Leaves>): void {
    this.#leaves = leaves;
    this.#isTrue.fill(0);
    this.#complete = true;
  }
}
