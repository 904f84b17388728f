/**
 * The preference list of a partition: its owners, first the one that coordinates, and then, as
 * fallbacks, all other members (Dynamo 4.3, 4.6). Fallbacks stand in an order that is random but
 * the same on every node, and another one for each partition: so the load of a member that is down
 * spreads over all others. It depends on ids, not on places in the table, so that it outlives a
 * change of the layout, and hints are found where they were left.
 *
 * While a layout is being changed there are two: one is read from, both are written to, and an
 * owner in either is no fallback for the partition. But an owner that is about to give it up may
 * stand in for the new ones, because all of those may still be starting. Partitions with the same
 * owners share their arrays, so that these stay in the caches of the processor. The arrays never
 * change.
 */
import type { Layout } from './layout.ts';

type Members = readonly number[];

export interface ActiveLayouts {
  /** One layout or more with the same number of partitions, oldest first. */
  readonly layouts: readonly Layout[];
  /** The layout that is read from. */
  readonly reading: Layout;
}

export class PreferenceLists {
  readonly #reading: readonly Members[];
  /** One per layout. */
  readonly #writing: readonly (readonly Members[])[];
  /** Made on first use, because most are never needed. */
  readonly #sets: (readonly Members[] | undefined)[];
  /** Lists with a single set of owners, shared by partitions. */
  readonly #alone = new Map<Members, readonly Members[]>();
  readonly #fallbacks: (Members | undefined)[];
  readonly #members: readonly { readonly number: number; readonly seed: number }[];

  /** `numberOf`: the number by which this list names a member. */
  constructor({ layouts, reading }: ActiveLayouts, numberOf: (id: string) => number) {
    this.#writing = layouts.map((layout) => rowsOf(layout, numberOf));
    this.#reading = this.#writing[layouts.indexOf(reading)] ?? [];
    this.#sets = this.#reading.map(() => undefined);
    this.#fallbacks = this.#reading.map(() => undefined);
    const ids = new Set(layouts.flatMap(({ members }) => members));
    this.#members = [...ids].map((id) => ({
      number: numberOf(id),
      seed: Number.parseInt(id.slice(0, 8), 16),
    }));
  }

  /** The owners in the layout that is read from. */
  owners(partition: number): Members {
    return this.#reading[partition] ?? noMembers;
  }

  /** The owners in the oldest layout; the first one coordinates. */
  coordinators(partition: number): Members {
    return this.#writing[0]?.[partition] ?? noMembers;
  }

  /** The owners in each layout that is written to; a single set if all name the same owners. */
  sets(partition: number): readonly Members[] {
    const known = this.#sets[partition];
    if (known !== undefined) return known;
    const [first = noMembers, ...others] = this.#writing.map(
      (rows) => rows[partition] ?? noMembers,
    );
    let sets = this.#alone.get(first) ?? [first];
    this.#alone.set(first, sets);
    for (const owners of others) {
      if (!sets.some((set) => isSameSet(set, owners))) sets = [...sets, owners];
    }
    this.#sets[partition] = sets;
    return sets;
  }

  fallbacks(partition: number): Members {
    const known = this.#fallbacks[partition];
    if (known !== undefined) return known;
    const owners = new Set(this.sets(partition).flat());
    const others = this.#members
      .filter(({ number }) => !owners.has(number))
      .map(({ number, seed }) => ({ number, rank: mix(seed, partition) }))
      .sort((a, b) => a.rank - b.rank)
      .map(({ number }) => number);
    this.#fallbacks[partition] = others;
    return others;
  }

  /**
   * Members that may keep a hint for this owner, and so hold one more copy for its set. An owner
   * that has given the partition up since a write began may be a fallback, but not for itself.
   */
  standIns(partition: number, owner: number): Members {
    const fallbacks = this.fallbacks(partition);
    const before = this.coordinators(partition);
    if (before.includes(owner)) return fallbacks;
    const its = this.sets(partition).filter((set) => set.includes(owner));
    const going = before.filter((member) => !its.some((set) => set.includes(member)));
    return [...fallbacks, ...going].filter((member) => member !== owner);
  }
}

const noMembers: Members = [];

function rowsOf({ partitions, n, members, owners }: Layout, numberOf: (id: string) => number) {
  const numbers = members.map(numberOf);
  const known = new Map<string, Members>();
  return Array.from({ length: partitions }, (_, partition): Members => {
    const indexes = owners.subarray(partition * n, (partition + 1) * n);
    const name = indexes.join();
    const row = known.get(name) ?? Array.from(indexes, (index) => numbers[index] ?? -1);
    known.set(name, row);
    return row;
  });
}

/** The same members, in whichever order. */
export function isSameSet(a: Members, b: Members): boolean {
  return a.length === b.length && a.every((member) => b.includes(member));
}

/** A hash of both, 0..2^32-1: the finalizer of MurmurHash3. */
function mix(seed: number, partition: number): number {
  let hash = seed ^ Math.imul(partition + 1, 0x9e3779b1);
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
  return (hash ^ (hash >>> 16)) >>> 0;
}

/** How many partitions each member holds, and for how many it is the first. */
export interface PartitionCounts {
  readonly owned: readonly number[];
  readonly first: readonly number[];
}

export function partitionsOf({ n, members, owners }: Layout): PartitionCounts {
  const owned = new Array<number>(members.length).fill(0);
  const first = new Array<number>(members.length).fill(0);
  for (const [index, owner] of owners.entries()) {
    owned[owner] = (owned[owner] ?? 0) + 1;
    if (index % n === 0) first[owner] = (first[owner] ?? 0) + 1;
  }
  return { owned, first };
}

/** Partitions that a member owns, ascending; none if it is no member. */
export function partitionsOwned({ n, members, owners }: Layout, id: string): readonly number[] {
  const self = members.indexOf(id);
  const owned: number[] = [];
  for (let at = owners.indexOf(self); at !== -1; at = owners.indexOf(self, at + 1)) {
    owned.push(Math.floor(at / n));
  }
  return owned;
}
