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
import type { PlacementGoal } from './loads.ts';

/** The owners of each partition, in any order. */
type Rows = readonly (readonly number[])[];

const goldenRatio = 0.618;
/** A member's previous relationship to a partition, used as an index into `#costs`. */
const held = 0;
const inherited = 1;
const foreign = 2;
const infinity = Number.POSITIVE_INFINITY;
/** Maximum number of candidate partitions compared per move. More barely improve the result. */
const maxCandidates = 256;

export class Rebalancer {
  readonly #partitions: number;
  readonly #replicas: number;
  readonly #maxPerZone: number;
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
  readonly #shared: Int32Array;
  readonly #prices: Float64Array;
  /**
   * Per-round state for each member: its hop count from the overloaded members, and the next
   * recipient to try.
   */
  readonly #hops: Float64Array;
  readonly #nextRecipient: Int32Array;
  #holdings: readonly number[][] = [];

  /**
   * `before` lists each partition's previous owners. `heirs` lists the replacement nodes, which are
   * preferred over other new owners.
   */
  constructor(goal: PlacementGoal, targets: readonly number[], before: Rows, heirs: Rows) {
    const { partitions, replicas, zones, maxPerZone } = goal;
    const members = targets.length;
    this.#partitions = partitions;
    this.#replicas = replicas;
    this.#maxPerZone = maxPerZone;
    this.#zonesCount = zones.length;
    this.#unassigned = members;
    this.#zoneOf = new Int32Array(members + 1).fill(-1);
    for (const [zone, zoneMembers] of zones.entries()) {
      for (const member of zoneMembers) this.#zoneOf[member] = zone;
    }
    this.#owners = new Int32Array(partitions * replicas).fill(members);
    this.#holds = new Uint8Array(partitions * members);
    this.#kinds = new Uint8Array(partitions * members).fill(foreign);
    // One move must outweigh all inheritance discounts combined.
    const move = partitions * replicas + 1;
    this.#costs = [0, move - 1, move];
    this.#inZone = new Uint8Array(partitions * zones.length);
    this.#targets = targets;
    this.#shared = new Int32Array(members * members);
    this.#surplus = new Int32Array(members + 1);
    for (const [member, target] of targets.entries()) this.#surplus[member] = -target;
    this.#surplus[members] = partitions * replicas;
    this.#prices = new Float64Array(members + 1);
    this.#hops = new Float64Array(members + 1);
    this.#nextRecipient = new Int32Array(members + 1);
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
      if (free === 0 || !this.#canMove(partition, this.#unassigned, member)) continue;
      this.#move(partition, this.#unassigned, member);
      free -= 1;
    }
  }

  /** Rebalances until every member is at its target, and returns the owners of each partition. */
  run(): Rows {
    while (this.#surplus.some((units) => units > 0)) this.#runRound();
    return Array.from({ length: this.#partitions }, (_, partition) =>
      Array.from(this.#row(partition)),
    );
  }

  #row(partition: number): Int32Array {
    return this.#owners.subarray(partition * this.#replicas, (partition + 1) * this.#replicas);
  }

  /** Moves partitions along all cheapest paths that have the fewest hops. */
  #runRound(): void {
    this.#computeDistances();
    this.#holdings = this.#listHoldings();
    this.#nextRecipient.fill(0);
    let moved = false;
    let donors = [...this.#surplus.keys()];
    while (donors.length > 0) {
      donors = donors.filter((donor) => (this.#surplus[donor] ?? 0) > 0 && this.#augment(donor));
      if (donors.length > 0) moved = true;
    }
    assert(moved, 'rebalancing made no progress toward the targets');
  }

  /** Lists each member's partitions in a scattered order, unrelated to their ring position. */
  #listHoldings(): readonly number[][] {
    const holdings = Array.from(this.#surplus, (): number[] => []);
    const stride = Math.floor(this.#partitions * goldenRatio) | 1;
    for (let index = 0; index < this.#partitions; index += 1) {
      // An odd stride visits every partition once, because the partition count is a power of two.
      const partition = (index * stride) % this.#partitions;
      for (const owner of this.#row(partition)) holdings[owner]?.push(partition);
    }
    return holdings;
  }

  /**
   * Moves one partition from `donor` along an augmenting path. Returns false if no path reaches an
   * underloaded member.
   */
  #augment(donor: number): boolean {
    for (
      let recipient = this.#nextRecipient[donor] ?? 0;
      recipient < this.#unassigned;
      recipient += 1
    ) {
      this.#nextRecipient[donor] = recipient;
      for (;;) {
        if (this.#hops[recipient] !== (this.#hops[donor] ?? 0) + 1) break;
        const partition = this.#pickPartition(donor, recipient);
        if (partition === undefined) break;
        if ((this.#surplus[recipient] ?? 0) >= 0 && !this.#augment(recipient)) break;
        // Another hop on this path may already have moved the same partition.
        if (!this.#canMove(partition, donor, recipient)) continue;
        this.#move(partition, donor, recipient);
        this.#removeHolding(partition, donor);
        return true;
      }
    }
    this.#nextRecipient[donor] = this.#unassigned;
    return false;
  }

  #removeHolding(partition: number, donor: number): void {
    const holdings = this.#holdings[donor] ?? [];
    const last = holdings.pop() ?? partition;
    if (last !== partition) holdings[holdings.indexOf(partition)] = last;
  }

  /**
   * Picks the partition to move, preferring one whose other owners share the fewest partitions with
   * the recipient.
   */
  #pickPartition(donor: number, recipient: number): number | undefined {
    let best: number | undefined;
    let minOverlap = infinity;
    let compared = 0;
    for (const partition of this.#holdings[donor] ?? []) {
      if (compared === maxCandidates) break;
      if (!this.#isAdmissible(partition, donor, recipient)) continue;
      compared += 1;
      let overlap = 0;
      const end = (partition + 1) * this.#replicas;
      for (let at = end - this.#replicas; at < end; at += 1) {
        const other = this.#owners[at] ?? donor;
        if (other === donor) continue;
        overlap += this.#overlap(recipient, other) - this.#overlap(donor, other);
      }
      if (overlap < minOverlap) [best, minOverlap] = [partition, overlap];
    }
    return best;
  }

  /** Returns the number of partitions that two members share, normalized by their targets. */
  #overlap(one: number, other: number): number {
    const targets = (this.#targets[one] ?? 0) * (this.#targets[other] ?? 0);
    return targets === 0 ? 0 : (this.#shared[one * this.#unassigned + other] ?? 0) / targets;
  }

  #isAdmissible(partition: number, donor: number, recipient: number): boolean {
    if (!this.#canMove(partition, donor, recipient)) return false;
    const cost = this.#cost(partition, recipient) - this.#cost(partition, donor);
    return cost + (this.#prices[donor] ?? 0) === this.#prices[recipient];
  }

  #cost(partition: number, member: number): number {
    if (member === this.#unassigned) return 0;
    return this.#costs[this.#kinds[partition * this.#unassigned + member] ?? held] ?? 0;
  }

  #canMove(partition: number, donor: number, recipient: number): boolean {
    if (this.#holds[partition * this.#unassigned + recipient] === 1) return false;
    const zone = this.#zoneOf[recipient] ?? 0;
    const isFull = (this.#inZone[partition * this.#zonesCount + zone] ?? 0) >= this.#maxPerZone;
    if (isFull && this.#zoneOf[donor] !== zone) return false;
    return this.#isOwner(partition, donor);
  }

  /**
   * True if `member` owns the partition. For the virtual member, true if a replica is unassigned.
   */
  #isOwner(partition: number, member: number): boolean {
    const end = (partition + 1) * this.#replicas;
    for (let at = end - this.#replicas; at < end; at += 1) {
      if (this.#owners[at] === member) return true;
    }
    return false;
  }

  #move(partition: number, donor: number, recipient: number): void {
    const row = this.#row(partition);
    const position = row.indexOf(donor);
    row[position] = this.#unassigned;
    this.#updateCounts(partition, donor, -1);
    this.#updateCounts(partition, recipient, 1);
    row[position] = recipient;
  }

  /** Updates the counters when a member gains (1) or loses (-1) a partition. */
  #updateCounts(partition: number, member: number, change: 1 | -1): void {
    const members = this.#unassigned;
    this.#surplus[member] = (this.#surplus[member] ?? 0) + change;
    if (member === members) return;
    this.#holds[partition * members + member] = change === 1 ? 1 : 0;
    const at = partition * this.#zonesCount + (this.#zoneOf[member] ?? 0);
    this.#inZone[at] = (this.#inZone[at] ?? 0) + change;
    for (const other of this.#row(partition)) {
      if (other === members) continue;
      for (const pair of [member * members + other, other * members + member]) {
        this.#shared[pair] = (this.#shared[pair] ?? 0) + change;
      }
    }
  }

  /**
   * Runs Dijkstra's algorithm from all overloaded members, then records hop counts and updates the
   * potentials.
   */
  #computeDistances(): void {
    const size = this.#unassigned + 1;
    const cheapest = this.#cheapestMoves();
    const distances = Float64Array.from(this.#surplus, (units) => (units > 0 ? 0 : infinity));
    const isDone = new Uint8Array(size);
    let farthest = 0;
    for (;;) {
      let from = -1;
      for (let at = 0; at < size; at += 1) {
        if (isDone[at] === 1 || distances[at] === infinity) continue;
        if (from === -1 || (distances[at] ?? 0) < (distances[from] ?? 0)) from = at;
      }
      if (from === -1) break;
      isDone[from] = 1;
      farthest = distances[from] ?? 0;
      for (let to = 0; to < size; to += 1) {
        const cost = cheapest[from * size + to] ?? infinity;
        const price = cost + (this.#prices[from] ?? 0) - (this.#prices[to] ?? 0);
        // A path has fewer than `size` hops, so the hop count only breaks ties between equal costs.
        const distance = farthest + price * size + 1;
        if (distance < (distances[to] ?? 0)) distances[to] = distance;
      }
    }
    for (const [member, distance] of distances.entries()) {
      const raise = Math.floor(Math.min(distance, farthest) / size);
      this.#prices[member] = (this.#prices[member] ?? 0) + raise;
      this.#hops[member] = distance === infinity ? infinity : distance % size;
    }
  }

  /** Returns the cost of the cheapest move for each (donor, recipient) pair. */
  #cheapestMoves(): Float64Array {
    const size = this.#unassigned + 1;
    const cheapest = new Float64Array(size * size).fill(infinity);
    for (let partition = 0; partition < this.#partitions; partition += 1) {
      for (const donor of this.#row(partition)) {
        const saved = this.#cost(partition, donor);
        for (let recipient = 0; recipient < this.#unassigned; recipient += 1) {
          const step = donor * size + recipient;
          const cost = this.#cost(partition, recipient) - saved;
          if (cost >= (cheapest[step] ?? infinity) || !this.#canMove(partition, donor, recipient))
            continue;
          cheapest[step] = cost;
        }
      }
    }
    return cheapest;
  }
}
