/** Supplies the state of the ring that counter writes depend on. */

import type { Clock } from '../../base/runtime/interfaces.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import type { CounterContext } from '../../model/causal/counter-writes.ts';
import type { LeadershipView } from '../quorum/deps.ts';
import type { RegionHooks } from '../quorum/region-hooks.ts';

/** Returns a function that provides the context for a key's slot. */
export function watchCounterContexts(
  ring: RingView,
  leadership: Pick<LeadershipView, 'stalledSince'>,
  clock: Clock,
  regions: Pick<RegionHooks, 'isLinked'> | undefined,
): (slot: number) => CounterContext {
  const findDown = (): readonly number[] => ring.active.filter((member) => ring.isDown(member));
  const now = (): { wallMs: number; monotonicMs: number } => ({
    wallMs: clock.wallMs(),
    monotonicMs: clock.monotonicMs(),
  });
  let down = findDown();
  let outage = now();
  ring.onChange(() => {
    const before = down;
    down = findDown();
    if (down.some((member) => !before.includes(member))) outage = now();
  });
  const owner: CounterContext = {
    isFallback: false,
    isEnabled: () => true,
    outageAtMs: () => {
      if (leadership.stalledSince(outage.monotonicMs)) outage = now();
      return outage.wallMs;
    },
    isInOutage: () => down.length > 0,
    mayHaveUnseenWriters: () => down.length > 0 || regions?.isLinked() === true,
  };
  const fallback = { ...owner, isFallback: true };
  return (slot) => (ring.isOwner(slot) ? owner : fallback);
}
