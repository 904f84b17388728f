/**
 * Computes the next ring layout from a batch of joins, departures, replacements and weight changes.
 * The computation is deterministic, so any node would produce the same table; other members only
 * validate it.
 *
 * As in the initial layout, each member's partition count depends only on weights and zones. The
 * assignment is derived from the previous one with as few moves as possible (`levelling.ts`).
 * Preferred coordinators are kept where the load allows. If one leaves, the next owner takes its
 * place, as it would during an outage.
 *
 * Invariant: every partition has N distinct owners, with at most `maxPerZone` in any zone.
 */
import { assert } from '../../base/assert.ts';
import type { Candidate } from './claim.ts';
import { faultOfLayout, faultOfMember, type Layout } from './layout.ts';
import { Levelling } from './levelling.ts';
import { goalOf, targetsOf } from './loads.ts';
import { orderPlaces } from './places.ts';
import { partitionsOf } from './preference-list.ts';

export type Change =
  | { readonly kind: 'join'; readonly candidate: Candidate }
  /** The member hands off its partitions and may rejoin later. */
  | { readonly kind: 'leave'; readonly id: string }
  /** The member is removed permanently. */
  | { readonly kind: 'remove'; readonly id: string }
  /**
   * The member is removed permanently. The candidate inherits its partitions as far as weights,
   * zones and minimal movement allow.
   */
  | { readonly kind: 'replace'; readonly id: string; readonly candidate: Candidate }
  | { readonly kind: 'weight'; readonly id: string; readonly weight: number };

/**
 * The move of one partition replica. `from` is the former owner, or undefined if the partition
 * gains a replica.
 */
interface Transfer {
  readonly partition: number;
  readonly from: string | undefined;
  readonly to: string;
}

export interface Plan {
  readonly moves: number;
  /** Minimum number of moves for any layout with the same loads that respects the zone limit. */
  readonly lowerBound: number;
  readonly transfers: readonly Transfer[];
}

type Row = readonly number[];

/**
 * Applies the changes in order and returns a single new layout version. `n` is the desired
 * replication factor. Throws a RangeError if a change is invalid.
 */
export function nextLayout(previous: Layout, changes: readonly Change[], n: number): Layout {
  const crew = new Crew(previous);
  for (const change of changes) crew.apply(change);
  const members = crew.members();
  if (members.length === 0) throw new RangeError('the last member cannot leave or be removed');
  const goal = goalOf(members, previous.partitions, n);
  const before = rowsBefore(previous, crew.heirs());
  const targets = targetsOf(goal, heldIn(before, members.length));
  const stayers = new Set(previous.members);
  const isStayer = members.map(({ id }) => stayers.has(id));
  const kept = before.map((row) => row.filter((owner) => isStayer[owner]));
  const heirs = before.map((row) => row.filter((owner) => !isStayer[owner]));
  const rows = new Levelling(goal, targets, kept, heirs).run();
  const layout = {
    version: previous.version + 1,
    n: goal.replicas,
    partitions: previous.partitions,
    members: members.map(({ id }) => id),
    weights: goal.weights,
    zones: members.map(({ zone }) => zone),
    removed: crew.removed(),
    owners: Uint16Array.from(orderPlaces(rows, goal, firstsOf(rows, before)).flat()),
  };
  const fault = faultOfLayout(layout);
  assert(fault === undefined, `the new layout is invalid: ${fault}`);
  return layout;
}

/**
 * Returns each partition's previous owners, in order, as indexes into the new member list. Departed
 * members are omitted.
 */
function rowsBefore(previous: Layout, heirs: readonly (number | undefined)[]): readonly Row[] {
  return rowsOf(previous).map((row) => row.flatMap((owner) => heirs[owner] ?? []));
}

function rowsOf({ n, partitions, owners }: Layout): readonly Row[] {
  return Array.from({ length: partitions }, (_, partition) =>
    Array.from(owners.subarray(partition * n, (partition + 1) * n)),
  );
}

function heldIn(rows: readonly Row[], membersCount: number): readonly number[] {
  const held = new Array<number>(membersCount).fill(0);
  for (const row of rows) for (const member of row) held[member] = (held[member] ?? 0) + 1;
  return held;
}

/**
 * Proposes a preferred coordinator for each partition: the previous one if it is still an owner,
 * otherwise a new owner, otherwise any owner.
 */
function firstsOf(rows: readonly Row[], before: readonly Row[]): Row {
  return rows.map((row, partition) => {
    const owners = before[partition] ?? [];
    const first = owners[0];
    if (first !== undefined && row.includes(first)) return first;
    const taker = row.find((owner) => !owners.includes(owner));
    return taker ?? row[0] ?? 0;
  });
}

/** Lists the partition transfers needed to go from one layout to the next. */
export function planOf(previous: Layout, next: Layout): Plan {
  const indexes = indexesOf(next.members);
  const heirs = previous.members.map((id) => indexes.get(id));
  const nextRows = rowsOf(next);
  const transfers = rowsOf(previous).flatMap((owners, partition): readonly Transfer[] => {
    const row = nextRows[partition] ?? [];
    const left = owners.filter((owner) => !row.includes(heirs[owner] ?? -1));
    const came = row.filter((owner) => !owners.some((other) => heirs[other] === owner));
    return came.map((owner, index) => {
      const from = previous.members[left[index] ?? -1];
      return { partition, from, to: next.members[owner] ?? '' };
    });
  });
  const lowerBound = fewestMoves(rowsBefore(previous, heirs), next);
  return { moves: transfers.length, lowerBound, transfers };
}

function fewestMoves(before: readonly Row[], next: Layout): number {
  const { weights, zones, partitions, n } = next;
  const members = weights.map((weight, index) => ({ weight, zone: zones[index] ?? '' }));
  const goal = goalOf(members, partitions, n);
  const rows = new Levelling(goal, partitionsOf(next).owned, before, []).run();
  return rows.reduce((moves, row, partition) => {
    const owners = before[partition] ?? [];
    return moves + row.filter((owner) => !owners.includes(owner)).length;
  }, 0);
}

function indexesOf(ids: readonly string[]): ReadonlyMap<string, number> {
  return new Map(ids.map((id, index) => [id, index]));
}

/** The mutable member set to which a batch of changes is applied. */
class Crew {
  readonly #members = new Map<string, Candidate>();
  readonly #removed: Set<string>;
  /** Maps each previous member index to the ID of that member or its replacement. */
  readonly #heirs: string[];

  constructor(previous: Layout) {
    this.#removed = new Set(previous.removed);
    this.#heirs = [...previous.members];
    for (const [index, id] of previous.members.entries()) {
      const [weight = 1, zone = ''] = [previous.weights[index], previous.zones[index]];
      this.#members.set(id, { id, weight, zone });
    }
  }

  apply(change: Change): void {
    switch (change.kind) {
      case 'join':
        this.#add(change.candidate);
        break;
      case 'leave':
        this.#members.delete(this.#known(change.id).id);
        break;
      case 'remove':
        this.#remove(change.id);
        break;
      case 'replace':
        this.#remove(this.#known(change.id).id);
        this.#add(change.candidate);
        for (const [index, heir] of this.#heirs.entries()) {
          if (heir === change.id) this.#heirs[index] = change.candidate.id;
        }
        break;
      case 'weight':
        this.#put({ ...this.#known(change.id), weight: change.weight });
        break;
      default:
        change satisfies never;
    }
  }

  /** Returns the members sorted by ID, as in a layout. */
  members(): readonly Candidate[] {
    return [...this.#members.values()].sort((a, b) => (a.id < b.id ? -1 : 1));
  }

  removed(): readonly string[] {
    return [...this.#removed].sort();
  }

  /** Maps each previous member index to the new index of that member or its replacement. */
  heirs(): readonly (number | undefined)[] {
    const indexes = indexesOf(this.members().map(({ id }) => id));
    return this.#heirs.map((id) => indexes.get(id));
  }

  #known(id: string): Candidate {
    const member = this.#members.get(id);
    if (member === undefined) throw new RangeError(`${id} is not a member`);
    return member;
  }

  #add({ id, weight, zone }: Candidate): void {
    if (this.#members.has(id)) throw new RangeError(`${id} is already a member`);
    if (this.#removed.has(id)) throw new RangeError(`${id} was removed and cannot rejoin`);
    this.#put({ id, weight, zone });
  }

  /** Does not require `id` to be a member, because the node may already be leaving. */
  #remove(id: string): void {
    this.#members.delete(id);
    this.#removed.add(id);
  }

  #put(member: Candidate): void {
    const fault = faultOfMember(member.id, member.weight, member.zone);
    if (fault !== undefined) throw new RangeError(`a member ${fault}`);
    this.#members.set(member.id, member);
  }
}
