/**
 * Tests keys and members that are too long for V8 to hash by content and differ only in their last
 * bytes.
 */
import { expect } from 'chai';
import { patient, useRing } from '../support/ring-process.ts';

const long = (end: number | string): string => `${'x'.repeat(17_000)}${end}`;
const endsOf = (names: readonly string[]): string[] => names.map((name) => name.slice(17_000));

describe('very long keys and members in a ring', () => {
  const ring = useRing({ nodes: 3, directives: patient });

  it('remain distinct in SUNION and ZUNIONSTORE', async () => {
    const { client } = ring().node(0);
    await client.sadd('few', long(1), long(2));
    await client.zadd('scored', 5, long(2), 7, long(3));
    expect(endsOf(await client.sunion('few', 'few'))).to.have.members(['1', '2']);
    await client.zunionstore('all', 2, 'few', 'scored');
    expect(endsOf(await client.zrange('all', '0', '-1'))).to.deep.equal(['1', '2', '3']);
    expect(await client.zmscore('all', long(1), long(2), long(3))).to.deep.equal(['1', '6', '7']);
  });

  it('remain distinct as keys of one transaction and are tracked by WAIT', async () => {
    const { client } = ring().node(1);
    const ends = Array.from({ length: 40 }, (_, at) => `k${at + 10}`);
    const transaction = client.multi();
    for (const end of ends) transaction.rpush(long(end), end, 'gone').rpop(long(end));
    await transaction.exec();
    expect(await client.wait(2, 60_000)).to.equal(2);
    for (const end of ends) {
      expect(await ring().node(2).client.lrange(long(end), 0, -1)).to.deep.equal([end]);
    }
    expect(await client.del(...ends.map(long))).to.equal(ends.length);
    expect(await client.keys('x*')).to.deep.equal([]);
  });
});
