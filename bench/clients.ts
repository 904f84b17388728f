/**
 * Compares client-driven with server-driven coordination (Dynamo 6.4, Table 2). A cluster client
 * sends each command directly to the key's preferred coordinator. Plain clients act as if behind a
 * load balancer, using either a random node per command or one fixed node. All clients share one
 * ring and each command goes to a random client, so machine noise affects them equally.
 *
 * The load is moderate: each loop sends one GET or SET per interval, so latency reflects routing
 * rather than queueing. The generator and the clients share a process, so all results include the
 * same client overhead.
 */
import { createHistogram, type RecordableHistogram } from 'node:perf_hooks';
import { Cluster, Redis } from 'ioredis';
import { RingProcess } from '../spec/support/ring-process.ts';
import { formatNumber, median, printRow } from './table.ts';

export interface ClientComparisonOptions {
  readonly nodes: number;
  readonly seconds: number;
  readonly rounds: number;
}

/** The methods shared by the standalone and cluster clients of ioredis. */
interface Client {
  get(key: string): Promise<unknown>;
  set(key: string, value: string): Promise<unknown>;
}

interface ClientStrategy {
  readonly name: string;
  /** Returns the client to use for the next command. */
  client(): Client;
  close(): void;
}

interface Latencies {
  readonly reads: RecordableHistogram;
  readonly writes: RecordableHistogram;
}

const loops = 20;
const intervalMs = 20;
const keysCount = 10_000;
const value = 'x'.repeat(100);
const warmUpSeconds = 3;
const nanosPerMs = 1e6;
/**
 * A generous request timeout, because a ring that shares one machine can be slow without being
 * faulty.
 */
const timeoutArguments = ['--request-timeout-ms', '10000'];

interface Column {
  readonly title: string;
  readMs(latencies: Latencies): number;
}

const columns: readonly Column[] = [
  { title: 'GET mean', readMs: ({ reads }) => reads.mean / nanosPerMs },
  { title: 'GET p99.9', readMs: ({ reads }) => reads.percentile(99.9) / nanosPerMs },
  { title: 'SET mean', readMs: ({ writes }) => writes.mean / nanosPerMs },
  { title: 'SET p99.9', readMs: ({ writes }) => writes.percentile(99.9) / nanosPerMs },
];

/**
 * Prints each client's latencies over all rounds, and the median of its per-round ratios to the
 * cluster client.
 */
export async function compareClients({
  nodes,
  seconds,
  rounds,
}: ClientComparisonOptions): Promise<void> {
  const directives = ['--cluster-enabled', 'yes', '--quorum', '3', '2', '2', ...timeoutArguments];
  const ring = await RingProcess.start({ nodes, directives });
  const strategies = [clusterStrategy(ring), randomNodeStrategy(ring), fixedNodeStrategy(ring)];
  try {
    await populate(ring);
    await measure(strategies, warmUpSeconds);
    const found: (readonly Latencies[])[] = [];
    for (let round = 0; round < rounds; round += 1) found.push(await measure(strategies, seconds));
    print(strategies, found);
  } finally {
    for (const strategy of strategies) strategy.close();
    await ring.remove();
  }
}

function clusterStrategy({ nodes }: RingProcess): ClientStrategy {
  const cluster = new Cluster(nodes.map(({ host, port }) => ({ host, port })));
  return { name: 'cluster client', client: () => cluster, close: () => cluster.disconnect() };
}

function randomNodeStrategy({ nodes }: RingProcess): ClientStrategy {
  const clients = nodes.map(({ host, port }) => new Redis({ host, port }));
  const [first] = clients;
  if (first === undefined) throw new Error('the ring must have at least one node');
  return {
    name: 'any node',
    client: () => clients[Math.floor(Math.random() * clients.length)] ?? first,
    close: () => {
      for (const client of clients) client.disconnect();
    },
  };
}

function fixedNodeStrategy(ring: RingProcess): ClientStrategy {
  const { host, port } = ring.node(0);
  const client = new Redis({ host, port });
  return { name: 'one node', client: () => client, close: () => client.disconnect() };
}

async function populate(ring: RingProcess): Promise<void> {
  const { client } = ring.node(0);
  for (let at = 0; at < keysCount; at += 100) {
    await Promise.all(
      Array.from({ length: 100 }, (_, index) => client.set(keyOf(at + index), value)),
    );
  }
}

function keyOf(index: number): string {
  return `bench:${index}`;
}

/** Runs one round and returns the latencies of each client strategy. */
async function measure(
  strategies: readonly ClientStrategy[],
  seconds: number,
): Promise<Latencies[]> {
  const latencies = strategies.map(() => ({ reads: createHistogram(), writes: createHistogram() }));
  const endMs = performance.now() + seconds * 1000;
  const loop = async (): Promise<void> => {
    await pause(Math.random() * intervalMs);
    while (performance.now() < endMs) {
      const at = Math.floor(Math.random() * strategies.length);
      const [strategy, own] = [strategies[at], latencies[at]];
      if (strategy === undefined || own === undefined) throw new Error('no client was selected');
      const tookMs = await timeCommand(strategy.client(), own);
      await pause(intervalMs - tookMs);
    }
  };
  await Promise.all(Array.from({ length: loops }, loop));
  return latencies;
}

async function timeCommand(client: Client, { reads, writes }: Latencies): Promise<number> {
  const key = keyOf(Math.floor(Math.random() * keysCount));
  const isRead = Math.random() < 0.5;
  const startMs = performance.now();
  await (isRead ? client.get(key) : client.set(key, value));
  const ms = performance.now() - startMs;
  (isRead ? reads : writes).record(Math.max(1, Math.round(ms * nanosPerMs)));
  return ms;
}

function pause(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

function print(
  strategies: readonly ClientStrategy[],
  rounds: readonly (readonly Latencies[])[],
): void {
  printRow(['client (ms)', 'commands', ...columns.map(({ title }) => title)]);
  for (const [at, { name }] of strategies.entries()) {
    const total = mergeRounds(rounds.flatMap((round) => round[at] ?? []));
    const count = total.reads.count + total.writes.count;
    printRow([name, String(count), ...columns.map(({ readMs }) => formatNumber(readMs(total), 2))]);
  }
  for (const [at, { name }] of strategies.entries()) {
    if (at === 0) continue;
    const ratios = columns.map(({ readMs }) => {
      const inRounds = rounds.flatMap(({ 0: first, [at]: other }) =>
        first === undefined || other === undefined ? [] : [readMs(other) / readMs(first)],
      );
      return formatNumber(median(inRounds), 2, 'x ');
    });
    printRow([name, `over ${strategies[0]?.name}`, ...ratios]);
  }
}

function mergeRounds(rounds: readonly Latencies[]): Latencies {
  const total = { reads: createHistogram(), writes: createHistogram() };
  for (const { reads, writes } of rounds) {
    total.reads.add(reads);
    total.writes.add(writes);
  }
  return total;
}
