/** Long work in short steps, between which others have their turns. */
import { Deferred } from '../later.ts';
import type { System, Timers } from './ports.ts';

/** How long steps go on before the others are let in. */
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

/** Settles when others have had their turn. */
export function nextTurn(timers: Timers): Deferred<void> {
  const turn = new Deferred<void>();
  timers.soon(() => turn.settle());
  return turn;
}
