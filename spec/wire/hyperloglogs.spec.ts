/** Tests that HyperLogLogs have the same encoding and estimates as in Redis. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { compareWithRedis } from '../support/compare-with-redis.ts';
import { RawClient } from '../support/raw-client.ts';
import { describeIfInstalled, RealRedis, useServer } from '../support/server-process.ts';
import { arbitraryCommand } from './random-commands.ts';

const { raw } = String;

const scenarios = {
  'PFADD, PFCOUNT and PFMERGE': raw`
    PFADD a
    GET a
    PFADD a
    PFADD a x
    PFADD a x
    PFADD a x y "" "\x00\xff"
    GET a
    PFCOUNT a
    PFADD b z x
    PFCOUNT a b missing
    PFCOUNT missing
    PFCOUNT missing none
    PFMERGE c a b
    PFCOUNT c
    PFMERGE c
    PFMERGE d missing
    GET d
    EXPIRE a 1000
    PFADD a new
    TTL a
    PFMERGE a b
    TTL a
    PFADD
    PFCOUNT
    PFMERGE
    MULTI
    PFADD t 1 2 3
    PFCOUNT t
    PFMERGE u t a
    SADD members a
    PFMERGE t members
    PFMERGE members t
    PFCOUNT t members
    EXEC
    PFCOUNT u`,
  'PFCOUNT on hand-crafted HyperLogLog values': raw`
    PFADD m a
    SETRANGE m 8 "\xff\xff\xff\xff\xff\xff\xff\x7f"
    PFCOUNT m
    EVAL "redis.call('SET', 'e', 'HYLL' .. ('\\0'):rep(11) .. '\\128' .. ('\\255'):rep(12288))" 0
    PFCOUNT e e`,
  'values that are not valid HyperLogLogs': raw`
    SET s v
    SET long "HYLL\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x80"
    SET unknown "HYLL\x02\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x80\x7f\xff"
    SET broken "HYLL\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x80\x7f\xf0"
    HSET h a 1
    PFADD s x
    PFADD long x
    PFADD unknown x
    PFADD h x
    PFCOUNT s
    PFCOUNT h
    PFCOUNT broken
    PFCOUNT broken missing
    PFCOUNT s broken
    PFMERGE d s
    PFMERGE s d
    PFMERGE d broken
    EXISTS d`,
};

const key = fc.constantFrom('a', 'b', 'c');
/** PFCOUNT runs on a copy of the key, because Redis caches the count inside the string. */
const step = fc.oneof(
  arbitraryCommand([
    'PFADD',
    key,
    fc.array(fc.nat(100_000).map(String), { minLength: 1, maxLength: 200, size: 'max' }),
  ]),
  arbitraryCommand(['PFMERGE', key, key, key]),
  arbitraryCommand(['GET', key]),
  key.map((name) => [`COPY ${name} t REPLACE`, 'PFCOUNT t']),
  fc.tuple(key, key).map(([one, other]) => `PFCOUNT ${one} ${other}`),
);
const random = fc
  .array(step, { minLength: 1, maxLength: 30, size: 'max' })
  .map((steps) => steps.flat());

compareWithRedis('HyperLogLogs', { scenarios, random });

describeIfInstalled('redis-server', 'a growing HyperLogLog', () => {
  const server = useServer();
  it('stays byte-identical to Redis through the change from sparse to dense encoding', async () => {
    const redis = await RealRedis.start();
    const clients = await Promise.all(
      [redis.port, server().port].map((port) => RawClient.connect(port, { buffers: true })),
    );
    for (let from = 0; from < 20_000; from += from < 3000 ? 50 : 1000) {
      const elements = Array.from({ length: from < 3000 ? 50 : 1000 }, (_, at) => `e${from + at}`);
      const results: unknown[] = [];
      for (const client of clients) {
        const added = await client.command('PFADD', 'k', ...elements);
        const bytes = await client.command('GET', 'k');
        await client.command('COPY', 'k', 't', 'REPLACE');
        results.push({ from, added, bytes, count: await client.command('PFCOUNT', 't') });
      }
      expect(results[1]).to.deep.equal(results[0]);
    }
    for (const client of clients) await client.close();
    await redis.remove();
  });
});
