/**
 * Which members coordinate writes, for all that this node has heard. With each step of
 * `succession.ts` a node raises its _term_; it coordinates while that is odd. Nodes of the first
 * release have no terms and count as coordinating.
 */
import type { Clock } from '../../base/runtime/ports.ts';

/** Grows while a process lives. */
export type Term = number;
/** The term of a node that says none. */
export const firstTerm: Term = 1;

/** How long a member counts as new: by then it has compared with the others what came last. */
const newMs = 10_000;

export function coordinatesIn(term: Term): boolean {
  return term % 2 === 1;
}

export interface MemberTerm {
  /** Drawn at the start of the process. */
  readonly nonce: number;
  term: Term;
  /** When this node first heard of the term. */
  sinceMs: number;
  /** Settles once this node has given way to the member in this term. */
  way: Promise<void> | undefined;
}

export class Terms {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  /** By the number of the member. */
  readonly #members: (MemberTerm | undefined)[] = [];
  /** Grows whenever a member begins or ceases to coordinate. */
  changes = 0;
  /** When a process of the ring was last heard to have begun. */
  #newAtMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock;
  }

  /** What a member says of itself; `nonce`: of its process. */
  hear(member: number, nonce: number, term: Term): void {
    if (this.#members[member]?.nonce === nonce) {
      this.raise(member, term);
      return;
    }
    this.#newAtMs = this.#clock.monotonicMs();
    this.changes += 1;
    this.#members[member] = { nonce, term, sinceMs: this.#newAtMs, way: undefined };
  }

  /** The member has come to this term, or to a later one; undefined: it was never heard of. */
  raise(member: number, term: Term): MemberTerm | undefined {
    const known = this.#members[member];
    if (known !== undefined && term > known.term) {
      known.term = term;
      this.changes += 1;
      known.sinceMs = this.#clock.monotonicMs();
      known.way = undefined;
    }
    return known;
  }

  acts(member: number): boolean {
    return coordinatesIn(this.#members[member]?.term ?? 0);
  }

  /** Whether a member has started and has not taken over yet. */
  begins(member: number): boolean {
    return (this.#members[member]?.term ?? 0) === 0;
  }

  hasChangedWithin(member: number, ms: number): boolean {
    return this.awaits(member, this.#clock.monotonicMs() - ms);
  }

  /** Whether the member may still wait for what this node had begun by then. */
  awaits(member: number, begunAtMs: number): boolean {
    return (this.#members[member]?.sinceMs ?? begunAtMs) > begunAtMs;
  }

  /**
   * Whether a process of the ring has begun lately. The one before it may have ended in the middle
   * of a write, and what it had begun may be held by a single member.
   */
  get hasNewMember(): boolean {
    return this.#clock.monotonicMs() - this.#newAtMs < newMs;
  }
}
