/**
 * Counter workload. Clients increment strings, hash fields and scores through all five nodes while
 * links are cut and nodes crash and pause. Each counter is then reset on one side of a partition and
 * incremented on the other.
 *
 *   N1  a counter ends between its acknowledged increments and those plus the uncertain ones
 *   N2  a reset cancels the old total, but not the increments that follow on the other side
 *   N3  a counter keeps its expiry
 *   N4  a counter takes less than 300 bytes once the reaper has run
 */

import { isChunkKey } from '../../lib/storage/engine/element-keys.ts';
import type { SeededRandom } from './seeded-random.ts';
import type { CommandArg } from './sim-connection.ts';
import type { SimRing } from './sim-ring.ts';
import type { SimOutcome } from './simulate.ts';
import {
  maxTimestampLeadMs,
  type Requests,
  reconcileMs,
  runWorkload,
  type WorkloadHarness,
  type WorkloadResult,
} from './workload-harness.ts';

const members = 5;
const ttlSeconds = 100_000;
/** Long enough for every node to notice a partition. */
const detectionMs = 4000;
export const maxCounterBytes = 300;

type Words = readonly CommandArg[];

export interface CounterCommands {
  read(key: string): Words;
  add(key: string, amount: CommandArg): Words;
  set(key: string, value: CommandArg): Words;
  remove(key: string): Words;
}

export const counterCommands: Readonly<Record<'string' | 'field' | 'score', CounterCommands>> = {
  string: {
    read: (key) => ['GET', key],
    add: (key, amount) => [`${amount}`.includes('.') ? 'INCRBYFLOAT' : 'INCRBY', key, amount],
    set: (key, value) => ['SET', key, value],
    remove: (key) => ['DEL', key],
  },
  field: {
    read: (key) => ['HGET', key, 'n'],
    add: (key, amount) => [
      `${amount}`.includes('.') ? 'HINCRBYFLOAT' : 'HINCRBY',
      key,
      'n',
      amount,
    ],
    set: (key, value) => ['HSET', key, 'n', value],
    remove: (key) => ['HDEL', key, 'n'],
  },
  score: {
    read: (key) => ['ZSCORE', key, 'n'],
    add: (key, amount) => ['ZINCRBY', key, amount, 'n'],
    set: (key, value) => ['ZADD', key, value, 'n'],
    remove: (key) => ['ZREM', key, 'n'],
  },
};

/** Converts the reply to a counter's `read` command. A missing counter is null. */
export function toCount(reply: unknown): number | null {
  return reply === null ? null : Number((reply as { value?: number } | undefined)?.value ?? reply);
}

/** Returns the size of the largest stored key or element on any node, including its storage key. */
export function largestRowBytes(ring: SimRing): number {
  const rows = ring.present.flatMap((node) => [...ring.at(node).disk.rows]);
  const records = rows.filter(
    ([name]) => name.startsWith('d') && !isChunkKey(Buffer.from(name, 'latin1')),
  );
  return records.reduce((most, [name, row]) => Math.max(most, name.length + row.length), 0);
}

interface TrackedCounter {
  readonly key: string;
  readonly commands: CounterCommands;
  /** True if the counter starts from a plain value with an expiry. */
  readonly isPreset: boolean;
  least: number;
  most: number;
}

export function simulateCounters(seed: number): Promise<SimOutcome> {
  const directives = { 'sloppy-increments': seed % 3 === 0 ? 'no' : 'yes' };
  const options = { members, directives, quorum: seed % 2 === 0 ? '3 1 1' : '3 2 2' };
  return runWorkload(
    seed,
    'counters',
    (harness, random) => new CounterRun(harness, random).run(),
    options,
  );
}

class CounterRun {
  readonly #harness: WorkloadHarness;
  readonly #random: SeededRandom;
  readonly #counters: readonly TrackedCounter[];
  readonly #failures: string[] = [];
  readonly #counts = new Map<string, number>();

  constructor(harness: WorkloadHarness, random: SeededRandom) {
    this.#harness = harness;
    this.#random = random;
    this.#counters = Object.entries(counterCommands).flatMap(([name, commands]) =>
      [false, true].map((isPreset) => {
        const key = `${name}:${isPreset ? 'preset' : 'new'}:${random.below(1000)}`;
        return { key, commands, isPreset, least: 0, most: 0 };
      }),
    );
  }

  async run(): Promise<WorkloadResult> {
    const { ring } = this.#harness;
    const presets = this.#counters.filter(({ isPreset }) => isPreset);
    for (const counter of presets) {
      await ring.run(0, ...counter.commands.set(counter.key, 1000));
      await ring.run(0, 'EXPIRE', counter.key, ttlSeconds);
      Object.assign(counter, { least: 1000, most: 1000 });
    }
    if (this.#random.chance(0.1)) await this.#growAndFold();
    const clients = ring.present.map((node) => this.#runClient(node));
    await ring.time.run(Promise.all([...clients, this.#injectFaults()]));
    await this.#checkTotals('N1');
    for (const { key } of presets)
      if (Number(await ring.run(0, 'TTL', key)) < 0)
        this.#failures.push(`N3: ${key} has no expiry`);
    await this.#resetInPartition();
    await this.#checkTotals('N2');
    return { failures: this.#failures, counts: this.#counts };
  }

  async #runClient(node: number): Promise<void> {
    for (let left = 30; left > 0; left -= 1) {
      await this.#harness.sleep(this.#random.between(1, 600));
      await this.#harness.untilUp(node);
      await this.#increment(node, this.#random.pick(this.#counters));
    }
  }

  async #increment(node: number, counter: TrackedCounter): Promise<void> {
    const amount = this.#random.pick([1, 2, 7, -1]);
    const words = counter.commands.add(counter.key, this.#random.pick([amount, `${amount}.0`]));
    const requests = this.#random.pick<Requests>([
      [words],
      [words],
      [['MULTI'], words, ['EXEC']],
      [['EVAL', 'return redis.call(unpack(ARGV))', 1, counter.key, ...words]],
    ]);
    const outcome = await this.#send(node, requests);
    if (outcome === 'refused') return;
    counter.least += outcome === 'acknowledged' ? amount : Math.min(amount, 0);
    counter.most += outcome === 'acknowledged' ? amount : Math.max(amount, 0);
  }

  async #send(node: number, requests: Requests): Promise<'acknowledged' | 'refused' | 'uncertain'> {
    const reply = (await this.#harness.send(node, requests))[requests.length - 1];
    const error = reply === undefined ? 'UNCERTAIN' : /"-([A-Z]+)/.exec(JSON.stringify(reply))?.[1];
    const failure = error === 'UNCERTAIN' ? 'uncertain' : 'refused';
    const outcome = error === undefined ? 'acknowledged' : failure;
    const name = `counter writes ${outcome}`;
    this.#counts.set(name, (this.#counts.get(name) ?? 0) + 1);
    return outcome;
  }

  async #injectFaults(): Promise<void> {
    const harness = this.#harness;
    const { ring } = harness;
    for (let left = this.#random.between(1, 5); left > 0; left -= 1) {
      const node = this.#random.below(members);
      const other = (node + this.#random.between(1, members - 1)) % members;
      const forMs = this.#random.between(200, 7000);
      const kind = this.#random.pick(['partition', 'partition', 'link', 'crash', 'pause'] as const);
      if (kind === 'partition') harness.isolate([node, other], forMs);
      else if (kind === 'link') {
        ring.cut(node, other);
        ring.time.timers().after(forMs, () => ring.heal(node, other));
      } else if (ring.at(node).isUp && !ring.at(node).paused) harness[kind](node, forMs);
      await harness.sleep(this.#random.between(50, 3000));
    }
  }

  async #growAndFold(): Promise<void> {
    const { ring } = this.#harness;
    for (let left = 9; left > 0; left -= 1) {
      for (const counter of this.#counters) await ring.time.run(this.#increment(0, counter));
      for (const node of ring.present) ring.crash(node, 'process');
      await ring.startAll();
    }
    const isSmall = (): boolean => largestRowBytes(ring) < maxCounterBytes;
    await ring.until(isSmall, 400_000, 'the counters are folded (N4)');
  }

  async #resetInPartition(): Promise<void> {
    const { ring } = this.#harness;
    await ring.time.advance(maxTimestampLeadMs);
    this.#harness.isolate([0, 1], 60_000);
    await ring.time.advance(detectionMs);
    for (const counter of this.#counters) {
      const { key, commands } = counter;
      const [resetter, adder] = this.#random.pick([
        [0, 2],
        [2, 0],
      ] as const);
      const value = this.#random.pick([0, 50_000]);
      const removal = this.#random.pick([commands.remove(key), ['DEL', key]]);
      const outcome = await ring.time.run(
        this.#send(resetter, [value === 0 ? removal : commands.set(key, value)]),
      );
      if (outcome !== 'refused') {
        counter.least = outcome === 'uncertain' ? Math.min(counter.least, value) : value;
        counter.most = outcome === 'uncertain' ? Math.max(counter.most, value) : value;
      }
      await ring.time.advance(50);
      await ring.time.run(this.#increment(adder, counter));
    }
  }

  async #checkTotals(invariant: string): Promise<void> {
    const harness = this.#harness;
    const reads = this.#counters.map(({ key, commands }) => commands.read(key));
    const readAll = async (node: number): Promise<string> =>
      JSON.stringify(await harness.send(node, reads));
    await harness.healAndConverge(readAll);
    // The nodes can agree before the last hints have arrived.
    await harness.ring.time.advance(reconcileMs);
    const replies: unknown[] = JSON.parse((await harness.healAndConverge(readAll)) ?? '[]');
    for (const [at, { key, least, most }] of this.#counters.entries()) {
      const count = toCount(replies[at]) ?? 0;
      if (!(count >= least && count <= most))
        this.#failures.push(`${invariant}: ${key} is ${count}, expected ${least}..${most}`);
    }
  }
}
