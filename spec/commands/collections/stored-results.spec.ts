import { expect } from 'chai';
import { defaultBulkLimits } from '../../../lib/commands/core/bulk-limits.ts';
import { encodeDump } from '../../../lib/redis/rdb/dump.ts';
import { SimRing } from '../../sim/sim-ring.ts';

const size = 21_000;
const membersFrom = (first: number) =>
  Array.from({ length: size }, (_, at) => [`m${first + at}`, first + at] as const);

/** The set `a` and the sorted set `b` share 1,500 members. */
async function ringWithSources(nodes: number): Promise<SimRing> {
  // Small chunks need many syncs, so storing a result takes much longer than one write.
  const ring = await new SimRing(1, {
    nodes,
    directives: { appendfsync: 'always' },
    bulkLimits: { ...defaultBulkLimits, chunkBytes: 2048 },
  }).bootstrap();
  const members = membersFrom(0).map(([name]) => name);
  await ring.run(0, 'RESTORE', 'a', 0, encodeDump({ type: 'set', members }));
  await ring.run(
    0,
    'RESTORE',
    'b',
    0,
    encodeDump({ type: 'sortedSet', members: membersFrom(19_500) }),
  );
  return ring;
}

describe('storing the result of an operation on large sets', () => {
  it('replaces any destination, and survives a crash', async () => {
    const ring = await ringWithSources(1);
    await ring.run(0, 'SET', 'union', 'a string', 'EX', 1000);
    expect(await ring.run(0, 'ZUNIONSTORE', 'union', 2, 'a', 'b', 'WEIGHTS', 3, 2)).to.equal(
      40_500,
    );
    expect(await ring.run(0, 'ZINTERSTORE', 'both', 2, 'a', 'b', 'AGGREGATE', 'MAX')).to.equal(
      1500,
    );
    expect(await ring.run(0, 'SDIFFSTORE', 'none', 'a', 'a')).to.equal(0);
    expect(await ring.run(0, 'ZRANGESTORE', 'b', 'b', 0, -2, 'REV')).to.equal(size - 1);
    ring.crash(0, 'power');
    await ring.time.run(ring.start(0));
    const scores = async (key: string) =>
      (
        (await ring.run(0, 'ZMSCORE', key, 'm0', 'm19500', 'm40499')) as ({
          value: number;
        } | null)[]
      ).map((score) => score?.value ?? null);
    expect(await scores('union')).to.deep.equal([3, 39_003, 80_998]);
    expect(await scores('both')).to.deep.equal([null, 19_500, null]);
    expect(await scores('b')).to.deep.equal([null, null, 40_499]);
    expect(await ring.run(0, 'TTL', 'union')).to.equal(-1);
    expect(await ring.run(0, 'EXISTS', 'none')).to.equal(0);
  });

  for (const nodes of [1, 3]) {
    it(`includes every write that was acknowledged before it finished, on ${nodes} node(s)`, async () => {
      const ring = await ringWithSources(nodes);
      const storing = ring.connect(0).send('SUNIONSTORE', 'copy', 'a');
      const writer = ring.connect(0);
      let added = 0;
      while (added < 3) {
        const check = "redis.call('SADD', KEYS[1], ARGV[1]) return redis.call('EXISTS', KEYS[2])";
        if (await ring.time.run(writer.send('EVAL', check, 2, 'a', 'copy', `new${added}`))) break;
        added += 1;
      }
      if (nodes === 1) expect(added, 'writes that did not wait for the result').to.equal(3);
      expect(await ring.time.run(storing)).to.equal(size + added);
      expect(await ring.run(nodes - 1, 'SCARD', 'copy')).to.equal(size + added);
    });
  }
});
