/**
 * Whether a node has nothing to lose, so that it may give up its ring for another one. What was
 * deleted or flushed leaves the storage within seconds.
 */
import { RedisError } from '../../base/errors.ts';
import { pause, type System } from '../../base/runtime/ports.ts';
import type { Store } from '../../storage/engine/store.ts';
import { databasesMax } from '../../storage/records/flush-stamps.ts';
import { tallyLive } from '../../storage/records/tallies.ts';

/** How long the removal of what is deleted is waited for. */
const removalMs = 10_000;
const pollMs = 50;

const whatElse = "or start it with an empty 'dir' and with seeds";

/** Settles once the storage is empty; fails with a RedisError that says what is in the way. */
export async function emptied(store: Store, system: System, databases: number): Promise<void> {
  const { clock, timers } = system;
  const untilMs = clock.monotonicMs() + removalMs;
  while (store.records > 0) {
    refuseIfInUse(store, databases);
    if (clock.monotonicMs() > untilMs) {
      throw new RedisError(`ERR node is not empty yet: wait for what was deleted, ${whatElse}`);
    }
    await pause(timers, pollMs);
  }
}

function refuseIfInUse(store: Store, databases: number): void {
  for (let db = 0; db < databasesMax; db += 1) {
    if (store.tally(tallyLive(db)) === 0) continue;
    const way = db < databases ? 'FLUSHALL' : 'FUNCTION FLUSH';
    throw new RedisError(`ERR node is not empty: ${way}, ${whatElse}`);
  }
}
