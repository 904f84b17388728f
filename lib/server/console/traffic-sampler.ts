/** Samples the ring's traffic in the background, so that the charts show what led to an incident. */
import type { System, Timer } from '../../base/runtime/interfaces.ts';
import type { RingActivity } from '../activity/ring-activity.ts';
import type { TrafficHistory } from './traffic-history.ts';

const minIntervalMs = 2000;
/** Keeps the cost per node constant in large rings, where every member may sample all others. */
const intervalPerMemberMs = 200;

export function sampleTraffic(
  { timers, clock, log }: System,
  activity: RingActivity,
  history: TrafficHistory,
): Timer {
  let timer: Timer | undefined;
  let isCancelled = false;
  const sample = async (): Promise<void> => {
    const [atMs, monotonicMs] = [clock.wallMs(), clock.monotonicMs()];
    const replies = await activity.traffic();
    if (isCancelled) return;
    history.add(replies, atMs, monotonicMs);
    timer = timers.after(Math.max(minIntervalMs, replies.size * intervalPerMemberMs), start);
  };
  const start = (): void => {
    sample().catch((error) => log.warning('traffic sampling failed', { reason: String(error) }));
  };
  start();
  return {
    cancel: () => {
      isCancelled = true;
      timer?.cancel();
    },
  };
}
