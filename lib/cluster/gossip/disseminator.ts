/**
 * Disseminates changed member entries until each reaches its retransmit limit. They are sent to
 * three peers at the end of the tick and to three more every 200 ms, and are piggybacked on all
 * other gossip messages. No timer runs while the queue is empty.
 */
import type { System, Timer } from '../../base/runtime/interfaces.ts';
import type { PeerId } from '../transport/transport.ts';
import { RumourQueue, retransmitLimit } from './rumour-queue.ts';

export interface RumourDisseminatorOptions {
  memberCount(): number;
  /** Picks random live members. */
  pick(count: number): readonly PeerId[];
  /** Sends the peer a message containing the rumours from `take`. */
  send(peer: PeerId, timeoutMs: number): void;
}

const periodMs = 200;
const fanout = 3;
/** Maximum size of the rumours in one message. The rest wait for the next message. */
const maxBytes = 8192;

export class RumourDisseminator {
  readonly #system: System;
  readonly #options: RumourDisseminatorOptions;
  readonly #rumours = new RumourQueue();
  #isRunning = false;
  #isScheduled = false;
  #timer: Timer | undefined;

  constructor(system: System, options: RumourDisseminatorOptions) {
    this.#system = system;
    this.#options = options;
  }

  start(): void {
    this.#isRunning = true;
  }

  stop(): void {
    this.#isRunning = false;
    this.#timer?.cancel();
  }

  get hasPendingRumours(): boolean {
    return this.#rumours.count > 0;
  }

  enqueue(id: PeerId, rumour: Buffer): void {
    this.#rumours.add(id, rumour);
    if (this.#isScheduled || !this.#isRunning) return;
    this.#isScheduled = true;
    this.#system.timers.soon(() => this.#round());
  }

  /** Returns the rumours to include in an outgoing message. */
  take(): readonly Buffer[] {
    if (!this.hasPendingRumours) return [];
    return this.#rumours.take(maxBytes, retransmitLimit(this.#options.memberCount()));
  }

  #round(): void {
    this.#isScheduled = this.#isRunning && this.hasPendingRumours;
    if (!this.#isScheduled) return;
    for (const peer of this.#options.pick(fanout)) this.#options.send(peer, periodMs);
    this.#timer = this.#system.timers.after(periodMs, () => this.#round());
  }
}
