/**
 * Tracks the accusers and the deadline of each suspected member. A member that does not refute in
 * time is marked down. If the deadline passes during a local process pause, the timer restarts,
 * because the refutation may be waiting unread in a socket.
 */
import type { System, Timer } from '../../base/runtime/interfaces.ts';
import type { PeerId } from '../transport/transport.ts';
import type { LocalHealth } from './local-health.ts';
import { maxAccusers, suspicionTimeoutMs } from './suspicion-timeout.ts';

export interface SuspicionsOptions {
  readonly periodMs: number;
  /** The number of members that are not down. */
  liveCount(): number;
  /** Called when a suspected member has not refuted in time. */
  onExpired(id: PeerId): void;
}

interface Suspicion {
  readonly id: PeerId;
  readonly incarnation: number;
  readonly accusers: PeerId[];
  startedAtMs: number;
  dueAtMs: number;
  timer: Timer | undefined;
}

const none: readonly PeerId[] = [];

export class Suspicions {
  readonly #system: System;
  readonly #localHealth: LocalHealth;
  readonly #options: SuspicionsOptions;
  readonly #byId = new Map<PeerId, Suspicion>();

  constructor(system: System, localHealth: LocalHealth, options: SuspicionsOptions) {
    this.#system = system;
    this.#localHealth = localHealth;
    this.#options = options;
  }

  accusersOf(id: PeerId): readonly PeerId[] {
    return this.#byId.get(id)?.accusers ?? none;
  }

  /** Adds accusers, up to the limit, and updates the deadline. Returns true if any were added. */
  accuse(id: PeerId, incarnation: number, accusers: readonly PeerId[]): boolean {
    const suspicion = this.#getOrCreate(id, incarnation);
    const before = suspicion.accusers.length;
    for (const accuser of accusers) {
      const isKnown = suspicion.accusers.includes(accuser);
      if (!isKnown && suspicion.accusers.length < maxAccusers) suspicion.accusers.push(accuser);
    }
    if (suspicion.accusers.length === before) return false;
    this.#arm(suspicion);
    return true;
  }

  clear(id: PeerId): void {
    this.#byId.get(id)?.timer?.cancel();
    this.#byId.delete(id);
  }

  stop(): void {
    for (const { timer } of this.#byId.values()) timer?.cancel();
    this.#byId.clear();
  }

  #getOrCreate(id: PeerId, incarnation: number): Suspicion {
    const known = this.#byId.get(id);
    if (known?.incarnation === incarnation) return known;
    known?.timer?.cancel();
    const startedAtMs = this.#system.clock.monotonicMs();
    const suspicion: Suspicion = {
      id,
      incarnation,
      accusers: [],
      startedAtMs,
      dueAtMs: startedAtMs,
      timer: undefined,
    };
    this.#byId.set(id, suspicion);
    return suspicion;
  }

  #arm(suspicion: Suspicion): void {
    const { clock, timers } = this.#system;
    const { periodMs } = this.#options;
    const nowMs = clock.monotonicMs();
    const waitMs = suspicionTimeoutMs(
      suspicion.accusers.length,
      this.#options.liveCount(),
      periodMs,
    );
    suspicion.dueAtMs = Math.max(nowMs, suspicion.startedAtMs + waitMs);
    suspicion.timer?.cancel();
    suspicion.timer = timers.after(suspicion.dueAtMs - nowMs, () => this.#onTimeout(suspicion));
  }

  #onTimeout(suspicion: Suspicion): void {
    const nowMs = this.#system.clock.monotonicMs();
    if (this.#localHealth.detectStall(suspicion.dueAtMs, nowMs)) {
      suspicion.startedAtMs = nowMs;
      this.#arm(suspicion);
    } else this.#options.onExpired(suspicion.id);
  }
}
