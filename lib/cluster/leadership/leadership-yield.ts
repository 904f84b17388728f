/**
 * Yields leadership to a member that is acquiring it (see `leadership.ts`). This node starts
 * forwarding writes to that member, and acknowledges once the writes it had already started have
 * finished.
 */
import { RedisError } from '../../base/errors.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { type System, waitAtMost } from '../../base/runtime/interfaces.ts';
import type { PeerId } from '../transport/transport.ts';
import type { InFlight } from './in-flight.ts';
import {
  firstTerm,
  isCoordinatingTerm,
  type MemberTerm,
  type MemberTerms,
  type Term,
} from './terms.ts';

/** Maximum wait for in-flight writes. It counts toward the 9 s allowed for a clean shutdown. */
export const drainTimeoutMs = 2500;

export interface LeadershipYieldDeps {
  readonly system: System;
  readonly terms: MemberTerms;
  readonly self: PeerId;
  /** In-flight operations that this node started for clients or peers. */
  readonly inFlight: InFlight;
  /** True if this node considers the member up and routes requests to it. */
  isUp(id: PeerId): boolean;
  /** True if the member runs release 5394cea, which starts coordinating without a handshake. */
  isLegacy(id: PeerId): boolean;
  /** Resolves when the result of `isUp` may have changed. */
  nextChange(): PromiseLike<void>;
  /**
   * True if `member` coordinates the slot only as a substitute for `forId`, which defaults to this
   * node.
   */
  isSubstitute(member: number, slot: number, forId?: PeerId): boolean;
  /** Returns the member number of a node, or undefined for a non-member. */
  numberOf(id: PeerId): number | undefined;
}

export class LeadershipYield {
  readonly #deps: LeadershipYieldDeps;
  /** Members that have requested leadership and have priority if this node is acquiring it too. */
  readonly #preferred = new Set<PeerId>();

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
   * Resolves once this node routes writes to the member and has none in flight at a substitute
   * coordinator. A repeated request reuses the first wait, because writes forwarded since then are
   * themselves waiting for the member. A request for an even term is a probe, which waits only
   * until the member is up.
   */
  async yieldTo(id: PeerId, term: Term): Promise<void> {
    const known = this.recordTerm(id, term);
    if (!isCoordinatingTerm(term)) return this.#untilUp(id);
    if (known.yielded === undefined && id < this.#deps.self) this.#preferred.add(id);
    known.yielded ??= this.#drainFor(id);
    await known.yielded;
  }

  /**
   * True if a member with a lower ID may be waiting for writes on these slots that this node has
   * queued as its substitute (see `leadership-attempt.ts`). Returns true only once per acquisition attempt,
   * because the member may have finished long ago and merely be unreachable from the senders.
   */
  mustYieldOn(slots: readonly number[]): boolean {
    const { isUp, numberOf, self, isSubstitute, terms } = this.#deps;
    const own = numberOf(self) ?? -1;
    const waits = (id: PeerId): boolean =>
      isUp(id) &&
      terms.isCoordinating(numberOf(id) ?? -1) &&
      slots.some((slot) => isSubstitute(own, slot, id));
    const waiting = [...this.#preferred].filter(waits);
    for (const id of waiting) this.#preferred.delete(id);
    return waiting.length > 0;
  }

  /**
   * Yields to a member of release 5394cea, which coordinates its keys as soon as it sees its peers.
   * Resolves once this node forwards those keys to it and has stopped coordinating them.
   */
  yieldToLegacy(id: PeerId): MaybePromise<void> {
    const { isLegacy, system } = this.#deps;
    if (!isLegacy(id)) return undefined;
    const known = this.recordTerm(id, firstTerm);
    known.yielded ??= waitAtMost(system.timers, drainTimeoutMs, this.#drainFor(id));
    return known.yielded;
  }

  /**
   * Waits for in-flight writes, except those forwarded to the member itself or to a node that is
   * not its substitute. Waiting for those could deadlock: a node that is acquiring leadership
   * queues them until this node has yielded.
   */
  async #drainFor(id: PeerId): Promise<void> {
    const { isUp, isSubstitute, system, inFlight } = this.#deps;
    if (!isUp(id)) await this.#untilUp(id);
    await inFlight.settledExcept((member, slot) => !isSubstitute(member, slot, id), system.timers);
  }

  async #untilUp(id: PeerId): Promise<void> {
    while (!this.#deps.isUp(id)) await this.#deps.nextChange();
  }
}
