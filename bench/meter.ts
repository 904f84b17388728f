/** Runs a workload against one target and measures throughput, latency, CPU time and memory. */
import type { Generator } from './generator.ts';
import { Histogram } from './histogram.ts';
import type { LoadResult, Pace } from './load.ts';
import { calm, cpuMicros, residentBytes } from './processes.ts';
import type { Request } from './request-writer.ts';
import type { Target } from './targets.ts';
import type { Case, Workload } from './workloads.ts';

export interface Measurement {
  readonly perSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly p999Ms: number;
  /**
   * Server CPU time per command. This and `residentBytes` are NaN if the server's process IDs are
   * unknown.
   */
  readonly cpuMicros: number;
  readonly residentBytes: number;
  /** Load generator CPU time per command. */
  readonly clientMicros: number;
}

export interface MeterOptions {
  readonly connectionsCount: number;
  readonly keysCount: number;
}

/** The data set that is currently loaded on a target. */
interface Records {
  readonly count: number;
  readonly valueBytes: number;
}

const filling: Workload = { name: 'fill', reads: 0, keys: 'latest' };
const fillingPace: Pace = { kind: 'closed', pipeline: 16 };
const fillingSeconds = 3600;
/**
 * Warm-up that runs after the first preload, to measure the steady state of a long-running server.
 * A ring node needs tens of thousands of unpipelined commands before V8 has optimized it.
 */
const warming: Workload = { name: 'warm up', reads: 0.5, keys: 'uniform' };
const warmingPace: Pace = { kind: 'closed', pipeline: 1 };
const warmingSeconds = 20;
const warmingCommands = 50_000;

export class Meter {
  readonly #generator: Generator;
  readonly #options: MeterOptions;
  readonly #records = new Map<Target, Records>();
  readonly #warmed = new Set<string>();

  constructor(generator: Generator, options: MeterOptions) {
    this.#generator = generator;
    this.#options = options;
  }

  /**
   * Measures one case. CPU time includes deferred work such as compaction, unless `isFollowed`
   * indicates that the next run starts immediately.
   */
  async measure(
    target: Target,
    item: Case,
    seconds: number,
    isFollowed = false,
  ): Promise<Measurement> {
    const { write, stock, keys } = item.workload;
    const records = await (write === undefined
      ? this.#filled(target, item.valueBytes)
      : this.#stocked(target, item));
    const before = cpuMicros(target.pids);
    const commandsMax = stock?.isUsedUp === true ? stock.count : undefined;
    const result = await this.#run(target, item, records.count, seconds, commandsMax);
    if (keys === 'latest' && write === undefined) {
      this.#records.set(target, { ...records, count: records.count + result.writesCount });
    }
    const resident = residentBytes(target.pids);
    if (!isFollowed) await calm(target.pids);
    const latencies = new Histogram(result.latencyCounts);
    const atMs = (percent: number): number => latencies.percentile(percent) / 1000;
    return {
      perSecond: result.commandsCount / result.seconds,
      p50Ms: atMs(50),
      p99Ms: atMs(99),
      p999Ms: atMs(99.9),
      cpuMicros: (cpuMicros(target.pids) - before) / result.commandsCount,
      residentBytes: resident,
      clientMicros: result.cpuMicros / result.commandsCount,
    };
  }

  /** Ensures that every key has a value of the given size. */
  async #filled(target: Target, valueBytes: number): Promise<Records> {
    const known = this.#records.get(target);
    if (known?.valueBytes === valueBytes) return known;
    const { keysCount } = this.#options;
    const item = { valueBytes, pace: fillingPace };
    await this.#run(target, { ...item, workload: filling }, 0, fillingSeconds, keysCount);
    if (known === undefined) {
      const warmUp = { valueBytes, workload: warming, pace: warmingPace };
      await this.#run(target, warmUp, keysCount, warmingSeconds);
    }
    await calm(target.pids);
    const records = { count: Math.max(keysCount, known?.count ?? 0), valueBytes };
    this.#records.set(target, records);
    return records;
  }

  /**
   * Loads the data for a workload with custom commands, and warms them up before their first
   * measurement.
   */
  async #stocked(target: Target, item: Case): Promise<Records> {
    const { name, first = [], stock } = item.workload;
    const send = (write: readonly Request[], count: number): Promise<LoadResult> => {
      const workload = { ...filling, write };
      return this.#run(target, { ...item, workload, pace: fillingPace }, 0, fillingSeconds, count);
    };
    if (first.length > 0) await send(first, 1);
    if (stock !== undefined) await send(stock.write, stock.count);
    const warmed = `${target.name} ${name}`;
    if (!this.#warmed.has(warmed)) {
      this.#warmed.add(warmed);
      await this.#run(target, item, 0, fillingSeconds, warmingCommands);
      return this.#stocked(target, item);
    }
    await calm(target.pids);
    return { count: 0, valueBytes: 0 };
  }

  async #run(
    target: Target,
    { workload, valueBytes, pace }: Case,
    recordsCount: number,
    seconds: number,
    commandsMax = Number.POSITIVE_INFINITY,
  ): Promise<LoadResult> {
    const { keysCount, connectionsCount } = this.#options;
    const result = await this.#generator.run({
      endpoints: target.endpoints,
      traffic: { keysCount, ...workload, valueBytes, recordsCount },
      connectionsCount,
      pace,
      seconds,
      commandsMax,
    });
    const { errorsCount, firstError } = result;
    if (errorsCount > 0) console.log(`${target.name}: ${errorsCount} errors, first ${firstError}`);
    return result;
  }
}
