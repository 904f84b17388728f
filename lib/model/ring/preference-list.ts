/**
 * Preference lists. A partition's list has its owners, starting with the preferred coordinator,
 * followed by all other members as fallbacks (Dynamo 4.3, 4.6). The fallback order is pseudo-random
 * per partition and identical on every node, so a failed member's load spreads over the whole ring.
 * It depends on node IDs rather than table indexes, so hints can still be found after a layout
 * change.
 *
 * During a layout change, reads use one layout and writes use both, and an owner in either layout
 * is not a fallback. However, an outgoing owner may hold hints for the new owners, because they may
 * all still be starting. Partitions with the same owners share immutable arrays, for CPU cache
 * locality.
 */
import type { Layout } from './layout.ts';

type Members = readonly number[];

export interface ActiveLayouts {
  /** One or more layouts with the same partition count, oldest first. */
  readonly layouts: readonly Layout[];
  /** The layout used for reads. */
  readonly reading: Layout;
}

export class PreferenceLists {
  readonly #reading: readonly Members[];
  /** The owner table of each active layout. */
  readonly #writing: readonly (readonly Members[])[];
  /** Computed lazily, because most entries are never needed. */
  readonly #writeSets: (readonly Members[] | undefined)[];
  /** Interns single-set results so that partitions with the same owners share them. */
  readonly #singleSets = new Map<Members, readonly Members[]>();
  readonly #fallbacks: (Members | undefined)[];
  readonly #members: readonly { readonly number: number; readonly seed: number }[];

  /** `numberOf` maps a node ID to the member number used in the lists. */
  constructor({ layouts, reading }: ActiveLayouts, numberOf: (id: string) => number) {
    this.#writing = layouts.map((layout) => rowsOf(layout, numberOf));
    this.#reading = this.#writing[layouts.indexOf(reading)] ?? [];
    this.#writeSets = this.#reading.map(() => undefined);
    this.#fallbacks = this.#reading.map(() => undefined);
    const ids = new Set(layouts.flatMap(({ members }) => members));
    this.#members = [...ids].map((id) => ({
      number: numberOf(id),
      seed: Number.parseInt(id.slice(0, 8), 16),
    }));
  }

  /** Returns the partition's owners in the layout used for reads. */
  owners(partition: number): Members {
    return this.#reading[partition] ?? noMembers;
  }

  /** Returns the owners in the oldest layout, starting with the preferred coordinator. */
  coordinators(partition: number): Members {
    return this.#writing[0]?.[partition] ?? noMembers;
  }

  /** Returns the distinct owner sets that a write must reach, at most one per active layout. */
  writeSets(partition: number): readonly Members[] {
    const cached = this.#writeSets[partition];
    if (cached !== undefined) return cached;
    const [first = noMembers, ...others] = this.#writing.map(
      (rows) => rows[partition] ?? noMembers,
    );
    let writeSets = this.#singleSets.get(first) ?? [first];
    this.#singleSets.set(first, writeSets);
    for (const owners of others) {
      if (!writeSets.some((set) => isSameSet(set, owners))) writeSets = [...writeSets, owners];
    }
    this.#writeSets[partition] = writeSets;
    return writeSets;
  }

  fallbacks(partition: number): Members {
    const cached = this.#fallbacks[partition];
    if (cached !== undefined) return cached;
    const owners = new Set(this.writeSets(partition).flat());
    const others = this.#members
      .filter(({ number }) => !owners.has(number))
      .map(({ number, seed }) => ({ number, rank: mix(seed, partition) }))
      .sort((a, b) => a.rank - b.rank)
      .map(({ number }) => number);
    this.#fallbacks[partition] = others;
    return others;
  }

  /**
   * Returns the members that may store a hint for `owner`, adding a copy to its owner set. An owner
   * that lost the partition after the write started can be a fallback, but not for itself.
   */
  hintHolders(partition: number, owner: number): Members {
    const fallbacks = this.fallbacks(partition);
    const before = this.coordinators(partition);
    if (before.includes(owner)) return fallbacks;
    const ownerSets = this.writeSets(partition).filter((set) => set.includes(owner));
    const outgoing = before.filter((member) => !ownerSets.some((set) => set.includes(member)));
    return [...fallbacks, ...outgoing].filter((member) => member !== owner);
  }
}

const noMembers: Members = [];

function rowsOf({ partitions, n, members, owners }: Layout, numberOf: (id: string) => number) {
  const numbers = members.map(numberOf);
  const cached = new Map<string, Members>();
  return Array.from({ length: partitions }, (_, partition): Members => {
    const indexes = owners.subarray(partition * n, (partition + 1) * n);
    const name = indexes.join();
    const row = cached.get(name) ?? Array.from(indexes, (index) => numbers[index] ?? -1);
    cached.set(name, row);
    return row;
  });
}

/** True if both lists contain the same members, in any order. */
export function isSameSet(a: Members, b: Members): boolean {
  return a.length === b.length && a.every((member) => b.includes(member));
}

/** Hashes a seed and a partition to an unsigned 32-bit integer with the MurmurHash3 finalizer. */
function mix(seed: number, partition: number): number {
  let hash = seed ^ Math.imul(partition + 1, 0x9e3779b1);
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
  return (hash ^ (hash >>> 16)) >>> 0;
}

/**
 * Per member, the number of partitions that it owns and the number for which it is the preferred
 * coordinator.
 */
export interface PartitionCounts {
  readonly owned: readonly number[];
  readonly first: readonly number[];
}

export function countPartitions({ n, members, owners }: Layout): PartitionCounts {
  const owned = new Array<number>(members.length).fill(0);
  const first = new Array<number>(members.length).fill(0);
  for (const [index, owner] of owners.entries()) {
    owned[owner] = (owned[owner] ?? 0) + 1;
    if (index % n === 0) first[owner] = (first[owner] ?? 0) + 1;
  }
  return { owned, first };
}

/**
 * Returns the partitions that a node owns, in ascending order. The result is empty for a
 * non-member.
 */
export function partitionsOwned({ n, members, owners }: Layout, id: string): readonly number[] {
  const self = members.indexOf(id);
  const owned: number[] = [];
  for (let at = owners.indexOf(self); at !== -1; at = owners.indexOf(self, at + 1)) {
    owned.push(Math.floor(at / n));
  }
  return owned;
}
