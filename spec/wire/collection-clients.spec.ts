/** Tests hashes and sets through ioredis and node-redis, including MULTI and scripts. */
import { expect } from 'chai';
import { Redis } from 'ioredis';
import { createClient } from 'redis';
import { useServer } from '../support/server-process.ts';

const sorted = (members: Iterable<string>): string[] => [...members].sort();
const many = Array.from({ length: 3000 }, (_, n) => `member:${n}`);

describe('hashes and sets', () => {
  const server = useServer();

  for (const protocol of [2, 3] as const) {
    describe(`with ioredis in RESP${protocol}`, () => {
      let redis: Redis;
      beforeEach(async () => {
        redis = new Redis(server().port, '127.0.0.1', { protocol });
        await redis.flushall();
      });
      afterEach(() => redis.disconnect());

      it('store and update an object as a hash', async () => {
        expect(await redis.hset('user', { name: 'Ann', visits: 1, photo: '' })).to.equal(3);
        expect(await redis.hgetall('user')).to.deep.equal({ name: 'Ann', visits: '1', photo: '' });
        expect(await redis.hincrby('user', 'visits', 2)).to.equal(3);
        expect(await redis.hincrbyfloat('user', 'visits', 0.5)).to.equal('3.5');
        expect(await redis.hmget('user', 'name', 'none')).to.deep.equal(['Ann', null]);
        expect(await redis.hdel('user', 'name', 'none')).to.equal(1);
        expect(await redis.hexists('user', 'name')).to.equal(0);
        expect(await redis.hgetall('none')).to.deep.equal({});
        const photo = Buffer.from(Array.from({ length: 256 }, (_, byte) => byte));
        await redis.hset('user', 'photo', photo);
        expect(await redis.hgetBuffer('user', 'photo')).to.deep.equal(photo);
      });

      it('compute set intersections, unions and differences', async () => {
        expect(await redis.sadd('a', 'x', 'y', 'z')).to.equal(3);
        await redis.sadd('b', 'y', 'z', '1');
        expect(sorted(await redis.smembers('a'))).to.deep.equal(['x', 'y', 'z']);
        expect(sorted(await redis.sinter('a', 'b'))).to.deep.equal(['y', 'z']);
        expect(sorted(await redis.sunion('a', 'b'))).to.deep.equal(['1', 'x', 'y', 'z']);
        expect(await redis.sdiff('a', 'b')).to.deep.equal(['x']);
        expect(await redis.smismember('a', ['x', '1'])).to.deep.equal([1, 0]);
        expect(await redis.sinterstore('c', 'a', 'b')).to.equal(2);
        expect(sorted(await redis.spop('c', 5))).to.deep.equal(['y', 'z']);
        expect(await redis.exists('c')).to.equal(0);
      });

      it('can be updated together in MULTI and in scripts', async () => {
        const replies = await redis
          .multi()
          .hset('h', 'f', '1')
          .sadd('s', 'x')
          .hgetall('h')
          .smembers('s')
          .get('s')
          .exec();
        expect(replies?.slice(0, 4).map(([, reply]) => reply)).to.deep.equal([
          1,
          1,
          { f: '1' },
          ['x'],
        ]);
        expect(replies?.[4]?.[0]?.message).to.match(/^WRONGTYPE/);
        const moveAll = `
          local moved = redis.call('SMEMBERS', KEYS[1])
          for _, member in ipairs(moved) do redis.call('HSET', KEYS[2], member, ARGV[1]) end
          redis.call('DEL', KEYS[1])
          return redis.call('HGETALL', KEYS[2])`;
        const moved = await redis.eval(moveAll, 2, 's', 'h', 'yes');
        expect(moved).to.deep.equal(['f', '1', 'x', 'yes']);
        expect(await redis.exists('s')).to.equal(0);
      });

      it('return every element through SSCAN and HSCAN', async () => {
        await redis.sadd('s', many);
        await redis.hset('h', Object.fromEntries(many.map((name) => [name, 'v'])));
        const members: string[] = [];
        for await (const page of redis.sscanStream('s', { count: 100 })) members.push(...page);
        expect(sorted(members)).to.deep.equal(sorted(many));
        const pairs: string[] = [];
        for await (const page of redis.hscanStream('h', { count: 100 })) pairs.push(...page);
        expect(sorted(pairs.filter((_, at) => at % 2 === 0))).to.deep.equal(sorted(many));
      });
    });

    describe(`with node-redis in RESP${protocol}`, () => {
      const make = () =>
        createClient({ socket: { port: server().port, host: '127.0.0.1' }, RESP: protocol });
      let redis: ReturnType<typeof make>;
      beforeEach(async () => {
        redis = make();
        await redis.connect();
        await redis.flushAll();
      });
      afterEach(() => redis.destroy());

      it('store and update an object as a hash', async () => {
        expect(await redis.hSet('user', { name: 'Ann', visits: 1 })).to.equal(2);
        expect({ ...(await redis.hGetAll('user')) }).to.deep.equal({ name: 'Ann', visits: '1' });
        expect(await redis.hIncrBy('user', 'visits', 2)).to.equal(3);
        expect(await redis.hVals('user')).to.deep.equal(['Ann', '3']);
        expect(await redis.hRandFieldCountWithValues('user', 5)).to.deep.equal([
          { field: 'name', value: 'Ann' },
          { field: 'visits', value: '3' },
        ]);
      });

      it('compute set intersections and differences, and move members', async () => {
        await redis.sAdd('a', ['x', 'y', 'z']);
        await redis.sAdd('b', ['y', 'z']);
        expect(sorted(await redis.sMembers('a'))).to.deep.equal(['x', 'y', 'z']);
        expect(sorted(await redis.sInter(['a', 'b']))).to.deep.equal(['y', 'z']);
        expect(await redis.sDiff(['a', 'b'])).to.deep.equal(['x']);
        expect(await redis.sInterCard(['a', 'b'], { LIMIT: 1 })).to.equal(1);
        expect(await redis.sMove('a', 'b', 'x')).to.equal(1);
        expect(await redis.sIsMember('b', 'x')).to.equal(1);
        expect(sorted(await redis.sPopCount('b', 9))).to.deep.equal(['x', 'y', 'z']);
      });

      it('can be updated in MULTI and in scripts', async () => {
        const [, , fields, members] = await redis
          .multi()
          .hSet('h', 'f', '1')
          .sAdd('s', 'x')
          .hGetAll('h')
          .sMembers('s')
          .exec();
        expect({ ...(fields as object) }).to.deep.equal({ f: '1' });
        expect(members).to.deep.equal(['x']);
        const script = "redis.call('SADD', KEYS[1], 'y'); return redis.call('SCARD', KEYS[1])";
        expect(await redis.eval(script, { keys: ['s'] })).to.equal(2);
      });

      it('return every set member through SSCAN', async () => {
        await redis.sAdd('s', many);
        const members: string[] = [];
        for await (const page of redis.sScanIterator('s', { COUNT: 100 })) members.push(...page);
        expect(sorted(members)).to.deep.equal(sorted(many));
      });
    });
  }
});
