/** Takes backups of a ring by each method, and compares them with the Redis that held the data. */

import { copyFileSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { expect } from 'chai';
import { RingProcess, until, useRing } from '../support/ring-process.ts';
import {
  createTempDirectory,
  describeIfInstalled,
  RealRedis,
  run,
  useRedis,
  useServer,
} from '../support/server-process.ts';

const dataset = String.raw`
  SET "bin\x00\xff" "\r\n\x80" PXAT 4102444800000
  SETRANGE large 2000000 end
  HSET hash a 1 b 2
  RPUSH list a b a
  SADD set x 1
  ZADD zset 1.5 a -inf b
  XADD stream 1-1 f v
  FUNCTION LOAD "#!lua name=lib\nredis.register_function('f', function() return 7 end)"
  SELECT 9
  INCRBY counter 5
`;

const cli = ({ port }: { readonly port: number }, args: readonly string[], input?: string) =>
  run('redis-cli', ['-p', `${port}`, ...args], input);

async function contentsOf(redis: RealRedis): Promise<string> {
  return (await cli(redis, [], 'DEBUG DIGEST\nFCALL f 0\nPEXPIRETIME "bin\\x00\\xff"\n')).stdout;
}

describeIfInstalled('redis-server', 'backups of a ring', () => {
  const ring = useRing({ nodes: 3, directives: ['--backup-dir', 'my backups/daily'] });
  const reference = useRedis();
  let dir: string;
  let file: string;

  before(() => Promise.all([cli(ring().node(1), [], dataset), cli(reference(), [], dataset)]));
  beforeEach(() => {
    dir = createTempDirectory();
    file = join(dir, 'dump.rdb');
  });

  async function loadIntoRedis(): Promise<string> {
    const redis = await RealRedis.start('--dir', dir);
    return contentsOf(redis).finally(() => redis.remove());
  }

  const backupDir = () => join(ring().node(0).dir, 'my backups/daily');

  async function runScheduleUntil(field: RegExp): Promise<void> {
    const { client } = ring().node(0);
    const reports = (text: RegExp) =>
      until(`INFO has ${text}`, async () => text.test(await client.info('persistence')));
    await client.config('SET', 'backup-interval', '1');
    await reports(field);
    await client.config('SET', 'backup-interval', '0');
    await reports(/backup_in_progress:0/);
  }

  it('load into Redis and into an empty ring after redis-cli --rdb', async () => {
    expect((await cli(ring().node(0), ['--rdb', file])).code).to.equal(0);
    expect(await loadIntoRedis()).to.equal(await contentsOf(reference()));
    const empty = await RingProcess.start({ nodes: 2 });
    try {
      copyFileSync(file, join(empty.node(0).dir, 'dump.rdb'));
      expect(await empty.node(0).client.call('DYN.LOAD')).to.equal(8);
      expect((await cli(empty.node(1), ['--rdb', file])).code).to.equal(0);
    } finally {
      await empty.remove();
    }
    expect(await loadIntoRedis()).to.equal(await contentsOf(reference()));
  });

  it('hold no keys after redis-cli --functions-rdb', async () => {
    await cli(ring().node(0), ['--functions-rdb', file]);
    expect(await loadIntoRedis()).to.equal(`${'0'.repeat(40)}\n7\n-2\n`);
  });

  it('are refused to a Redis replica, which keeps its data', async () => {
    const before = await contentsOf(reference());
    await cli(reference(), ['REPLICAOF', '127.0.0.1', `${ring().node(0).port}`]);
    await reference().child.waitForOutput(/aborted replication.*a ring cannot be replicated/);
    await cli(reference(), ['REPLICAOF', 'NO', 'ONE']);
    expect(await contentsOf(reference())).to.equal(before);
  });

  it('are written on schedule and are complete while one node is down', async () => {
    await ring().node(2).kill();
    await runScheduleUntil(/rdb_last_backup_time:[1-9]/);
    copyFileSync(join(backupDir(), readdirSync(backupDir())[0] ?? ''), file);
    expect(await loadIntoRedis()).to.equal(await contentsOf(reference()));
  });

  it('fail and change no file while part of the ring is unreadable', async () => {
    await Promise.all([ring().node(1).kill(), ring().node(2).kill()]);
    writeFileSync(file, 'good');
    for (const option of ['--rdb', '--functions-rdb']) {
      const { code, stderr } = await cli(ring().node(0), [option, file]);
      expect([code, readFileSync(file, 'utf8')]).to.deep.equal([1, 'good']);
      expect(stderr).to.match(/UNAVAILABLE|CLUSTERDOWN/);
    }
    const before = readdirSync(backupDir());
    await runScheduleUntil(/backup_last_status:err/);
    expect(readdirSync(backupDir())).to.deep.equal(before);
  });
});

describeIfInstalled('redis-cli', 'SYNC', () => {
  const server = useServer('--client-output-buffer-limit', 'normal 2mb 0 0');

  it('waits for a client that does not read, within its output buffer limit', async () => {
    const writes = Array.from({ length: 8 }, (_, key) => `SETRANGE ${key} 3000000 x\n`);
    await cli(server(), [], writes.join(''));
    const stalled = connect(server().port, '127.0.0.1').pause();
    stalled.write('REPLCONF capa eof rdb-only 1\r\nSYNC\r\n');
    // Without backpressure, the first transfer would have overflowed before this one completes.
    const file = join(createTempDirectory(), 'dump.rdb');
    expect((await cli(server(), ['--rdb', file])).code).to.equal(0);
    const received = Buffer.concat(await stalled.toArray()).toString('latin1');
    expect(received.length).to.be.above(24_000_000);
    expect(received.slice(0, 52)).to.equal(`+OK\r\n$EOF:${received.slice(-40)}\r\n`);
  });
});
