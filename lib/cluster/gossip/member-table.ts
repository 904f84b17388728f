/**
 * The gossip entries of all members, including this node. Digests let two nodes check whether their
 * tables match and, if not, which of the 64 buckets differ.
 *
 *   bucket digest = XOR of hash64(encoded entry) over its entries
 *   table digest  = XOR of the bucket digests
 *
 * An update costs two hashes regardless of ring size. `left` entries are retained for a while so
 * that stale rumours cannot resurrect the member. They are excluded from the digests, because nodes
 * purge them at different times.
 */
import { halfSipHash } from '../../base/keyed-hash.ts';
import type { PeerId } from '../transport/transport.ts';
import { encodeMemberEntry, type GossipState, type MemberEntry } from './member-entry.ts';

export const bucketCount = 64;
export const digestBytes = 8;

/**
 * Arbitrary fixed hash keys. Members trust each other, so deliberate collisions are not a concern.
 */
const highKeys = [0x243f6a88, 0x85a308d3] as const;
const lowKeys = [0x13198a2e, 0x03707344] as const;

interface HashedEntry {
  readonly entry: MemberEntry;
  /** The two halves of the entry's hash, or 0 if it is excluded from the digests. */
  readonly high: number;
  readonly low: number;
}

export class MemberTable {
  readonly #buckets: readonly Map<PeerId, HashedEntry>[];
  readonly #digests = Buffer.alloc(bucketCount * digestBytes);
  readonly #digest = Buffer.alloc(digestBytes);
  readonly #ids: PeerId[] = [];
  readonly #counts: Record<GossipState, number> = { alive: 0, suspect: 0, down: 0, left: 0 };
  /** When this node learned of each member's departure, oldest first. */
  readonly #leftAtMs = new Map<PeerId, number>();

  constructor() {
    this.#buckets = Array.from({ length: bucketCount }, () => new Map());
  }

  get(id: PeerId): MemberEntry | undefined {
    return this.#bucketOf(id).get(id)?.entry;
  }

  /** All member IDs, in no particular order. Positions change when a member is purged. */
  get ids(): readonly PeerId[] {
    return this.#ids;
  }

  /** Number of members that are alive or suspect. */
  get liveCount(): number {
    return this.#counts.alive + this.#counts.suspect;
  }

  /** True if the member is alive or suspect. */
  isPresent(id: PeerId): boolean {
    const state = this.get(id)?.state;
    return state === 'alive' || state === 'suspect';
  }

  *entries(): Iterable<MemberEntry> {
    for (const bucket of this.#buckets) for (const { entry } of bucket.values()) yield entry;
  }

  *inBucket(index: number): Iterable<MemberEntry> {
    for (const { entry } of this.#buckets[index]?.values() ?? []) yield entry;
  }

  /** The 8-byte digest of the whole table. The buffer is updated in place. */
  get digest(): Buffer {
    return this.#digest;
  }

  /** The 8-byte digests of all buckets. The buffer is updated in place. */
  get digests(): Buffer {
    return this.#digests;
  }

  /** Returns the indexes of the buckets whose digests differ from a peer's. */
  differingBuckets(digests: Buffer): readonly number[] {
    const indexes: number[] = [];
    for (let at = 0; at < this.#digests.length; at += digestBytes) {
      const end = at + digestBytes;
      if (this.#digests.compare(digests, at, end, at, end) !== 0) indexes.push(at / digestBytes);
    }
    return indexes;
  }

  /** Inserts or replaces a member's entry. `nowMs` is monotonic time. */
  put(entry: MemberEntry, nowMs: number): void {
    const { id, state } = entry;
    const bucket = this.#bucketOf(id);
    const before = bucket.get(id);
    if (before === undefined) this.#ids.push(id);
    else this.#subtract(before);
    const hashed = hashEntry(entry);
    bucket.set(id, hashed);
    this.#counts[state] += 1;
    this.#toggleInDigests(hashed);
    if (state !== 'left') this.#leftAtMs.delete(id);
    else if (before?.entry.state !== 'left') this.#leftAtMs.set(id, nowMs);
  }

  /** Purges members whose departure was recorded before `beforeMs`. */
  purgeLeft(beforeMs: number): void {
    for (const [id, leftAtMs] of this.#leftAtMs) {
      if (leftAtMs >= beforeMs) return;
      const bucket = this.#bucketOf(id);
      const hashed = bucket.get(id);
      if (hashed !== undefined) this.#subtract(hashed);
      bucket.delete(id);
      this.#leftAtMs.delete(id);
      this.#ids.splice(this.#ids.indexOf(id), 1);
    }
  }

  #subtract(hashed: HashedEntry): void {
    this.#counts[hashed.entry.state] -= 1;
    this.#toggleInDigests(hashed);
  }

  /** XORs the entry's hash into the digests, which either adds or removes it. */
  #toggleInDigests({ entry, high, low }: HashedEntry): void {
    xorInto(this.#digest, 0, high, low);
    xorInto(this.#digests, bucketIndexOf(entry.id) * digestBytes, high, low);
  }

  #bucketOf(id: PeerId): Map<PeerId, HashedEntry> {
    return this.#buckets[bucketIndexOf(id)] as Map<PeerId, HashedEntry>;
  }
}

export function bucketIndexOf(id: PeerId): number {
  return Number.parseInt(id.slice(0, 2), 16) % bucketCount;
}

function hashEntry(entry: MemberEntry): HashedEntry {
  if (entry.state === 'left') return { entry, high: 0, low: 0 };
  const bytes = encodeMemberEntry(entry);
  return { entry, high: halfSipHash(...highKeys, bytes), low: halfSipHash(...lowKeys, bytes) };
}

function xorInto(target: Buffer, at: number, high: number, low: number): void {
  target.writeInt32BE(target.readInt32BE(at) ^ high, at);
  target.writeInt32BE(target.readInt32BE(at + 4) ^ low, at + 4);
}
