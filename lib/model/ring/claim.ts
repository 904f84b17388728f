/**
 * The claim algorithm, which assigns partitions to members in a new ring. It is a pure function of
 * the candidates, so every node computes the same table.
 *
 * `loads.ts` sets each member's target partition count. Partitions are then assigned one at a time
 * to N members, spread over as many zones as possible, so that every target is met exactly. With R
 * partitions left, an assignment is valid if afterwards no member needs more than R-1 partitions
 * and no zone more than (R-1) * `maxPerZone`. Members and zones that would exceed this must be
 * chosen. The remaining replicas go to the members that share the fewest partitions with the owners
 * chosen so far. This spreads each member's partitions over all the others, so that they all share
 * the work if it fails.
 *
 * Invariant: every partition has N distinct owners, with at most `maxPerZone` in any zone.
 */
import { assert } from '../../base/assert.ts';
import type { Layout } from './layout.ts';
import { computePartitionTargets, createPlacementGoal } from './loads.ts';
import { orderOwners } from './owner-order.ts';

export interface MemberCandidate {
  /** Node ID, as 40 hex digits. */
  readonly id: string;
  /** Relative share of partitions; at least 1. */
  readonly weight: number;
  /** Zone name. The empty string counts as an ordinary zone. */
  readonly zone: string;
}

/** Creates the layout of a new ring. N is capped at the number of candidates. */
export function createInitialLayout(
  candidates: readonly MemberCandidate[],
  partitions: number,
  n: number,
): Layout {
  assert(candidates.length > 0, 'a ring must have at least one member');
  const members = [...candidates].sort((a, b) => (a.id < b.id ? -1 : 1));
  const goal = createPlacementGoal(members, partitions, n);
  const held = members.map(() => 0);
  const assigner = new Assigner(computePartitionTargets(goal, held), goal.zones, goal.maxPerZone);
  const rows = Array.from({ length: partitions }, (_, assigned) =>
    assigner.assignNext(goal.replicas, partitions - assigned),
  );
  return {
    version: 1,
    n: goal.replicas,
    partitions,
    members: members.map(({ id }) => id),
    weights: goal.weights,
    zones: members.map(({ zone }) => zone),
    removed: [],
    owners: Uint16Array.from(orderOwners(rows, goal).flat()),
  };
}

interface MemberState {
  readonly member: number;
  readonly zone: ZoneState;
  readonly target: number;
  /** Number of partitions shared with each other member. */
  readonly shared: number[];
  remaining: number;
  /**
   * Number of partitions shared with the owners chosen so far for this partition, normalized by
   * their targets.
   */
  overlap: number;
}

interface ZoneState {
  remaining: number;
  /**
   * `taken` is the zone's replica count for the current partition, and `required` is the minimum it
   * must reach.
   */
  taken: number;
  required: number;
}

/**
 * Chooses owners one partition at a time, tracking how many partitions each member and zone still
 * needs.
 */
class Assigner {
  readonly #members: readonly MemberState[];
  readonly #zones: readonly ZoneState[];
  readonly #maxPerZone: number;

  constructor(
    targets: readonly number[],
    zones: readonly (readonly number[])[],
    maxPerZone: number,
  ) {
    this.#maxPerZone = maxPerZone;
    this.#zones = zones.map((zone) => ({
      remaining: zone.reduce((total, member) => total + (targets[member] ?? 0), 0),
      taken: 0,
      required: 0,
    }));
    const zoneOf = new Map<number, ZoneState>();
    for (const [index, zone] of this.#zones.entries()) {
      for (const member of zones[index] ?? []) zoneOf.set(member, zone);
    }
    this.#members = targets.map((target, member) => {
      const zone = zoneOf.get(member);
      assert(zone !== undefined, 'every member must belong to a zone');
      const shared = new Array<number>(targets.length).fill(0);
      return { member, zone, target, shared, remaining: target, overlap: 0 };
    });
  }

  /** Chooses the owners of the next partition. `partitionsLeft` includes that partition. */
  assignNext(replicas: number, partitionsLeft: number): number[] {
    for (const zone of this.#zones) {
      zone.taken = 0;
      zone.required = zone.remaining - this.#maxPerZone * (partitionsLeft - 1);
    }
    for (const state of this.#members) state.overlap = 0;
    const row: MemberState[] = [];
    for (const state of this.#members)
      if (state.remaining === partitionsLeft) this.#addOwner(state, row);
    while (row.length < replicas) {
      const forced = this.#pickBest((state) => state.zone.taken < state.zone.required, row);
      const next = forced ?? this.#pickBest((state) => state.zone.taken < this.#maxPerZone, row);
      assert(next !== undefined, 'no member can take the partition within its target');
      this.#addOwner(next, row);
    }
    return row.map(({ member }) => member);
  }

  #pickBest(
    allowed: (state: MemberState) => boolean,
    row: readonly MemberState[],
  ): MemberState | undefined {
    let best: MemberState | undefined;
    for (const state of this.#members) {
      if (state.remaining === 0 || !allowed(state) || row.includes(state)) continue;
      if (best === undefined || isBetter(state, best)) best = state;
    }
    return best;
  }

  #addOwner(state: MemberState, row: MemberState[]): void {
    for (const other of row) {
      state.shared[other.member] = (state.shared[other.member] ?? 0) + 1;
      other.shared[state.member] = (other.shared[state.member] ?? 0) + 1;
    }
    state.remaining -= 1;
    state.zone.remaining -= 1;
    state.zone.taken += 1;
    row.push(state);
    for (const other of this.#members) {
      other.overlap += (other.shared[state.member] ?? 0) / (other.target * state.target);
    }
  }
}

function isBetter(a: MemberState, b: MemberState): boolean {
  if (a.overlap !== b.overlap) return a.overlap < b.overlap;
  return a.remaining / a.target > b.remaining / b.target;
}
