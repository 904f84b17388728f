/** Hash field expiry, compared with Redis 8, and its dumps in Redis and Valkey. */
import { copyFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { Redis } from 'ioredis';
import { compareWithRedis } from '../support/compare-with-redis.ts';
import { until } from '../support/ring-process.ts';
import {
  createTempDirectory,
  describeIfInstalled,
  RealRedis,
  useReference,
  useServer,
} from '../support/server-process.ts';

const [soon, late, later] = [4_000_000_000, 4_000_000_100, 4_000_000_200];

const scenarios = {
  'sets, reads and removes expiry times': `
    HSET h a 1 b 2 c 3
    HEXPIREAT h ${late} FIELDS 2 a none
    HPEXPIREAT h ${late}123 fields 1 b
    HEXPIRETIME h FIELDS 4 a b c none
    HPEXPIRETIME h FIELDS 4 a b c none
    HEXPIRE h 1000 FIELDS 1 c
    ?HTTL h FIELDS 2 c none
    ?HPTTL h FIELDS 2 c none
    @HGETALL h
    HSTRLEN h a
    @HSCAN h 0 NOVALUES
    OBJECT ENCODING h
    HPERSIST h FIELDS 3 a a none
    HSET h b 5
    HEXPIRETIME h FIELDS 2 a b
    HTTL none FIELDS 2 a b
    HPERSIST none FIELDS 1 a
    HEXPIRE none 10 FIELDS 1 a`,
  'applies conditions': `
    HSET h a 1 b 2
    HEXPIREAT h ${late} XX FIELDS 1 a
    HEXPIREAT h ${late} GT FIELDS 1 a
    HEXPIREAT h ${late} NX FIELDS 2 a a
    HEXPIREAT h ${later} LT FIELDS 2 a b
    HEXPIREAT h ${later} FIELDS 2 a b GT
    HEXPIREAT h ${soon} XX FIELDS 2 a b
    HEXPIREAT h 1 GT FIELDS 1 a
    HEXPIRETIME h FIELDS 2 a b`,
  'deletes a field whose time has passed, and the key with the last one': `
    HSET h a 1 b 2 c 3
    HEXPIRE h 0 FIELDS 2 a a
    HGETEX h PXAT 1 FIELDS 2 b none
    HPEXPIREAT h 0 FIELDS 1 c
    EXISTS h
    HSETEX g PXAT 1 FIELDS 1 a 1
    EXISTS g`,
  'keeps the time through increments, copies and renames': `
    HSETEX h EXAT ${late} FIELDS 2 a 1 b 1.5
    HINCRBY h a 2
    HINCRBYFLOAT h b 2
    HSETNX h a 0
    COPY h g
    RENAME g f
    HEXPIRETIME f FIELDS 2 a b
    @HVALS f
    RPUSH l f
    SORT l BY nosort GET *->a`,
  'HSETEX, HGETEX and HGETDEL': `
    HSETEX h FXX FIELDS 1 a 1
    HSETEX h FNX EXAT ${late} FIELDS 2 a 1 b 2
    HSETEX h FNX FIELDS 2 a 3 c 3
    HSETEX h FXX KEEPTTL FIELDS 1 a 4
    HSETEX h FIELDS 1 b 5
    HEXPIRETIME h FIELDS 3 a b c
    HGETEX h FIELDS 2 a none
    HGETEX h FIELDS 2 b none EXAT ${later}
    HGETEX h PERSIST FIELDS 1 a
    HGETEX h PERSIST FIELDS 1 a
    HEXPIRETIME h FIELDS 2 a b
    HGETDEL h FIELDS 3 a a none
    HGETDEL h FIELDS 1 b
    HGETDEL h FIELDS 1 b
    HGETEX h EX 10 FIELDS 1 b`,
  'expires fields and then the key': `
    HSET h a 1 b 2
    HPEXPIRE h 1 FIELDS 1 a
    HSETEX g PX 300 FIELDS 1 a 1
    sleep 1200
    HLEN h
    HGETALL h
    HRANDFIELD h -3
    EXISTS g`,
  'aborts a transaction whose watched field changes': `
    HSET h a 1
    WATCH h
    b: HEXPIRE h 1000 FIELDS 1 a
    MULTI
    EXEC
    WATCH h
    b: HEXPIRE h 1000 NX FIELDS 1 a
    MULTI
    EXEC`,
  'stores a value that looks like an expiry header': String.raw`
    HSET h a "\xfe\xedRDY\x8f\x1a\xb3\x07\x01\x00\x00\x00\x00\x00\x01value"
    HGETALL h
    HTTL h FIELDS 1 a
    HEXPIRE h 1000 FIELDS 1 a
    HPERSIST h FIELDS 1 a
    HGET h a`,
  'rejects invalid arguments': `
    HSET h a 1
    SET s 1
    HEXPIRE s x FIELDS 1 a
    HEXPIRE h -1 FIELDS 1 a
    HPEXPIREAT h 70368744177663 FIELDS 1 a
    HPEXPIREAT h 70368744177664 FIELDS 1 a
    HEXPIRE h 9223372036854775807 FIELDS 1 a
    HEXPIRE h 10 FIELDS 0 a
    HEXPIRE h 10 FIELDS 2 a
    HEXPIRE h 10 FIELDS 1 a b
    HEXPIRE h 10 NX XX FIELDS 1 a
    HEXPIRE h 10 NX NX NX
    HEXPIRE h 10 NX NX FIELDS
    HEXPIRE h 10 FIELDS 1 a FIELDS 1 a
    HTTL h FIELD 1 a
    HTTL h FIELDS 0 a
    HTTL h FIELDS 2 a
    HGETEX h EX 10 PERSIST FIELDS 1 a
    HGETEX h FIELDS 1 a EX
    HGETEX h PERSIST EX 10
    HGETEX h EX 10 FIELDS
    HGETEX h KEEPTTL FIELDS 1 a
    HGETEX h FNX FIELDS 1 a
    HSETEX s FIELDS 2 a 1
    HSETEX h FNX FXX FIELDS 1 a 1
    HSETEX h FNX EX 10 EX 10
    HSETEX h FNX EX 10 FXX
    HSETEX h FIELDS 1 a 1 PERSIST`,
};

for (const nodes of [1, 4])
  compareWithRedis(`Hash field expiry on ${nodes} node(s)`, {
    reference: 'redis-8',
    nodes,
    scenarios,
    events: 'An',
  });

/** Small hashes are listpacks in Redis, and the largest is loaded and saved in pieces. */
const sizes = { small: 3, medium: 600, large: 6000 };
const valueFor = (key: string, at: number) => `${at}`.padEnd(key === 'large' ? 1500 : 1, '.');
const expiryFor = (at: number) => (at % 3 === 0 ? -1 : late * 1000 + at);

async function fill(client: Redis) {
  const pipeline = client.pipeline();
  for (const [key, size] of Object.entries(sizes))
    for (let at = 0; at < size; at += 1) {
      pipeline.hset(key, at, valueFor(key, at));
      if (expiryFor(at) > 0) pipeline.call('HPEXPIREAT', key, expiryFor(at), 'FIELDS', 1, at);
    }
  await pipeline.exec();
}

async function expectFilled(client: Redis) {
  for (const [key, size] of Object.entries(sizes)) {
    const names = Array.from({ length: size }, (_, at) => at);
    expect(await client.hlen(key), key).to.equal(size);
    expect(await client.call('HMGET', key, ...names)).to.deep.equal(
      names.map((at) => valueFor(key, at)),
    );
    expect(await client.call('HPEXPIRETIME', key, 'FIELDS', size, ...names)).to.deep.equal(
      names.map(expiryFor),
    );
  }
}

for (const reference of ['redis-7.4', 'redis-8', 'valkey-9'] as const) {
  describeIfInstalled(reference, `Hashes with expiring fields from ${reference}`, () => {
    const server = useServer();
    const source = useReference(reference, '--repl-diskless-sync-delay', '0');
    let ours: Redis;
    let theirs: Redis;
    beforeEach(async () => {
      [ours, theirs] = [
        new Redis(server().port, '127.0.0.1'),
        new Redis(source().port, '127.0.0.1'),
      ];
      await Promise.all([ours.flushall(), theirs.flushall()]);
    });
    afterEach(() => {
      for (const client of [ours, theirs]) client.disconnect();
    });
    const transfer = async (from: Redis, to: Redis) => {
      for (const key of Object.keys(sizes))
        await to.restore(key, 0, await from.dumpBuffer(key), 'REPLACE');
    };
    const theirFile = async (name: string) =>
      join(((await theirs.config('GET', 'dir')) as string[])[1] ?? '', name);

    it('are restored from DUMP payloads', async () => {
      await fill(theirs);
      await transfer(theirs, ours);
      await expectFilled(ours);
      if (reference === 'valkey-9') return;
      await theirs.flushall();
      await transfer(ours, theirs);
      await expectFilled(theirs);
    });

    it('are loaded from a dump file, and saved in one that Redis loads', async () => {
      await fill(theirs);
      await theirs.config('SET', 'rdbcompression', 'no');
      await theirs.save();
      copyFileSync(await theirFile('dump.rdb'), join(server().dir, 'theirs.rdb'));
      await ours.call('DYN.LOAD', 'FILE', 'theirs.rdb');
      await expectFilled(ours);
      if (reference === 'valkey-9') return;
      await ours.save();
      const dir = createTempDirectory();
      copyFileSync(join(server().dir, 'dump.rdb'), join(dir, 'dump.rdb'));
      const loaded = await RealRedis.startReference(reference, '--dir', dir);
      const client = new Redis(loaded.port, '127.0.0.1');
      try {
        await expectFilled(client);
      } finally {
        client.disconnect();
        await loaded.remove();
      }
    });

    it('follow a live import, and expire after it has ended', async () => {
      await theirs.hset('brief', 'a', 1, 'b', 2);
      await ours.call('REPLICAOF', '127.0.0.1', source().port);
      await until(
        'the import has caught up',
        async () => (await ours.exists('brief').catch(() => 0)) === 1,
      );
      await fill(theirs);
      await theirs.call('HPEXPIRE', 'brief', 1, 'FIELDS', 1, 'a');
      await theirs.set('done', 1);
      await until('the import has caught up', async () => (await ours.exists('done')) === 1);
      await ours.call('REPLICAOF', 'NO', 'ONE');
      await expectFilled(ours);
      await until('the import has caught up', async () => (await ours.hlen('brief')) === 1);
    });
  });
}
