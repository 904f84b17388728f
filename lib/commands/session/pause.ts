/**
 * CLIENT PAUSE: commands that reach a paused node wait, and start in their order when the pause
 * ends by itself or by CLIENT UNPAUSE. Pausing again while paused can only widen it: the stronger
 * mode and the later end hold, as in Redis.
 */
import { Deferred } from '../../base/later.ts';
import type { Timer, Timers } from '../../base/runtime/ports.ts';
import type { Session } from './session.ts';

export class Pause {
  readonly #timers: Timers;
  /** Which commands wait: none, those that may write (scripts too), or all. */
  #mode: 'none' | 'write' | 'all' = 'none';
  /** SHUTDOWN SAVE holds writes independently of CLIENT PAUSE and UNPAUSE. */
  #isShuttingDown = false;
  #endAtMs = 0;
  #timer: Timer | undefined;
  #over = new Deferred<void>();
  /** Connections with a waiting command; their next commands wait behind it. */
  readonly #waiting = new Set<Session>();

  constructor(timers: Timers) {
    this.#timers = timers;
  }

  /** Settled when the present pause ends. */
  get over(): Deferred<void> {
    return this.#over;
  }

  get isOn(): boolean {
    return this.#mode !== 'none' || this.#isShuttingDown;
  }

  /** How many connections wait. */
  get count(): number {
    return [...this.#waiting].filter((session) => !session.isGone).length;
  }

  /** Whether this command has to wait for `over`. */
  holds(session: Session, mayWrite: boolean): boolean {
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
    const ended = this.#over;
    this.#over = new Deferred<void>();
    ended.settle();
  }
}
