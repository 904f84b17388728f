/**
 * How this node gives way to a member that takes over (`succession.ts`): it sends that one its
 * writes from then on, and says so once those are over that it had begun before.
 */
import { RedisError } from '../../base/errors.ts';
import type { Later } from '../../base/later.ts';
import { atMost, type System } from '../../base/runtime/ports.ts';
import type { PeerId } from '../transport/transport.ts';
import { firstTerm, type MemberTerm, type Term, type Terms } from './terms.ts';
import type { UnderWay } from './under-way.ts';

/** Together with other waits a part of the 9 s that a clean stop may take. */
export const finishMs = 2500;

export interface GivingWayPorts {
  readonly system: System;
  readonly terms: Terms;
  readonly self: PeerId;
  /** Operations that this node has begun, for its clients and for peers. */
  readonly underWay: UnderWay;
  /** Whether this node sends anything to a member. */
  isThere(id: PeerId): boolean;
  /** Whether a member is of the first release, and takes over without a question. */
  isOlder(id: PeerId): boolean;
  /** Settles when `isThere` may have changed. */
  nextChange(): PromiseLike<void>;
  /** Whether the member decides on the slot only in the stead of another; left out: this node. */
  standsIn(member: number, slot: number, forId?: PeerId): boolean;
  /** undefined: it is no member. */
  numberOf(id: PeerId): number | undefined;
}

export class GivingWay {
  readonly #ports: GivingWayPorts;
  /** Members that have asked for it, and go first if this node takes over too. */
  readonly #preferred = new Set<PeerId>();

  constructor(ports: GivingWayPorts) {
    this.#ports = ports;
  }

  /** Notes the term that a member tells. */
  enter(id: PeerId, term: Term): MemberTerm {
    const { numberOf, terms } = this.#ports;
    const known = terms.raise(numberOf(id) ?? -1, term);
    if (known === undefined) throw new RedisError('ERR sender is not a member of this ring');
    return known;
  }

  /**
   * Settles once this node sends its writes to the member, and none is under way in its stead.
   * Asked again it waits for no more: what it has sent to the member meanwhile waits for that one.
   */
  async to(id: PeerId, term: Term): Promise<void> {
    const known = this.enter(id, term);
    if (known.way === undefined && id < this.#ports.self) this.#preferred.add(id);
    known.way ??= this.#turnTo(id);
    await known.way;
  }

  /**
   * Whether a member with a lower id may wait for writes of these slots, which this node keeps in
   * its stead (`take-over.ts`). True once for each of its attempts: it may have taken over long
   * ago, and be out of the reach of their senders.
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
   * A member of the first release decides on its keys as soon as it sees the others: this settles
   * once this node sends them there, and decides on none of them any more.
   */
  welcome(id: PeerId): Later<void> {
    const { isOlder, system } = this.#ports;
    if (!isOlder(id)) return undefined;
    const known = this.enter(id, firstTerm);
    known.way ??= atMost(system.timers, finishMs, this.#turnTo(id));
    return known.way;
  }

  /**
   * A write that was forwarded to the member itself, or to one that does not stand in for it, is
   * not waited for: a node that takes over keeps it until this one has given way.
   */
  async #turnTo(id: PeerId): Promise<void> {
    const { isThere, nextChange, standsIn, system, underWay } = this.#ports;
    while (!isThere(id)) await nextChange();
    await underWay.settledBut((member, slot) => !standsIn(member, slot, id), system.timers);
  }
}
