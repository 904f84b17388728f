/** Moves a large, busy Redis into a ring. The source is the `redis-server` on the PATH. */

import { setTimeout as sleep } from 'node:timers/promises';
import { Redis } from 'ioredis';
import {
  fillSource,
  replicationInfo,
  startBreakableLink,
  waitForImport,
  writeRandomly,
} from '../support/import-source.ts';
import { until } from '../support/ring-process.ts';
import { RealRedis, runRedynamo } from '../support/server-process.ts';
import type { Trial } from './trial.ts';

const timeoutMs = 30 * 60_000;
const writePeriodMs = 100;

function migrationTrial(name: string, keys: number): Trial {
  return {
    name,
    summary: `REPLICAOF moves ${keys} keys under load, with a crash, a broken link and a restart`,
    async run(report, harness, { rate = 1000 }) {
      const ring = await harness.start({ nodes: 3 });
      const node = ring.node(0);
      const server = await RealRedis.start('--repl-backlog-size', '64mb');
      const source = new Redis(server.port, '127.0.0.1');
      const link = await startBreakableLink(server.port);
      await fillSource(source, keys);
      const startMs = performance.now();
      const step = (text: string): void =>
        report.log(`${Math.round((performance.now() - startMs) / 1000)} s: ${text}`);
      let endAtMs = startMs + timeoutMs;
      const writing = (async () => {
        for (let round = 0; performance.now() < endAtMs; round += 1)
          await Promise.all([
            writeRandomly(source, round, (rate * writePeriodMs) / 1000, keys),
            sleep(writePeriodMs),
          ]);
      })();
      const isLoading = async (): Promise<boolean> =>
        Number((await replicationInfo(node.client))['import_processed_keys']) > keys / 20;

      await node.client.replicaof('127.0.0.1', link.port);
      await until('the snapshot is loading', isLoading, timeoutMs);
      step('killing the importing node');
      await node.kill('SIGKILL');
      await ring.restart(0);
      await until('the snapshot is loading again', isLoading, timeoutMs);
      step('breaking the link');
      link.setBroken(true);
      await sleep(3000);
      link.setBroken(false);
      await waitForImport(source, node.client, timeoutMs);
      step(
        `restarting the importing node, ${/used_memory_rss_human:\S+/.exec(await node.client.info('memory'))}`,
      );
      await node.kill('SIGTERM');
      await ring.restart(0);
      await waitForImport(source, node.client, timeoutMs);
      endAtMs = 0;
      await writing;
      await waitForImport(source, node.client, timeoutMs);
      await ring.node(1).client.replicaof('NO', 'ONE');
      step(`cut over, ${(await source.info('stats')).match(/sync_(full|partial_ok):\d+/g)}`);
      const verified = await runRedynamo(
        'verify',
        // Redis 8 and Valkey do not replicate a consumer that an empty XAUTOCLAIM creates.
        '--ignore=consumers',
        `redis://127.0.0.1:${server.port}`,
        '-p',
        `${node.port}`,
      );
      report.check(
        verified.code === 0,
        'keys, values and expiry times are equal',
        verified.stdout || verified.stderr,
      );
      source.disconnect();
      await Promise.all([link.close(), server.remove()]);
    },
  };
}

export const migrationTrials: readonly Trial[] = [
  migrationTrial('migration', 1_000_000),
  migrationTrial('migration-small', 20_000),
];
