/**
 * Spreads changed entries: to three members at the end of the turn, to three more every 200 ms, and
 * with every other gossip message, until each was told often enough. At rest no timer runs.
 */
import type { System, Timer } from '../../base/runtime/ports.ts';
import type { PeerId } from '../transport/transport.ts';
import { Rumours, tellingsFor } from './rumours-core.ts';

export interface SpreadingOptions {
  membersCount(): number;
  /** Random members that are up. */
  pick(count: number): readonly PeerId[];
  /** Sends the peer a message with what `take` returns. */
  send(peer: PeerId, timeoutMs: number): void;
}

const periodMs = 200;
const peersCount = 3;
/** The most bytes of rumours in one message; the rest waits for the next. */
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

  /** Whether rumours are still being spread. */
  get isHot(): boolean {
    return this.#rumours.count > 0;
  }

  tell(id: PeerId, rumour: Buffer): void {
    this.#rumours.add(id, rumour);
    if (this.#isAwake || !this.#isRunning) return;
    this.#isAwake = true;
    this.#system.timers.soon(() => this.#round());
  }

  /** The rumours for a message that is sent now. */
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
