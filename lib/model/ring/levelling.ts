/**
 * Finds the owners of all partitions after a change, with the fewest moves. It begins with the
 * previous owners, as far as the rules still allow them. Members with too many partitions pass some
 * on to members with too few, along chains: a gives p to b, b gives q to c. Free places belong to
 * an imaginary member, _nobody_, whose target is zero, so that filling them is the same as
 * levelling.
 *
 * This is a minimum-cost flow (as Garage's layout, which removes cycles instead). A partition costs
 * one move at a member that did not hold it before, and slightly less if that member inherits it
 * from a replaced one. The previous rows cost nothing, and each unit takes a cheapest chain, so no
 * table with these targets costs less (successive shortest paths). As in the primal-dual method, a
 * round finds the distances of all members from those with too much, and then uses all chains of
 * that length. `prices` are the potentials that keep the cost of every step at 0 or above:
 *
 *   cost(p, b) - cost(p, a) + price(a) - price(b) >= 0    where p may go from a to b
 *
 * Among the cheapest chains the shortest are used, because they need no partition twice. Among
 * partitions of equal cost the one is moved whose other owners share the fewest partitions with the
 * taker, so that the partitions of each member stay spread over all others, as in the first layout.
 *
 * Invariant: owners of a row are distinct, at most zoneMax of one zone.
 */
import { assert } from '../../base/assert.ts';
import type { Goal } from './loads.ts';

/** For each partition: its members, in any order. */
type Rows = readonly (readonly number[])[];

const goldenRatio = 0.618;
/** The relation of a member to a partition; indexes the costs. */
const held = 0;
const inherited = 1;
const foreign = 2;
const far = Number.POSITIVE_INFINITY;
/** How many partitions are compared for a step; more hardly improve the choice. */
const comparedMax = 256;

export class Levelling {
  readonly #partitions: number;
  readonly #replicas: number;
  readonly #zoneMax: number;
  readonly #zonesCount: number;
  /** The number of members; as the index of one it stands for a place without an owner. */
  readonly #unassigned: number;
  readonly #zoneOf: Int32Array;
  /** owners[partition * replicas + place]. */
  readonly #owners: Int32Array;
  /** By partition, then member: 1 if the member holds the partition; and its relation to it. */
  readonly #holds: Uint8Array;
  readonly #kinds: Uint8Array;
  readonly #costs: readonly number[];
  /** By partition, then zone: how many owners the zone has. */
  readonly #inZone: Uint8Array;
  /** By member: how many partitions it holds above its target. */
  readonly #surplus: Int32Array;
  readonly #targets: readonly number[];
  /** By member, then member: how many partitions both hold. */
  readonly #met: Int32Array;
  readonly #prices: Float64Array;
  /**
   * Valid for one round: the number of steps from members with too much, and the steps still to
   * try.
   */
  readonly #steps: Float64Array;
  readonly #tried: Int32Array;
  #holdings: readonly number[][] = [];

  /**
   * `before`: the previous owners. `heirs`: members that are preferred to others that did not hold
   * the partition.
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
    // One move costs more than all differences by inheritance together.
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

  /** Keeps as many of the previous owners as the rules allow. */
  #keep(partition: number, row: readonly number[]): void {
    let free = this.#replicas;
    for (const member of row) {
      this.#kinds[partition * this.#unassigned + member] = held;
      if (free === 0 || !this.#mayGo(partition, this.#unassigned, member)) continue;
      this.#move(partition, this.#unassigned, member);
      free -= 1;
    }
  }

  /** The owners of each partition. */
  run(): Rows {
    while (this.#surplus.some((units) => units > 0)) this.#round();
    return Array.from({ length: this.#partitions }, (_, partition) =>
      Array.from(this.#row(partition)),
    );
  }

  #row(partition: number): Int32Array {
    return this.#owners.subarray(partition * this.#replicas, (partition + 1) * this.#replicas);
  }

  /** Uses all chains that have the lowest cost and, among those, the lowest length. */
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
    assert(moved, 'targets can be met');
  }

  /** By member: its partitions, in an order that is independent of their neighbours. */
  #listHoldings(): readonly number[][] {
    const holdings = Array.from(this.#surplus, (): number[] => []);
    const stride = Math.floor(this.#partitions * goldenRatio) | 1;
    for (let turn = 0; turn < this.#partitions; turn += 1) {
      // Every partition once: their number is a power of two, and the stride is odd.
      const partition = (turn * stride) % this.#partitions;
      for (const owner of this.#row(partition)) holdings[owner]?.push(partition);
    }
    return holdings;
  }

  /**
   * Moves one unit from the giver along a chain. False if no chain leads to a member that needs it.
   */
  #passOn(giver: number): boolean {
    for (let taker = this.#tried[giver] ?? 0; taker < this.#unassigned; taker += 1) {
      this.#tried[giver] = taker;
      for (;;) {
        if (this.#steps[taker] !== (this.#steps[giver] ?? 0) + 1) break;
        const partition = this.#best(giver, taker);
        if (partition === undefined) break;
        if ((this.#surplus[taker] ?? 0) >= 0 && !this.#passOn(taker)) break;
        // An earlier step of the chain may have changed the same partition.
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
   * The partition to move in this step: the one whose other owners share the fewest with the taker.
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

  /** How many partitions two members share, relative to what either should hold. */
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

  /** Whether the member holds the partition. For _nobody_: whether a place is free. */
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

  /** The member enters the row of the partition (1) or leaves it (-1). */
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
   * Dijkstra's algorithm over the members, from all that have too much; sets the steps, raises the
   * prices.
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
        // A chain has fewer steps than there are members, so its length counts less than any cost.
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

  /** By giver, then taker: the lowest cost of a step. */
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
