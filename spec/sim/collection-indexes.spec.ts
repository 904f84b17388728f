/** The on-disk indexes of large collections (rule: derived indexes). */
import { expect } from 'chai';
import { keyFamilies } from '../../lib/storage/engine/keys.ts';
import { SeededRandom } from './seeded-random.ts';
import type { CommandArg } from './sim-connection.ts';
import { SimRing } from './sim-ring.ts';

type Request = readonly CommandArg[];

const range = (length: number): number[] => Array.from({ length }, (_, at) => at);
const sections = { header: 0, journal: 1, page: 2 };
const isIn = (section: number) => (key: Buffer) =>
  key[0] === keyFamilies.index && key[1] === section;

function pipeline(ring: SimRing, requests: readonly Request[], node = 0): Promise<unknown[]> {
  const connection = ring.connect(node);
  return ring.time.run(Promise.all(requests.map((request) => connection.send(...request))));
}

/** `id` must increase from call to call. */
function randomWrite(random: SeededRandom, id: number): Request {
  const n = random.below(30);
  const text = `${n}`.padEnd(random.pick([1, 1, 100]), '.');
  const copy = random.pick(['list', 'hash', 'zset', 'stream']);
  const rare: readonly Request[] = [
    ['DEL', copy],
    ['EXPIRE', copy, 100_000],
    ['LTRIM', 'list', 2, -2],
    ['ZREMRANGEBYSCORE', 'zset', n, n + 9],
    ['XTRIM', 'stream', 'MAXLEN', n],
    [
      'EVAL',
      "redis.call('RPUSH', KEYS[1], 1) return redis.pcall('LSET', KEYS[1], 999, 1)",
      1,
      'list',
    ],
  ];
  return random.pick<Request>([
    [random.pick(['LPUSH', 'RPUSH']), 'list', text, id],
    [random.pick(['LPOP', 'RPOP']), 'list'],
    ['LINSERT', 'list', 'BEFORE', text, id],
    ['LREM', 'list', 1, text],
    ['HSET', 'hash', n, `${id}${text}`],
    ['HDEL', 'hash', n],
    [random.pick(['SADD', 'SADD', 'SREM']), 'set', text],
    ['ZADD', 'zset', random.below(20), text],
    ['ZINCRBY', 'zset', 1, text],
    ['ZPOPMIN', 'zset'],
    ['XADD', 'stream', `${id}-1`, 'field', text],
    ['XGROUP', 'CREATE', 'stream', 'group', 0, 'MKSTREAM'],
    ['XREADGROUP', 'GROUP', 'group', `reader${n % 2}`, 'COUNT', 2, 'STREAMS', 'stream', '>'],
    ['XACK', 'stream', 'group', ...range(20).map((back) => `${Math.max(1, id - n - back)}-1`)],
    random.pick(rare),
  ]);
}

const reads: readonly Request[] = [
  ['LRANGE', 'list', 0, -1],
  ['HLEN', 'hash'],
  ['HMGET', 'hash', ...range(30)],
  ['SORT', 'set', 'ALPHA'],
  ['ZRANGE', 'zset', 0, -1, 'WITHSCORES'],
  ['XRANGE', 'stream', '-', '+'],
  ['XPENDING', 'stream', 'group'],
];

async function fill(ring: SimRing): Promise<unknown[]> {
  const random = new SeededRandom(1);
  await pipeline(
    ring,
    range(300).map((id) => randomWrite(random, id + 1)),
  );
  await ring.time.advance(3000);
  await pipeline(ring, [['HSET', 'hash', 0, 'journaled']]);
  await ring.time.advance(1500);
  return pipeline(ring, reads);
}

const infoOf = async (ring: SimRing, field: string, node = 0): Promise<number> =>
  Number((await ring.info(node)).get(field));

function storedRows(ring: SimRing, node: number): number {
  const keys = [...ring.at(node).disk.recovered().keys()].map((key) => Buffer.from(key, 'latin1'));
  return keys.filter((key) => Object.values(sections).some((section) => isIn(section)(key))).length;
}

describe('collection indexes', () => {
  for (const [nodes, strict, seeds] of [
    [1, 'no', 4],
    [3, 'no', 2],
    [3, 'yes', 2],
  ] as const) {
    it(`survive crashes during checkpoints and inlining on ${nodes} node(s) with quorum-strict ${strict}`, async () => {
      for (let seed = 1; seed <= Number(process.env['SEEDS'] ?? seeds); seed += 1) {
        const directives = { appendfsync: 'always', 'quorum-strict': strict };
        const inlineLimits =
          seed % 2 ? undefined : { maxInlineBytes: 600, maxNewInlineBytes: 1200, stepBytes: 1 };
        const options = { nodes, directives, hasTinyPages: true, inlineLimits };
        const ring = await new SimRing(seed, options).bootstrap();
        const reference = await new SimRing(seed, { nodes: 1 }).bootstrap();
        const random = new SeededRandom(seed);
        for (let round = 0; round < 12; round += 1) {
          const writes = range(60).map((at) => randomWrite(random, 1 + 60 * round + at));
          const requests = [...reads, ...writes];
          const expected = await pipeline(reference, requests);
          for (const [at, reply] of (await pipeline(ring, requests, random.below(nodes))).entries())
            expect(reply, `seed ${seed}, round ${round}: ${requests[at]}`).to.deep.equal(
              expected[at],
            );
          // A crash right after a pop would requeue its elements.
          await ring.time.advance(nodes === 1 ? 3 * random.unit() : 1000);
          const node = random.below(nodes);
          if (round % 4 === 3) await ring.time.run(ring.stop(node));
          else ring.crash(node, random.pick(['process', 'power']));
          await ring.time.run(ring.start(node));
          await ring.time.advance(nodes === 1 ? 0 : 3000);
        }
        expect(await infoOf(ring, 'collection_indexes')).to.be.above(0);
        await ring.run(
          0,
          ...(seed % 2 ? ['FLUSHALL'] : ['DEL', 'list', 'hash', 'set', 'zset', 'stream']),
        );
        await ring.time.advance(nodes === 1 ? 20_000 : 60_000);
        for (const node of ring.present) {
          expect(await infoOf(ring, 'collection_indexes_damaged', node)).to.equal(0);
          expect(storedRows(ring, node), `seed ${seed}`).to.equal(0);
          const hasInlined = ring.at(node).disk.rows.has('minline-rows');
          expect(hasInlined).to.equal(inlineLimits !== undefined);
        }
      }
    });
  }

  for (const [name, section] of Object.entries(sections)) {
    for (const damage of ['corrupt', 'missing']) {
      // A lost journal row is noticed only if a later one exists, or through the batch numbers.
      if (name === 'journal' && damage === 'missing') continue;
      it(`are rebuilt from the elements if a ${name} row is ${damage}`, async () => {
        const ring = await new SimRing(3, { nodes: 1, hasTinyPages: true }).bootstrap();
        const expected = await fill(ring);
        const { disk } = ring.at(0);
        ring.crash(0, 'process');
        if (damage === 'missing') expect(disk.drop(isIn(section))).to.be.above(0);
        else for (const _ of range(20)) expect(disk.flipBit(isIn(section))).not.to.equal(undefined);
        await ring.time.run(ring.start(0));
        expect(await pipeline(ring, reads)).to.deep.equal(expected);
        if (name !== 'header')
          expect(await infoOf(ring, 'collection_indexes_damaged')).to.be.above(0);
      });
    }
  }

  it('are not used after a release that does not maintain them has written a batch', async () => {
    const ring = await new SimRing(3, { nodes: 1, hasTinyPages: true }).bootstrap();
    await fill(ring);
    const { disk } = ring.at(0);
    const isIndexRow = (key: string): boolean => key.charCodeAt(0) === keyFamilies.index;
    const earlier = [...disk.recovered()].filter(([key]) => isIndexRow(key));
    await pipeline(ring, [['HSET', 'hash', 1, 'unknown to the index']]);
    await ring.time.run(ring.stop(0));
    disk.drop((key) => key[0] === keyFamilies.index);
    for (const [key, row] of earlier) disk.revert(Buffer.from(key, 'latin1'), row);
    await ring.time.run(ring.start(0));
    expect(await ring.run(0, 'HVALS', 'hash')).to.include('unknown to the index');
  });
});

describe('the index of a collection in chunks', () => {
  const old = range(1100).map((at) => `old${at}`);

  async function restartAll(ring: SimRing, how: 'stop' | 'crash'): Promise<void> {
    if (how === 'crash') for (const node of ring.present) ring.crash(node, 'process');
    else await ring.time.run(Promise.all(ring.present.map((node) => ring.stop(node))));
    await ring.startAll();
    await ring.time.advance(3000);
  }

  for (const nodes of [1, 3]) {
    it(`omits removed and purged elements after a crash of ${nodes} node(s)`, async () => {
      const ring = await new SimRing(1, { nodes, reapGraceMs: 2000 }).bootstrap();
      await pipeline(ring, [
        ['SADD', '{k}draft', ...old],
        ['RENAME', '{k}draft', '{k}set'],
        ['SADD', '{k}set', 'removed', 'kept', 'old0'],
      ]);
      await restartAll(ring, 'stop');
      expect(await ring.run(0, 'SREM', '{k}set', 'removed', 'old0', 'old1')).to.equal(3);
      await ring.time.advance(1000);
      const hasRow = (node: number): boolean =>
        [...ring.at(node).disk.rows.keys()].some((key) => /^d.*removed$/s.test(key));
      await ring.until(() => !ring.present.some(hasRow), 200_000, 'the tombstone is purged');
      await restartAll(ring, 'crash');
      expect(await ring.run(0, 'SMEMBERS', '{k}set')).to.have.members([...old.slice(2), 'kept']);
      // The pages were kept, not rebuilt.
      const counts: number[] = [];
      for (const node of ring.present) counts.push(await infoOf(ring, 'collection_indexes', node));
      expect(counts).to.include(1);
    });
  }

  it('keeps an element whose row from an earlier generation is purged before a crash', async () => {
    const ring = await new SimRing(1, { nodes: 1 }).bootstrap();
    await pipeline(ring, [
      ['SADD', 'draft', ...old],
      ['SADD', 'set', 'packed'],
      ['SADD', 'set', 'old0'],
    ]);
    await ring.time.advance(1000);
    const hasRow = (): boolean =>
      [...ring.at(0).disk.rows.keys()].some((key) => /^d.*set.old0$/s.test(key));
    await ring.run(0, 'COPY', 'draft', 'set', 'REPLACE');
    await ring.time.run(ring.stop(0));
    expect(hasRow()).to.equal(true);
    await ring.startAll();
    await ring.until(() => !hasRow(), 10_000, 'the row is purged');
    await restartAll(ring, 'crash');
    expect(await ring.run(0, 'SMEMBERS', 'set')).to.have.members(old);
  });
});
