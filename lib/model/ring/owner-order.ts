/**
 * Puts each partition's owners in preference order. The first owner is the preferred coordinator
 * (the master, to cluster clients), so this role is distributed by weight as far as ownership
 * allows. The second owner takes over on failure, so each coordinator's backups are spread over all
 * other members.
 *
 * Coordinators are assigned greedily or carried over, then balanced along augmenting paths: a
 * passes one partition to b, and b passes another to c. When no path remains, no member can get
 * closer to its share.
 */
import { assert } from '../../base/assert.ts';
import { distributeByWeight, isNearInteger, type PlacementGoal } from './loads.ts';

/** The member indexes of one partition's owners. */
type Row = readonly number[];
type PerMember = readonly number[];

/**
 * Returns each partition's owners (`rows`) in preference order. `initial` proposes a coordinator
 * for each partition.
 */
export function orderOwners(
  rows: readonly Row[],
  { weights, loads }: PlacementGoal,
  initial?: readonly number[],
): readonly Row[] {
  const buckets = weights.map((weight, member) => ({ weight, max: loads[member] ?? 0 }));
  const shares = distributeByWeight(buckets, rows.length);
  const coordinators = new CoordinatorBalancer(
    rows,
    initial ?? assignCoordinators(rows, shares),
    shares,
  );
  coordinators.balance();
  const backups = new BackupCounts(loads);
  return rows.map((row, partition) => {
    const first = coordinators.of(partition);
    const rest = row
      .filter((member) => member !== first)
      .sort((a, b) => backups.share(first, a) - backups.share(first, b));
    backups.add(first, rest[0]);
    return [first, ...rest];
  });
}

/**
 * Greedily assigns each partition to the owner that is furthest below its share of coordinator
 * roles.
 */
function assignCoordinators(rows: readonly Row[], shares: PerMember): number[] {
  const counts = new Array<number>(shares.length).fill(0);
  const backups = new BackupCounts(shares);
  return rows.map((row) => {
    let first = row[0] ?? 0;
    let second = row[1];
    let minLoad = Number.POSITIVE_INFINITY;
    for (const a of row) {
      const share = shares[a] ?? 1;
      for (const b of row) {
        if (a === b) continue;
        const pairs = backups.share(a, b) * rows.length;
        const load = ((counts[a] ?? 0) + pairs) / share;
        if (load >= minLoad) continue;
        [first, second, minLoad] = [a, b, load];
      }
    }
    counts[first] = (counts[first] ?? 0) + 1;
    backups.add(first, second);
    return first;
  });
}

/** Counts how often each member is second in the preference list after each other member. */
class BackupCounts {
  readonly #sizes: PerMember;
  readonly #counts: Uint32Array;

  /** `sizes` weights the counts: a member twice as large should be the backup twice as often. */
  constructor(sizes: PerMember) {
    this.#sizes = sizes;
    this.#counts = new Uint32Array(sizes.length ** 2);
  }

  add(first: number, second: number | undefined): void {
    if (second === undefined) return;
    const at = first * this.#sizes.length + second;
    this.#counts[at] = (this.#counts[at] ?? 0) + 1;
  }

  share(first: number, second: number): number {
    const count = this.#counts[first * this.#sizes.length + second] ?? 0;
    return count / (this.#sizes[second] ?? 1);
  }
}

class CoordinatorBalancer {
  readonly #rows: readonly Row[];
  readonly #coordinators: number[];
  readonly #counts: number[];
  readonly #minCounts: PerMember;
  readonly #maxCounts: PerMember;

  constructor(rows: readonly Row[], coordinators: readonly number[], shares: PerMember) {
    this.#rows = rows;
    this.#coordinators = [...coordinators];
    this.#minCounts = shares.map((share) =>
      isNearInteger(share) ? Math.round(share) : Math.floor(share),
    );
    this.#maxCounts = shares.map((share) =>
      isNearInteger(share) ? Math.round(share) : Math.ceil(share),
    );
    this.#counts = new Array<number>(shares.length).fill(0);
    for (const first of coordinators) this.#counts[first] = (this.#counts[first] ?? 0) + 1;
  }

  of(partition: number): number {
    return this.#coordinators[partition] ?? 0;
  }

  /**
   * Moves coordinator roles away from members above their maximum, then toward members below their
   * minimum.
   */
  balance(): void {
    while (this.#augment(this.#maxCounts));
    while (this.#augment(this.#minCounts));
  }

  /**
   * Moves one coordinator role along a path from a member above `bound` to a member below it.
   * Returns false if there is no such path.
   */
  #augment(bound: PerMember): boolean {
    const size = this.#counts.length;
    const edges = this.#edges();
    const cameFrom = new Int32Array(size).fill(-1);
    const queue: number[] = [];
    for (const [member, count] of this.#counts.entries()) {
      if (count <= (bound[member] ?? 0)) continue;
      cameFrom[member] = member;
      queue.push(member);
    }
    for (const donor of queue) {
      if ((this.#counts[donor] ?? 0) < (bound[donor] ?? 0)) {
        this.#applyPath(donor, cameFrom, edges);
        return true;
      }
      for (let recipient = 0; recipient < size; recipient += 1) {
        if (cameFrom[recipient] !== -1 || edges[donor * size + recipient] === -1) continue;
        cameFrom[recipient] = donor;
        queue.push(recipient);
      }
    }
    return false;
  }

  /**
   * Returns a matrix whose entry [a * members + b] is a partition that a coordinates and b also
   * owns, or -1.
   */
  #edges(): Int32Array {
    const size = this.#counts.length;
    const edges = new Int32Array(size * size).fill(-1);
    for (const [partition, row] of this.#rows.entries()) {
      for (const member of row) edges[this.of(partition) * size + member] = partition;
    }
    return edges;
  }

  #applyPath(end: number, cameFrom: Int32Array, edges: Int32Array): void {
    const size = this.#counts.length;
    let recipient = end;
    let donor = cameFrom[recipient] ?? recipient;
    this.#counts[end] = (this.#counts[end] ?? 0) + 1;
    while (donor !== recipient) {
      const partition = edges[donor * size + recipient] ?? -1;
      assert(partition >= 0, 'each hop of the path must have a partition');
      this.#coordinators[partition] = recipient;
      recipient = donor;
      donor = cameFrom[recipient] ?? recipient;
    }
    this.#counts[recipient] = (this.#counts[recipient] ?? 0) - 1;
  }
}
