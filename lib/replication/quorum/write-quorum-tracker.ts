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

/** Progress toward W within one owner set. */
interface OwnerSetProgress {
  readonly owners: readonly number[];
  readonly needed: number;
  /** The copies that count toward W. No two share a node or an owner. */
  readonly held: Copy[];
}

export class WriteQuorumTracker {
  readonly #w: number;
  readonly #ownerSets: OwnerSetProgress[] = [];
  /** All acknowledged copies, kept so that they can be counted for owner sets added later. */
  readonly #copies: Copy[] = [];
  #pendingAttempts = 0;

  /** In a set with fewer than `w` owners, all owners must acknowledge. */
  constructor(w: number, sets: readonly (readonly number[])[]) {
    this.#w = w;
    for (const owners of sets) this.add(owners);
  }

  /** Adds an owner set in which the write must also reach its quorum. */
  add(owners: readonly number[]): void {
    const needed = Math.min(this.#w, owners.length);
    const progress: OwnerSetProgress = { owners, needed, held: [] };
    this.#ownerSets.push(progress);
    for (const copy of this.#copies) countCopy(progress, copy);
  }

  /** The lowest number of acknowledged copies in any owner set. */
  get acknowledged(): number {
    return this.#ownerSets.reduce(
      (min, { held }) => Math.min(min, held.length),
      Number.POSITIVE_INFINITY,
    );
  }

  /** The highest number of copies that any owner set requires. */
  get needed(): number {
    return this.#ownerSets.reduce((max, { needed }) => Math.max(max, needed), 0);
  }

  get state(): WriteQuorumState {
    for (const { held, needed } of this.#ownerSets) {
      if (held.length < needed) return this.#pendingAttempts > 0 ? 'waiting' : 'short';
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
    this.#copies.push(copy);
    for (const progress of this.#ownerSets) countCopy(progress, copy);
  }

  /** Records a failed attempt. */
  failAttempt(): void {
    this.#pendingAttempts -= 1;
  }
}

function countCopy({ owners, held }: OwnerSetProgress, copy: Copy): void {
  if (!owners.includes(copy.owner)) return;
  for (const other of held) {
    if (other.member === copy.member || other.owner === copy.owner) return;
  }
  held.push(copy);
}
