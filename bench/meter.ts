/** Runs a workload against one target and measures throughput, latency, CPU time and memory. */
import { Redis } from 'ioredis';
import type { LoadGenerator } from './generator.ts';
import { Histogram } from './histogram.ts';
import type { LoadPacing, LoadResult } from './load.ts';
import type { Counters } from './probe.ts';
import { cpuMicros, residentBytes, waitUntilIdle } from './processes.ts';
import type { Request } from './request-writer.ts';
import type { Target } from './targets.ts';
import { type BenchmarkCase, formatCaseTitle, type Workload } from './workloads.ts';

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
  /** Heap allocation per command. This and `peerFrames` are NaN without a counters probe. */
  readonly allocatedBytes: number;
  readonly peerFrames: number;
  readonly errorsCount: number;
}

export interface MeterOptions {
  readonly connectionsCount: number;
  readonly keysCount: number;
  /** Commands that warm up each case of a workload with custom commands. */
  readonly warmUpCommands?: number;
}

/** The data set that is currently loaded on a target. */
interface Dataset {
  readonly count: number;
  readonly valueBytes: number;
}

const preloadWorkload: Workload = { name: 'fill', reads: 0, keys: 'latest' };
const preloadPace: LoadPacing = { kind: 'closed', pipeline: 16 };
const preloadSeconds = 3600;
/**
 * Warm-up that runs after the first preload, to measure the steady state of a long-running server.
 * A ring node needs tens of thousands of unpipelined commands before V8 has optimized it.
 */
const warmUpWorkload: Workload = { name: 'warm up', reads: 0.5, keys: 'uniform' };
const warmUpPace: LoadPacing = { kind: 'closed', pipeline: 1 };
const warmUpSeconds = 20;
export const defaultWarmUpCommands = 50_000;

export class Meter {
  /** Failed commands so far, including those of preloads and warm-ups. */
  errorsCount = 0;
  readonly #generator: LoadGenerator;
  readonly #options: MeterOptions;
  readonly #records = new Map<Target, Dataset>();
  readonly #preloaded = new Set<string>();
  readonly #warmed = new Set<string>();

  constructor(generator: LoadGenerator, options: MeterOptions) {
    this.#generator = generator;
    this.#options = options;
  }

  /**
   * Measures one case. CPU time includes deferred work such as compaction, unless `isFollowed`
   * indicates that the next run starts immediately.
   */
  async measure(
    target: Target,
    item: BenchmarkCase,
    seconds: number,
    isFollowed = false,
  ): Promise<Measurement> {
    const { write, preload, keys } = item.workload;
    const records = await (write === undefined
      ? this.#preloadKeys(target, item.valueBytes)
      : this.#prepareWorkload(target, item));
    const probe = target.probe?.kind === 'counters' ? target.probe : undefined;
    const countFrames = async (): Promise<number> => (probe ? framesSent(target) : Number.NaN);
    const framesBefore = await countFrames();
    const stopCounting = await probe?.start<Counters>(target.pids);
    const before = cpuMicros(target.pids);
    const maxCommands = preload?.isConsumed === true ? preload.count : undefined;
    const result = await this.#run(target, item, records.count, seconds, maxCommands);
    if (keys === 'latest' && write === undefined) {
      this.#records.set(target, { ...records, count: records.count + result.writesCount });
    }
    const resident = residentBytes(target.pids);
    if (!isFollowed) await waitUntilIdle(target.pids);
    const usedMicros = cpuMicros(target.pids) - before;
    const counters = await stopCounting?.();
    const allocated = counters?.reduce((sum, one) => sum + one.allocatedBytes, 0) ?? Number.NaN;
    const frames = (await countFrames()) - framesBefore;
    const latencies = new Histogram(result.latencyCounts);
    const atMs = (percent: number): number => latencies.percentile(percent) / 1000;
    return {
      perSecond: result.commandsCount / result.seconds,
      p50Ms: atMs(50),
      p99Ms: atMs(99),
      p999Ms: atMs(99.9),
      cpuMicros: usedMicros / result.commandsCount,
      residentBytes: resident,
      clientMicros: result.cpuMicros / result.commandsCount,
      allocatedBytes: allocated / result.commandsCount,
      peerFrames: frames / result.commandsCount,
      errorsCount: result.errorsCount,
    };
  }

  /** Ensures that every key has a value of the given size. */
  async #preloadKeys(target: Target, valueBytes: number): Promise<Dataset> {
    const known = this.#records.get(target);
    if (known?.valueBytes === valueBytes) return known;
    const { keysCount } = this.#options;
    const item = { valueBytes, pace: preloadPace };
    await this.#run(target, { ...item, workload: preloadWorkload }, 0, preloadSeconds, keysCount);
    if (known === undefined) {
      const warmUp = { valueBytes, workload: warmUpWorkload, pace: warmUpPace };
      await this.#run(target, warmUp, keysCount, warmUpSeconds);
    }
    await waitUntilIdle(target.pids);
    const records = { count: Math.max(keysCount, known?.count ?? 0), valueBytes };
    this.#records.set(target, records);
    return records;
  }

  /**
   * Loads the data for a workload with custom commands, and warms them up before their first
   * measurement.
   */
  async #prepareWorkload(target: Target, item: BenchmarkCase): Promise<Dataset> {
    const { name, setup = [], preload } = item.workload;
    const send = (write: readonly Request[], count: number): Promise<LoadResult> => {
      const workload = { ...preloadWorkload, write };
      return this.#run(target, { ...item, workload, pace: preloadPace }, 0, preloadSeconds, count);
    };
    const preloaded = `${target.name} ${name}`;
    const warmed = `${target.name} ${formatCaseTitle(item)}`;
    const isLoaded = this.#preloaded.has(preloaded);
    if (!isLoaded) {
      if (setup.length > 0) await send(setup, 1);
      if (preload !== undefined) await send(preload.write, preload.count);
      if (preload?.isReusable === true) this.#preloaded.add(preloaded);
    }
    if (!this.#warmed.has(warmed)) {
      this.#warmed.add(warmed);
      const { warmUpCommands = defaultWarmUpCommands } = this.#options;
      await this.#run(target, item, 0, preloadSeconds, warmUpCommands);
      await waitUntilIdle(target.pids);
      return this.#prepareWorkload(target, item);
    }
    if (!isLoaded) await waitUntilIdle(target.pids);
    return { count: 0, valueBytes: 0 };
  }

  async #run(
    target: Target,
    { workload, valueBytes, pace }: BenchmarkCase,
    recordsCount: number,
    seconds: number,
    maxCommands = Number.POSITIVE_INFINITY,
  ): Promise<LoadResult> {
    const { keysCount, connectionsCount } = this.#options;
    const result = await this.#generator.run({
      endpoints: target.endpoints,
      traffic: { keysCount, ...workload, valueBytes, recordsCount },
      connectionsCount,
      pace,
      seconds,
      maxCommands,
      waitsForReplica: target.waitsForReplica === true && workload.isReadOnly !== true,
    });
    const { errorsCount, firstError } = result;
    this.errorsCount += errorsCount;
    if (errorsCount > 0) console.log(`${target.name}: ${errorsCount} errors, first ${firstError}`);
    return result;
  }
}

/** Returns NaN for a build that does not count its frames. */
async function framesSent({ endpoints }: Target): Promise<number> {
  let total = 0;
  for (const { host, port } of endpoints) {
    const client = new Redis({ host, port, retryStrategy: () => null });
    const info = await client.info('dynamo').finally(() => client.disconnect());
    total += Number(/^peer_frames_sent:(\d+)/m.exec(info)?.[1]);
  }
  return total;
}
