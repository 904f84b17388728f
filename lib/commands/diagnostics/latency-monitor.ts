/**
 * Records latency spikes above `latency-monitor-threshold` for the LATENCY command. As in Redis,
 * each event keeps at most one sample per second.
 */
import type { Settings } from '../settings/settings.ts';

/** `fast-command` covers commands with Redis' `fast` flag. */
export type LatencyEvent = 'command' | 'fast-command';

export interface LatencySpike {
  /** Unix time in seconds. */
  readonly atSeconds: number;
  readonly ms: number;
}

interface Series {
  /** Oldest first. */
  spikes: LatencySpike[];
  worstMs: number;
}

const maxSpikes = 160;

export class LatencyMonitor {
  readonly #series = new Map<string, Series>();
  #thresholdMs = 0;

  constructor(settings: Settings) {
    const read = (): void => {
      this.#thresholdMs = settings.number('latency-monitor-threshold');
    };
    settings.onChange('latency-monitor-threshold', read);
    read();
  }

  get isOn(): boolean {
    return this.#thresholdMs > 0;
  }

  isSpike(ms: number): boolean {
    return this.isOn && ms >= this.#thresholdMs;
  }

  add(event: LatencyEvent, durationMs: number, nowMs: number): void {
    const series = this.#series.get(event) ?? { spikes: [], worstMs: 0 };
    this.#series.set(event, series);
    const spike = { atSeconds: Math.floor(nowMs / 1000), ms: Math.floor(durationMs) };
    series.worstMs = Math.max(series.worstMs, spike.ms);
    const last = series.spikes.at(-1);
    if (last?.atSeconds !== spike.atSeconds) series.spikes.push(spike);
    else if (spike.ms > last.ms) series.spikes[series.spikes.length - 1] = spike;
    if (series.spikes.length > maxSpikes) series.spikes.shift();
  }

  spikes(event: string): readonly LatencySpike[] {
    return this.#series.get(event)?.spikes ?? [];
  }

  latest(): readonly {
    readonly event: string;
    readonly last: LatencySpike;
    readonly worstMs: number;
  }[] {
    return [...this.#series].flatMap(([event, { spikes, worstMs }]) => {
      const last = spikes.at(-1);
      return last === undefined ? [] : [{ event, last, worstMs }];
    });
  }

  /** Clears the event's samples. Returns true if there were any. */
  reset(event: string): boolean {
    return this.#series.delete(event);
  }

  get events(): readonly string[] {
    return [...this.#series.keys()];
  }
}
