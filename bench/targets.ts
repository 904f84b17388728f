/**
 * Benchmark targets: servers that the benchmark starts itself, and external servers that are
 * already running.
 */
import { spawnSync } from 'node:child_process';
import { reservePorts } from '../spec/support/ports.ts';
import { RawClient } from '../spec/support/raw-client.ts';
import { RingProcess, until } from '../spec/support/ring-process.ts';
import {
  Child,
  createTempDirectory,
  RealRedis,
  spawnRedynamo,
} from '../spec/support/server-process.ts';
import type { Build } from './builds.ts';
import type { Endpoint } from './load-connection.ts';
import type { Probe } from './probe.ts';

export interface Target {
  readonly name: string;
  readonly endpoints: readonly Endpoint[];
  /** The processes whose CPU time and memory are measured. */
  readonly pids: readonly number[];
  /** If true, a write is complete only after `WAIT 1` confirms it. */
  readonly waitsForReplica?: boolean;
  readonly probe?: Probe | undefined;
  remove(): Promise<void>;
}

export interface TargetFactory {
  readonly name: string;
  /** If true, the target is left out of the default run. */
  readonly isExtra?: boolean;
  /** Why the target cannot run on this machine, if it cannot. */
  readonly unavailable?: string | undefined;
  start(): Promise<Target>;
}

export interface TargetOptions {
  readonly nodes: number;
  /** Each build adds the targets `node@label` and `ring@label`. */
  readonly builds?: readonly Build[];
  readonly kvrocksProgram?: string | undefined;
  /** Loaded into every Redynamo process. */
  readonly probe?: Probe | undefined;
}

interface Launch extends TargetOptions {
  /** Defaults to the current build. */
  readonly program?: string;
}

const localHost = '127.0.0.1';
/** A longer request timeout, because a saturated ring on one machine is slow even when healthy. */
const ringDirectives = ['--request-timeout-ms', '10000'];

const aofDirectives = ['--appendonly', 'yes'];

export function builtInTargets(options: TargetOptions): readonly TargetFactory[] {
  const { builds = [], kvrocksProgram = 'kvrocks' } = options;
  const define = (
    name: string,
    start: (name: string, launch: Launch) => Promise<Target>,
    traits?: Partial<TargetFactory>,
  ): TargetFactory => ({ name, start: () => start(name, options), ...traits });
  const defineForBuilds = (kind: string, start: Parameters<typeof define>[1]) => [
    define(kind, start),
    ...builds.map(({ label, program }) =>
      define(`${kind}@${label}`, (name) => start(name, { ...options, program })),
    ),
  ];
  const extra = { isExtra: true };
  const redis = checkProgram('redis-server', 'add it to PATH');
  const kvrocks = checkProgram(kvrocksProgram, 'add it to PATH or pass --kvrocks FILE');
  return [
    ...defineForBuilds('node', startNode),
    ...defineForBuilds('ring', startRing),
    define('ring-by-one', (name) => startRing(name, options, 1), extra),
    define('small-cache', (name) => startNode(name, options, '--cache-bytes', '4mb'), extra),
    define('redis', (name) => startRedis(name), redis),
    define('redis-aof', (name) => startRedis(name, ...aofDirectives), redis),
    define('redis-replicas', startReplicatedRedis, { ...redis, ...extra }),
    define('kvrocks', (name) => startKvrocks(name, kvrocksProgram), { ...kvrocks, ...extra }),
  ];
}

/** Strips the build label from a target's name. */
export function targetKind(name: string): string {
  return name.replace(/@.*/, '');
}

/** Names the Redis target that keeps as many durable copies as the given target. */
export function equivalentRedis(name: string): string {
  return /^(ring|redis-replicas)/.test(name) ? 'redis-replicas' : 'redis-aof';
}

function checkProgram(program: string, advice: string): Pick<TargetFactory, 'unavailable'> {
  const { status } = spawnSync(program, ['--version'], { stdio: 'ignore' });
  return status === 0 ? {} : { unavailable: `cannot run ${program}; ${advice}` };
}

async function startNode(
  name: string,
  { probe, program }: Launch,
  ...directives: readonly string[]
): Promise<Target> {
  const spawn = (args: readonly string[]) =>
    spawnRedynamo([...args, ...directives], probe?.prefix, program);
  return { ...(await startProcess(name, spawn)), probe };
}

function startKvrocks(name: string, program: string): Promise<Target> {
  return startProcess(name, (args) => new Child(program, [...args, '--log-dir', 'stdout']));
}

async function startProcess(
  name: string,
  spawn: (args: readonly string[]) => Child,
): Promise<Target> {
  const port = await reservePorts(1);
  const child = spawn(['--bind', localHost, '--port', `${port}`, '--dir', createTempDirectory()]);
  await child.waitForOutput(/ready to accept connections/i);
  return targetOf(name, port, [child]);
}

async function startRedis(name: string, ...directives: readonly string[]): Promise<Target> {
  const { port, child } = await RealRedis.start(...directives);
  return targetOf(name, port, [child]);
}

/** Starts a primary and two replicas. With `WAIT 1`, this corresponds to N=3 and W=2. */
async function startReplicatedRedis(name: string): Promise<Target> {
  const primary = await RealRedis.start(...aofDirectives, '--repl-diskless-sync-delay', '0');
  const startReplica = () =>
    RealRedis.start(...aofDirectives, '--replicaof', localHost, String(primary.port));
  const servers = [primary, await startReplica(), await startReplica()];
  const client = await RawClient.connect(primary.port);
  await until('both Redis replicas acknowledge writes', async () => {
    await client.command('SET', 'ready', '1');
    return Number(await client.command('WAIT', '2', '100')) === 2;
  });
  await client.close();
  const children = servers.map(({ child }) => child);
  return { ...targetOf(name, primary.port, children), waitsForReplica: true };
}

function targetOf(name: string, port: number, children: readonly Child[]): Target {
  return {
    name,
    endpoints: [{ host: localHost, port }],
    pids: children.map((child) => child.process.pid ?? 0),
    remove: async () => {
      await Promise.all(children.map((child) => child.kill('SIGKILL')));
    },
  };
}

/** Starts a ring. Clients are spread over its first `entries` nodes. */
async function startRing(
  name: string,
  { nodes, probe, program }: Launch,
  entries = nodes,
): Promise<Target> {
  const ring = await RingProcess.start({
    nodes,
    directives: ringDirectives,
    prefix: () => probe?.prefix ?? [],
    program: () => program,
  });
  const endpoints = ring.nodes.slice(0, entries).map(({ host, port }) => ({ host, port }));
  const pids = ring.nodes.map(({ pid }) => pid);
  return { name, endpoints, pids, probe, remove: () => ring.remove() };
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
