/**
 * Tracks whether a write has reached its quorum: W distinct nodes hold it durably, each on behalf
 * of a different owner. During a layout change this must be true of both owner sets
 * (rule: layout change).
 *
 * Each request to an owner or a fallback is one attempt. Two acknowledgements from one node count
 * as one copy. So do an owner's acknowledgement and a hint for that owner, because the hint is
 * deleted after delivery. A write that can no longer reach W fails without waiting for its
 * deadline.
 */
export type WriteQuorumState = 'waiting' | 'reached' | 'short';

/** A copy that `member` stores on behalf of `owner`. It is a hint if the two differ. */
interface Copy {
  readonly member: number;
  readonly owner: number;
}

export class WriteQuorumTracker {
  readonly #w: number;
  #ownerSets: readonly (readonly number[])[];
  readonly #copies: Copy[] = [];
  #pendingAttempts = 0;
  /** True once two copies share a node or an owner, so that not all of them count. */
  #hasOverlap = false;

  /** In a set with fewer than `w` owners, all owners must acknowledge. */
  constructor(w: number, sets: readonly (readonly number[])[]) {
    this.#w = w;
    this.#ownerSets = sets;
  }

  /** Adds an owner set in which the write must also reach its quorum. */
  add(owners: readonly number[]): void {
    this.#ownerSets = [...this.#ownerSets, owners];
  }

  /** The lowest number of acknowledged copies in any owner set. */
  get acknowledged(): number {
    return Math.min(...this.#ownerSets.map((owners) => this.#countFor(owners)));
  }

  /** The highest number of copies that any owner set requires. */
  get needed(): number {
    return Math.min(this.#w, Math.max(...this.#ownerSets.map(({ length }) => length)));
  }

  get state(): WriteQuorumState {
    for (const owners of this.#ownerSets) {
      if (this.#countFor(owners) < Math.min(this.#w, owners.length))
        return this.#pendingAttempts > 0 ? 'waiting' : 'short';
    }
    return 'reached';
  }

  startAttempt(): void {
    this.#pendingAttempts += 1;
  }

  /** Records that `member` has stored the write on behalf of `owner`. */
  held(member: number, owner: number): void {
    this.#pendingAttempts -= 1;
    const copy = { member, owner };
    this.#hasOverlap ||= !isDistinct(copy, this.#copies);
    this.#copies.push(copy);
  }

  /** Records a failed attempt. */
  failAttempt(): void {
    this.#pendingAttempts -= 1;
  }

  /** True if the owner itself has acknowledged the write. */
  isHeldBy(owner: number): boolean {
    return this.#copies.some((copy) => copy.member === owner && copy.owner === owner);
  }

  /** Counts copies in the order of their arrival, so that no two share a node or an owner. */
  #countFor(owners: readonly number[]): number {
    if (!this.#hasOverlap) {
      let count = 0;
      for (const { owner } of this.#copies) if (owners.includes(owner)) count += 1;
      return count;
    }
    const counted: Copy[] = [];
    for (const copy of this.#copies)
      if (owners.includes(copy.owner) && isDistinct(copy, counted)) counted.push(copy);
    return counted.length;
  }
}

function isDistinct(copy: Copy, others: readonly Copy[]): boolean {
  for (const other of others)
    if (other.member === copy.member || other.owner === copy.owner) return false;
  return true;
}
