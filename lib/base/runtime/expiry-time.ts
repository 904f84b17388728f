/** The time against which expiry is checked. A live import freezes it (rule: frozen expiry). */

import type { Clock } from './interfaces.ts';

export type ExpiryClock = Pick<Clock, 'wallMs' | 'expiryFrozenAtMs'>;

/** Use this instead of the wall clock wherever an expired value would be replaced or removed. */
export function expiryTimeMs(clock: ExpiryClock): number {
  return clock.expiryFrozenAtMs ?? clock.wallMs();
}

/** Converts a recent result of `expiryTimeMs` to wall-clock time, normally without a clock read. */
export function toWallMs(clock: ExpiryClock, timeMs: number): number {
  return clock.expiryFrozenAtMs === undefined ? timeMs : clock.wallMs();
}
