/**
 * Measures DYN.LOAD of a dump of mixed keys into three local nodes, and how fast a live import then
 * applies a backlog of commands.
 *
 *   npm run bench:import -- [--keys n] [--commands n] [--report] [BUILD ...]
 *
 * A build is `current` (the default) or the commit of a release, such as 52c81810.
 */

import { copyFileSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Redis } from 'ioredis';
import { fillSource, waitForImport } from '../spec/support/import-source.ts';
import { buildRelease } from '../spec/support/released-build.ts';
import { type RingNode, RingProcess } from '../spec/support/ring-process.ts';
import { parseOptions } from '../spec/support/script-options.ts';
import { createTempDirectory, RealRedis } from '../spec/support/server-process.ts';
import { ResultTable, reportOption } from './results.ts';

const { values, positionals } = parseOptions(
  import.meta.url,
  {
    keys: { type: 'string', default: '200000' },
    commands: { type: 'string', default: '100000' },
    ...reportOption,
  },
  true,
);

async function cpuSeconds(nodes: readonly RingNode[]): Promise<number> {
  const infos = await Promise.all(nodes.map(({ client }) => client.info('cpu')));
  const times = infos.join().match(/(?<=used_cpu_(sys|user):)[\d.]+/g) ?? [];
  return times.map(Number).reduce((sum, seconds) => sum + seconds, 0);
}

function peakMegabytes({ pid }: RingNode): number {
  return Math.round(
    Number(/VmHWM:\s*(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]) / 1024,
  );
}

const backlogTimeoutMs = 600_000;

/** Writes to strings, hashes, sorted sets and queues, as a cache or a job system does. */
function commandAt(at: number): readonly [string, ...(string | number)[]] {
  const key = (at * 7919) % 20_011;
  const kind = at % 10;
  if (kind < 4) return ['SET', `s${key}`, 'v'.repeat(50)];
  if (kind < 6) return ['HSET', `h${key}`, `f${at % 7}`, at];
  if (kind === 6) return ['INCR', `n${key}`];
  if (kind === 7) return ['RPUSH', `l${key % 100}`, at];
  if (kind === 8) return ['ZADD', `z${key % 1000}`, at, `m${at % 47}`];
  return ['EXPIRE', `s${key}`, 9999];
}

/** Returns the commands per second of the second backlog. The first one warms the nodes up. */
async function measureLiveImport(node: Redis): Promise<number> {
  const count = Number(values.commands);
  const primary = await RealRedis.start('--client-output-buffer-limit', 'replica 0 0 0');
  const writer = new Redis(primary.port, '127.0.0.1');
  await node.replicaof('127.0.0.1', primary.port);
  await waitForImport(writer, node, backlogTimeoutMs);
  let startMs = 0;
  for (const first of [0, count]) {
    startMs = performance.now();
    const pipeline = writer.pipeline();
    for (let at = first; at < first + count; at += 1) pipeline.call(...commandAt(at));
    await pipeline.exec();
    await waitForImport(writer, node, backlogTimeoutMs);
  }
  const rate = (1000 * count) / (performance.now() - startMs);
  writer.disconnect();
  await primary.remove();
  return rate;
}

const dir = createTempDirectory();
const server = await RealRedis.start('--dir', dir);
const source = new Redis(server.port, '127.0.0.1');
await fillSource(source, Number(values.keys));
await source.save();
source.disconnect();
await server.remove();

const table = new ResultTable('import', [
  'Build',
  'Keys',
  'Seconds',
  'CPU seconds',
  'Peak RSS of each node (MB)',
  'Live commands/s',
]);
for (const build of positionals.length > 0 ? positionals : ['current']) {
  const program = build === 'current' ? undefined : buildRelease(build);
  if (build !== 'current' && program === undefined) throw new Error(`unknown commit ${build}`);
  const ring = await RingProcess.start({ nodes: 3, program: () => program });
  copyFileSync(join(dir, 'dump.rdb'), join(ring.node(0).dir, 'dump.rdb'));
  const [cpuBefore, startMs] = [await cpuSeconds(ring.nodes), performance.now()];
  const loaded = await ring.node(0).client.call('DYN.LOAD');
  const seconds = [
    (performance.now() - startMs) / 1000,
    (await cpuSeconds(ring.nodes)) - cpuBefore,
  ];
  const cells = [
    build,
    String(loaded),
    ...seconds.map((value) => value.toFixed(1)),
    ring.nodes.map(peakMegabytes).join(', '),
  ];
  await ring.killAll('SIGTERM');
  await ring.remove();
  const importer = await RingProcess.start({ nodes: 3, program: () => program });
  // Earlier releases have no live import.
  const hasImport = (await importer.node(0).client.info('replication')).includes('import_status');
  const rate = hasImport ? (await measureLiveImport(importer.node(0).client)).toFixed(0) : '';
  table.add(...cells, rate);
  await importer.killAll('SIGTERM');
  await importer.remove();
}
table.finish(values);
