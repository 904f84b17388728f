/**
 * One attempt to acquire leadership (see `succession.ts`). The node asks every member to yield, and
 * waits for the writes that it forwarded to its own substitutes.
 *
 * Two nodes that acquire leadership at the same time can deadlock, if each queues a write that it
 * received as the other's substitute. The node with the higher ID then withdraws and retries
 * (wait-die: Rosenkrantz, Stearns and Lewis, 1978).
 */
import { Deferred } from '../../base/later.ts';
import { sleepFor, waitAtMost } from '../../base/runtime/ports.ts';
import type { Timestamp } from '../../model/causal/stamp-clock.ts';
import type { PeerId } from '../transport/transport.ts';
import { finishMs, type GivingWay, type GivingWayPorts } from './giving-way.ts';
import { successionKinds } from './peer-kinds.ts';
import { askAgainMs, decodeWay, type ToldMembers, tellAll } from './succession-messages.ts';
import type { Term } from './terms.ts';

/** Maximum time to wait for members that are up but do not reply. */
const takeOverMsMax = 10_000;
/** Time allowed for requests sent before a leadership change to arrive. */
export const strayMs = 100;

export interface TakeOverPorts extends ToldMembers, GivingWayPorts {
  /** True if the member sees this node as up. */
  isSeenBy(id: PeerId): boolean;
  /** Advances the clock so that all later writes have a higher timestamp than the given one. */
  follow(stamp: Timestamp): void;
}

export class TakeOver {
  /** True once all members have yielded and only a short final delay remains. */
  isAlmostOver = false;
  readonly #ports: TakeOverPorts;
  readonly #givingWay: GivingWay;
  readonly #endAtMs: number;
  readonly #keptSlots = new Set<number>();
  readonly #withdrawn = new Deferred<void>();

  constructor(ports: TakeOverPorts, givingWay: GivingWay) {
    this.#ports = ports;
    this.#givingWay = givingWay;
    this.#endAtMs = ports.system.clock.monotonicMs() + takeOverMsMax;
  }

  /**
   * Returns false if the attempt was withdrawn. Calls `nextTerm` just before contacting the
   * members.
   */
  async run(tell: () => Term): Promise<boolean> {
    await Promise.race([this.#untilAllGaveWay(tell), this.#withdrawn]);
    return this.#withdrawn.pending;
  }

  /** Records that a forwarded write on this slot is queued until the attempt ends. */
  keeps(slot: number): void {
    this.#keptSlots.add(slot);
  }

  /** Withdraws if this attempt may be blocking a member with a lower ID. Call it periodically. */
  look(): void {
    if (this.#givingWay.yieldsOn([...this.#keptSlots])) this.withdraw();
  }

  withdraw(): void {
    this.#withdrawn.resolve();
  }

  async #untilAllGaveWay(tell: () => Term): Promise<void> {
    const { isSeenBy, standsIn, system, underWay } = this.#ports;
    const { timers } = system;
    const sent = underWay.settledBut((member, slot) => !standsIn(member, slot), timers);
    const answered = waitAtMost(timers, finishMs, sent);
    // Members running release 5394cea route writes to this node as soon as they see it.
    while (this.#leftMs() > 0 && !this.#older().every(isSeenBy)) await sleepFor(timers, askAgainMs);
    if (!this.#withdrawn.pending) return;
    const term = tell();
    while (this.#leftMs() > 0 && !(await this.#askAll(term))) await sleepFor(timers, askAgainMs);
    await answered;
    if (this.#older().length === 0) return;
    // Legacy members do not report when their writes as substitutes have finished, so wait a fixed
    // time.
    this.isAlmostOver = true;
    await sleepFor(timers, strayMs);
  }

  /**
   * Requests leadership from all members. Returns true if every member that any responder can reach
   * has replied.
   */
  async #askAll(term: Term): Promise<boolean> {
    const { follow, others } = this.#ports;
    const silent = new Set(others());
    const there = new Set<PeerId>();
    await tellAll(this.#ports, successionKinds.takeOver, term, this.#leftMs(), (id, answer) => {
      silent.delete(id);
      if (answer === undefined) return;
      const way = decodeWay(answer);
      follow(way.newest);
      this.#givingWay.enter(id, way.term);
      for (const one of way.there) there.add(one);
    });
    return ![...silent].some((id) => there.has(id));
  }

  #leftMs(): number {
    return this.#withdrawn.pending ? this.#endAtMs - this.#ports.system.clock.monotonicMs() : 0;
  }

  #older(): readonly PeerId[] {
    const { isOlder, isThere, others } = this.#ports;
    return others().filter((id) => isThere(id) && isOlder(id));
  }
}
