/**
 * Measures DYN.LOAD of a dump of mixed keys into three local nodes.
 *
 *   npm run bench:import -- [--keys n] [BUILD ...]
 *
 * A build is `current` (the default) or the commit of a release, such as 52c81810.
 */

import { copyFileSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Redis } from 'ioredis';
import { fillSource } from '../spec/support/import-source.ts';
import { buildRelease } from '../spec/support/released-build.ts';
import { type RingNode, RingProcess } from '../spec/support/ring-process.ts';
import { parseOptions } from '../spec/support/script-options.ts';
import { createTempDirectory, RealRedis } from '../spec/support/server-process.ts';

const { values, positionals } = parseOptions(
  import.meta.url,
  { keys: { type: 'string', default: '200000' } },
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

const dir = createTempDirectory();
const server = await RealRedis.start('--dir', dir);
const source = new Redis(server.port, '127.0.0.1');
await fillSource(source, Number(values.keys));
await source.save();
source.disconnect();
await server.remove();

console.log(
  '| Build | Keys | Seconds | CPU seconds | Peak RSS of each node (MB) |\n| --- | --- | --- | --- | --- |',
);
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
    loaded,
    ...seconds.map((value) => value.toFixed(1)),
    ring.nodes.map(peakMegabytes).join(', '),
  ];
  console.log(`| ${cells.join(' | ')} |`);
  await ring.killAll('SIGTERM');
  await ring.remove();
}
