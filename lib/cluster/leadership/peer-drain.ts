/**
 * Delays writes until a failed peer's last messages have arrived. Messages sent just before a crash
 * reach each member a few milliseconds later, at different times. A write executed without them
 * could undo half of a transaction, by overwriting one of its keys but not the other.
 *
 * So when a link is lost, writes wait until no more messages from that peer can arrive at this node
 * or any live member. If the peer is actually alive, it reconnects immediately, which ends the
 * wait.
 */

import { emptyBytes } from '../../base/bytes.ts';
import { Deferred, type MaybePromise, noop } from '../../base/maybe-promise.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import { nodeIdBytes } from '../membership/identity.ts';
import { peerKinds } from '../transport/peer-messages.ts';
import type { PeerId, Transport } from '../transport/transport.ts';

/** Bounds the wait, because a crashed machine does not close its connections. */
const maxWaitMs = 50;
/**
 * The wait is counted in steps so that a process pause, during which nothing is received, does not
 * use it up.
 */
const stepMs = 10;
/** For this long after a member fails, its last writes may exist on only one other member. */
const recentMs = 10_000;

export interface FailedPeerDrainDeps {
  readonly system: System;
  readonly transport: Transport;
  /** Returns the other members that are up. */
  others(): readonly PeerId[];
}

interface Disconnect {
  readonly sinceMs: number;
  /** Resolves once no more messages can arrive from the member. */
  readonly drained: Deferred<void>;
}

export class FailedPeerDrain {
  readonly #deps: FailedPeerDrainDeps;
  /** Recently disconnected members. */
  readonly #disconnects = new Map<PeerId, Disconnect>();

  constructor(deps: FailedPeerDrainDeps) {
    this.#deps = deps;
  }

  start(): void {
    const { transport } = this.#deps;
    transport.onDisconnected((id) => this.#startDrain(id));
    transport.onConnected((id) => {
      this.#disconnects.get(id)?.drained.resolve();
      this.#disconnects.delete(id);
    });
    transport.handle(peerKinds.peerLost, async ({ body }) => {
      const id = body.toString('hex', 0, nodeIdBytes);
      // The sender may next ask this node to coordinate in place of the failed member.
      if (!this.#disconnects.has(id)) this.#startDrain(id);
      await this.#drainLocally(id);
      return emptyBytes;
    });
  }

  /** True if a member disconnected within the last `recentMs`. */
  get hasRecentDisconnect(): boolean {
    if (this.#disconnects.size === 0) return false;
    const nowMs = this.#deps.system.clock.monotonicMs();
    for (const [id, { sinceMs }] of this.#disconnects) {
      if (nowMs - sinceMs > recentMs) this.#disconnects.delete(id);
    }
    return this.#disconnects.size > 0;
  }

  /** Resolves once the last messages of all disconnected members have arrived on every node. */
  get allDrained(): MaybePromise<void> {
    if (this.#disconnects.size === 0) return undefined;
    const pending = [...this.#disconnects.values()].filter(({ drained }) => drained.pending);
    if (pending.length === 0) return undefined;
    return Promise.all(pending.map(({ drained }) => drained)).then(noop);
  }

  #startDrain(id: PeerId): void {
    const { system, transport, others } = this.#deps;
    const drained = new Deferred<void>();
    this.#disconnects.get(id)?.drained.resolve();
    this.#disconnects.set(id, { sinceMs: system.clock.monotonicMs(), drained });
    const body = Buffer.from(id, 'hex');
    const remoteDrains = others()
      .filter((other) => other !== id)
      .map((other) => transport.call(other, peerKinds.peerLost, body, 2 * maxWaitMs))
      .map((reply) => reply.then(noop, noop));
    const end = (): void => drained.resolve();
    Promise.all([this.#drainLocally(id), ...remoteDrains]).then(end, end);
  }

  /** Resolves once no more messages from the member can arrive at this node. */
  #drainLocally(id: PeerId): MaybePromise<void> {
    const { system, transport } = this.#deps;
    const closed = transport.inboundClosed(id);
    const drained = new Deferred<void>();
    const end = (): void => drained.resolve();
    closed.listen(end, end);
    const step = (remainingMs: number): void => {
      if (remainingMs <= 0) end();
      else if (drained.pending) system.timers.after(stepMs, () => step(remainingMs - stepMs));
    };
    step(maxWaitMs);
    return drained;
  }
}
