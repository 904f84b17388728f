/** Tests key-level commands on collections through every node of a ring. */
import { expect } from 'chai';
import type { Redis } from 'ioredis';
import { patient, useRing } from '../support/ring-process.ts';

describe('key-level commands in a ring', () => {
  const ring = useRing({ nodes: 3, directives: patient });
  const clientAt = (at: number): Redis => ring().node(at % 3).client;
  const nodes = [0, 1, 2];

  it('RENAME and COPY preserve the elements and the TTL', async () => {
    for (const at of nodes) {
      const [from, to, copy] = [`from${at}`, `to${at}`, `copy${at}`];
      await clientAt(at).hset(from, { a: '1', b: '2' });
      await clientAt(at + 1).expire(from, 1000);
      await clientAt(at + 2).rename(from, to);
      expect(await clientAt(at).copy(to, copy)).to.equal(1);
      await clientAt(at).hdel(to, 'a');
      for (const reader of nodes) {
        expect(await clientAt(reader).exists(from)).to.equal(0);
        expect(await clientAt(reader).hgetall(to)).to.deep.equal({ b: '2' });
        expect(await clientAt(reader).hgetall(copy)).to.deep.equal({ a: '1', b: '2' });
        expect(await clientAt(reader).ttl(copy)).to.be.within(900, 1000);
      }
    }
  });

  it('RESTORE accepts a DUMP taken on another node', async () => {
    for (const at of nodes) {
      await clientAt(at).zadd('scores', at, `m${at}`);
      const dump = await clientAt(at + 1).dumpBuffer('scores');
      await clientAt(at + 2).restore('restored', 0, dump, 'REPLACE');
      expect(await clientAt(at).zcard('restored')).to.equal(at + 1);
    }
  });

  it('WATCH detects an element change made through another node', async () => {
    for (const at of nodes) {
      const key = `watched${at}`;
      await clientAt(at).rpush(key, 'x');
      await clientAt(at).watch(key);
      const unchanged = await clientAt(at).multi().rpush(key, 'y').exec();
      expect(unchanged).to.deep.equal([[null, 2]]);
      await clientAt(at).watch(key);
      await clientAt(at + 1).lset(key, 0, 'z');
      expect(await clientAt(at).multi().rpush(key, 'never').exec()).to.equal(null);
      expect(await clientAt(at + 2).lrange(key, 0, -1)).to.deep.equal(['z', 'y']);
    }
  });

  it('a script that returns an error keeps its earlier writes on every node', async () => {
    const script = "redis.call('sadd', KEYS[1], ARGV[1]); return redis.error_reply('ERR later')";
    for (const at of nodes) {
      const failed = await clientAt(at)
        .eval(script, 1, 'kept', at)
        .catch((error: Error) => error.message);
      expect(failed).to.equal('ERR later');
      expect(await clientAt(at + 1).scard('kept')).to.equal(at + 1);
    }
  });
});
