/** Collects the responses to one request of ordered commit until they form a quorum. */

import { Deferred } from '../../base/maybe-promise.ts';
import type { Timers } from '../../base/runtime/interfaces.ts';
import { PeerError } from '../../cluster/transport/transport.ts';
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
export const contestedMs = 30;

export function toCallResult(error: unknown): CallResult {
  const isSilent =
    error instanceof PeerError && (error.code !== 'refused' || error.remoteError?.code === 'busy');
  return { status: isSilent ? 'silent' : 'refused' };
}

export function roundFailure(results: readonly CallResult[]): RoundFailure {
  const statuses = results.map(({ status }) => status);
  const isContested = statuses.includes('preempted') || statuses.includes('other-layout');
  return new RoundFailure(statuses.includes('refused') && !isContested);
}

export function membersOf(sets: OwnerSets): readonly number[] {
  return sets.length === 1 ? (sets[0] ?? []) : [...new Set(sets.flat())];
}

export interface RoundOptions {
  readonly sets: OwnerSets;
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
    this.#timers = timers;
    this.#options = options;
    this.members = membersOf(options.sets);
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
    const { sets, required } = this.#options;
    return (required === undefined || counts(required)) && isQuorum(sets, counts);
  }

  #fail(): void {
    if (this.quorum.pending) this.quorum.reject(roundFailure([...this.results.values()]));
  }
}
