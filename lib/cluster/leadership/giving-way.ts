/**
 * Yields leadership to a member that is acquiring it (see `succession.ts`). This node starts
 * forwarding writes to that member, and acknowledges once the writes it had already started have
 * finished.
 */
import { RedisError } from '../../base/errors.ts';
import type { MaybePromise } from '../../base/later.ts';
import { type System, waitAtMost } from '../../base/runtime/ports.ts';
import type { PeerId } from '../transport/transport.ts';
import { firstTerm, type MemberTerm, type Term, type Terms } from './terms.ts';
import type { UnderWay } from './under-way.ts';

/** Maximum wait for in-flight writes. It counts toward the 9 s allowed for a clean shutdown. */
export const finishMs = 2500;

export interface GivingWayPorts {
  readonly system: System;
  readonly terms: Terms;
  readonly self: PeerId;
  /** In-flight operations that this node started for clients or peers. */
  readonly underWay: UnderWay;
  /** True if this node considers the member up and routes requests to it. */
  isThere(id: PeerId): boolean;
  /** True if the member runs release 5394cea, which starts coordinating without a handshake. */
  isOlder(id: PeerId): boolean;
  /** Resolves when the result of `isUp` may have changed. */
  nextChange(): PromiseLike<void>;
  /**
   * True if `member` coordinates the slot only as a substitute for `forId`, which defaults to this
   * node.
   */
  standsIn(member: number, slot: number, forId?: PeerId): boolean;
  /** Returns the member number of a node, or undefined for a non-member. */
  numberOf(id: PeerId): number | undefined;
}

export class GivingWay {
  readonly #ports: GivingWayPorts;
  /** Members that have requested leadership and have priority if this node is acquiring it too. */
  readonly #preferred = new Set<PeerId>();

  constructor(ports: GivingWayPorts) {
    this.#ports = ports;
  }

  /** Records the term that a member announced. Throws if the sender is not a member. */
  enter(id: PeerId, term: Term): MemberTerm {
    const { numberOf, terms } = this.#ports;
    const known = terms.raise(numberOf(id) ?? -1, term);
    if (known === undefined) throw new RedisError('ERR sender is not a member of this ring');
    return known;
  }

  /**
   * Resolves once this node routes writes to the member and has none in flight at a substitute
   * coordinator. A repeated request reuses the first wait, because writes forwarded since then are
   * themselves waiting for the member.
   */
  async to(id: PeerId, term: Term): Promise<void> {
    const known = this.enter(id, term);
    if (known.way === undefined && id < this.#ports.self) this.#preferred.add(id);
    known.way ??= this.#turnTo(id);
    await known.way;
  }

  /**
   * True if a member with a lower ID may be waiting for writes on these slots that this node has
   * queued as its substitute (see `take-over.ts`). Returns true only once per acquisition attempt,
   * because the member may have finished long ago and merely be unreachable from the senders.
   */
  yieldsOn(slots: readonly number[]): boolean {
    const { isThere, numberOf, self, standsIn, terms } = this.#ports;
    const own = numberOf(self) ?? -1;
    const waits = (id: PeerId): boolean =>
      isThere(id) &&
      terms.acts(numberOf(id) ?? -1) &&
      slots.some((slot) => standsIn(own, slot, id));
    const waiting = [...this.#preferred].filter(waits);
    for (const id of waiting) this.#preferred.delete(id);
    return waiting.length > 0;
  }

  /**
   * Yields to a member of release 5394cea, which coordinates its keys as soon as it sees its peers.
   * Resolves once this node forwards those keys to it and has stopped coordinating them.
   */
  welcome(id: PeerId): MaybePromise<void> {
    const { isOlder, system } = this.#ports;
    if (!isOlder(id)) return undefined;
    const known = this.enter(id, firstTerm);
    known.way ??= waitAtMost(system.timers, finishMs, this.#turnTo(id));
    return known.way;
  }

  /**
   * Waits for in-flight writes, except those forwarded to the member itself or to a node that is
   * not its substitute. Waiting for those could deadlock: a node that is acquiring leadership
   * queues them until this node has yielded.
   */
  async #turnTo(id: PeerId): Promise<void> {
    const { isThere, nextChange, standsIn, system, underWay } = this.#ports;
    while (!isThere(id)) await nextChange();
    await underWay.settledBut((member, slot) => !standsIn(member, slot, id), system.timers);
  }
}
