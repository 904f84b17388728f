/** Runs a long task in time slices, yielding to the event loop between them. */
import { Deferred } from '../maybe-promise.ts';
import type { System, Timers } from './interfaces.ts';

/** How long a task runs before it yields. */
const sliceMs = 5;

export async function runTimeSliced(
  steps: Iterable<void>,
  { clock, timers }: Pick<System, 'clock' | 'timers'>,
): Promise<void> {
  let endAtMs = clock.monotonicMs() + sliceMs;
  for (const _ of steps) {
    if (clock.monotonicMs() < endAtMs) continue;
    await yieldToEventLoop(timers);
    endAtMs = clock.monotonicMs() + sliceMs;
  }
}

/** Resolves on the next iteration of the event loop. */
export function yieldToEventLoop(timers: Timers): Deferred<void> {
  const resumed = new Deferred<void>();
  timers.soon(() => resumed.resolve());
  return resumed;
}
