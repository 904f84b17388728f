/**
 * What a process sent just before it died arrives some milliseconds later, at each member for
 * itself. A decision without it would undo half of a unit of work: of two keys, the one that is
 * decided on, and not the other. So when a link to a member is lost, decisions wait until nothing
 * more can come from it, neither here nor at the members that are there. One that is there itself
 * has a new link at once, which ends the wait.
 */
import { emptyBytes } from '../../base/bytes.ts';
import { Deferred, type Later, nothing } from '../../base/later.ts';
import type { System } from '../../base/runtime/ports.ts';
import { nodeIdBytes } from '../membership/identity.ts';
import type { PeerId, Transport } from '../transport/transport.ts';
import { successionKinds } from './peer-kinds.ts';

/** A machine that has died closes no links. */
const waitMsMax = 50;
/** Time counts in steps: while this process stands still, nothing arrives. */
const stepMs = 10;
/** For so long after the loss of a member, its last messages may be held by one member alone. */
const recentMs = 10_000;

export interface LastMessagesPorts {
  readonly system: System;
  readonly transport: Transport;
  /** Members that are there. */
  others(): readonly PeerId[];
}

interface Loss {
  readonly sinceMs: number;
  /** Settles once nothing more can come from the member. */
  readonly isOver: Deferred<void>;
}

export class LastMessages {
  readonly #ports: LastMessagesPorts;
  /** Members that were lost lately. */
  readonly #losses = new Map<PeerId, Loss>();

  constructor(ports: LastMessagesPorts) {
    this.#ports = ports;
  }

  start(): void {
    const { transport } = this.#ports;
    transport.onDisconnected((id) => this.#begin(id));
    transport.onConnected((id) => {
      this.#losses.get(id)?.isOver.settle();
      this.#losses.delete(id);
    });
    transport.handle(successionKinds.lost, async ({ body }) => {
      const id = body.toString('hex', 0, nodeIdBytes);
      // The sender may ask this node next to decide in the stead of the one that is gone.
      if (!this.#losses.has(id)) this.#begin(id);
      await this.#allArrived(id);
      return emptyBytes;
    });
  }

  /** Whether a member was lost lately. */
  get areRecent(): boolean {
    if (this.#losses.size === 0) return false;
    const nowMs = this.#ports.system.clock.monotonicMs();
    for (const [id, { sinceMs }] of this.#losses) {
      if (nowMs - sinceMs > recentMs) this.#losses.delete(id);
    }
    return this.#losses.size > 0;
  }

  /** Settles once the last messages of all members that are gone have arrived everywhere. */
  get arrived(): Later<void> {
    if (this.#losses.size === 0) return undefined;
    const open = [...this.#losses.values()].filter(({ isOver }) => isOver.pending);
    if (open.length === 0) return undefined;
    return Promise.all(open.map(({ isOver }) => isOver)).then(nothing);
  }

  #begin(id: PeerId): void {
    const { system, transport, others } = this.#ports;
    const isOver = new Deferred<void>();
    this.#losses.get(id)?.isOver.settle();
    this.#losses.set(id, { sinceMs: system.clock.monotonicMs(), isOver });
    const body = Buffer.from(id, 'hex');
    const everywhere = others()
      .filter((other) => other !== id)
      .map((other) => transport.call(other, successionKinds.lost, body, 2 * waitMsMax))
      .map((answer) => answer.then(nothing, nothing));
    const end = (): void => isOver.settle();
    Promise.all([this.#allArrived(id), ...everywhere]).then(end, end);
  }

  /** Settles once nothing more can come from the member to this node. */
  #allArrived(id: PeerId): Later<void> {
    const { system, transport } = this.#ports;
    const hasArrived = transport.hungUp(id);
    const isOver = new Deferred<void>();
    const end = (): void => isOver.settle();
    hasArrived.listen(end, end);
    const step = (leftMs: number): void => {
      if (leftMs <= 0) end();
      else if (isOver.pending) system.timers.after(stepMs, () => step(leftMs - stepMs));
    };
    step(waitMsMax);
    return isOver;
  }
}
