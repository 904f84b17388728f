/**
 * Implements CLIENT PAUSE. Commands wait while the node is paused, and start in arrival order when
 * the pause expires or CLIENT UNPAUSE ends it. As in Redis, pausing again can only extend the
 * pause: the stricter mode and the later end time apply.
 */
import { Deferred } from '../../base/maybe-promise.ts';
import type { Timer, Timers } from '../../base/runtime/interfaces.ts';
import type { Session } from './session.ts';

export class ClientPause {
  readonly #timers: Timers;
  /** Which commands are paused. `write` covers every command that may write, including scripts. */
  #mode: 'none' | 'write' | 'all' = 'none';
  /** SHUTDOWN SAVE holds writes independently of CLIENT PAUSE and UNPAUSE. */
  #isShuttingDown = false;
  #endAtMs = 0;
  #timer: Timer | undefined;
  #resumed = new Deferred<void>();
  /** Connections with a paused command. Their later commands must wait too. */
  readonly #waiting = new Set<Session>();

  constructor(timers: Timers) {
    this.#timers = timers;
  }

  /** Resolves when the current pause ends. */
  get resumed(): Deferred<void> {
    return this.#resumed;
  }

  get isActive(): boolean {
    return this.#mode !== 'none' || this.#isShuttingDown;
  }

  /** Number of paused connections. */
  get count(): number {
    return [...this.#waiting].filter((session) => !session.isDisconnected).length;
  }

  /** True if the command must wait for `resumed`. Its connection is then marked as paused. */
  mustWait(session: Session, mayWrite: boolean): boolean {
    if (this.#mode === 'none' && !this.#isShuttingDown) return false;
    const held = this.#mode === 'all' || mayWrite || this.#waiting.has(session);
    if (held) this.#waiting.add(session);
    return held;
  }

  begin(mode: 'write' | 'all', durationMs: number, nowMonotonicMs: number): void {
    if (this.#mode !== 'all') this.#mode = mode;
    this.#endAtMs = Math.max(this.#endAtMs, nowMonotonicMs + durationMs);
    this.#timer?.cancel();
    this.#timer = this.#timers.after(this.#endAtMs - nowMonotonicMs, () => this.end());
  }

  end(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#mode = 'none';
    this.#endAtMs = 0;
    this.#release();
  }

  beginShutdown(): void {
    this.#isShuttingDown = true;
  }

  cancelShutdown(): void {
    this.#isShuttingDown = false;
    this.#release();
  }

  /** Waiting commands are admitted again, and wait again if another pause still applies. */
  #release(): void {
    this.#waiting.clear();
    const ended = this.#resumed;
    this.#resumed = new Deferred<void>();
    ended.resolve();
  }
}
