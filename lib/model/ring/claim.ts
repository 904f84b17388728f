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
import { goalOf, targetsOf } from './loads.ts';
import { orderPlaces } from './places.ts';

export interface Candidate {
  /** Node ID, as 40 hex digits. */
  readonly id: string;
  /** Relative share of partitions; at least 1. */
  readonly weight: number;
  /** Zone name. The empty string counts as an ordinary zone. */
  readonly zone: string;
}

/** Creates the layout of a new ring. N is capped at the number of candidates. */
export function firstLayout(
  candidates: readonly Candidate[],
  partitions: number,
  n: number,
): Layout {
  assert(candidates.length > 0, 'a ring must have at least one member');
  const members = [...candidates].sort((a, b) => (a.id < b.id ? -1 : 1));
  const goal = goalOf(members, partitions, n);
  const held = members.map(() => 0);
  const dealer = new Dealer(targetsOf(goal, held), goal.zones, goal.zoneMax);
  const rows = Array.from({ length: partitions }, (_, dealt) =>
    dealer.deal(goal.replicas, partitions - dealt),
  );
  return {
    version: 1,
    n: goal.replicas,
    partitions,
    members: members.map(({ id }) => id),
    weights: goal.weights,
    zones: members.map(({ zone }) => zone),
    removed: [],
    owners: Uint16Array.from(orderPlaces(rows, goal).flat()),
  };
}

interface Hand {
  readonly member: number;
  readonly zone: ZoneHand;
  readonly target: number;
  /** Number of partitions shared with each other member. */
  readonly met: number[];
  left: number;
  /**
   * Number of partitions shared with the owners chosen so far for this partition, normalized by
   * their targets.
   */
  familiarity: number;
}

interface ZoneHand {
  left: number;
  /**
   * `taken` is the zone's replica count for the current partition, and `required` is the minimum it
   * must reach.
   */
  taken: number;
  least: number;
}

/**
 * Chooses owners one partition at a time, tracking how many partitions each member and zone still
 * needs.
 */
class Dealer {
  readonly #hands: readonly Hand[];
  readonly #zones: readonly ZoneHand[];
  readonly #zoneMax: number;

  constructor(targets: readonly number[], zones: readonly (readonly number[])[], zoneMax: number) {
    this.#zoneMax = zoneMax;
    this.#zones = zones.map((zone) => ({
      left: zone.reduce((total, member) => total + (targets[member] ?? 0), 0),
      taken: 0,
      least: 0,
    }));
    const zoneOf = new Map<number, ZoneHand>();
    for (const [index, zone] of this.#zones.entries()) {
      for (const member of zones[index] ?? []) zoneOf.set(member, zone);
    }
    this.#hands = targets.map((target, member) => {
      const zone = zoneOf.get(member);
      assert(zone !== undefined, 'every member must belong to a zone');
      const met = new Array<number>(targets.length).fill(0);
      return { member, zone, target, met, left: target, familiarity: 0 };
    });
  }

  /** Chooses the owners of the next partition. `partitionsLeft` includes that partition. */
  deal(replicas: number, partitionsLeft: number): number[] {
    for (const zone of this.#zones) {
      zone.taken = 0;
      zone.least = zone.left - this.#zoneMax * (partitionsLeft - 1);
    }
    for (const hand of this.#hands) hand.familiarity = 0;
    const row: Hand[] = [];
    for (const hand of this.#hands) if (hand.left === partitionsLeft) this.#take(hand, row);
    while (row.length < replicas) {
      const owed = this.#best((hand) => hand.zone.taken < hand.zone.least, row);
      const next = owed ?? this.#best((hand) => hand.zone.taken < this.#zoneMax, row);
      assert(next !== undefined, 'no member can take the partition within its target');
      this.#take(next, row);
    }
    return row.map(({ member }) => member);
  }

  #best(allowed: (hand: Hand) => boolean, row: readonly Hand[]): Hand | undefined {
    let best: Hand | undefined;
    for (const hand of this.#hands) {
      if (hand.left === 0 || !allowed(hand) || row.includes(hand)) continue;
      if (best === undefined || isBetter(hand, best)) best = hand;
    }
    return best;
  }

  #take(hand: Hand, row: Hand[]): void {
    for (const other of row) {
      hand.met[other.member] = (hand.met[other.member] ?? 0) + 1;
      other.met[hand.member] = (other.met[hand.member] ?? 0) + 1;
    }
    hand.left -= 1;
    hand.zone.left -= 1;
    hand.zone.taken += 1;
    row.push(hand);
    for (const other of this.#hands) {
      other.familiarity += (other.met[hand.member] ?? 0) / (other.target * hand.target);
    }
  }
}

function isBetter(a: Hand, b: Hand): boolean {
  if (a.familiarity !== b.familiarity) return a.familiarity < b.familiarity;
  return a.left / a.target > b.left / b.target;
}
