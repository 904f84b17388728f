/**
 * Benchmark cases: combinations of a workload, a value size, and a pipeline depth or request rate.
 */
import type { LoadPacing } from './load.ts';
import type { Request, Traffic } from './request-writer.ts';

export interface Workload extends Pick<Traffic, 'reads' | 'keys' | 'write'> {
  readonly name: string;
  /** Number of distinct keys. Defaults to `--keys`. */
  readonly keysCount?: number;
  /** Requests that are sent once before each measurement. */
  readonly setup?: readonly Request[];
  /** Data that is loaded after the `setup` requests. */
  readonly preload?: Preload;
  /** True if the requests in `write` only read. */
  readonly isReadOnly?: boolean;
}

export interface Preload {
  /** Requests that are sent once for each key number from 0 to `count` - 1. */
  readonly write: readonly Request[];
  readonly count: number;
  /**
   * True if each command consumes one preloaded item, so the measurement ends after `count`
   * commands.
   */
  readonly isConsumed?: boolean;
  /** True if the data is loaded once instead of before each measurement. */
  readonly isReusable?: boolean;
}

export interface BenchmarkCase {
  readonly workload: Workload;
  readonly valueBytes: number;
  readonly pace: LoadPacing;
}

const set: Workload = { name: 'SET', reads: 0, keys: 'uniform' };
const get: Workload = { name: 'GET', reads: 1, keys: 'uniform' };
const setZipfian: Workload = { name: 'SET zipfian', reads: 0, keys: 'zipfian' };
/** Workloads A to D of YCSB (Cooper et al., SoCC 2010). */
const a: Workload = { name: 'YCSB A', reads: 0.5, keys: 'zipfian' };
const b: Workload = { name: 'YCSB B', reads: 0.95, keys: 'zipfian' };
const c: Workload = { name: 'YCSB C', reads: 1, keys: 'zipfian' };
const d: Workload = { name: 'YCSB D', reads: 0.95, keys: 'latest' };

const quickCases: readonly BenchmarkCase[] = [
  ...casesOf([set, get], [100], [1, 16].map(closed)),
  ...casesOf([a, d], [100], [16].map(closed)),
  ...casesOf([set, get], [1024], [16].map(closed)),
];
const allWorkloads = [set, get, setZipfian, a, b, c, d];
const allSizes = [100, 1024];

/**
 * Returns the cases ordered by value size, because the data set is reloaded whenever the size
 * changes.
 */
export function selectCases(
  isFull: boolean,
  perSecond?: readonly number[],
  pipelines?: readonly number[],
): readonly BenchmarkCase[] {
  const paces = perSecond?.map(open) ?? pipelines?.map(closed);
  if (isFull) return casesOf(allWorkloads, allSizes, paces ?? [1, 16, 64].map(closed));
  return paces === undefined ? quickCases : casesOf([set, get], [100], paces);
}

export function commandCases(
  workloads: readonly Workload[],
  pipelines: readonly number[] = [1, 16],
): readonly BenchmarkCase[] {
  return casesOf(workloads, [0], pipelines.map(closed));
}

function casesOf(
  workloads: readonly Workload[],
  sizes: readonly number[],
  paces: readonly LoadPacing[],
): readonly BenchmarkCase[] {
  return sizes.flatMap((valueBytes) =>
    workloads.flatMap((workload) => paces.map((pace) => ({ workload, valueBytes, pace }))),
  );
}

function closed(pipeline: number): LoadPacing {
  return { kind: 'closed', pipeline };
}

function open(perSecond: number): LoadPacing {
  return { kind: 'open', perSecond };
}

/** Formats the title of a case, such as `YCSB A 100 B P=16`, `GET 1024 B 5000/s` or `LPOP P=1`. */
export function formatCaseTitle({ workload, valueBytes, pace }: BenchmarkCase): string {
  const size = workload.write === undefined ? ` ${valueBytes} B` : '';
  return `${workload.name}${size} ${paceName(pace)}`;
}

export function paceValue(pace: LoadPacing): number {
  return pace.kind === 'closed' ? pace.pipeline : pace.perSecond;
}

function paceName(pace: LoadPacing): string {
  return pace.kind === 'closed' ? `P=${paceValue(pace)}` : `${paceValue(pace)}/s`;
}
