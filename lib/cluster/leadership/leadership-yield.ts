/**
 * Yields leadership to a member that is acquiring it (see `leadership.ts`). This node starts
 * forwarding writes to that member, and acknowledges once the writes it had already started have
 * finished.
 */

import { RedisError } from '../../base/errors.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import type { PeerId } from '../transport/transport.ts';
import type { InFlight } from './in-flight.ts';
import { isCoordinatingTerm, type MemberTerm, type MemberTerms, type Term } from './terms.ts';

/** Maximum wait for in-flight writes. It counts toward the 9 s allowed for a clean shutdown. */
export const drainTimeoutMs = 2500;

export interface LeadershipYieldDeps {
  readonly system: System;
  readonly terms: MemberTerms;
  /** In-flight operations that this node started for clients or peers. */
  readonly inFlight: InFlight;
  /** True if this node considers the member up and routes requests to it. */
  isUp(id: PeerId): boolean;
  /** Resolves when the result of `isUp` may have changed. */
  nextChange(): PromiseLike<void>;
  /** Returns the member number of a node, or undefined for a non-member. */
  numberOf(id: PeerId): number | undefined;
}

export class LeadershipYield {
  readonly #deps: LeadershipYieldDeps;

  constructor(deps: LeadershipYieldDeps) {
    this.#deps = deps;
  }

  /** Records the term that a member announced. Throws if the sender is not a member. */
  recordTerm(id: PeerId, term: Term): MemberTerm {
    const { numberOf, terms } = this.#deps;
    const known = terms.raise(numberOf(id) ?? -1, term);
    if (known === undefined) throw new RedisError('ERR sender is not a member of this ring');
    return known;
  }

  /**
   * Resolves once this node routes writes to the member and has finished those that it was
   * executing. A repeated request reuses the first wait. A request for an even term is a probe,
   * which waits only until the member is up.
   */
  async yieldTo(id: PeerId, term: Term): Promise<void> {
    const known = this.recordTerm(id, term);
    if (!isCoordinatingTerm(term)) return this.#untilUp(id);
    known.yielded ??= this.#drainFor(id);
    await known.yielded;
  }

  /**
   * Forwarded writes are not awaited. Their receiver either finishes them before it yields, or
   * leases their keys from the new coordinator.
   */
  async #drainFor(id: PeerId): Promise<void> {
    const { isUp, inFlight } = this.#deps;
    if (!isUp(id)) await this.#untilUp(id);
    await inFlight.settled();
  }

  async #untilUp(id: PeerId): Promise<void> {
    while (!this.#deps.isUp(id)) await this.#deps.nextChange();
  }
}
