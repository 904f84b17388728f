/** Collections that outgrow `cache-bytes` together, on a single node and on a ring. */
import { expect } from 'chai';
import { CollectionLoader } from '../../lib/storage/replica/collections/collection-loader.ts';
import { SeededRandom } from './seeded-random.ts';
import type { CommandArg } from './sim-connection.ts';
import { SimRing } from './sim-ring.ts';

type Request = readonly CommandArg[];

/** A quarter of the simulator's `cache-bytes`. */
const budgetBytes = 256 * 1024;
const range = (length: number): number[] => Array.from({ length }, (_, at) => at);
const payload = (n: number): string => `${n}`.padEnd(3000, '.');

interface CollectionType {
  add(key: string, n: number): Request;
  readonly count: string;
  others(key: string, n: number): readonly Request[];
}

const types: Readonly<Record<string, CollectionType>> = {
  stream: {
    add: (key, n) => ['XADD', key, 'MAXLEN', 1000, `${n + 1}-0`, 'field', payload(n)],
    count: 'XLEN',
    others: (key, n) => [
      ['XRANGE', key, '-', '+'],
      ['XADD', key, 'MAXLEN', 8, `${n}-*`, 'field', n],
      ['XSETID', key, `${n + 30}-0`],
      ['XGROUP', 'CREATE', key, `group${n % 2}`, '$'],
      ['XREADGROUP', 'GROUP', 'group0', 'reader', 'STREAMS', key, '>'],
      ['XINFO', 'GROUPS', key],
    ],
  },
  list: {
    add: (key, n) => [n % 2 === 0 ? 'LPUSH' : 'RPUSH', key, payload(n)],
    count: 'LLEN',
    others: (key) => [
      ['LRANGE', key, 0, -1],
      ['RPOP', key],
      ['LMOVE', key, '{tag}list0', 'LEFT', 'RIGHT'],
    ],
  },
  hash: {
    add: (key, n) => ['HSET', key, n % 20, payload(n)],
    count: 'HLEN',
    others: (key, n) => [
      ['HMGET', key, ...range(20)],
      ['HINCRBY', key, 'counter', n],
      ['HDEL', key, n % 20],
    ],
  },
  set: {
    add: (key, n) => ['SADD', key, payload(n % 20)],
    count: 'SCARD',
    others: (key, n) => [
      ['SORT', key, 'ALPHA'],
      ['SINTERCARD', 2, key, '{tag}set0'],
      ['SMOVE', key, '{tag}set0', payload(n % 20)],
    ],
  },
  zset: {
    add: (key, n) => ['ZADD', key, n, payload(n % 20)],
    count: 'ZCARD',
    others: (key, n) => [
      ['ZRANGE', key, 0, -1, 'WITHSCORES'],
      ['ZINCRBY', key, 1, payload(n % 20)],
      ['ZPOPMIN', key],
    ],
  },
};

function pipeline(ring: SimRing, requests: readonly Request[]): Promise<unknown[]> {
  const connection = ring.connect(0);
  return ring.time.run(Promise.all(requests.map((request) => connection.send(...request))));
}

async function expectWithinBudget(ring: SimRing): Promise<void> {
  // Changed pages leave the cache once a checkpoint has written them.
  await ring.time.advance(200);
  for (const node of ring.present) {
    const used = Number((await ring.info(node)).get('collection_cache_used_bytes'));
    expect(used, `node ${node}`).to.be.at.most(budgetBytes);
  }
}

async function restart(ring: SimRing): Promise<void> {
  await ring.time.advance(2000);
  for (const node of ring.present) ring.crash(node, 'process');
  await ring.startAll();
  await ring.time.advance(5000);
}

/** Returns a few random commands on one key, so that their order matters. */
function randomRequests(random: SeededRandom, n: number): readonly Request[] {
  const pick = <T>(all: readonly T[]): T => all[random.below(all.length)] as T;
  const [name, { add, count, others }] = pick(Object.entries(types));
  const key = `{tag}${name}${random.below(5)}`;
  const rare: readonly Request[] = [
    ['DEL', key],
    ['EXPIRE', key, 100_000],
    ['COPY', `{tag}${name}0`, key, 'REPLACE'],
    ['EVAL', 'return redis.pcall(unpack(ARGV))', 1, key, ...pick(others(key, n))],
  ];
  const requests = range(4).map((at) =>
    pick([add(key, n + at), [count, key], pick([...others(key, n + at), pick(rare)])]),
  );
  return random.below(4) === 0 ? [['MULTI'], ...requests, ['EXEC']] : requests;
}

for (const nodes of [1, 3]) {
  describe(`the collection cache with ${nodes} node(s)`, () => {
    const { read } = CollectionLoader.prototype;
    let ring: SimRing;
    let loads: number;

    beforeEach(async () => {
      ring = await new SimRing(2, { nodes }).bootstrap();
      loads = 0;
      CollectionLoader.prototype.read = function () {
        loads += 1;
        return read.call(this);
      };
    });

    afterEach(() => {
      CollectionLoader.prototype.read = read;
    });

    for (const [name, { add, count }] of Object.entries(types)) {
      it(`bounds growing keys of type ${name} without reloading them for each write`, async () => {
        const keys = range(16).map((at) => `{tag}${at}`);
        for (const n of range(16)) {
          if (n === 10) await restart(ring);
          // Without time for checkpoints, the number of loads would depend on the schedule.
          await ring.time.advance(50);
          await pipeline(
            ring,
            keys.flatMap((key) => [add(key, n), ['EXPIRE', key, 1000]]),
          );
          if (n === 9 || n === 15) await expectWithinBudget(ring);
        }
        const counts = await pipeline(
          ring,
          keys.map((key) => [count, key]),
        );
        expect(counts).to.deep.equal(keys.map(() => 16));
        expect(loads).to.be.below(3 * keys.length);
      });
    }

    it('gives the same replies as a node that never evicts', async () => {
      const directives = { 'cache-bytes': '64mb' };
      const reference = await new SimRing(1, { nodes: 1, directives }).bootstrap();
      const random = new SeededRandom(nodes);
      const initial = Object.entries(types).flatMap(([name, { add }]) =>
        range(50).map((n) => add(`{tag}${name}${n % 5}`, Math.floor(n / 5))),
      );
      const batches = range(30).map((batch) =>
        range(8).flatMap((at) => randomRequests(random, 20 + 32 * batch + 4 * at)),
      );
      for (const requests of [initial, ...batches]) {
        const expected = await pipeline(reference, requests);
        for (const [at, reply] of (await pipeline(ring, requests)).entries()) {
          expect(reply, requests[at]?.slice(0, 2).join(' ')).to.deep.equal(expected[at]);
        }
      }
      let checkpoints = 0;
      for (const node of range(nodes))
        checkpoints += Number((await ring.info(node)).get('collection_index_checkpoints'));
      expect(checkpoints).to.be.above(5);
    });
  });
}
