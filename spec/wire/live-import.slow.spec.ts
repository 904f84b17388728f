import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { Redis } from 'ioredis';
import { createAuthority, issueCertificate } from '../support/certificate-authority.ts';
import {
  fillSource,
  replicationInfo,
  startBreakableLink,
  waitForImport,
  writeRandomly,
} from '../support/import-source.ts';
import { reservePorts } from '../support/ports.ts';
import { until, useRing } from '../support/ring-process.ts';
import { redynamo } from '../support/run-tool.ts';
import { createTempDirectory, describeIfInstalled, RealRedis } from '../support/server-process.ts';

const keys = 300;
const errorOf = (reply: Promise<unknown>) => reply.then(String, ({ message }) => message);

function useImport(nodes: number) {
  const ring = useRing({ nodes });
  let cleanups: (() => unknown)[] = [];
  const node = (index = 0) => ring().node(index % nodes).client;
  const tool = (...args: string[]) => redynamo([...args, '-p', ring().node(0).port]);
  afterEach(async () => {
    for (const cleanup of cleanups.reverse()) await cleanup();
    cleanups = [];
    await node().call('DYN.REPLICAOF', 'NO', 'ONE', 'FORCE');
    await node().flushall();
    await node().function('FLUSH');
  });
  const startSource = async (...args: string[]) => {
    const server = await RealRedis.start('--repl-diskless-sync-delay', '0', ...args);
    const source = new Redis(server.port, '127.0.0.1');
    const link = await startBreakableLink(server.port);
    cleanups.push(
      () => server.remove(),
      () => source.disconnect(),
      link.close,
    );
    const url = `redis://127.0.0.1:${server.port}`;
    const verify = async () => {
      const { code, stdout, stderr } = await tool('verify', url);
      expect(code, stdout + stderr).to.equal(0);
    };
    const caughtUp = () => waitForImport(source, node());
    const follow = () => node().replicaof('127.0.0.1', link.port).then(caughtUp);
    return { source, link, url, port: server.port, verify, caughtUp, follow };
  };
  const untilFailed = async () => {
    await until(
      'the import fails',
      async () => (await replicationInfo(node()))['import_status'] === 'failed',
    );
    return (await replicationInfo(node()))['import_last_error'];
  };
  return { ring, node, tool, startSource, untilFailed };
}

for (const nodes of [1, 6]) {
  describeIfInstalled('redis-server', `REPLICAOF on ${nodes} nodes`, () => {
    const { ring, node, startSource } = useImport(nodes);

    it('applies each write once through a broken link, a restart and a crash', async () => {
      const { source, link, verify, caughtUp, follow } = await startSource();
      await fillSource(source, keys);
      await source.rpush('large', ...Array.from({ length: 20_000 }, (_, at) => `item ${at}`));
      await follow();
      await writeRandomly(source, 1, 1000, keys);
      link.setBroken(true);
      await writeRandomly(source, 2, 1000, keys);
      link.setBroken(false);
      await source.select(3);
      await source.incr('before');
      await caughtUp();
      await ring().node(0).kill('SIGTERM');
      await source.incr('after');
      await ring().restart(0);
      await caughtUp();
      await verify();
      expect(await source.info('stats')).to.match(/sync_partial_ok:[1-9]/);

      await ring().node(0).kill('SIGKILL');
      await source.del('before');
      await ring().restart(0);
      await caughtUp();
      await ring().waitUntilAllUp();
      expect(await node(1).replicaof('NO', 'ONE')).to.equal('OK');
      await verify();
      expect(await replicationInfo(node(2))).to.include({ role: 'master', import_status: 'ended' });
      expect(readdirSync(ring().node(0).dir).join()).to.not.include('redynamo-import');
    });

    it('keeps a key whose expiry the source removed while the link was down', async () => {
      const { source, link, verify, caughtUp, follow } = await startSource();
      await follow();
      // Redis freezes the time during a script, so the keys outlive their expiry on the source.
      const script = `redis.call('SET', 's', 1, 'PX', 1000) redis.call('HSET', 'h', 'a', 1)
        redis.call('PEXPIRE', 'h', 1000) redis.call('INCR', 's') redis.call('HSET', 'h', 'b', 2)
        redis.call('PERSIST', 's') redis.call('PERSIST', 'h') redis.call('SET', 'gone', 1, 'PX', 1000)`;
      link.setBroken(true);
      await source.eval(script, 0);
      await until('the time has passed', async () => (await source.exists('gone')) === 0);
      link.setBroken(false);
      await caughtUp();
      expect(await node(1).hgetall('h')).to.deep.equal({ a: '1', b: '2' });
      await verify();
    });

    it('is read-only at every node until the import ends', async () => {
      const { source, link, follow } = await startSource();
      const worker = node(1).duplicate();
      const popped = errorOf(worker.blpop('queue', 0)).finally(() => worker.disconnect());
      await until('it blocks', async () => /blocked_clients:1/.test(await node(1).info('clients')));
      await source.rpush('queue', 'job');
      await follow();
      expect(await popped).to.match(/^UNBLOCKED/);
      expect(await errorOf(node(2).set('k', 'v'))).to.match(/^READONLY/);
      expect(await errorOf(node(3).eval("redis.call('DEL', 'queue')", 0))).to.match(/READONLY/);
      expect(await node(4).replicaof('127.0.0.1', link.port)).to.match(/^OK Already/);
      expect((await node(4).role()).slice(0, 3)).to.deep.equal(['slave', '127.0.0.1', link.port]);
      await source.set('last', 'write');
      expect(await source.wait(1, 0)).to.equal(1);
      await node(5).replicaof('NO', 'ONE');
      expect(await node(2).getdel('last')).to.equal('write');
      expect(await node(3).lpop('queue')).to.equal('job');
    });
  });
}

describeIfInstalled('redis-server', 'importing from Redis', () => {
  const { ring, node, tool, startSource, untilFailed } = useImport(1);
  const library = "#!lua name=lib\nredis.register_function('f', function() return 7 end)";

  it('reports an interrupted import as degraded, and takes no backup meanwhile', async () => {
    const { link, follow, caughtUp } = await startSource();
    const file = join(ring().node(0).dir, 'during-import.rdb');
    await follow();
    expect((await tool('health')).stdout).to.match(/^healthy.*read-only while importing/);
    link.setBroken(true);
    await until(
      'the link is down',
      async () => (await replicationInfo(node()))['import_last_error'] !== '',
    );
    expect((await tool('health')).stdout).to.match(/^degraded.*the import is interrupted/);
    expect((await tool('backup', file)).stderr).to.include('an import is not in sync');
    link.setBroken(false);
    await caughtUp();
    expect((await tool('backup', file)).code).to.equal(0);
  });

  it('erases existing data only with FLUSH, and only for a usable snapshot', async () => {
    const { source, port, caughtUp } = await startSource(
      '--databases',
      '99',
      '--repl-diskless-sync',
      'no',
    );
    await node().set('mine', 'v');
    expect(await errorOf(node().replicaof('127.0.0.1', port))).to.match(/not empty.*FLUSH/);
    await source.multi().select(98).set('k', 'v').exec();
    await node().call('DYN.REPLICAOF', '127.0.0.1', port, 'flush');
    expect(await untilFailed()).to.include('database 98');
    expect(await node().append('mine', 'w')).to.equal(2);
    await source.move('k', 0);
    await node().call('DYN.REPLICAOF', '127.0.0.1', port, 'flush');
    await caughtUp();
    expect(await node().keys('*')).to.deep.equal(['k']);
  });

  it('changes nothing if the source is unreachable or refuses', async () => {
    const { source, port, url } = await startSource();
    await source.acl('SETUSER', 'reader', 'on', '>pw', '+replconf');
    await source.config('SET', 'requirepass', 'secret');
    const attempt = (...args: (string | number)[]) =>
      errorOf(node().call('DYN.REPLICAOF', '127.0.0.1', ...args, 'FLUSH'));
    await node().set('mine', 'v');
    expect(await attempt(await reservePorts(1))).to.match(/^ERR cannot replicate.*ECONNREFUSED/);
    expect(await attempt(port)).to.include('NOAUTH');
    expect(await attempt(port, 'AUTH', 'wrong')).to.include('WRONGPASS');
    expect(await attempt(port, 'AUTH2', 'reader', 'pw')).to.include('NOPERM');
    expect(await attempt(ring().node(0).port)).to.match(/^ERR cannot replicate/);
    expect(await attempt(70_000)).to.equal('ERR Invalid master port');
    const { code, stderr } = await tool('import', url, '--flush', '--yes');
    expect([code, stderr]).to.deep.equal([
      3,
      `redynamo: cannot copy from 127.0.0.1:${port}: NOAUTH Authentication required.\n`,
    ]);
    expect(await node().append('mine', 'w')).to.equal(2);
  });

  it('follows over mutual TLS as a user who may only replicate', async () => {
    const authority = createAuthority('source');
    const { cert, key } = issueCertificate(authority);
    const tlsPort = await reservePorts(1);
    const tls = [
      '--tls-cert-file',
      cert,
      '--tls-key-file',
      key,
      '--tls-ca-cert-file',
      authority.cert,
    ];
    const { source, verify } = await startSource('--tls-port', `${tlsPort}`, ...tls);
    await source.acl('SETUSER', 'copier', 'on', '>pä ss', '+psync', '+replconf');
    await fillSource(source, keys);
    const url = `rediss://copier:p%C3%A4%20ss@127.0.0.1:${tlsPort}`;
    expect((await tool('import', '--follow', url)).stderr).to.include('certificate');
    await node().call('CONFIG', 'SET', ...tls.map((word) => word.replace(/^--/, '')));
    expect((await tool('import', '--follow', url)).stdout).to.include('is following');
    await verify();
    expect(await node().replicaof('NO', 'ONE')).to.equal('OK');
  });

  it('shows the projected size, and ends only when the data fits', async () => {
    const { source, url } = await startSource();
    await fillSource(source, keys);
    await node().config('SET', 'maxmemory', '10kb');
    try {
      expect((await tool('import', '--follow', url)).stdout).to.match(/\d+% of its maxmemory/);
      expect(await errorOf(node().replicaof('NO', 'ONE'))).to.include('more than its maxmemory');
    } finally {
      await node().config('SET', 'maxmemory', 0);
    }
    await source.set('last', 'write');
    await node().replicaof('NO', 'ONE');
    expect(await node().getdel('last')).to.equal('write');
  });

  it('stops at an unsupported command, and can be started again', async () => {
    const { source, verify, follow } = await startSource();
    await follow();
    await source.pipeline().set('before', 1).swapdb(0, 1).set('after', 1).exec();
    expect(await untilFailed()).to.include('unsupported command: SWAPDB');
    expect(await node().keys('*')).to.deep.equal(['before']);
    await follow();
    await verify();
  });

  it('follows a replica, and continues from its primary without a new snapshot', async () => {
    const primary = await startSource();
    const replica = await startSource('--replicaof', '127.0.0.1', `${primary.port}`);
    await waitForImport(primary.source, replica.source);
    await primary.source.pipeline().select(4).incr('n').wait(1, 0).exec();
    await replica.follow();
    await primary.source.incr('n');
    await primary.caughtUp();
    await primary.follow();
    await primary.source.function('LOAD', library);
    await primary.source.pipeline().select(0).set('a', 1).flushdb().set('b', 1).exec();
    await primary.caughtUp();
    await primary.verify();
    expect(await node().fcall('f', 0)).to.equal(7);
    expect(await replicationInfo(node())).to.include({ import_full_syncs: '0' });
  });

  it('imports a URL, keeping existing keys unless the user confirms', async () => {
    const { source, url, verify } = await startSource();
    await fillSource(source, keys);
    await node().set('key:1', 'mine');
    expect(JSON.parse((await tool('import', url, '--json')).stdout)).to.deep.equal({
      loaded: keys - 1,
      skipped: 1,
    });
    expect((await tool('import', url, '--replace')).code).to.equal(6);
    expect(await node().get('key:1')).to.equal('mine');
    expect((await tool('import', url, '--replace', '--yes')).code).to.equal(0);
    await verify();
  });

  it('restores a dump and imports an AOF directory, but rejects truncated files', async () => {
    const dir = createTempDirectory();
    const { source, verify } = await startSource('--dir', dir, '--appendonly', 'yes');
    await fillSource(source, keys);
    await source.save();
    await node().set('mine', 'v');
    for (const name of ['dump.rdb', 'appendonlydir/appendonly.aof.1.incr.aof']) {
      writeFileSync(join(dir, 'cut short'), readFileSync(join(dir, name)).subarray(0, -20));
      const { code, stderr } = await tool('restore', join(dir, 'cut short'), '--yes', '--json');
      expect(code).to.equal(1);
      expect(stderr).to.match(/^redynamo: .*nothing was loaded: the file is truncated.*\n$/);
    }
    expect((await tool('restore', join(dir, 'dump.rdb'))).code).to.equal(6);
    expect(await node().keys('*')).to.deep.equal(['mine']);
    expect((await tool('restore', join(dir, 'dump.rdb'), '--yes')).stdout).to.equal(
      `Loaded ${keys} keys.\n`,
    );
    await verify();
    await node().flushall();
    expect((await tool('import', join(dir, 'appendonlydir'))).code).to.equal(0);
    await verify();
  });

  it('discards an upload that has a gap or whose client disconnects', async () => {
    await node().call('DYN.UPLOAD', 0, 'REDIS');
    expect(await errorOf(node().call('DYN.UPLOAD', 6, 'x'))).to.include('start again from 0');
    expect(await errorOf(node().call('DYN.LOAD', 'UPLOAD'))).to.include('has not uploaded');
    await node().call('DYN.UPLOAD', 0, 'REDIS');
    ring().node(0).disconnect();
    await until(
      'the file is gone',
      async () => !readdirSync(ring().node(0).dir).join().includes('redynamo-import'),
    );
  });
});
