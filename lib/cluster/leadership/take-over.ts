/**
 * One attempt of this node to take over (`succession.ts`). It asks each member to give way, and
 * waits for the writes that it has sent to those that stand in for it.
 *
 * Two nodes that take over together may each keep a write that was sent to it in the other's stead,
 * and so wait for each other. The one with the higher id withdraws then, and tries again
 * (wait-die: Rosenkrantz, Stearns and Lewis, 1978).
 */
import { Deferred } from '../../base/later.ts';
import { atMost, pause } from '../../base/runtime/ports.ts';
import type { Stamp } from '../../model/causal/stamp-clock.ts';
import type { PeerId } from '../transport/transport.ts';
import { finishMs, type GivingWay, type GivingWayPorts } from './giving-way.ts';
import { successionKinds } from './peer-kinds.ts';
import { askAgainMs, decodeWay, type ToldMembers, tellAll } from './succession-messages.ts';
import type { Term } from './terms.ts';

/** Members that are there and do not answer for so long are not waited for. */
const takeOverMsMax = 10_000;
/** What was sent to a node before it had handed over has arrived by then. */
export const strayMs = 100;

export interface TakeOverPorts extends ToldMembers, GivingWayPorts {
  /** Whether a member sees this node as up. */
  isSeenBy(id: PeerId): boolean;
  /** Whatever this node writes from now on has a higher stamp than this one of a member. */
  follow(stamp: Stamp): void;
}

export class TakeOver {
  /** All members have given way, and it ends within a moment. */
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

  /** False: it has withdrawn. `tell` is called for the term once members are asked. */
  async run(tell: () => Term): Promise<boolean> {
    await Promise.race([this.#untilAllGaveWay(tell), this.#withdrawn]);
    return this.#withdrawn.pending;
  }

  /** A forwarded write waits for the end. */
  keeps(slot: number): void {
    this.#keptSlots.add(slot);
  }

  /** To be called all the time. */
  look(): void {
    if (this.#givingWay.yieldsOn([...this.#keptSlots])) this.withdraw();
  }

  withdraw(): void {
    this.#withdrawn.settle();
  }

  async #untilAllGaveWay(tell: () => Term): Promise<void> {
    const { isSeenBy, standsIn, system, underWay } = this.#ports;
    const { timers } = system;
    const sent = underWay.settledBut((member, slot) => !standsIn(member, slot), timers);
    const answered = atMost(timers, finishMs, sent);
    // Members of the first release turn to this node as soon as they see it.
    while (this.#leftMs() > 0 && !this.#older().every(isSeenBy)) await pause(timers, askAgainMs);
    if (!this.#withdrawn.pending) return;
    const term = tell();
    while (this.#leftMs() > 0 && !(await this.#askAll(term))) await pause(timers, askAgainMs);
    await answered;
    if (this.#older().length === 0) return;
    // They do not say when all is over that they had begun in this node's stead.
    this.isAlmostOver = true;
    await pause(timers, strayMs);
  }

  /** True once every member has answered that any of them can reach. */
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
