/** Backs up to a real S3 server, and restores from it. */

import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { type AddressInfo, connect, createServer } from 'node:net';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import { expect } from 'chai';
import { RingProcess, until, useRing } from '../support/ring-process.ts';
import { redynamo } from '../support/run-tool.ts';
import { S3Server } from '../support/s3-server.ts';
import {
  createTempDirectory,
  describeIfInstalled,
  RealRedis,
  runRedynamo,
  spawnRedynamo,
} from '../support/server-process.ts';

const Bucket = 'backups';
const partBytes = 8 * 1024 * 1024;

describeIfInstalled('seaweedfs', 'backups in object storage', () => {
  const ring = useRing({ nodes: 3 });
  const cleanups: (() => unknown)[] = [];
  let s3: S3Server;

  before(async () => {
    s3 = await S3Server.start(Bucket);
    const { client } = ring().node(0);
    // Random values keep even a compressed backup above the size of one part.
    for (let at = 0; at < 20; at += 1) await client.set(`blob:${at}`, randomBytes(512 * 1024));
    await client.multi().hset('h', 'f', 1).rpush('l', 'a', 'b').pexpire('l', 1e9).exec();
  });
  afterEach(async () => {
    for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
  });
  after(() => s3.remove());

  const backup = (args: readonly (string | number)[], env = s3.env()) =>
    redynamo(['backup', '-p', ring().node(0).port, ...args], { env });
  const keysUnder = async (Prefix: string) =>
    (await s3.client.listObjectsV2({ Bucket, Prefix })).Contents?.map(({ Key }) => `${Key}`) ?? [];
  const uploadsUnder = async (Prefix: string) =>
    (await s3.client.listMultipartUploads({ Bucket, Prefix })).Uploads ?? [];
  const contentsOf = async (Key: string) =>
    Buffer.from(
      (await (await s3.client.getObject({ Bucket, Key })).Body?.transformToByteArray()) ?? [],
    );
  const asPrefix = (env: object) => ['env', ...Object.entries(env).map((pair) => pair.join('='))];

  async function expectEqualTo(port: number): Promise<void> {
    const url = `redis://127.0.0.1:${port}`;
    const { stdout } = await redynamo(['verify', url, '-p', ring().node(1).port]);
    expect(stdout).to.match(/^equal: compared 22 keys/);
  }

  async function startRing(nodes: number, directives: string[] = [], env = s3.env()) {
    const started = await RingProcess.start({ nodes, directives, prefix: () => asPrefix(env) });
    cleanups.push(() => started.remove());
    return started;
  }

  /** Forwards to the server, and calls `onLimit` instead once a request would pass the byte limit. */
  async function startProxy(onLimit: 'break' | (() => void)) {
    const state = { limit: Number.POSITIVE_INFINITY, env: s3.env() };
    const proxy = createServer((client) => {
      const server = connect(s3.port, '127.0.0.1');
      for (const [one, other] of [[client, server] as const, [server, client] as const])
        one.on('error', () => {}).on('close', () => other.destroy());
      server.pipe(client);
      client.on('data', (bytes) => {
        const isLarge = bytes.length > 4096;
        if (isLarge) state.limit -= bytes.length;
        if (state.limit > 0 || !isLarge) server.write(bytes);
        else if (onLimit === 'break') client.destroy();
        else onLimit();
      });
      cleanups.push(() => client.destroy());
    });
    await once(proxy.listen(0, '127.0.0.1'), 'listening');
    cleanups.push(() => proxy.close());
    state.env = s3.env((proxy.address() as AddressInfo).port);
    return state;
  }

  it('restore into an empty ring and into Redis, also after an interrupted upload', async () => {
    const url = `s3://${Bucket}/my ring/é.rdb.gz`;
    expect((await backup([url])).stdout).to.include('Saved 22 keys');
    const good = await contentsOf('my ring/é.rdb.gz');
    const proxy = await startProxy('break');
    proxy.limit = partBytes + 100_000;
    const failed = await backup([url, '--yes'], proxy.env);
    expect(failed.code, failed.stderr).to.equal(3);
    expect((await contentsOf('my ring/é.rdb.gz')).equals(good)).to.equal(true);
    expect(await uploadsUnder('my ring/')).to.deep.equal([]);

    const { port } = (await startRing(3)).node(0);
    const restored = await redynamo(['restore', url, '-p', port], { env: s3.env() });
    expect(restored.stdout).to.equal('Loaded 22 keys.\n');
    await expectEqualTo(port);
    const dir = createTempDirectory();
    writeFileSync(join(dir, 'dump.rdb'), gunzipSync(good));
    const redis = await RealRedis.start('--dir', dir);
    cleanups.push(() => redis.remove());
    await expectEqualTo(redis.port);
  });

  it('get dated names under a prefix, of which --keep retains the newest', async () => {
    const old = ['20200101T000000Z-00000000.rdb', '20210101T000000Z-00000000.rdb.gz', 'notes.txt'];
    for (const name of old)
      await s3.client.putObject({ Bucket, Key: `daily/redynamo-${name}`, Body: 'x' });
    const { stdout } = await backup([`s3://${Bucket}/daily/`, '--keep', 2, '--json']);
    const { file, deleted } = JSON.parse(stdout);
    expect(deleted).to.deep.equal([`redynamo-${old[0]}`]);
    expect(await keysUnder('daily/')).to.have.length(3);
    const { port } = (await startRing(1)).node(0);
    const run = await redynamo(['restore', `s3://${Bucket}/daily/`, '-p', port], { env: s3.env() });
    expect(run.stderr).to.include(file);
    await expectEqualTo(port);
  });

  it('leave no upload behind when the tool is interrupted', async () => {
    const proxy = await startProxy(() => {
      if (!tool.process.killed) tool.process.kill('SIGINT');
    });
    proxy.limit = 100_000;
    const args = ['backup', `s3://${Bucket}/stopped/`, '-p', `${ring().node(0).port}`];
    const tool = spawnRedynamo(args, asPrefix(proxy.env));
    expect((await tool.exited).code).to.equal('SIGINT');
    expect([await keysUnder('stopped/'), await uploadsUnder('stopped/')]).to.deep.equal([[], []]);
  });

  it('are written on schedule, and a crash leaves neither a partial backup nor its parts', async () => {
    let onStall = (): void => {};
    const proxy = await startProxy(() => onStall());
    const directives = ['--backup-dir', `s3://${Bucket}/auto`, '--backup-compression', 'gzip'];
    const own = await startRing(1, [...directives, '--backup-keep', '2'], proxy.env);
    const node = own.node(0);
    const seen = new Set<string>();
    const hasSeen = (count: number) => async () => {
      for (const key of await keysUnder('auto/')) seen.add(key);
      return seen.size >= count;
    };
    await node.client.set('k', randomBytes(100_000));
    await node.client.config('SET', 'backup-interval', '1');
    await until('three backups were written', hasSeen(3));
    proxy.limit = 0;
    await new Promise<void>((resolve) => {
      onStall = resolve;
    });
    await node.kill();
    const kept = await keysUnder('auto/');
    expect(kept).to.have.length(2);
    for (const key of kept) expect(`${gunzipSync(await contentsOf(key))}`).to.match(/^REDIS/);
    const [left] = await uploadsUnder('auto/');
    expect(left?.Key).to.match(/^auto\/redynamo-.*\.rdb\.gz$/);
    proxy.limit = Number.POSITIVE_INFINITY;
    await own.restart(0, '--backup-interval', '1');
    await until('the oldest backup is gone', async () => (await keysUnder('auto/'))[0] !== kept[0]);
    expect((await uploadsUnder('auto/')).map(({ Key }) => Key)).not.to.include(left?.Key);
  });

  for (const name of ['AWS_ACCESS_KEY_ID', 'AWS_SECRET_ACCESS_KEY']) {
    it(`give one clear error, without the credentials, if ${name} is wrong`, async () => {
      const env = { ...s3.env(), [name]: 'WRONGVALUE' };
      const { port } = ring().node(0);
      const outputs: string[] = [];
      for (const words of ['backup x/', 'backup x.rdb', 'restore x.rdb']) {
        const [command = '', path] = words.split(' ');
        const args = [command, `s3://${Bucket}/${path}`, '-y', '-p', `${port}`];
        const { code, stdout, stderr } = await spawnRedynamo(args, asPrefix(env)).exited;
        expect(stderr).to.match(/^redynamo: cannot use s3:\/\/backups\/.*credentials.*\n$/);
        expect([code, stdout]).to.deep.equal([3, '']);
        outputs.push(stderr);
      }
      const directives = ['--backup-dir', `s3://${Bucket}`, '--backup-interval', '1h'];
      const node = (await startRing(1, directives, env)).node(0);
      await until('the backup has failed', async () => node.log.includes('backup failed'));
      expect(node.log).to.include('the service rejected the credentials');
      expect([...outputs, node.log].join()).not.to.match(/WRONGVALUE|SPECACCESS|spec-secret/);
      expect(await ring().node(0).client.hget('h', 'f')).to.equal('1');
    });
  }

  it('name a missing bucket or object, and refuse credentials in a URL', async () => {
    const restore = (url: string) =>
      redynamo(['restore', url, '-y', '-p', ring().node(0).port], { env: s3.env() });
    expect((await restore('s3://absent/x')).stderr).to.include('the bucket does not exist');
    expect((await restore(`s3://${Bucket}/x`)).stderr).to.include('there is no such object');
    expect((await restore(`s3://${Bucket}/none/`)).stderr).to.include('there are no backups');
    const url = 's3://id:hunter2@backups/x';
    for (const { stderr } of [await backup([url]), await runRedynamo('--backup-dir', url)])
      expect(stderr).to.include('AWS_SECRET_ACCESS_KEY').and.not.include('hunter2');
  });
});
