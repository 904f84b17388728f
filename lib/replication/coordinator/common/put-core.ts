/**
 * Decides when a write is done: W distinct nodes hold it durably, each for another owner. During a
 * change of the layout this must hold in both sets of owners (rule: layout change). Each node that
 * is asked, as owner or as fallback with a hint, is one attempt. Two answers of one node count as
 * one copy, and so do a hint for an owner and that owner's own answer, because the hint is removed
 * after delivery. A write that can no longer reach W fails at once, without waiting for the
 * deadline.
 */
export type PutState = 'waiting' | 'reached' | 'short';

/** A node that holds the share of an owner: its own, or as a hint. */
interface Copy {
  readonly member: number;
  readonly owner: number;
}

/** The state of one set of owners. */
interface Tally {
  readonly owners: readonly number[];
  readonly needed: number;
  /** The copies that count: each on another node, for another owner. */
  readonly held: Copy[];
}

export class PutCore {
  readonly #w: number;
  readonly #tallies: Tally[] = [];
  /** All copies so far, for sets that are added later. */
  readonly #copies: Copy[] = [];
  #open = 0;

  /** `w`: if a set has fewer owners, all of them are needed. */
  constructor(w: number, sets: readonly (readonly number[])[]) {
    this.#w = w;
    for (const owners of sets) this.add(owners);
  }

  /** Adds a set of owners that must hold the write. */
  add(owners: readonly number[]): void {
    const needed = Math.min(this.#w, owners.length);
    const tally: Tally = { owners, needed, held: [] };
    this.#tallies.push(tally);
    for (const copy of this.#copies) count(tally, copy);
  }

  /** The number of copies that count, in the set with the fewest. */
  get acknowledged(): number {
    return this.#tallies.reduce(
      (least, { held }) => Math.min(least, held.length),
      Number.POSITIVE_INFINITY,
    );
  }

  /** The number of copies needed, in the set that needs most. */
  get needed(): number {
    return this.#tallies.reduce((most, { needed }) => Math.max(most, needed), 0);
  }

  get state(): PutState {
    for (const { held, needed } of this.#tallies) {
      if (held.length < needed) return this.#open > 0 ? 'waiting' : 'short';
    }
    return 'reached';
  }

  attempt(): void {
    this.#open += 1;
  }

  /** An attempt succeeded: `member` holds the share of `owner`. */
  held(member: number, owner: number): void {
    this.#open -= 1;
    const copy = { member, owner };
    this.#copies.push(copy);
    for (const tally of this.#tallies) count(tally, copy);
  }

  /** An attempt ended without a copy. */
  missed(): void {
    this.#open -= 1;
  }
}

function count({ owners, held }: Tally, copy: Copy): void {
  if (!owners.includes(copy.owner)) return;
  for (const other of held) {
    if (other.member === copy.member || other.owner === copy.owner) return;
  }
  held.push(copy);
}
