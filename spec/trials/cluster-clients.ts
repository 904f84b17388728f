/**
 * Tests stock cluster clients with default settings while the coordinator of their keys is killed.
 * Clients send commands to a slot's master, which is its preferred coordinator, but any node can
 * serve the slot. ioredis falls back to another node, so it should see no errors. node-redis and
 * redis-py resume writing once the slot map has reassigned the dead node's slots.
 */
import { Cluster } from 'ioredis';
import { createCluster } from 'redis';
import { type RingNode, type RingProcess, until } from '../support/ring-process.ts';
import { Child, isInstalled } from '../support/server-process.ts';
import { maxLatencyMs, SteadyLoad, summarizeErrors } from '../support/steady-load.ts';
import { findLostWrites } from './data-checks.ts';
import { sleep } from './sleep.ts';
import { pickRandom, type Trial, type TrialReport } from './trial.ts';
import type { TrialHarness } from './trial-harness.ts';

const nodesCount = 5;
const loops = 20;
const kills = 10;
const settleMs = 1000;
const downMs = 5000;
const rounds = 3;
const keysOfVictim = 50;
const failoverMs = 6000;
/**
 * node-redis refreshes the slot map on the first reconnection attempt that is at least 5 s after
 * the initial one. With its backoff, that is 5.1 to 6.5 s after the kill. If the map were still
 * stale then, recovery would take 10 s.
 */
const nodeRedisFailoverMs = 7000;
const attemptEveryMs = 100;
const timeoutMs = 30_000;
const directives = ['--cluster-enabled', 'yes', '--quorum', '3', '2', '2'];

export const clusterClientsTrial: Trial = {
  name: 'cluster-clients',
  summary: 'ioredis, node-redis and redis-py cluster clients while their coordinator is killed',

  async run(report: TrialReport, lab: TrialHarness) {
    const ring = await lab.start({ nodes: nodesCount, directives });
    await ioredis(report, ring);
    await measureFailover(report, ring, {
      name: 'node-redis',
      write: nodeRedis,
      limitMs: nodeRedisFailoverMs,
    });
    if (isInstalled('python3-redis')) {
      await measureFailover(report, ring, {
        name: 'redis-py',
        write: redisPy,
        limitMs: failoverMs,
      });
    } else report.log('skipping redis-py: python3-redis is not installed');
  },
};

async function ioredis(report: TrialReport, ring: RingProcess): Promise<void> {
  const { host, port } = ring.node(0);
  const connect = (): Cluster => new Cluster([{ host, port }]);
  const load = new SteadyLoad([{ connect: shareClient(connect()) }], {
    connections: loops,
    everyMs: 0,
    commands: ['SET', 'GET'],
  });
  load.start();
  for (let kill = 1; kill <= kills; kill += 1) {
    await sleep(settleMs);
    const [name] = await ring.node(0).ownersOf(pickRandom(load.acknowledged));
    const fromMs = load.nowMs;
    const timings = await killAndRestart(ring, nodeOf(ring, name));
    const meanwhile = load.samples.filter(({ atMs, ms }) => atMs + ms >= fromMs);
    report.log(
      `ioredis, kill ${kill} of ${name}: ${timings}; ${meanwhile.length} operations, ` +
        `slowest ${maxLatencyMs(meanwhile).toFixed(0)} ms, errors: ${summarizeErrors(meanwhile).join() || 0}`,
    );
  }
  await sleep(settleMs);
  await load.stop();
  const { samples, wrongReplies, acknowledged } = load;
  report.checkNone(
    `ioredis: no error in ${samples.length} operations, ${kills} kills`,
    summarizeErrors(samples),
  );
  report.log(`slowest ${maxLatencyMs(samples).toFixed(0)} ms`);
  report.checkNone('ioredis: all replies are correct', wrongReplies);
  const lost = await findLostWrites(ring, acknowledged);
  report.checkNone(`ioredis: none of ${acknowledged.length} acknowledged writes is lost`, lost);
}

/**
 * Kills the node, waits up to `downMs` for its slots to be reassigned, restarts it and waits for
 * the ring to recover. Returns a summary of the timings.
 */
async function killAndRestart(ring: RingProcess, victim: RingNode): Promise<string> {
  const index = ring.nodes.indexOf(victim);
  const startMs = performance.now();
  await victim.kill('SIGKILL');
  const other = ring.node((index + 1) % nodesCount);
  const hasMoved = async () => !(await mastersOf(other)).has(victim.port);
  const moved = await until('the slots of the dead node are reassigned', hasMoved, downMs).then(
    () => `its slots moved after ${(performance.now() - startMs).toFixed(0)} ms`,
    () => `its slots had not moved after ${downMs} ms`,
  );
  const restartMs = performance.now();
  await ring.restart(index);
  await waitForRecovery(ring);
  return `${moved}, back ${(performance.now() - restartMs).toFixed(0)} ms after its restart`;
}

async function waitForRecovery(ring: RingProcess): Promise<void> {
  for (const node of ring.nodes) {
    const isUp = async () => (await node.info('members_up')) === String(nodesCount);
    await until(`${node.name} sees all members up`, isUp);
  }
  await ring.waitUntilStable();
  await ring.waitForHintDelivery();
}

interface Client {
  readonly name: string;
  readonly limitMs: number;
  /**
   * Kills the coordinator of `keys` and returns the milliseconds until all of them were written
   * again.
   */
  write(victim: RingNode, seed: RingNode, keys: readonly string[]): Promise<number>;
}

/**
 * Measures how soon a client resumes writing after a kill. The first node in the slot map is never
 * killed: without it, redis-py 4.3 (Debian 12) cannot refresh the map of any Redis Cluster (`cannot
 * pickle '_thread.lock'`). Version 8.1 is not affected.
 */
async function measureFailover(
  report: TrialReport,
  ring: RingProcess,
  { name, limitMs, write }: Client,
): Promise<void> {
  const found: number[] = [];
  const seed = ring.node(0);
  const firstInMap = (await seed.client.cluster('SLOTS'))[0]?.[2]?.[1];
  const victims = ring.nodes.filter((node) => node !== seed && node.port !== firstInMap);
  for (let round = 0; round < rounds; round += 1) {
    const victim = victims[round % victims.length] ?? seed;
    const keys = await keysOf(ring, victim, `${name}:${round}`);
    found.push(await write(victim, seed, keys));
    await victim.kill('SIGKILL');
    await ring.restart(ring.nodes.indexOf(victim));
    await waitForRecovery(ring);
  }
  const shown = found.map((ms) => ms.toFixed(0)).join(', ');
  report.check(
    found.every((ms) => ms <= limitMs),
    `${name}: writes to the dead node's keys succeed again within ${limitMs} ms`,
    `after ${shown} ms`,
  );
}

/** Retries a write to each key at a fixed interval until one succeeds. */
async function nodeRedis(
  victim: RingNode,
  { host, port }: RingNode,
  keys: readonly string[],
): Promise<number> {
  const cluster = createCluster({ rootNodes: [{ url: `redis://${host}:${port}` }] });
  cluster.on('error', () => {});
  await cluster.connect();
  await Promise.all(keys.map((key) => cluster.set(key, 'before')));
  const startMs = performance.now();
  await victim.kill('SIGKILL');
  const written = new Set<string>();
  while (written.size < keys.length && performance.now() - startMs < timeoutMs) {
    for (const key of keys) {
      if (written.has(key)) continue;
      cluster.set(key, 'after').then(
        () => written.add(key),
        () => {},
      );
    }
    await sleep(attemptEveryMs);
  }
  const ms = performance.now() - startMs;
  cluster.destroy();
  return ms;
}

async function redisPy(
  victim: RingNode,
  { host, port }: RingNode,
  keys: readonly string[],
): Promise<number> {
  const script = `
import os, signal, time
from redis.cluster import RedisCluster
keys = '${keys.join(' ')}'.split()
r = RedisCluster(host='${host}', port=${port})
for key in keys: r.set(key, 'before')
os.kill(${victim.pid}, signal.SIGKILL)
began = time.monotonic()
while keys and time.monotonic() - began < ${timeoutMs / 1000}:
    try:
        r.set(keys[-1], 'after')
        keys.pop()
    except Exception:
        time.sleep(${attemptEveryMs / 1000})
print(int((time.monotonic() - began) * 1000))
`;
  const { stdout, stderr } = await new Child('/usr/bin/python3', ['-W', 'ignore', '-'], script)
    .exited;
  if (!/^\d+\n$/.test(stdout)) throw new Error(`redis-py: ${stdout}${stderr}`);
  return Number(stdout);
}

async function keysOf(ring: RingProcess, victim: RingNode, prefix: string): Promise<string[]> {
  const keys: string[] = [];
  for (let count = 0; keys.length < keysOfVictim; count += 1) {
    const key = `${prefix}:${count}`;
    if ((await ring.node(0).ownersOf(key))[0] === victim.name) keys.push(key);
  }
  return keys;
}

function nodeOf(ring: RingProcess, name: string | undefined): RingNode {
  const found = ring.nodes.find((node) => node.name === name);
  if (found === undefined) throw new Error(`unknown node ${name}`);
  return found;
}

/** Returns the ports of the masters in the node's slot map. */
async function mastersOf({ client }: RingNode): Promise<Set<unknown>> {
  const rows = await client.cluster('SLOTS');
  return new Set(rows.map(([, , master]) => master?.[1]));
}

/** Returns a factory that shares one client among all workload loops. */
function shareClient<T>(client: T): () => T {
  return () => client;
}
