/** Runs a long task in time slices, yielding to the event loop between them. */
import { Deferred } from '../later.ts';
import type { System, Timers } from './ports.ts';

/** How long a task runs before it yields. */
const turnMs = 5;

export async function inTurns(
  steps: Iterable<void>,
  { clock, timers }: Pick<System, 'clock' | 'timers'>,
): Promise<void> {
  let endAtMs = clock.monotonicMs() + turnMs;
  for (const _ of steps) {
    if (clock.monotonicMs() < endAtMs) continue;
    await nextTurn(timers);
    endAtMs = clock.monotonicMs() + turnMs;
  }
}

/** Resolves on the next iteration of the event loop. */
export function nextTurn(timers: Timers): Deferred<void> {
  const turn = new Deferred<void>();
  timers.soon(() => turn.settle());
  return turn;
}
