/** Collects the responses to one request of ordered commit until they form a quorum. */

import { Deferred } from '../../base/maybe-promise.ts';
import type { Timers } from '../../base/runtime/interfaces.ts';
import type { OwnerSets } from './election-core.ts';
import { isQuorum } from './election-core.ts';
import type { OrderedResponse } from './ordered-messages.ts';

/** No quorum has agreed. */
export class RoundFailure extends Error {
  /** True if owners are unable to take part, for example with full disks, so retrying is useless. */
  readonly isRefused: boolean;
  /** Slots with an open proposal that cannot be completed, because some of its owners are down. */
  readonly blockedSlots: readonly number[];

  constructor(isRefused: boolean, blockedSlots: readonly number[] = []) {
    super('no majority of the owners has agreed');
    this.isRefused = isRefused;
    this.blockedSlots = blockedSlots;
  }
}

/** A response, `silent` if none arrived, or `refused` if the member returned an error. */
export type CallResult = OrderedResponse | { readonly status: 'silent' | 'refused' };

/** How long to wait for a quorum after one acceptor has reported a higher ballot. */
const contestedMs = 30;

export interface RoundOptions {
  readonly sets: OwnerSets;
  readonly w?: number;
  /** A member that must be in the quorum. */
  readonly required?: number | undefined;
}

export class Round {
  readonly results: Map<number, CallResult> = new Map();
  /** Rejects with a RoundFailure. */
  readonly quorum: Deferred<void> = new Deferred<void>();
  /** Resolves once every member has a result. */
  readonly complete: Deferred<void> = new Deferred<void>();
  readonly members: readonly number[];
  readonly #options: RoundOptions;
  readonly #timers: Timers;

  constructor(timers: Timers, options: RoundOptions) {
    const { sets } = options;
    this.#timers = timers;
    this.#options = options;
    this.members = sets.length === 1 ? (sets[0] ?? []) : [...new Set(sets.flat())];
  }

  readonly hasAgreed = (member: number): boolean => {
    const status = this.results.get(member)?.status;
    return status === 'ok' || status === 'vote';
  };

  add(member: number, result: CallResult): void {
    this.results.set(member, result);
    if (this.results.size === this.members.length) this.complete.resolve();
    if (!this.quorum.pending) return;
    if (this.hasAgreed(member)) {
      if (this.#isQuorum(this.hasAgreed)) this.quorum.resolve();
    } else if (!this.#isQuorum((other) => !this.results.has(other) || this.hasAgreed(other)))
      this.#fail();
    else if (result.status === 'preempted') this.#timers.after(contestedMs, () => this.#fail());
  }

  #isQuorum(counts: (member: number) => boolean): boolean {
    const { sets, w, required } = this.#options;
    return (required === undefined || counts(required)) && isQuorum(sets, counts, w);
  }

  #fail(): void {
    if (!this.quorum.pending) return;
    const statuses = [...this.results.values()].map(({ status }) => status);
    const isContested = statuses.includes('preempted') || statuses.includes('other-layout');
    this.quorum.reject(new RoundFailure(statuses.includes('refused') && !isContested));
  }
}
