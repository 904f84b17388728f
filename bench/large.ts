/**
 * Benchmarks one node with more keys than fit in its cache, from the initial load to a restart:
 *
 *   npm run bench:large [-- --keys 10000000] [--bytes 100] [--rate 5000] [--seconds 30] [--report]
 *
 *   fill      writes every key once, using 50 connections and a pipeline depth of 16
 *   GET, SET  random keys, in an open loop of `--rate` commands per second
 *   SCAN      one client scans all keys
 *   stop      time from SIGTERM until the process exits
 *   start     time until the node accepts commands, after SIGTERM and after kill -9; then
 *             until its background storage check completes (`storage_state:ok`)
 */
import { RawClient, type RawReply } from '../spec/support/raw-client.ts';
import { parseOptions } from '../spec/support/script-options.ts';
import { ServerProcess } from '../spec/support/server-process.ts';
import { LoadGenerator } from './generator.ts';
import { Histogram } from './histogram.ts';
import type { LoadPacing } from './load.ts';
import { cpuMicros, residentBytes, waitUntilIdle } from './processes.ts';
import { ResultTable, reportOption } from './results.ts';

const { values } = parseOptions(import.meta.url, {
  keys: { type: 'string', default: '10000000' },
  bytes: { type: 'string', default: '100' },
  rate: { type: 'string', default: '5000' },
  seconds: { type: 'string', default: '30' },
  ...reportOption,
});
const keysCount = Number(values.keys);
const valueBytes = Number(values.bytes);
const perSecond = Number(values.rate);
const seconds = Number(values.seconds);
const hourSeconds = 3600;
const scanCount = 1000;
const pollIntervalMs = 250;

const server = await ServerProcess.start();
const generator = new LoadGenerator();
const table = new ResultTable('large', [
  'Phase',
  'Seconds',
  'Per second',
  'p99 (ms)',
  'RSS (MB)',
  'Disk (MB)',
]);

await fill();
await measureOpenLoop('GET', 1);
await measureOpenLoop('SET', 0);
await timed('SCAN', scanAll);
await timed('SIGTERM', () => server.stop());
await timed('Start', () => server.restart());
await timed('Storage check', waitForStorageCheck);
await server.kill('SIGKILL');
await timed('Start after kill -9', () => server.restart());
await timed('Storage check', waitForStorageCheck);
await measureOpenLoop('GET', 1);
generator.stop();
await server.remove();
table.finish(values);

async function fill(): Promise<void> {
  const pace: LoadPacing = { kind: 'closed', pipeline: 16 };
  await load('Fill', { reads: 0, keys: 'latest', pace, seconds: hourSeconds });
  await timed('Compaction', () => waitUntilIdle([server.pid]));
}

function measureOpenLoop(name: string, reads: number): Promise<void> {
  const pace: LoadPacing = { kind: 'open', perSecond };
  return load(name, { reads, keys: 'uniform', pace, seconds });
}

interface Plan {
  readonly reads: number;
  readonly keys: 'latest' | 'uniform';
  readonly pace: LoadPacing;
  readonly seconds: number;
}

async function load(name: string, { pace, seconds, ...choice }: Plan): Promise<void> {
  const isFilling = choice.keys === 'latest';
  const result = await generator.run({
    endpoints: [{ host: '127.0.0.1', port: server.port }],
    connectionsCount: 50,
    pace,
    seconds,
    traffic: { ...choice, valueBytes, keysCount, recordsCount: isFilling ? 0 : keysCount },
    ...(isFilling ? { maxCommands: keysCount } : {}),
  });
  if (result.errorsCount > 0) console.log(`${result.errorsCount} errors: ${result.firstError}`);
  const p99Ms = new Histogram(result.latencyCounts).percentile(99) / 1000;
  await print(name, result.seconds, [
    (result.commandsCount / result.seconds).toFixed(0),
    p99Ms.toFixed(1),
  ]);
}

async function timed(name: string, run: () => Promise<unknown>): Promise<void> {
  const startMs = performance.now();
  await run();
  await print(name, (performance.now() - startMs) / 1000, ['', '']);
}

async function print(name: string, tookSeconds: number, cells: readonly string[]): Promise<void> {
  const isRunning = !Number.isNaN(cpuOf(server.pid));
  const megabytes = (bytes: number): string => (bytes / 1e6).toFixed(0);
  const figures = isRunning
    ? [megabytes(residentBytes([server.pid])), megabytes(Number(await info('storage_bytes')))]
    : ['', ''];
  table.add(name, tookSeconds.toFixed(1), ...cells, ...figures);
}

/** Returns NaN if the process does not exist. */
function cpuOf(pid: number): number {
  try {
    return cpuMicros([pid]);
  } catch {
    return Number.NaN;
  }
}

/** Scans the database and throws unless the number of keys returned equals the number written. */
async function scanAll(): Promise<void> {
  const client = await RawClient.connect(server.port);
  let found = 0;
  let cursor = '0';
  do {
    const [next, keys] = (await client.command('SCAN', cursor, 'COUNT', scanCount)) as RawReply[];
    cursor = String(next);
    found += (keys as RawReply[]).length;
  } while (cursor !== '0');
  await client.close();
  if (found !== keysCount) throw new Error(`SCAN found ${found} keys of ${keysCount}`);
}

async function waitForStorageCheck(): Promise<void> {
  while ((await info('storage_state')) === 'checking') {
    await new Promise((resolve) => setTimeout(resolve, pollIntervalMs));
  }
}

async function info(field: string): Promise<string> {
  const client = await RawClient.connect(server.port);
  const text = String(await client.command('INFO', 'everything'));
  await client.close();
  return new RegExp(`^${field}:(\\S+)`, 'm').exec(text)?.[1] ?? '';
}
