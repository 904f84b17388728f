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
import { Deferred, type MaybePromise, noop } from '../../base/later.ts';
import type { System } from '../../base/runtime/ports.ts';
import { nodeIdBytes } from '../membership/identity.ts';
import type { PeerId, Transport } from '../transport/transport.ts';
import { successionKinds } from './peer-kinds.ts';

/** Bounds the wait, because a crashed machine does not close its connections. */
const waitMsMax = 50;
/**
 * The wait is counted in steps so that a process pause, during which nothing is received, does not
 * use it up.
 */
const stepMs = 10;
/** For this long after a member fails, its last writes may exist on only one other member. */
const recentMs = 10_000;

export interface LastMessagesPorts {
  readonly system: System;
  readonly transport: Transport;
  /** Returns the other members that are up. */
  others(): readonly PeerId[];
}

interface Loss {
  readonly sinceMs: number;
  /** Resolves once no more messages can arrive from the member. */
  readonly isOver: Deferred<void>;
}

export class LastMessages {
  readonly #ports: LastMessagesPorts;
  /** Recently disconnected members. */
  readonly #losses = new Map<PeerId, Loss>();

  constructor(ports: LastMessagesPorts) {
    this.#ports = ports;
  }

  start(): void {
    const { transport } = this.#ports;
    transport.onDisconnected((id) => this.#begin(id));
    transport.onConnected((id) => {
      this.#losses.get(id)?.isOver.resolve();
      this.#losses.delete(id);
    });
    transport.handle(successionKinds.lost, async ({ body }) => {
      const id = body.toString('hex', 0, nodeIdBytes);
      // The sender may next ask this node to coordinate in place of the failed member.
      if (!this.#losses.has(id)) this.#begin(id);
      await this.#allArrived(id);
      return emptyBytes;
    });
  }

  /** True if a member disconnected within the last `recentMs`. */
  get areRecent(): boolean {
    if (this.#losses.size === 0) return false;
    const nowMs = this.#ports.system.clock.monotonicMs();
    for (const [id, { sinceMs }] of this.#losses) {
      if (nowMs - sinceMs > recentMs) this.#losses.delete(id);
    }
    return this.#losses.size > 0;
  }

  /** Resolves once the last messages of all disconnected members have arrived on every node. */
  get arrived(): MaybePromise<void> {
    if (this.#losses.size === 0) return undefined;
    const open = [...this.#losses.values()].filter(({ isOver }) => isOver.pending);
    if (open.length === 0) return undefined;
    return Promise.all(open.map(({ isOver }) => isOver)).then(noop);
  }

  #begin(id: PeerId): void {
    const { system, transport, others } = this.#ports;
    const isOver = new Deferred<void>();
    this.#losses.get(id)?.isOver.resolve();
    this.#losses.set(id, { sinceMs: system.clock.monotonicMs(), isOver });
    const body = Buffer.from(id, 'hex');
    const everywhere = others()
      .filter((other) => other !== id)
      .map((other) => transport.call(other, successionKinds.lost, body, 2 * waitMsMax))
      .map((answer) => answer.then(noop, noop));
    const end = (): void => isOver.resolve();
    Promise.all([this.#allArrived(id), ...everywhere]).then(end, end);
  }

  /** Resolves once no more messages from the member can arrive at this node. */
  #allArrived(id: PeerId): MaybePromise<void> {
    const { system, transport } = this.#ports;
    const hasArrived = transport.hungUp(id);
    const isOver = new Deferred<void>();
    const end = (): void => isOver.resolve();
    hasArrived.listen(end, end);
    const step = (leftMs: number): void => {
      if (leftMs <= 0) end();
      else if (isOver.pending) system.timers.after(stepMs, () => step(leftMs - stepMs));
    };
    step(waitMsMax);
    return isOver;
  }
}
