/** The row type of the metric table, and constructors for its common shapes. */
import type { DurationHistogram } from '../../commands/diagnostics/duration-histogram.ts';
import type { Snapshot } from './snapshot.ts';

export const metricPrefix = 'redynamo_';

/** A value, followed by one label value for each of the metric's labels. */
export type Series = readonly [value: number | DurationHistogram, ...labelValues: string[]];

export interface Metric {
  /** The metric name, without `metricPrefix`. */
  readonly name: string;
  readonly type: 'counter' | 'gauge' | 'histogram';
  readonly help: string;
  readonly labels?: readonly string[];
  /** The matching INFO field. It is also exported, unconverted, under its own name. */
  readonly field?: string;
  /** Returns a number if the metric has no labels, and undefined if the value is unknown. */
  collect(snapshot: Snapshot): number | readonly Series[] | undefined;
}

/** The value of a numeric INFO field; undefined while no node is running. */
export function infoNumber({ node }: Snapshot, field: string): number | undefined {
  const value = node?.info.get(field);
  return value === undefined ? undefined : Number(value);
}

/** An INFO field that can rise and fall. */
export function gauge(field: string, help: string, name: string = field): Metric {
  return { name, type: 'gauge', help, field, collect: (snapshot) => infoNumber(snapshot, field) };
}

/** An INFO field that only rises until a restart or CONFIG RESETSTAT. */
export function counter(field: string, help: string, name = `${field}_total`): Metric {
  return { ...gauge(field, help, name), type: 'counter' };
}

/** An INFO field in milliseconds, exported in seconds. */
export function secondsGauge(field: string, help: string, name: string): Metric {
  return {
    ...gauge(field, help, name),
    collect: (snapshot) => seconds(infoNumber(snapshot, field)),
  };
}

/** An INFO field in which a negative value means "none"; the series is absent then. */
export function optionalGauge(field: string, help: string, name: string = field): Metric {
  const collect = (snapshot: Snapshot): number | undefined => {
    const value = infoNumber(snapshot, field) ?? -1;
    return value < 0 ? undefined : value;
  };
  return { ...gauge(field, help, name), collect };
}

export function seconds(ms: number | undefined): number | undefined {
  return ms === undefined ? undefined : ms / 1000;
}

/** One series per state, so that no series appears or disappears when the state changes. */
export function stateSet(states: readonly string[], current: unknown): readonly Series[] {
  return states.map((state) => [Number(state === current), state]);
}
