/** Turns the members' running totals into ring-wide rates and latency percentiles over time. */
import type { TrafficTotals } from '../activity/activity-messages.ts';
import type { MemberReplies } from '../activity/ring-activity.ts';
import { historyMs, type TrafficPoint } from './api.ts';

interface Reading {
  readonly totals: TrafficTotals;
  readonly monotonicMs: number;
}

export class TrafficHistory {
  /** A silent member keeps its reading, so that the requests of a stall are counted afterwards. */
  readonly #readings = new Map<string, Reading>();
  readonly #rates = new Map<string, number>();
  #points: TrafficPoint[] = [];

  /** The points of the last `historyMs`, oldest first. */
  get points(): readonly TrafficPoint[] {
    return this.#points;
  }

  /** Requests per second of each member that contributed to the newest point. */
  get rates(): ReadonlyMap<string, number> {
    return this.#rates;
  }

  add(replies: MemberReplies<TrafficTotals>, atMs: number, monotonicMs: number): void {
    for (const id of this.#readings.keys()) if (!replies.has(id)) this.#readings.delete(id);
    this.#rates.clear();
    const durations = new Map<number, number>();
    let [requestsPerSecond, errorsPerSecond] = [0, 0];
    for (const [id, totals] of replies) {
      if (totals === undefined) continue;
      const before = this.#readings.get(id);
      this.#readings.set(id, { totals, monotonicMs });
      if (before === undefined) continue;
      const seconds = (monotonicMs - before.monotonicMs) / 1000;
      const added = increase(before.totals, totals);
      this.#rates.set(id, added.commands / seconds);
      requestsPerSecond += added.commands / seconds;
      errorsPerSecond += added.errors / seconds;
      for (const [us, count] of added.durations)
        durations.set(us, (durations.get(us) ?? 0) + count);
    }
    if (this.#rates.size === 0) return;
    // The upper bound keeps the points in order after the clock was set back.
    this.#points = this.#points.filter((old) => old.atMs > atMs - historyMs && old.atMs < atMs);
    this.#points.push({ atMs, requestsPerSecond, errorsPerSecond, ...percentiles(durations) });
  }
}

/** If any count has fallen, the member has restarted or reset them all, and they began at zero. */
function increase(before: TrafficTotals, now: TrafficTotals): TrafficTotals {
  const durations = new Map(now.durations);
  for (const [us, count] of before.durations) durations.set(us, (durations.get(us) ?? 0) - count);
  const [commands, errors] = [now.commands - before.commands, now.errors - before.errors];
  const wasReset = [commands, errors, ...durations.values()].some((count) => count < 0);
  return wasReset ? now : { commands, errors, durations };
}

function percentiles(
  durations: TrafficTotals['durations'],
): Pick<TrafficPoint, 'p50Us' | 'p99Us' | 'p999Us'> {
  const steps = [...durations].filter(([, count]) => count > 0).sort(([a], [b]) => a - b);
  const total = steps.reduce((sum, [, count]) => sum + count, 0);
  const atPerMille = (perMille: number): number | null => {
    let sum = 0;
    for (const [us, count] of steps) {
      sum += count;
      if (sum * 1000 >= total * perMille) return us;
    }
    return null;
  };
  return { p50Us: atPerMille(500), p99Us: atPerMille(990), p999Us: atPerMille(999) };
}
