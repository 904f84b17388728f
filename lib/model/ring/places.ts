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
import { type Goal, isWhole, poured } from './loads.ts';

/** The member indexes of one partition's owners. */
type Row = readonly number[];
type PerMember = readonly number[];

/**
 * Returns each partition's owners (`rows`) in preference order. `initial` proposes a coordinator
 * for each partition.
 */
export function orderPlaces(
  rows: readonly Row[],
  { weights, loads }: Goal,
  begin?: readonly number[],
): readonly Row[] {
  const vessels = weights.map((weight, member) => ({ weight, max: loads[member] ?? 0 }));
  const shares = poured(vessels, rows.length);
  const firsts = new FirstPlaces(rows, begin ?? dealFirsts(rows, shares), shares);
  firsts.level();
  const followers = new Followers(loads);
  return rows.map((row, partition) => {
    const first = firsts.of(partition);
    const rest = row
      .filter((member) => member !== first)
      .sort((a, b) => followers.share(first, a) - followers.share(first, b));
    followers.add(first, rest[0]);
    return [first, ...rest];
  });
}

/**
 * Greedily assigns each partition to the owner that is furthest below its share of coordinator
 * roles.
 */
function dealFirsts(rows: readonly Row[], shares: PerMember): number[] {
  const counts = new Array<number>(shares.length).fill(0);
  const followers = new Followers(shares);
  return rows.map((row) => {
    let first = row[0] ?? 0;
    let second = row[1];
    let least = Number.POSITIVE_INFINITY;
    for (const a of row) {
      const share = shares[a] ?? 1;
      for (const b of row) {
        if (a === b) continue;
        const pairs = followers.share(a, b) * rows.length;
        const had = ((counts[a] ?? 0) + pairs) / share;
        if (had >= least) continue;
        [first, second, least] = [a, b, had];
      }
    }
    counts[first] = (counts[first] ?? 0) + 1;
    followers.add(first, second);
    return first;
  });
}

/** Counts how often each member is second in the preference list after each other member. */
class Followers {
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

class FirstPlaces {
  readonly #rows: readonly Row[];
  readonly #firsts: number[];
  readonly #counts: number[];
  readonly #least: PerMember;
  readonly #most: PerMember;

  constructor(rows: readonly Row[], firsts: readonly number[], shares: PerMember) {
    this.#rows = rows;
    this.#firsts = [...firsts];
    this.#least = shares.map((share) => (isWhole(share) ? Math.round(share) : Math.floor(share)));
    this.#most = shares.map((share) => (isWhole(share) ? Math.round(share) : Math.ceil(share)));
    this.#counts = new Array<number>(shares.length).fill(0);
    for (const first of firsts) this.#counts[first] = (this.#counts[first] ?? 0) + 1;
  }

  of(partition: number): number {
    return this.#firsts[partition] ?? 0;
  }

  /**
   * Moves coordinator roles away from members above their maximum, then toward members below their
   * minimum.
   */
  level(): void {
    while (this.#passOn(this.#most));
    while (this.#passOn(this.#least));
  }

  /**
   * Moves one coordinator role along a path from a member above `bound` to a member below it.
   * Returns false if there is no such path.
   */
  #passOn(bound: PerMember): boolean {
    const size = this.#counts.length;
    const steps = this.#steps();
    const cameFrom = new Int32Array(size).fill(-1);
    const queue: number[] = [];
    for (const [member, count] of this.#counts.entries()) {
      if (count <= (bound[member] ?? 0)) continue;
      cameFrom[member] = member;
      queue.push(member);
    }
    for (const giver of queue) {
      if ((this.#counts[giver] ?? 0) < (bound[giver] ?? 0)) {
        this.#follow(giver, cameFrom, steps);
        return true;
      }
      for (let taker = 0; taker < size; taker += 1) {
        if (cameFrom[taker] !== -1 || steps[giver * size + taker] === -1) continue;
        cameFrom[taker] = giver;
        queue.push(taker);
      }
    }
    return false;
  }

  /**
   * Returns a matrix whose entry [a * members + b] is a partition that a coordinates and b also
   * owns, or -1.
   */
  #steps(): Int32Array {
    const size = this.#counts.length;
    const steps = new Int32Array(size * size).fill(-1);
    for (const [partition, row] of this.#rows.entries()) {
      for (const member of row) steps[this.of(partition) * size + member] = partition;
    }
    return steps;
  }

  #follow(end: number, cameFrom: Int32Array, steps: Int32Array): void {
    const size = this.#counts.length;
    let taker = end;
    let giver = cameFrom[taker] ?? taker;
    this.#counts[end] = (this.#counts[end] ?? 0) + 1;
    while (giver !== taker) {
      const partition = steps[giver * size + taker] ?? -1;
      assert(partition >= 0, 'each hop of the path must have a partition');
      this.#firsts[partition] = taker;
      taker = giver;
      giver = cameFrom[taker] ?? taker;
    }
    this.#counts[taker] = (this.#counts[taker] ?? 0) - 1;
  }
}
