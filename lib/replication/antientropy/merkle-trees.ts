/**
 * The Merkle trees that two owners of a partition compare to find their differences (Dynamo 4.7).
 * They are kept in memory, updated on every commit, and cover all slots, including slots that this
 * node does not own.
 *
 *   leaf    1/16 of a slot: the XOR of its record hashes (storage/records/record-hash.ts)
 *   slot    a hash of the slot's 16 leaves, computed on demand
 *   root    a hash of a partition's slots
 *
 * A leaf is a contiguous range of storage keys, so listing its records is a short scan. A write
 * updates its leaf by XORing in the hashes of the old and the new row, without reading the other
 * records. Each database has its own leaves, which a flush clears.
 *
 * The trees are exact for the same reason as the counters in `storage/replica/rows/slot-counts.ts`,
 * and the same snapshot scan rebuilds both. After an unclean shutdown or a failed commit they are
 * not `complete`, and are not used until that scan finishes.
 */

import { assert } from '../../base/assert.ts';
import { type Hash64, halfSipHash64 } from '../../base/keyed-hash.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import { slotCount } from '../../model/ring/slots.ts';
import { RecordHash } from '../../storage/records/record-hash.ts';
import type { HashLocation, RecordObserver } from '../../storage/replica/rows/record-observer.ts';
import {
  getOrCreateLeaves,
  leafIndexOf,
  leavesPerSlot,
  type MerkleLeaves,
  PendingLeafChanges,
  xorIntoLeaf,
} from './leaves.ts';

export class MerkleTrees implements RecordObserver {
  /** Leaves by database. Empty databases have no entry. */
  #leaves = new Map<number, MerkleLeaves>();
  /** Committed changes not yet applied to `#leaves` or `#recountLeaves`. */
  readonly #pending = new PendingLeafChanges();
  /** The leaves being rebuilt by a recount scan, including changes committed since it started. */
  #recountLeaves: Map<number, MerkleLeaves> | undefined;
  /** Databases flushed since the recount scan started. Rows that it finds in them are ignored. */
  readonly #flushed = new Set<number>();
  #isEnabled = false;
  #complete = false;
  /** True if the trees were invalidated after the recount scan started. */
  #isInvalidated = false;
  #hash: RecordHash | undefined;
  /** Cached hashes over the leaves of each slot. */
  readonly #slots = new Int32Array(slotCount * 2);
  readonly #isSlotHashValid = new Uint8Array(slotCount);
  readonly #scratch = new Int32Array(leavesPerSlot * 2);
  /** The hash of a slot without records. */
  #emptySlotHash: Hash64 = { low: 0, high: 0 };
  readonly #key: Hash64 = { low: 0, high: 0 };
  readonly #found: Hash64 = { low: 0, high: 0 };

  /**
   * Sets the hash key. Must be called first. `isEnabled` has the same effect as calling `enable`.
   */
  init(ringKey: Buffer, isEnabled: boolean): void {
    this.#isEnabled = isEnabled;
    this.#hash = new RecordHash(ringKey);
    this.#key.low = ringKey.readInt32LE(8);
    this.#key.high = ringKey.readInt32LE(12);
    this.#emptySlotHash = this.#hashOf(new Int32Array(leavesPerSlot * 2));
  }

  /**
   * Starts maintaining the trees. A single-node ring does not need them, since it has no replicas
   * to compare. Returns true if they were disabled until now, in which case a full scan must build
   * them.
   */
  enable(): boolean {
    const wasDisabled = !this.#isEnabled;
    this.#isEnabled = true;
    return wasDisabled;
  }

  /** True if the trees are enabled but not yet complete. */
  get isRebuilding(): boolean {
    return this.#isEnabled && !this.#complete;
  }

  /** True if the trees reflect all committed records. */
  get complete(): boolean {
    return this.#complete;
  }

  computeDelta(
    change: Hash64,
    key: Buffer,
    before: Buffer | undefined,
    row: Buffer | undefined,
    flushTimestamp: Timestamp,
  ): void {
    change.low = 0;
    change.high = 0;
    if (!this.#isEnabled) return;
    if (before !== undefined) this.#xorRowHash(change, key, before, flushTimestamp);
    if (row !== undefined) this.#xorRowHash(change, key, row, flushTimestamp);
  }

  committed({ slot, hash32, db }: HashLocation, change: Hash64): void {
    if ((change.low | change.high) === 0) return;
    const leaf = leafIndexOf(slot, hash32);
    if (!this.#pending.add(db, leaf, change)) {
      this.#applyPending();
      this.#pending.add(db, leaf, change);
    }
    this.#isSlotHashValid[slot] = 0;
  }

  /**
   * Applies the buffered changes. Must be called before leaves are read, or modified other than by
   * a commit.
   */
  #applyPending(): void {
    if (this.#recountLeaves === undefined) this.#pending.drainTo(this.#leaves);
    else this.#pending.drainTo(this.#leaves, this.#recountLeaves);
  }

  /** Reads one leaf of one database into `target`. */
  readLeaf(db: number, leaf: number, target: Hash64): void {
    this.#applyPending();
    const leaves = this.#leaves.get(db);
    target.low = leaves?.[leaf * 2] ?? 0;
    target.high = leaves?.[leaf * 2 + 1] ?? 0;
  }

  flushed(dbs: readonly number[]): void {
    this.#applyPending();
    for (const db of dbs) {
      this.#leaves.delete(db);
      this.#recountLeaves?.delete(db);
      this.#flushed.add(db);
    }
    this.#isSlotHashValid.fill(0);
  }

  invalidate(): void {
    this.#complete = false;
    this.#isInvalidated = true;
  }

  beginRecount(): void {
    this.#applyPending();
    this.#recountLeaves = new Map();
    this.#flushed.clear();
    this.#isInvalidated = false;
  }

  found(
    { slot, hash32, db }: HashLocation,
    key: Buffer,
    row: Buffer,
    flushTimestamp: Timestamp,
  ): void {
    if (this.#recountLeaves === undefined || this.#flushed.has(db)) return;
    this.computeDelta(this.#found, key, undefined, row, flushTimestamp);
    xorIntoLeaf(getOrCreateLeaves(this.#recountLeaves, db), leafIndexOf(slot, hash32), this.#found);
  }

  endRecount(): void {
    this.#applyPending();
    const isValid = this.#isEnabled && !this.#isInvalidated;
    if (this.#recountLeaves !== undefined && isValid) this.#replace(this.#recountLeaves);
    this.#recountLeaves = undefined;
  }

  /** Installs the leaves saved by a previous process. The data must not have changed since. */
  restore(leaves: ReadonlyMap<number, MerkleLeaves>): void {
    this.#applyPending();
    if (!this.#complete) this.#replace(new Map(leaves));
  }

  /**
   * Returns the hash of a checksummed row, or 0 if a flush hides the whole record. Works even when
   * the trees are disabled.
   */
  hashOf(key: Buffer, row: Buffer, flushTimestamp: Timestamp): Hash64 {
    const hash = { low: 0, high: 0 };
    this.#xorRowHash(hash, key, row, flushTimestamp);
    return hash;
  }

  /** The leaves, by database. */
  get leaves(): ReadonlyMap<number, MerkleLeaves> {
    this.#applyPending();
    return this.#leaves;
  }

  leaf(leaf: number): Hash64 {
    this.#applyPending();
    const hash = { low: 0, high: 0 };
    for (const leaves of this.#leaves.values()) {
      hash.low ^= leaves[leaf * 2] ?? 0;
      hash.high ^= leaves[leaf * 2 + 1] ?? 0;
    }
    return hash;
  }

  slot(slot: number): Hash64 {
    if (this.#isSlotHashValid[slot] === 0) this.#hashSlot(slot);
    return { low: this.#slots[slot * 2] ?? 0, high: this.#slots[slot * 2 + 1] ?? 0 };
  }

  isSlotEmpty(slot: number): boolean {
    if (this.#isSlotHashValid[slot] === 0) this.#hashSlot(slot);
    const { low, high } = this.#emptySlotHash;
    return this.#slots[slot * 2] === low && this.#slots[slot * 2 + 1] === high;
  }

  /**
   * Corrects a leaf by XORing `delta` into it. Any database will do, because `leaf` combines them
   * all.
   */
  correct(leaf: number, delta: Hash64): void {
    this.#applyPending();
    const [db = 0] = this.#leaves.keys();
    xorIntoLeaf(getOrCreateLeaves(this.#leaves, db), leaf, delta);
    this.#isSlotHashValid[Math.floor(leaf / leavesPerSlot)] = 0;
  }

  /** Returns the root hash of the partition that spans slots [`from`, `to`). */
  root(from: number, to: number): Hash64 {
    for (let slot = from; slot < to; slot += 1) {
      if (this.#isSlotHashValid[slot] === 0) this.#hashSlot(slot);
    }
    return this.#hashOf(this.#slots.subarray(from * 2, to * 2));
  }

  #xorRowHash(change: Hash64, key: Buffer, row: Buffer, flushTimestamp: Timestamp): void {
    assert(this.#hash !== undefined, 'the ring key must be set before records are hashed');
    const { low, high } = this.#hash.compute(key, row, flushTimestamp);
    change.low ^= low;
    change.high ^= high;
  }

  /** Computes and caches the hash of a slot. All empty slots share one precomputed hash. */
  #hashSlot(slot: number): void {
    this.#applyPending();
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
    const hash = found === 0 ? this.#emptySlotHash : this.#hashOf(this.#scratch);
    this.#slots[slot * 2] = hash.low;
    this.#slots[slot * 2 + 1] = hash.high;
    this.#isSlotHashValid[slot] = 1;
  }

  #hashOf(words: MerkleLeaves): Hash64 {
    const hash = { low: 0, high: 0 };
    const bytes = new Uint8Array(words.buffer, words.byteOffset, words.byteLength);
    halfSipHash64(this.#key, bytes, bytes.length, hash);
    return hash;
  }

  #replace(leaves: Map<number, MerkleLeaves>): void {
    this.#leaves = leaves;
    this.#isSlotHashValid.fill(0);
    this.#complete = true;
  }
}
