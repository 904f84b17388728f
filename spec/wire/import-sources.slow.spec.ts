/** Imports from a real Redis Cluster and from Valkey, and imports selected keys. */

import { join } from 'node:path';
import { expect } from 'chai';
import { type Cluster, Redis } from 'ioredis';
import { replicationInfo, waitForImport } from '../support/import-source.ts';
import { RedisCluster } from '../support/redis-cluster.ts';
import { until, useRing } from '../support/ring-process.ts';
import { redynamo } from '../support/run-tool.ts';
import {
  createTempDirectory,
  describeIfInstalled,
  RealRedis,
  type Reference,
} from '../support/server-process.ts';

const maxRounds = 50_000;
const library = (name: string, api = 'redis') =>
  `#!lua name=${name}\n${api}.register_function{function_name='${name}', flags={'no-writes'},
   callback=function() return ${api}.call('ECHO', '${name}') end}`;

describeIfInstalled('valkey-9', 'importing into three nodes', () => {
  const ring = useRing({ nodes: 3 });
  const cleanups: (() => unknown)[] = [];
  const node = () => ring().node(0).client;
  const tool = (...args: (string | number)[]) =>
    redynamo([...args, '-y', '-p', ring().node(0).port]);
  const importInfo = async (field: string) => (await replicationInfo(node()))[field];

  afterEach(async () => {
    await node().call('DYN.REPLICAOF', 'NO', 'ONE', 'FORCE');
    for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
    await node().flushall();
    await node().function('FLUSH');
  });

  async function succeed(...args: string[]): Promise<string> {
    const { code, stdout, stderr } = await tool(...args);
    expect(code, stdout + stderr).to.equal(0);
    return stdout;
  }

  async function expectFailure(text: string): Promise<void> {
    await until('the import fails', async () => (await importInfo('import_status')) === 'failed');
    expect(await importInfo('import_last_error')).to.include(text);
  }

  /** Writes until the returned function is called. Each increment shows a lost or repeated command. */
  function startLoad(client: Redis | Cluster, extra = async (_: number): Promise<unknown> => 0) {
    let isStopped = false;
    const writing = (async () => {
      for (let round = 0; !isStopped && round < maxRounds; round += 1) {
        const id = round % 200;
        await Promise.all([
          client.incr(`count:${id}`),
          client.rpush(`{q${id % 9}}:waiting`, round),
          client.lmove(`{q${id % 7}}:waiting`, `{q${id % 7}}:done`, 'LEFT', 'RIGHT'),
          client.set(`session:${id}`, round, 'EX', 3600),
          client.del(`session:${(id + 100) % 200}`),
          extra(round),
        ]);
        await new Promise((resolve) => setTimeout(resolve, 2));
      }
    })();
    const stop = (): Promise<void> => {
      isStopped = true;
      return writing;
    };
    cleanups.push(stop);
    return stop;
  }

  async function startServer(reference: Reference, ...args: string[]) {
    const server = await RealRedis.startReference(
      reference,
      '--repl-diskless-sync-delay',
      '0',
      ...args,
    );
    const source = new Redis(server.port, '127.0.0.1');
    cleanups.push(
      () => server.remove(),
      () => source.disconnect(),
    );
    return { source, url: `redis://127.0.0.1:${server.port}` };
  }

  describe('from a Redis Cluster', () => {
    async function startCluster(options = {}): Promise<RedisCluster> {
      const cluster = await RedisCluster.start(options);
      cleanups.push(() => cluster.remove());
      await Promise.all(
        Array.from({ length: 600 }, (_, n) => cluster.client.hset(`h:${n}`, 'n', n)),
      );
      for (const master of cluster.nodes.slice(0, 3)) await master.function('LOAD', library('a'));
      return cluster;
    }

    it('follows all shards under load and through a failover', async () => {
      const cluster = await startCluster({ hasReplica: true });
      const stop = startLoad(cluster.client);
      await succeed('import', '--follow', cluster.url(1));
      for (const master of cluster.nodes.slice(0, 3)) {
        await master.function('LOAD', library('b'));
        await master.function('DELETE', 'a');
      }
      await cluster.node(3).call('CLUSTER', 'FAILOVER');
      await until(
        'the stream resumes',
        async () => (await importInfo('import_partial_syncs')) !== '0',
      );
      await stop();
      await until('the ring may take over', () =>
        node()
          .replicaof('NO', 'ONE')
          .then(Boolean, () => false),
      );
      expect(await importInfo('import_status')).to.equal('ended');
      const keys = await Promise.all([1, 2, 3].map((at) => cluster.node(at).dbsize()));
      const total = keys.reduce((sum, count) => sum + count);
      expect(await succeed('verify', cluster.url(0))).to.include(`compared ${total} keys`);
      expect(`${await node().function('LIST')}`).to.match(/^library_name,b,(?!.*library_name)/);
    });

    it('starts over if one shard is flushed, or if the importing node restarts', async () => {
      const cluster = await startCluster();
      await succeed('import', '--follow', cluster.url(0));
      await cluster.node(1).flushall();
      const stop = startLoad(cluster.client);
      const isStreaming = (fullSyncs: number) => async () =>
        Number(await importInfo('import_full_syncs')) >= fullSyncs &&
        (await importInfo('import_status')) === 'streaming';
      await until('all shards were loaded again', isStreaming(7));
      await stop();
      await succeed('verify', cluster.url(0));
      await ring().node(0).kill('SIGTERM');
      await ring().restart(0);
      await until('all shards were loaded again', isStreaming(3));
      await succeed('verify', cluster.url(0));
    });

    it('copies all shards once, and tells when the ring has only one of them', async () => {
      const cluster = await startCluster();
      expect(await succeed('import', cluster.url(2), '--one-shard')).not.to.include('600');
      const { code, stdout } = await tool('verify', cluster.url(2), '--settle', 0);
      expect([code, stdout.includes('missing from the ring')]).to.deep.equal([1, true]);
      expect(await succeed('import', cluster.url(2), '--flush')).to.equal('Loaded 600 keys.\n');
      expect(await succeed('verify', cluster.url(1))).to.include('compared 600 keys');
    });

    it('refuses a source that is resharding, or whose user cannot list the nodes', async () => {
      const cluster = await startCluster();
      await cluster.node(0).acl('SETUSER', 'copy', 'on', '>pw', '+psync', '+replconf');
      const denied = await tool('import', '--follow', cluster.url(0, 'copy:pw@'));
      expect(denied.stderr).to.include('needs +cluster|nodes');
      await succeed('import', '--follow', cluster.url(0));
      await cluster.node(1).call('CLUSTER', 'SETSLOT', 6000, 'MIGRATING', await cluster.idOf(2));
      expect(await node().replicaof('NO', 'ONE').catch(String)).to.include('resharding');
      await expectFailure('resharding');
      await node().call('DYN.REPLICAOF', 'NO', 'ONE', 'FORCE');
      for (const words of [['import', '--flush'], ['import', '--flush', '--follow'], ['verify']]) {
        const { code, stderr } = await tool(...words, cluster.url(0));
        expect([code, stderr.includes('resharding')], stderr).to.deep.equal([1, true]);
      }
    });
  });

  describe('from Valkey 9', () => {
    for (const follows of [true, false]) {
      it(`copies expiring fields and functions ${follows ? 'under load' : 'once'}`, async () => {
        const dir = createTempDirectory();
        const { source, url } = await startServer('valkey-9', '--appendonly', 'yes', '--dir', dir);
        const setField = (round: number) =>
          source.call(
            'HSETEX',
            `h:${round % 50}`,
            'PX',
            1e6 + round,
            'FIELDS',
            1,
            round % 7,
            round,
          );
        await source.hset('h:0', 'lasting', 1);
        await setField(0);
        await source.function('LOAD', library('old', 'server'));
        if (follows) {
          const stop = startLoad(source, async (round) => {
            await setField(round);
            await source.call(
              'HPEXPIRE',
              `h:${(round + 9) % 50}`,
              1 + (round % 3) * 1e6,
              'FIELDS',
              1,
              3,
            );
          });
          await succeed('import', '--follow', url);
          await source.function('LOAD', library('new', 'server'));
          expect(await source.call('WAITAOF', 0, 1, 0)).to.deep.equal([1, 1]);
          await stop();
          await succeed('verify', url);
          await node().replicaof('NO', 'ONE');
          expect(await node().fcall('new', 0)).to.equal('new');
        } else await succeed('import', url);
        await succeed('verify', url);
        expect(await node().fcall('old', 0)).to.equal('old');
        await node().call('HPEXPIRE', 'h:0', 1e7, 'FIELDS', 1, 'lasting');
        expect((await tool('verify', url, '--settle', 0)).stdout).to.include('"h:0": the hash has');
      });
    }
  });

  describe('with a selection', () => {
    const selection = [
      '--match',
      'app:*',
      '--match',
      'é*',
      '--exclude',
      '*:tmp',
      '--db',
      '0:5,1:0',
    ];
    const script = `
      SET app:a 1; SET app:a:tmp 1; SET other 1; SET é 1; SADD app:s x; SELECT 2; SET app:b 2
      SELECT 1; SET app:c 3; SET app:moved 4; SET app:gone 5; SET app:hidden 6`;
    const run = async (source: Redis, text: string): Promise<void> => {
      for (const line of text.trim().split(/\s*[;\n]\s*/)) {
        const [name = '', ...args] = line.split(' ');
        await source.call(name, args);
      }
    };
    async function keysIn(db: number): Promise<string> {
      const client = ring().node(1).connect();
      await client.select(db);
      return (await client.keys('*').finally(() => client.disconnect())).sort().join(' ');
    }

    for (const from of ['a server', 'an AOF']) {
      it(`copies only the selected keys of ${from}, into their new databases`, async () => {
        const dir = createTempDirectory();
        const durable = ['--appendonly', 'yes', '--appendfsync', 'always', '--dir', dir];
        const { source, url } = await startServer('redis-server', ...durable);
        await run(source, script);
        await node().set('unrelated', 1);
        await succeed(
          'import',
          from === 'a server' ? url : join(dir, 'appendonlydir'),
          ...selection,
        );
        expect([await keysIn(5), await keysIn(2)]).to.deep.equal(['app:a app:s é', '']);
        expect(await keysIn(0)).to.equal('app:c app:gone app:hidden app:moved unrelated');
        expect(await succeed('verify', url, ...selection)).to.include('compared 7 keys');
        await node().set('app:extra', 1);
        const { stdout } = await tool('verify', url, '--settle', 0, ...selection);
        expect(stdout).to.include('"app:extra": only in the ring');
      });
    }

    it('translates the stream, and stops at a command that needs an unselected key', async () => {
      const { source, url } = await startServer('redis-server');
      await run(source, script);
      await succeed('import', '--follow', url, ...selection);
      await run(
        source,
        `MOVE app:moved 0; MOVE app:gone 2; RENAME app:hidden app:hidden:tmp; COPY app:c app:d DB 0
         SELECT 2; FLUSHDB; SELECT 0; MSET app:m 1 other 2; DEL app:a other; SUNIONSTORE other app:s`,
      );
      await waitForImport(source, node());
      expect([await keysIn(5), await keysIn(0)]).to.deep.equal([
        'app:d app:m app:moved app:s é',
        'app:c',
      ]);
      await succeed('verify', url, ...selection);
      await run(source, 'RENAME other app:new');
      await expectFailure('RENAME "other" on both selected and other keys');
    });

    it('refuses to merge databases', async () => {
      const { code, stderr } = await tool('import', 'redis://127.0.0.1:1', '-n', '0:1', '-n', 1);
      expect([code, stderr.includes('a target once')]).to.deep.equal([2, true]);
    });
  });
});
