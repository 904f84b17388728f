/**
 * One attempt to acquire leadership (see `leadership.ts`). The node asks every member to yield, and
 * waits for the writes that it forwarded to its own substitutes.
 *
 * Two nodes that acquire leadership at the same time can deadlock, if each queues a write that it
 * received as the other's substitute. The node with the higher ID then withdraws and retries
 * (wait-die: Rosenkrantz, Stearns and Lewis, 1978).
 */
import { Deferred, noop } from '../../base/maybe-promise.ts';
import { sleepFor, waitAtMost } from '../../base/runtime/interfaces.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import type { PeerId } from '../transport/transport.ts';
import {
  type BroadcastDeps,
  broadcastTerm,
  decodeYieldAck,
  leadershipRetryMs,
  type YieldAck,
} from './leadership-messages.ts';
import {
  drainTimeoutMs,
  type LeadershipYield,
  type LeadershipYieldDeps,
} from './leadership-yield.ts';
import { leadershipKinds } from './peer-kinds.ts';
import type { Term } from './terms.ts';

/** Maximum time to wait for members that are up but do not reply. */
const acquireTimeoutMs = 10_000;
/** Time allowed for requests sent before a leadership change to arrive. */
export const strayRequestMs = 100;

export interface LeadershipAttemptDeps extends BroadcastDeps, LeadershipYieldDeps {
  /** True if the member sees this node as up. */
  isSeenBy(id: PeerId): boolean;
  /** Advances the clock so that all later writes have a higher timestamp than the given one. */
  observeTimestamp(timestamp: Timestamp): void;
}

/**
 * Waits until every member could yield without delay, like Raft's pre-vote. The probe is a
 * leadership request for the current, even term, so it changes no routing. Returns the members that
 * were still missing at the timeout and had been from the beginning.
 */
export async function probeMembers(
  deps: BroadcastDeps,
  term: Term,
  isWanted: () => boolean,
): Promise<readonly PeerId[]> {
  const { clock, timers } = deps.system;
  const endAtMs = clock.monotonicMs() + acquireTimeoutMs;
  let unreachable = deps.others();
  while (isWanted() && clock.monotonicMs() < endAtMs) {
    const missing = await requestFromAll(deps, term, endAtMs - clock.monotonicMs(), noop);
    if (missing.length === 0) return [];
    unreachable = unreachable.filter((id) => missing.includes(id));
    await sleepFor(timers, leadershipRetryMs);
  }
  return unreachable;
}

/**
 * Sends a leadership request to all members. Returns those that did not reply although this node or
 * a responder can reach them.
 */
async function requestFromAll(
  deps: BroadcastDeps,
  term: Term,
  withinMs: number,
  onAck: (id: PeerId, ack: YieldAck) => void,
): Promise<readonly PeerId[]> {
  const unanswered = new Set(deps.others());
  const reachable = new Set<PeerId>();
  await broadcastTerm(deps, leadershipKinds.acquire, term, withinMs, (id, reply) => {
    unanswered.delete(id);
    if (reply === undefined) return;
    const ack = decodeYieldAck(reply);
    onAck(id, ack);
    for (const peer of ack.reachable) reachable.add(peer);
  });
  return [...unanswered].filter((id) => reachable.has(id) || deps.isUp(id));
}

export class LeadershipAttempt {
  /** True once all members have yielded and only a short final delay remains. */
  isAlmostDone = false;
  readonly #deps: LeadershipAttemptDeps;
  readonly #yielder: LeadershipYield;
  readonly #endAtMs: number;
  readonly #queuedSlots = new Set<number>();
  readonly #withdrawn = new Deferred<void>();

  /** The `unreachable` members are not asked. They learn of the new term from pings. */
  constructor(
    deps: LeadershipAttemptDeps,
    yielder: LeadershipYield,
    unreachable: readonly PeerId[],
  ) {
    this.#deps = { ...deps, others: () => deps.others().filter((id) => !unreachable.includes(id)) };
    this.#yielder = yielder;
    this.#endAtMs = deps.system.clock.monotonicMs() + acquireTimeoutMs;
  }

  /** Returns false if the attempt was withdrawn. */
  async run(term: Term): Promise<boolean> {
    await Promise.race([this.#waitForAllToYield(term), this.#withdrawn]);
    return this.#withdrawn.pending;
  }

  /** Records that a forwarded write on this slot is queued until the attempt ends. */
  recordQueued(slot: number): void {
    this.#queuedSlots.add(slot);
  }

  /** Withdraws if this attempt may be blocking a member with a lower ID. Call it periodically. */
  checkDeadlock(): void {
    if (this.#yielder.mustYieldOn([...this.#queuedSlots])) this.withdraw();
  }

  withdraw(): void {
    this.#withdrawn.resolve();
  }

  async #waitForAllToYield(term: Term): Promise<void> {
    const { isSeenBy, isSubstitute, system, inFlight } = this.#deps;
    const { timers } = system;
    const sent = inFlight.settledExcept((member, slot) => !isSubstitute(member, slot), timers);
    const drained = waitAtMost(timers, drainTimeoutMs, sent);
    // Members running release 5394cea route writes to this node as soon as they see it.
    while (this.#remainingMs() > 0 && !this.#legacyMembers().every(isSeenBy))
      await sleepFor(timers, leadershipRetryMs);
    while (this.#remainingMs() > 0 && !(await this.#requestFromAll(term)))
      await sleepFor(timers, leadershipRetryMs);
    await drained;
    if (this.#legacyMembers().length === 0) return;
    // Legacy members do not report when their writes as substitutes have finished, so wait a fixed
    // time.
    this.isAlmostDone = true;
    await sleepFor(timers, strayRequestMs);
  }

  /** Returns true if every reachable member has yielded. */
  async #requestFromAll(term: Term): Promise<boolean> {
    const missing = await requestFromAll(this.#deps, term, this.#remainingMs(), (id, ack) => {
      this.#deps.observeTimestamp(ack.newest);
      this.#yielder.recordTerm(id, ack.term);
    });
    return missing.length === 0;
  }

  #remainingMs(): number {
    return this.#withdrawn.pending ? this.#endAtMs - this.#deps.system.clock.monotonicMs() : 0;
  }

  #legacyMembers(): readonly PeerId[] {
    const { isLegacy, isUp, others } = this.#deps;
    return others().filter((id) => isUp(id) && isLegacy(id));
  }
}
