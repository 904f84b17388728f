/**
 * One owner's Paxos state for its slots (docs/internals/ordered-commit.md).
 *
 * Invariant: an accepted proposal is kept until a majority has applied it, or until a proposal with
 * a higher ballot is accepted on one of its slots (rule: proposal recovery).
 */

/** Slots, and the ballot under which a node holds each of them. */
export interface Claim {
  /** The newest layout version. It ranks above the ballots, because owners change with it. */
  readonly layout: number;
  readonly slots: readonly number[];
  readonly ballots: readonly number[];
}

/** Executed transactions that commit together. The slots include those that were only read. */
export interface Proposal extends Claim {
  readonly id: number;
  /** Slots that are not readable until the proposal is applied, because it writes several keys. */
  readonly hiddenSlots: readonly number[];
  /** Payloads can be concatenated. */
  readonly payload: Buffer;
}

export interface Rank {
  readonly layout: number;
  readonly ballot: number;
}

export function outranks(a: Rank, b: Rank): boolean {
  return a.layout === b.layout ? a.ballot > b.ballot : a.layout > b.layout;
}

/** True if a slot of the claim has accepted a higher ballot. */
export function isSuperseded(
  { layout, slots, ballots }: Claim,
  acceptedIn: (slot: number) => Rank | undefined,
): boolean {
  return slots.some((slot, at) => {
    const accepted = acceptedIn(slot);
    return accepted !== undefined && outranks(accepted, { layout, ballot: ballots[at] ?? 0 });
  });
}

export class AcceptorCore {
  /** At least as high as every ballot that an earlier process of this node has promised. */
  readonly floor: number;
  readonly #promised: Float64Array;
  readonly #acceptedBallots: Float64Array;
  readonly #acceptedLayouts: Uint32Array;

  constructor(slots: number, floor: number) {
    this.floor = floor;
    this.#promised = new Float64Array(slots);
    this.#acceptedBallots = new Float64Array(slots);
    this.#acceptedLayouts = new Uint32Array(slots);
  }

  promised(slot: number): number {
    return Math.max(this.floor, this.#promised[slot] ?? 0);
  }

  readonly accepted = (slot: number): Rank => ({
    layout: this.#acceptedLayouts[slot] ?? 0,
    ballot: this.#acceptedBallots[slot] ?? 0,
  });

  /** True unless a higher ballot has been promised for one of the slots (rule: fencing). */
  allows({ slots, ballots }: Claim): boolean {
    for (let at = 0; at < slots.length; at += 1)
      if ((ballots[at] as number) < this.promised(slots[at] as number)) return false;
    return true;
  }

  /** A ballot is promised only once, so at most one node wins a majority for it. */
  promise(claim: Claim, isRepeated: boolean): boolean {
    const { slots, ballots } = claim;
    const isNew = slots.every((slot, at) => (ballots[at] ?? 0) > this.promised(slot));
    if (!(isRepeated ? this.allows(claim) : isNew)) return false;
    for (let at = 0; at < slots.length; at += 1)
      this.#promised[slots[at] as number] = ballots[at] as number;
    return true;
  }

  /** Records the ballots of an allowed proposal, and returns the slots whose rank has changed. */
  accept({ layout, slots, ballots }: Claim): readonly number[] {
    const changed: number[] = [];
    for (let at = 0; at < slots.length; at += 1) {
      const slot = slots[at] as number;
      const ballot = ballots[at] as number;
      if (this.#acceptedBallots[slot] === ballot && this.#acceptedLayouts[slot] === layout)
        continue;
      this.restore(slot, { layout, ballot });
      changed.push(slot);
    }
    return changed;
  }

  restore(slot: number, { layout, ballot }: Rank): void {
    this.#promised[slot] = ballot;
    this.#acceptedBallots[slot] = ballot;
    this.#acceptedLayouts[slot] = layout;
  }
}
