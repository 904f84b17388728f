/**
 * Rebalances partition ownership after a membership change, with the fewest moves. It starts from
 * the previous owners, as far as the constraints allow. Overloaded members then pass partitions to
 * underloaded ones along augmenting paths: a gives p to b, and b gives q to c. Unassigned replicas
 * belong to a virtual member with a target of zero, so assigning them is just more rebalancing.
 *
 * This is a minimum-cost flow problem (Garage solves the same problem by cancelling cycles). A
 * partition costs one move on a member that did not hold it before, and slightly less if the member
 * inherits it from a replaced node. The previous assignment is free and every unit takes a cheapest
 * path, so the result is optimal (successive shortest paths). As in the primal-dual method, each
 * round computes distances from the overloaded members and then uses all paths of that length.
 * `prices` are the potentials that keep every reduced cost non-negative:
 *
 *   cost(p, b) - cost(p, a) + price(a) - price(b) >= 0    if p may move from a to b
 *
 * Among the cheapest paths, those with the fewest hops are used, because they never move a
 * partition twice. Ties between partitions favour the one whose other owners share the fewest
 * partitions with the recipient, which keeps each member's partitions spread over all the others.
 *
 * Invariant: a partition's owners are distinct, with at most `maxPerZone` in any zone.
 */
import { assert } from '../../base/assert.ts';
import type { Goal } from './loads.ts';

/** The owners of each partition, in any order. */
type Rows = readonly (readonly number[])[];

const goldenRatio = 0.618;
/** A member's previous relationship to a partition, used as an index into `#costs`. */
const held = 0;
const inherited = 1;
const foreign = 2;
const far = Number.POSITIVE_INFINITY;
/** Maximum number of candidate partitions compared per move. More barely improve the result. */
const comparedMax = 256;

export class Levelling {
  readonly #partitions: number;
  readonly #replicas: number;
  readonly #zoneMax: number;
  readonly #zonesCount: number;
  /**
   * The member count, which doubles as the index of the virtual member that holds unassigned
   * replicas.
   */
  readonly #unassigned: number;
  readonly #zoneOf: Int32Array;
  /** Member indexes, stored at [partition * replicas + replica]. */
  readonly #owners: Int32Array;
  /**
   * Indexed by partition, then member. `#holds` is 1 for a current owner, and `#kinds` is the
   * previous relationship.
   */
  readonly #holds: Uint8Array;
  readonly #kinds: Uint8Array;
  readonly #costs: readonly number[];
  /** Number of owners, indexed by partition and then zone. */
  readonly #inZone: Uint8Array;
  /** Number of partitions that each member holds above its target. */
  readonly #surplus: Int32Array;
  readonly #targets: readonly number[];
  /** Number of partitions shared by each pair of members. */
  readonly #met: Int32Array;
  readonly #prices: Float64Array;
  /**
   * Per-round state for each member: its hop count from the overloaded members, and the next
   * recipient to try.
   */
  readonly #steps: Float64Array;
  readonly #tried: Int32Array;
  #holdings: readonly number[][] = [];

  /**
   * `before` lists each partition's previous owners. `heirs` lists the replacement nodes, which are
   * preferred over other new owners.
   */
  constructor(goal: Goal, targets: readonly number[], before: Rows, heirs: Rows) {
    const { partitions, replicas, zones, zoneMax } = goal;
    const members = targets.length;
    this.#partitions = partitions;
    this.#replicas = replicas;
    this.#zoneMax = zoneMax;
    this.#zonesCount = zones.length;
    this.#unassigned = members;
    this.#zoneOf = new Int32Array(members + 1).fill(-1);
    for (const [zone, inside] of zones.entries()) {
      for (const member of inside) this.#zoneOf[member] = zone;
    }
    this.#owners = new Int32Array(partitions * replicas).fill(members);
    this.#holds = new Uint8Array(partitions * members);
    this.#kinds = new Uint8Array(partitions * members).fill(foreign);
    // One move must outweigh all inheritance discounts combined.
    const move = partitions * replicas + 1;
    this.#costs = [0, move - 1, move];
    this.#inZone = new Uint8Array(partitions * zones.length);
    this.#targets = targets;
    this.#met = new Int32Array(members * members);
    this.#surplus = new Int32Array(members + 1);
    for (const [member, target] of targets.entries()) this.#surplus[member] = -target;
    this.#surplus[members] = partitions * replicas;
    this.#prices = new Float64Array(members + 1);
    this.#steps = new Float64Array(members + 1);
    this.#tried = new Int32Array(members + 1);
    for (const [partition, row] of heirs.entries()) {
      for (const member of row) this.#kinds[partition * members + member] = inherited;
    }
    for (const [partition, row] of before.entries()) this.#keep(partition, row);
  }

  /** Keeps as many of the previous owners as the replica count and zone limit allow. */
  #keep(partition: number, row: readonly number[]): void {
    let free = this.#replicas;
    for (const member of row) {
      this.#kinds[partition * this.#unassigned + member] = held;
      if (free === 0 || !this.#mayGo(partition, this.#unassigned, member)) continue;
      this.#move(partition, this.#unassigned, member);
      free -= 1;
    }
  }

  /** Rebalances until every member is at its target, and returns the owners of each partition. */
  run(): Rows {
    while (this.#surplus.some((units) => units > 0)) this.#round();
    return Array.from({ length: this.#partitions }, (_, partition) =>
      Array.from(this.#row(partition)),
    );
  }

  #row(partition: number): Int32Array {
    return this.#owners.subarray(partition * this.#replicas, (partition + 1) * this.#replicas);
  }

  /** Moves partitions along all cheapest paths that have the fewest hops. */
  #round(): void {
    this.#measure();
    this.#holdings = this.#listHoldings();
    this.#tried.fill(0);
    let moved = false;
    let givers = [...this.#surplus.keys()];
    while (givers.length > 0) {
      givers = givers.filter((giver) => (this.#surplus[giver] ?? 0) > 0 && this.#passOn(giver));
      if (givers.length > 0) moved = true;
    }
    assert(moved, 'rebalancing made no progress toward the targets');
  }

  /** Lists each member's partitions in a scattered order, unrelated to their ring position. */
  #listHoldings(): readonly number[][] {
    const holdings = Array.from(this.#surplus, (): number[] => []);
    const stride = Math.floor(this.#partitions * goldenRatio) | 1;
    for (let turn = 0; turn < this.#partitions; turn += 1) {
      // An odd stride visits every partition once, because the partition count is a power of two.
      const partition = (turn * stride) % this.#partitions;
      for (const owner of this.#row(partition)) holdings[owner]?.push(partition);
    }
    return holdings;
  }

  /**
   * Moves one partition from `donor` along an augmenting path. Returns false if no path reaches an
   * underloaded member.
   */
  #passOn(giver: number): boolean {
    for (let taker = this.#tried[giver] ?? 0; taker < this.#unassigned; taker += 1) {
      this.#tried[giver] = taker;
      for (;;) {
        if (this.#steps[taker] !== (this.#steps[giver] ?? 0) + 1) break;
        const partition = this.#best(giver, taker);
        if (partition === undefined) break;
        if ((this.#surplus[taker] ?? 0) >= 0 && !this.#passOn(taker)) break;
        // Another hop on this path may already have moved the same partition.
        if (!this.#mayGo(partition, giver, taker)) continue;
        this.#move(partition, giver, taker);
        this.#strike(partition, giver);
        return true;
      }
    }
    this.#tried[giver] = this.#unassigned;
    return false;
  }

  #strike(partition: number, giver: number): void {
    const holdings = this.#holdings[giver] ?? [];
    const last = holdings.pop() ?? partition;
    if (last !== partition) holdings[holdings.indexOf(partition)] = last;
  }

  /**
   * Picks the partition to move, preferring one whose other owners share the fewest partitions with
   * the recipient.
   */
  #best(giver: number, taker: number): number | undefined {
    let best: number | undefined;
    let least = far;
    let compared = 0;
    for (const partition of this.#holdings[giver] ?? []) {
      if (compared === comparedMax) break;
      if (!this.#leadsOn(partition, giver, taker)) continue;
      compared += 1;
      let familiarity = 0;
      const end = (partition + 1) * this.#replicas;
      for (let at = end - this.#replicas; at < end; at += 1) {
        const other = this.#owners[at] ?? giver;
        if (other === giver) continue;
        familiarity += this.#familiarity(taker, other) - this.#familiarity(giver, other);
      }
      if (familiarity < least) [best, least] = [partition, familiarity];
    }
    return best;
  }

  /** Returns the number of partitions that two members share, normalized by their targets. */
  #familiarity(one: number, other: number): number {
    const targets = (this.#targets[one] ?? 0) * (this.#targets[other] ?? 0);
    return targets === 0 ? 0 : (this.#met[one * this.#unassigned + other] ?? 0) / targets;
  }

  #leadsOn(partition: number, giver: number, taker: number): boolean {
    if (!this.#mayGo(partition, giver, taker)) return false;
    const cost = this.#cost(partition, taker) - this.#cost(partition, giver);
    return cost + (this.#prices[giver] ?? 0) === this.#prices[taker];
  }

  #cost(partition: number, member: number): number {
    if (member === this.#unassigned) return 0;
    return this.#costs[this.#kinds[partition * this.#unassigned + member] ?? held] ?? 0;
  }

  #mayGo(partition: number, giver: number, taker: number): boolean {
    if (this.#holds[partition * this.#unassigned + taker] === 1) return false;
    const zone = this.#zoneOf[taker] ?? 0;
    const isFull = (this.#inZone[partition * this.#zonesCount + zone] ?? 0) >= this.#zoneMax;
    if (isFull && this.#zoneOf[giver] !== zone) return false;
    return this.#isIn(partition, giver);
  }

  /**
   * True if `member` owns the partition. For the virtual member, true if a replica is unassigned.
   */
  #isIn(partition: number, member: number): boolean {
    const end = (partition + 1) * this.#replicas;
    for (let at = end - this.#replicas; at < end; at += 1) {
      if (this.#owners[at] === member) return true;
    }
    return false;
  }

  #move(partition: number, giver: number, taker: number): void {
    const row = this.#row(partition);
    const place = row.indexOf(giver);
    row[place] = this.#unassigned;
    this.#enter(partition, giver, -1);
    this.#enter(partition, taker, 1);
    row[place] = taker;
  }

  /** Updates the counters when a member gains (1) or loses (-1) a partition. */
  #enter(partition: number, member: number, change: 1 | -1): void {
    const members = this.#unassigned;
    this.#surplus[member] = (this.#surplus[member] ?? 0) + change;
    if (member === members) return;
    this.#holds[partition * members + member] = change === 1 ? 1 : 0;
    const at = partition * this.#zonesCount + (this.#zoneOf[member] ?? 0);
    this.#inZone[at] = (this.#inZone[at] ?? 0) + change;
    for (const other of this.#row(partition)) {
      if (other === members) continue;
      for (const pair of [member * members + other, other * members + member]) {
        this.#met[pair] = (this.#met[pair] ?? 0) + change;
      }
    }
  }

  /**
   * Runs Dijkstra's algorithm from all overloaded members, then records hop counts and updates the
   * potentials.
   */
  #measure(): void {
    const size = this.#unassigned + 1;
    const cheapest = this.#cheapestSteps();
    const distances = Float64Array.from(this.#surplus, (units) => (units > 0 ? 0 : far));
    const isDone = new Uint8Array(size);
    let farthest = 0;
    for (;;) {
      let from = -1;
      for (let at = 0; at < size; at += 1) {
        if (isDone[at] === 1 || distances[at] === far) continue;
        if (from === -1 || (distances[at] ?? 0) < (distances[from] ?? 0)) from = at;
      }
      if (from === -1) break;
      isDone[from] = 1;
      farthest = distances[from] ?? 0;
      for (let to = 0; to < size; to += 1) {
        const cost = cheapest[from * size + to] ?? far;
        const price = cost + (this.#prices[from] ?? 0) - (this.#prices[to] ?? 0);
        // A path has fewer than `size` hops, so the hop count only breaks ties between equal costs.
        const distance = farthest + price * size + 1;
        if (distance < (distances[to] ?? 0)) distances[to] = distance;
      }
    }
    for (const [member, distance] of distances.entries()) {
      const raise = Math.floor(Math.min(distance, farthest) / size);
      this.#prices[member] = (this.#prices[member] ?? 0) + raise;
      this.#steps[member] = distance === far ? far : distance % size;
    }
  }

  /** Returns the cost of the cheapest move for each (donor, recipient) pair. */
  #cheapestSteps(): Float64Array {
    const size = this.#unassigned + 1;
    const cheapest = new Float64Array(size * size).fill(far);
    for (let partition = 0; partition < this.#partitions; partition += 1) {
      for (const giver of this.#row(partition)) {
        const saved = this.#cost(partition, giver);
        for (let taker = 0; taker < this.#unassigned; taker += 1) {
          const step = giver * size + taker;
          const cost = this.#cost(partition, taker) - saved;
          if (cost >= (cheapest[step] ?? far) || !this.#mayGo(partition, giver, taker)) continue;
          cheapest[step] = cost;
        }
      }
    }
    return cheapest;
  }
}
