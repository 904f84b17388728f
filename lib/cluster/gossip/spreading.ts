/**
 * Disseminates changed member entries until each reaches its retransmit limit. They are sent to
 * three peers at the end of the tick and to three more every 200 ms, and are piggybacked on all
 * other gossip messages. No timer runs while the queue is empty.
 */
import type { System, Timer } from '../../base/runtime/ports.ts';
import type { PeerId } from '../transport/transport.ts';
import { Rumours, tellingsFor } from './rumours-core.ts';

export interface SpreadingOptions {
  membersCount(): number;
  /** Picks random live members. */
  pick(count: number): readonly PeerId[];
  /** Sends the peer a message containing the rumours from `take`. */
  send(peer: PeerId, timeoutMs: number): void;
}

const periodMs = 200;
const peersCount = 3;
/** Maximum size of the rumours in one message. The rest wait for the next message. */
const bytesMax = 8192;

export class Spreading {
  readonly #system: System;
  readonly #options: SpreadingOptions;
  readonly #rumours = new Rumours();
  #isRunning = false;
  #isAwake = false;
  #timer: Timer | undefined;

  constructor(system: System, options: SpreadingOptions) {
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

  get isHot(): boolean {
    return this.#rumours.count > 0;
  }

  tell(id: PeerId, rumour: Buffer): void {
    this.#rumours.add(id, rumour);
    if (this.#isAwake || !this.#isRunning) return;
    this.#isAwake = true;
    this.#system.timers.soon(() => this.#round());
  }

  /** Returns the rumours to include in an outgoing message. */
  take(): readonly Buffer[] {
    if (!this.isHot) return [];
    return this.#rumours.take(bytesMax, tellingsFor(this.#options.membersCount()));
  }

  #round(): void {
    this.#isAwake = this.#isRunning && this.isHot;
    if (!this.#isAwake) return;
    for (const peer of this.#options.pick(peersCount)) this.#options.send(peer, periodMs);
    this.#timer = this.#system.timers.after(periodMs, () => this.#round());
  }
}
