/**
 * One attempt to acquire leadership (see `leadership.ts`). The node asks every member to yield, and
 * waits for its own operations that are in flight.
 */

import { Deferred, noop } from '../../base/maybe-promise.ts';
import { sleepFor, waitAtMost } from '../../base/runtime/interfaces.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import { peerKinds } from '../transport/peer-messages.ts';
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
import type { Term } from './terms.ts';

/** Maximum time to wait for members that are up but do not reply. */
const acquireTimeoutMs = 10_000;

export interface LeadershipAttemptDeps extends BroadcastDeps, LeadershipYieldDeps {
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
  await broadcastTerm(deps, peerKinds.acquireLeadership, term, withinMs, (id, reply) => {
    unanswered.delete(id);
    if (reply === undefined) return;
    const ack = decodeYieldAck(reply);
    onAck(id, ack);
    for (const peer of ack.reachable) reachable.add(peer);
  });
  return [...unanswered].filter((id) => reachable.has(id) || deps.isUp(id));
}

export class LeadershipAttempt {
  readonly #deps: LeadershipAttemptDeps;
  readonly #yielder: LeadershipYield;
  readonly #endAtMs: number;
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

  /** Resolves once the members have yielded or the attempt is withdrawn. */
  async run(term: Term): Promise<void> {
    await Promise.race([this.#waitForAllToYield(term), this.#withdrawn]);
  }

  withdraw(): void {
    this.#withdrawn.resolve();
  }

  async #waitForAllToYield(term: Term): Promise<void> {
    const { system, inFlight } = this.#deps;
    const { timers } = system;
    const drained = waitAtMost(timers, drainTimeoutMs, inFlight.settled());
    while (this.#remainingMs() > 0 && !(await this.#requestFromAll(term)))
      await sleepFor(timers, leadershipRetryMs);
    await drained;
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
}
