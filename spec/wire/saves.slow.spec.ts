/** Tests exporting all data to an RDB file and importing it, including to and from Redis. */
import { copyFileSync, existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { RawClient, type RawReply } from '../support/raw-client.ts';
import { useRing } from '../support/ring-process.ts';
import { describeIfInstalled, useRedis, useServer } from '../support/server-process.ts';

const long = 'x'.repeat(70_000);
const library = "#!lua name=lib\nredis.register_function('answer', function() return 42 end)";

const writes: readonly (readonly (string | number)[])[] = [
  ['SET', 'text', 'hello'],
  ['SET', 'number', '12345'],
  ['SET', 'long', long],
  ['SET', 'lasts', 'v', 'PXAT', 4_000_000_000_123],
  ['HSET', 'hash', 'a', 1, 'b', long],
  ['SADD', 'set', 1, 2, 3],
  ['SADD', 'words', 'a', 'b'],
  ['ZADD', 'scores', 1.5, 'a', '-inf', 'b'],
  ['RPUSH', 'list', 'a', 'b', 'a'],
  ['XADD', 'stream', '5-1', 'f', 'v'],
  ['XGROUP', 'CREATE', 'stream', 'group', 0],
  ['PEXPIREAT', 'hash', 4_000_000_000_456],
  ['FUNCTION', 'LOAD', 'REPLACE', library],
  ['SELECT', 5],
  ['SET', 'elsewhere', 'v'],
  ['SELECT', 0],
];

const reads: readonly (readonly (string | number)[])[] = [
  ...['text', 'number', 'long', 'lasts'].map((key) => ['GET', key]),
  ...['text', 'lasts', 'hash'].map((key) => ['PEXPIRETIME', key]),
  ['HGET', 'hash', 'a'],
  ['HGET', 'hash', 'b'],
  ['SMISMEMBER', 'set', 1, 2, 3, 4],
  ['SMISMEMBER', 'words', 'a', 'b', 'c'],
  ['ZRANGE', 'scores', 0, -1, 'WITHSCORES'],
  ['LRANGE', 'list', 0, -1],
  ['XRANGE', 'stream', '-', '+'],
  ['XINFO', 'GROUPS', 'stream'],
  ['FCALL', 'answer', 0],
  ['DBSIZE'],
  ['SELECT', 5],
  ['GET', 'elsewhere'],
  ['DBSIZE'],
];

async function sendAll(
  port: number,
  requests: readonly (readonly (string | number)[])[],
): Promise<readonly RawReply[]> {
  const client = await RawClient.connect(port);
  const replies: RawReply[] = [];
  for (const request of requests) replies.push(await client.command(...request));
  await client.close();
  return replies;
}

async function send(port: number, ...request: readonly (string | number)[]): Promise<RawReply> {
  return (await sendAll(port, [request]))[0] ?? null;
}

const messageOf = (reply: RawReply): string => (reply instanceof Error ? reply.message : '');

describe('SAVE and DYN.LOAD', () => {
  const server = useServer();

  it('round-trip all data, and overwrite existing keys only with REPLACE', async () => {
    const { port } = server();
    await sendAll(port, writes);
    const expected = await sendAll(port, reads);
    expect(await send(port, 'SAVE')).to.equal('OK');
    await send(port, 'FLUSHALL');
    await send(port, 'SET', 'text', 'another');
    expect(await send(port, 'DYN.LOAD')).to.equal(10);
    expect(await send(port, 'GET', 'text')).to.equal('another');
    expect(await send(port, 'DYN.LOAD', 'REPLACE')).to.equal(11);
    expect(await sendAll(port, reads)).to.deep.equal(expected);
  });

  it('save small keys that are read together with large ones', async () => {
    const large = 'x'.repeat(5 * 1024 * 1024);
    const small = Array.from({ length: 400 }, (_, at) => [`small${at}`, at]);
    await sendAll(server().port, [
      ['FLUSHALL'],
      ['MSET', ...small.flat()],
      ...[1, 2, 3].map((at) => ['SET', `large${at}`, large]),
    ]);
    const replies = await sendAll(server().port, [['SAVE'], ['FLUSHALL'], ['DYN.LOAD']]);
    expect(replies).to.deep.equal(['OK', 'OK', 403]);
  });

  it('load nothing from a corrupt file', async () => {
    const { port, dir } = server();
    await send(port, 'SET', 'text', 'v');
    await send(port, 'SAVE');
    await send(port, 'FLUSHALL');
    const file = join(dir, 'dump.rdb');
    const bytes = readFileSync(file);
    for (const damaged of [bytes.subarray(0, -20), Buffer.from('noise')]) {
      writeFileSync(file, damaged);
      expect(messageOf(await send(port, 'DYN.LOAD'))).to.match(/^ERR nothing was loaded: /);
      expect(await send(port, 'DBSIZE')).to.equal(0);
    }
  });

  it('refuse to overwrite a file that is not an RDB dump', async () => {
    const { port, dir } = server();
    writeFileSync(join(dir, 'notes.txt'), 'mine');
    await send(port, 'CONFIG', 'SET', 'dbfilename', 'notes.txt');
    expect(messageOf(await send(port, 'SAVE'))).to.match(
      /^ERR notes.txt already exists and is not a dump/,
    );
    expect(readFileSync(join(dir, 'notes.txt'), 'utf8')).to.equal('mine');
    expect(messageOf(await send(port, 'CONFIG', 'SET', 'dbfilename', '../x'))).to.match(/a path/);
    await send(port, 'CONFIG', 'SET', 'dbfilename', 'missing.rdb');
    expect(messageOf(await send(port, 'DYN.LOAD'))).to.match(/^ERR there is no file missing.rdb/);
  });
});

describe('BGSAVE', () => {
  const ring = useRing({ nodes: 3 });

  it('saves the data of the whole ring in the background', async () => {
    const [first, second] = ring().nodes;
    const port = first?.port ?? 0;
    await sendAll(port, writes);
    const expected = await sendAll(port, reads);
    const before = Number(await send(port, 'LASTSAVE'));
    expect(before).to.be.above(1.7e9);
    expect(await send(port, 'BGSAVE')).to.equal('Background saving started');
    const file = join(first?.dir ?? '', 'dump.rdb');
    while (!existsSync(file)) await send(port, 'PING');
    await send(port, 'FLUSHALL');
    expect(await send(port, 'DYN.LOAD')).to.equal(11);
    expect(await sendAll(second?.port ?? 0, reads)).to.deep.equal(expected);
  });
});

describe('SAVE in Redis Cluster mode', () => {
  const ring = useRing({ nodes: 3, directives: ['--cluster-enabled', 'yes'] });

  it('includes the keys of all masters', async () => {
    const port = ring().nodes[0]?.port ?? 0;
    const keys = Array.from({ length: 100 }, (_, n) => `k${n}`);
    await send(port, 'MSET', ...keys.flatMap((key) => [key, key]));
    await send(port, 'SAVE');
    await send(port, 'FLUSHALL');
    expect(await send(port, 'DYN.LOAD')).to.equal(keys.length);
    expect(await send(port, 'MGET', ...keys)).to.deep.equal(keys);
  });
});

describeIfInstalled('redis-server', 'a dump file', () => {
  const server = useServer();
  const redis = useRedis();

  it('transfers all data to redis-server and back', async () => {
    const { port, dir } = server();
    const file = join(dir, 'dump.rdb');
    const [, redisDir] = (await send(redis().port, 'CONFIG', 'GET', 'dir')) as string[];
    const redisFile = join(redisDir ?? '', 'dump.rdb');
    await sendAll(port, writes);
    const expected = await sendAll(port, reads);
    await send(port, 'SAVE');
    copyFileSync(file, redisFile);
    expect(await send(redis().port, 'DEBUG', 'RELOAD', 'NOSAVE')).to.equal('OK');
    expect(await sendAll(redis().port, reads)).to.deep.equal(expected);
    await send(redis().port, 'SAVE');
    copyFileSync(redisFile, file);
    await send(port, 'FLUSHALL');
    await send(port, 'FUNCTION', 'FLUSH');
    expect(await send(port, 'DYN.LOAD')).to.equal(11);
    expect(await sendAll(port, reads)).to.deep.equal(expected);
  });
});
