/**
 * Collections that are many times larger than a node's memory limit are filled, recovered after a
 * kill, saved, loaded, transferred to a new node and drained.
 */
import { statSync } from 'node:fs';
import { join } from 'node:path';
import type { Redis } from 'ioredis';
import type { RingProcess } from '../support/ring-process.ts';
import { measureMs } from './costs.ts';
import { readMemoryMb } from './resource-usage.ts';
import type { Trial, TrialReport } from './trial.ts';
import type { TrialHarness } from './trial-harness.ts';

const key = 'large';
const maxMemoryMb = 512;
const batchBytes = 500_000;
const transferTimeoutMs = 900_000;

interface Workload {
  readonly name: string;
  readonly totalBytes: number;
  readonly elementBytes: number;
  readonly lengthCommand: string;
  add(client: Redis, first: number, texts: readonly string[]): Promise<unknown>;
  /** Removes and returns the oldest elements. */
  take(client: Redis, count: number): Promise<readonly string[]>;
}

const list: Workload = {
  name: 'list',
  totalBytes: 5e9,
  elementBytes: 10_000,
  lengthCommand: 'LLEN',
  add: (client, _, texts) => client.rpush(key, ...texts),
  take: async (client, count) => (await client.lpop(key, count)) ?? [],
};

const stream: Workload = {
  name: 'stream',
  totalBytes: 1e9,
  elementBytes: 4000,
  lengthCommand: 'XLEN',
  add: (client, first, texts) =>
    Promise.all(texts.map((text, at) => client.xadd(key, `${first + at + 1}-0`, 'text', text))),
  async take(client, count) {
    const entries = await client.xrange(key, '-', '+', 'COUNT', count);
    await client.xdel(key, ...entries.map(([id]) => id));
    return entries.map(([, [, text = '']]) => text);
  },
};

const sortedSet: Workload = {
  name: 'zset',
  totalBytes: 1e9,
  elementBytes: 4000,
  lengthCommand: 'ZCARD',
  add: (client, first, texts) =>
    client.zadd(key, ...texts.flatMap((text, at) => [first + at, text])),
  take: async (client, count) => (await client.zpopmin(key, count)).filter((_, at) => at % 2 === 0),
};

/** Runs the phases of a trial, and reports the time and peak memory of each. */
class Run {
  readonly count: number;
  readonly #report: TrialReport;
  readonly #ring: RingProcess;
  readonly #workload: Workload;
  readonly #batch: number;

  constructor(report: TrialReport, ring: RingProcess, workload: Workload) {
    this.#report = report;
    this.#ring = ring;
    this.#workload = workload;
    this.count = workload.totalBytes / workload.elementBytes;
    this.#batch = batchBytes / workload.elementBytes;
  }

  async phase(name: string, work: () => Promise<unknown>): Promise<void> {
    let peakMb = 0;
    const sample = (): void => {
      for (const { pid } of this.#ring.nodes) peakMb = Math.max(peakMb, memoryOf(pid));
    };
    const timer = setInterval(sample, 50);
    const ms = await measureMs(work).finally(() => clearInterval(timer));
    sample();
    const found = `${peakMb.toFixed(0)} MB, ${(ms / 1000).toFixed(1)} s`;
    this.#report.check(peakMb <= maxMemoryMb, `${name} within ${maxMemoryMb} MB`, found);
  }

  async fill(client: Redis): Promise<void> {
    for (let first = 0; first < this.count; first += this.#batch) {
      const texts = Array.from({ length: this.#batch }, (_, at) => this.#textOf(first + at));
      await this.#workload.add(client, first, texts);
    }
  }

  async checkLength(client: Redis): Promise<void> {
    const length = await client.call(this.#workload.lengthCommand, key);
    this.#report.check(length === this.count, 'no element is missing', `${length}`);
  }

  async drain(client: Redis): Promise<void> {
    let wrong = 0;
    for (let first = 0; first < this.count; first += this.#batch) {
      const texts = await this.#workload.take(client, this.#batch);
      wrong += this.#batch - texts.filter((text, at) => text === this.#textOf(first + at)).length;
    }
    this.#report.check(wrong === 0, 'all elements come back intact and in order', wrong);
  }

  #textOf(index: number): string {
    return `${index} `.padEnd(this.#workload.elementBytes, 'x');
  }
}

/** Returns 0 while a node is restarting. */
function memoryOf(pid: number): number {
  try {
    return readMemoryMb(pid) || 0;
  } catch {
    return 0;
  }
}

function start(lab: TrialHarness): Promise<RingProcess> {
  // V8 sizes its heap like this in a container with the memory limit.
  process.env['NODE_OPTIONS'] = `--max-old-space-size=${maxMemoryMb / 2}`;
  return lab.start({ nodes: 1, directives: ['--cache-bytes', '64mb'] });
}

function singleNodeTrial(workload: Workload): Trial {
  return {
    name: `beyond-memory-${workload.name}`,
    summary: `a ${workload.name} of ${workload.totalBytes / 1e9} GB on a node with ${maxMemoryMb} MB`,

    async run(report: TrialReport, lab: TrialHarness) {
      const ring = await start(lab);
      const node = ring.node(0);
      const run = new Run(report, ring, workload);
      await run.phase('fills', () => run.fill(node.client));
      await node.kill();
      await run.phase('recovers from a kill', async () => {
        await ring.restart(0);
        await run.checkLength(node.client);
      });
      await run.phase('saves', () => node.client.save());
      const { size } = statSync(join(node.dir, 'dump.rdb'));
      report.check(size > workload.totalBytes, 'the dump has all data', `${size} bytes`);
      if (workload === stream) {
        await run.phase('loads', () => node.client.call('DYN.LOAD', 'RDB', 'REPLACE'));
        await run.checkLength(node.client);
      }
      await run.phase('drains', () => run.drain(node.client));
    },
  };
}

const transferTrial: Trial = {
  name: 'beyond-memory-join',
  summary: `a new node with ${maxMemoryMb} MB receives a list of 1 GB`,

  async run(report: TrialReport, lab: TrialHarness) {
    const ring = await start(lab);
    const run = new Run(report, ring, { ...list, totalBytes: 1e9 });
    await run.phase('fills', () => run.fill(ring.node(0).client));
    await run.phase('transfers', async () => {
      await ring.add();
      await ring.waitUntilReady(1);
      await ring.waitUntilStable(transferTimeoutMs);
    });
    const { client } = ring.node(1);
    await run.phase('takes over', async () => {
      await ring.leave(ring.node(0), transferTimeoutMs);
      await run.checkLength(client);
    });
    await run.phase('drains', () => run.drain(client));
  },
};

export const beyondMemoryTrials: readonly Trial[] = [
  ...[list, stream, sortedSet].map(singleNodeTrial),
  transferTrial,
];
