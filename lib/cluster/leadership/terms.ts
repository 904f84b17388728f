/**
 * Tracks which members are coordinating writes. A node increments its term on every leadership
 * transition (see `leadership.ts`) and coordinates while the term is odd.
 */

import type { Clock } from '../../base/runtime/interfaces.ts';

/** A leadership counter that only increases during the life of a process. */
export type Term = number;

/**
 * How long a member counts as recently started. By then it has reconciled its latest writes with
 * its peers.
 */
const recentStartMs = 10_000;

export function isCoordinatingTerm(term: Term): boolean {
  return term % 2 === 1;
}

export interface MemberTerm {
  /** The boot nonce of the member's process. */
  readonly nonce: number;
  term: Term;
  /** When this node first learned of the term. */
  sinceMs: number;
  /** Resolves once this node has yielded leadership to the member for this term. */
  yielded: Promise<void> | undefined;
}

export class MemberTerms {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  /** Indexed by member number. */
  readonly #members: (MemberTerm | undefined)[] = [];
  /** Incremented whenever a member starts or stops coordinating. */
  changes = 0;
  /** When this node last saw a new process in the ring. */
  #lastStartAtMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock;
  }

  /**
   * Records the term from a member's ping. A new boot nonce means that it has restarted, which
   * resets the term.
   */
  update(member: number, nonce: number, term: Term): void {
    if (this.#members[member]?.nonce === nonce) {
      this.raise(member, term);
      return;
    }
    this.#lastStartAtMs = this.#clock.monotonicMs();
    this.changes += 1;
    this.#members[member] = { nonce, term, sinceMs: this.#lastStartAtMs, yielded: undefined };
  }

  /** Raises the member's term to at least `term`. Returns undefined if the member is unknown. */
  raise(member: number, term: Term): MemberTerm | undefined {
    const known = this.#members[member];
    if (known !== undefined && term > known.term) {
      known.term = term;
      this.changes += 1;
      known.sinceMs = this.#clock.monotonicMs();
      known.yielded = undefined;
    }
    return known;
  }

  isCoordinating(member: number): boolean {
    return isCoordinatingTerm(this.#members[member]?.term ?? 0);
  }

  /** True if the member has started but has not yet acquired leadership. */
  isStarting(member: number): boolean {
    return (this.#members[member]?.term ?? 0) === 0;
  }

  hasChangedWithin(member: number, ms: number): boolean {
    const known = this.#members[member];
    return known !== undefined && known.sinceMs > this.#clock.monotonicMs() - ms;
  }

  /**
   * True if any member has started recently. Its previous process may have crashed in the middle of
   * a write, leaving that write on only one replica.
   */
  get hasRecentStart(): boolean {
    return this.#clock.monotonicMs() - this.#lastStartAtMs < recentStartMs;
  }
}
