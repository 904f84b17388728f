/**
 * Computes the next ring layout from a batch of joins, departures, replacements and weight changes.
 * The computation is deterministic, so any node would produce the same table; other members only
 * validate it.
 *
 * As in the initial layout, each member's partition count depends only on weights and zones. The
 * assignment is derived from the previous one with as few moves as possible (`rebalancer.ts`).
 * Preferred coordinators are kept where the load allows. If one leaves, the next owner takes its
 * place, as it would during an outage.
 *
 * Invariant: every partition has N distinct owners, with at most `maxPerZone` in any zone.
 */
import { assert } from '../../base/assert.ts';
import type { MemberCandidate } from './claim.ts';
import { findLayoutProblem, findMemberProblem, type Layout } from './layout.ts';
import { computePartitionTargets, createPlacementGoal } from './loads.ts';
import { orderOwners } from './owner-order.ts';
import { countPartitions } from './preference-list.ts';
import { Rebalancer } from './rebalancer.ts';

export type MembershipChange =
  | { readonly kind: 'join'; readonly candidate: MemberCandidate }
  /** The member hands off its partitions and may rejoin later. */
  | { readonly kind: 'leave'; readonly id: string }
  /** The member is removed permanently. */
  | { readonly kind: 'remove'; readonly id: string }
  /**
   * The member is removed permanently. The candidate inherits its partitions as far as weights,
   * zones and minimal movement allow.
   */
  | { readonly kind: 'replace'; readonly id: string; readonly candidate: MemberCandidate }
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

export interface TransferPlan {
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
export function nextLayout(
  previous: Layout,
  changes: readonly MembershipChange[],
  n: number,
): Layout {
  const memberSet = new MemberSet(previous);
  for (const change of changes) memberSet.apply(change);
  const members = memberSet.members();
  if (members.length === 0) throw new RangeError('the last member cannot leave or be removed');
  const goal = createPlacementGoal(members, previous.partitions, n);
  const before = previousOwners(previous, memberSet.heirs());
  const targets = computePartitionTargets(goal, countHeld(before, members.length));
  const previousIds = new Set(previous.members);
  const wasMember = members.map(({ id }) => previousIds.has(id));
  const retained = before.map((row) => row.filter((owner) => wasMember[owner]));
  const heirs = before.map((row) => row.filter((owner) => !wasMember[owner]));
  const rows = new Rebalancer(goal, targets, retained, heirs).run();
  const layout = {
    version: previous.version + 1,
    n: goal.replicas,
    partitions: previous.partitions,
    members: members.map(({ id }) => id),
    weights: goal.weights,
    zones: members.map(({ zone }) => zone),
    removed: memberSet.removed(),
    owners: Uint16Array.from(orderOwners(rows, goal, proposeCoordinators(rows, before)).flat()),
  };
  const problem = findLayoutProblem(layout);
  assert(problem === undefined, `the new layout is invalid: ${problem}`);
  return layout;
}

/**
 * Returns each partition's previous owners, in order, as indexes into the new member list. Departed
 * members are omitted.
 */
function previousOwners(previous: Layout, heirs: readonly (number | undefined)[]): readonly Row[] {
  return rowsOf(previous).map((row) => row.flatMap((owner) => heirs[owner] ?? []));
}

function rowsOf({ n, partitions, owners }: Layout): readonly Row[] {
  return Array.from({ length: partitions }, (_, partition) =>
    Array.from(owners.subarray(partition * n, (partition + 1) * n)),
  );
}

function countHeld(rows: readonly Row[], membersCount: number): readonly number[] {
  const held = new Array<number>(membersCount).fill(0);
  for (const row of rows) for (const member of row) held[member] = (held[member] ?? 0) + 1;
  return held;
}

/**
 * Proposes a preferred coordinator for each partition: the previous one if it is still an owner,
 * otherwise a new owner, otherwise any owner.
 */
function proposeCoordinators(rows: readonly Row[], before: readonly Row[]): Row {
  return rows.map((row, partition) => {
    const owners = before[partition] ?? [];
    const first = owners[0];
    if (first !== undefined && row.includes(first)) return first;
    const newOwner = row.find((owner) => !owners.includes(owner));
    return newOwner ?? row[0] ?? 0;
  });
}

/** Lists the partition transfers needed to go from one layout to the next. */
export function planTransfers(previous: Layout, next: Layout): TransferPlan {
  const indexes = indexesOf(next.members);
  const heirs = previous.members.map((id) => indexes.get(id));
  const nextRows = rowsOf(next);
  const transfers = rowsOf(previous).flatMap((owners, partition): readonly Transfer[] => {
    const row = nextRows[partition] ?? [];
    const departed = owners.filter((owner) => !row.includes(heirs[owner] ?? -1));
    const added = row.filter((owner) => !owners.some((other) => heirs[other] === owner));
    return added.map((owner, index) => {
      const from = previous.members[departed[index] ?? -1];
      return { partition, from, to: next.members[owner] ?? '' };
    });
  });
  const lowerBound = minMoves(previousOwners(previous, heirs), next);
  return { moves: transfers.length, lowerBound, transfers };
}

function minMoves(before: readonly Row[], next: Layout): number {
  const { weights, zones, partitions, n } = next;
  const members = weights.map((weight, index) => ({ weight, zone: zones[index] ?? '' }));
  const goal = createPlacementGoal(members, partitions, n);
  const rows = new Rebalancer(goal, countPartitions(next).owned, before, []).run();
  return rows.reduce((moves, row, partition) => {
    const owners = before[partition] ?? [];
    return moves + row.filter((owner) => !owners.includes(owner)).length;
  }, 0);
}

function indexesOf(ids: readonly string[]): ReadonlyMap<string, number> {
  return new Map(ids.map((id, index) => [id, index]));
}

/** The mutable member set to which a batch of changes is applied. */
class MemberSet {
  readonly #members = new Map<string, MemberCandidate>();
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

  apply(change: MembershipChange): void {
    switch (change.kind) {
      case 'join':
        this.#add(change.candidate);
        break;
      case 'leave':
        this.#members.delete(this.#requireMember(change.id).id);
        break;
      case 'remove':
        this.#remove(change.id);
        break;
      case 'replace':
        this.#remove(this.#requireMember(change.id).id);
        this.#add(change.candidate);
        for (const [index, heir] of this.#heirs.entries()) {
          if (heir === change.id) this.#heirs[index] = change.candidate.id;
        }
        break;
      case 'weight':
        this.#put({ ...this.#requireMember(change.id), weight: change.weight });
        break;
      default:
        change satisfies never;
    }
  }

  /** Returns the members sorted by ID, as in a layout. */
  members(): readonly MemberCandidate[] {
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

  #requireMember(id: string): MemberCandidate {
    const member = this.#members.get(id);
    if (member === undefined) throw new RangeError(`${id} is not a member`);
    return member;
  }

  #add({ id, weight, zone }: MemberCandidate): void {
    if (this.#members.has(id)) throw new RangeError(`${id} is already a member`);
    if (this.#removed.has(id)) throw new RangeError(`${id} was removed and cannot rejoin`);
    this.#put({ id, weight, zone });
  }

  /** Does not require `id` to be a member, because the node may already be leaving. */
  #remove(id: string): void {
    this.#members.delete(id);
    this.#removed.add(id);
  }

  #put(member: MemberCandidate): void {
    const problem = findMemberProblem(member.id, member.weight, member.zone);
    if (problem !== undefined) throw new RangeError(`a member ${problem}`);
    this.#members.set(member.id, member);
  }
}
