/**
 * The scripts that have run for longer than `busy-reply-threshold`. While there is one, the node answers
 * its other clients with BUSY.
 */

import type { Clock } from '../../base/runtime/interfaces.ts';
import type { KillOutcome, ScriptKind } from '../../cluster/scripts/script-exchange.ts';
import type { Session } from './session.ts';

export interface BusyScript {
  readonly kind: ScriptKind;
  /** The connection that has sent it, whose later requests wait as they would in Redis. */
  readonly session: Session;
  readonly hasWritten: boolean;
  isKilled: boolean;
}

export function busyMessage(kind: ScriptKind): string {
  return `BUSY Redis is busy running a script. You can only call ${kind.toUpperCase()} KILL or SHUTDOWN NOSAVE.`;
}

export class BusyScripts {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  /** When to forget each script. One whose request has timed out or moved never reports its end. */
  readonly #untilMs = new Map<BusyScript, number>();

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock;
  }

  get isEmpty(): boolean {
    return this.#untilMs.size === 0;
  }

  /** Registers a script that will run again within `withinMs`. */
  expect(script: BusyScript, withinMs: number): void {
    this.#untilMs.set(script, this.#clock.monotonicMs() + withinMs);
  }

  remove(script: BusyScript): void {
    this.#untilMs.delete(script);
  }

  /** Returns the error for a request of this connection, or undefined if it may run. */
  refusalFor(session: Session): string | undefined {
    const running = this.#running();
    const isExempt = session.isReplaying || running.some((script) => script.session === session);
    return isExempt || running[0] === undefined ? undefined : busyMessage(running[0].kind);
  }

  /** As in Redis, a script that has written cannot be killed. */
  kill(kind: ScriptKind): KillOutcome {
    const running = this.#running();
    const killable = running.filter(({ hasWritten }) => !hasWritten);
    const victims = killable.filter((script) => script.kind === kind);
    for (const script of victims) script.isKilled = true;
    if (victims.length > 0) return 'killed';
    if (killable.length > 0) return 'other-kind';
    return running.length > 0 ? 'unkillable' : 'not-busy';
  }

  #running(): readonly BusyScript[] {
    const nowMs = this.#clock.monotonicMs();
    for (const [script, untilMs] of this.#untilMs) if (untilMs < nowMs) this.remove(script);
    return [...this.#untilMs.keys()].filter(({ isKilled }) => !isKilled);
  }
}
