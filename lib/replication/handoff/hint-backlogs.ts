/**
 * Tracks the members that have many hints to deliver. Storing them keeps a restarted node busy, so it
 * leaves coordination to the other owners until they have arrived (rule: hints before coordinating).
 */

import type { Clock } from '../../base/runtime/interfaces.ts';
import { hintsPerStep } from './hint-batches.ts';

/** After a long outage, relieving the other owners matters more. */
const maxWaitMs = 10_000;

export function isHintBacklog(hintCount: number): boolean {
  return hintCount > hintsPerStep;
}

export class HintBacklogs {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #deadlineMs: number;
  readonly #holders = new Set<number>();

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock;
    this.#deadlineMs = clock.monotonicMs() + maxWaitMs;
  }

  /** True while a node that has just started should wait for hints. */
  get areAwaited(): boolean {
    return this.#holders.size > 0 && this.#clock.monotonicMs() < this.#deadlineMs;
  }

  updateMember(member: number, hasBacklog: boolean): void {
    if (hasBacklog) this.#holders.add(member);
    else this.#holders.delete(member);
  }
}
