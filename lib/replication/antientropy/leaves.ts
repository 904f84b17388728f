/** The leaf arrays of the Merkle trees (merkle-trees.ts), and a buffer for updates to them. */
import type { Hash64 } from '../../base/keyed-hash.ts';
import { consumePrefetched } from '../../base/prefetch.ts';
import { slotCount } from '../../model/ring/slots.ts';

export const leavesPerSlot = 16;
export const leafCount: number = slotCount * leavesPerSlot;
/** Number of record positions (slot * 2^32 + hash32) that one leaf covers. */
export const positionsPerLeaf: number = 2 ** 32 / leavesPerSlot;

/** The leaf hashes of one database, as two 32-bit words per leaf. */
export type MerkleLeaves = Int32Array;

/**
 * Large enough to make prefetching the leaves worthwhile, and small enough to fit in the CPU cache.
 */
const maxPendingChanges = 64;

/**
 * Buffers committed changes before they are applied to the leaves. The leaves occupy 2 MB and
 * writes touch them at random, so several dozen are prefetched together (base/prefetch.ts).
 */
export class PendingLeafChanges {
  #db = 0;
  #count = 0;
  readonly #leaves = new Int32Array(maxPendingChanges);
  readonly #changes = new Int32Array(maxPendingChanges * 2);

  /** Returns false if the buffer is full or holds changes for another database. */
  add(db: number, leaf: number, { low, high }: Hash64): boolean {
    const at = this.#count;
    if (at === maxPendingChanges || (at > 0 && db !== this.#db)) return false;
    this.#db = db;
    this.#leaves[at] = leaf;
    this.#changes[at * 2] = low;
    this.#changes[at * 2 + 1] = high;
    this.#count += 1;
    return true;
  }

  /** Applies the buffered changes to each of the given leaf maps, then empties the buffer. */
  drainTo(...all: readonly Map<number, MerkleLeaves>[]): void {
    if (this.#count === 0) return;
    for (const byDatabase of all) this.#xorIntoLeaf(getOrCreateLeaves(byDatabase, this.#db));
    this.#count = 0;
  }

  #xorIntoLeaf(leaves: MerkleLeaves): void {
    let sum = 0;
    for (let at = 0; at < this.#count; at += 1) {
      sum ^= leaves[(this.#leaves[at] as number) * 2] as number;
    }
    consumePrefetched(sum);
    for (let at = 0; at < this.#count; at += 1) {
      const word = (this.#leaves[at] as number) * 2;
      leaves[word] = (leaves[word] as number) ^ (this.#changes[at * 2] as number);
      leaves[word + 1] = (leaves[word + 1] as number) ^ (this.#changes[at * 2 + 1] as number);
    }
  }
}

export function getOrCreateLeaves(byDatabase: Map<number, MerkleLeaves>, db: number): MerkleLeaves {
  const existing = byDatabase.get(db);
  if (existing !== undefined) return existing;
  const leaves = new Int32Array(leafCount * 2);
  byDatabase.set(db, leaves);
  return leaves;
}

export function xorIntoLeaf(leaves: MerkleLeaves, leaf: number, { low, high }: Hash64): void {
  leaves[leaf * 2] = (leaves[leaf * 2] ?? 0) ^ low;
  leaves[leaf * 2 + 1] = (leaves[leaf * 2 + 1] ?? 0) ^ high;
}

export function leafIndexOf(slot: number, hash32: number): number {
  return slot * leavesPerSlot + Math.floor(hash32 / positionsPerLeaf);
}
