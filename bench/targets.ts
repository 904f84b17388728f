/**
 * Benchmark targets: servers that the benchmark starts itself, and external servers that are
 * already running.
 */
import { RawClient } from '../spec/support/raw-client.ts';
import { RingProcess } from '../spec/support/ring-process.ts';
import { isInstalled, RealRedis, ServerProcess } from '../spec/support/server-process.ts';
import type { Endpoint } from './load-connection.ts';

export interface Target {
  readonly name: string;
  readonly endpoints: readonly Endpoint[];
  /** The processes whose CPU time and memory are measured. */
  readonly pids: readonly number[];
  remove(): Promise<void>;
}

export interface TargetFactory {
  readonly name: string;
  /** If true, the target runs only with `--full` or `--only`. */
  readonly isExtra?: boolean;
  start(): Promise<Target>;
}

const localHost = '127.0.0.1';
/** A longer request timeout, because a saturated ring on one machine is slow even when healthy. */
const ringDirectives = ['--request-timeout-ms', '10000'];

/** Returns the built-in targets. Redis is included only if redis-server is installed. */
export function builtInTargets(nodes: number): readonly TargetFactory[] {
  const own: readonly TargetFactory[] = [
    { name: 'node', start: () => startNode('node') },
    { name: 'ring', start: () => startRing('ring', nodes) },
    { name: 'ring-by-one', isExtra: true, start: () => startRing('ring-by-one', nodes, 1) },
    {
      name: 'small-cache',
      isExtra: true,
      start: () => startNode('small-cache', '--cache-bytes', '4mb'),
    },
  ];
  const redis: readonly TargetFactory[] = [
    { name: 'redis', start: () => startRedis('redis') },
    { name: 'redis-aof', start: () => startRedis('redis-aof', '--appendonly', 'yes') },
  ];
  return isInstalled('redis-server') ? [...own, ...redis] : own;
}

async function startNode(name: string, ...directives: readonly string[]): Promise<Target> {
  return targetOf(name, await ServerProcess.start(...directives));
}

async function startRedis(name: string, ...directives: readonly string[]): Promise<Target> {
  return targetOf(name, await RealRedis.start(...directives));
}

function targetOf(name: string, server: ServerProcess | RealRedis): Target {
  const endpoints = [{ host: localHost, port: server.port }];
  return { name, endpoints, pids: [server.pid], remove: () => server.remove() };
}

/** Starts a ring. Clients are spread over its first `entries` nodes. */
async function startRing(name: string, nodes: number, entries = nodes): Promise<Target> {
  const ring = await RingProcess.start({ nodes, directives: ringDirectives });
  const endpoints = ring.nodes.slice(0, entries).map(({ host, port }) => ({ host, port }));
  return { name, endpoints, pids: ring.nodes.map(({ pid }) => pid), remove: () => ring.remove() };
}

/**
 * Parses an external target, `name=host:port[:pid,...]`, whose endpoints and process IDs are
 * separated by commas and may come in any order. The benchmark overwrites keys on these servers but
 * does not stop them.
 */
export function parseExternalTarget(text: string): TargetFactory {
  const [name = '', list = ''] = text.split(/=(.*)/s);
  const parts = list
    .split(',')
    .map((part) => /^(?:(?<host>[^:]+):(?<port>\d+)(?::(?<its>\d+))?|(?<pid>\d+))$/.exec(part));
  const groups = parts.map((part) => part?.groups ?? {});
  const endpoints = groups.flatMap(({ host = '', port }) =>
    port === undefined ? [] : [{ host, port: Number(port) }],
  );
  if (name === '' || endpoints.length === 0 || parts.includes(null)) {
    throw new Error(`--against takes name=host:port[:pid,...], got ${text}`);
  }
  const pids = groups.flatMap(({ its, pid = its }) => (pid === undefined ? [] : [Number(pid)]));
  return { name, start: async () => ({ name, endpoints, pids, remove: async () => {} }) };
}

/**
 * Returns the highest p99 event-loop delay among the target's nodes since startup, or NaN if INFO
 * does not report it.
 */
export async function eventLoopDelayMs({ endpoints }: Target): Promise<number> {
  const delays = await Promise.all(
    endpoints.map(async ({ host, port }) => {
      const client = await RawClient.connect(port, { host });
      const text = String(await client.command('INFO', 'dynamo'));
      await client.close();
      return Number(/^event_loop_delay_p99_ms:([\d.]+)/m.exec(text)?.[1] ?? Number.NaN);
    }),
  );
  return Math.max(...delays);
}
