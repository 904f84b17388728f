/** One link between two members is broken, while all members stay up. */

import { expect } from 'chai';
import { SimRing } from './sim-ring.ts';
import { withoutDefaultFencing } from './unfenced.ts';

async function startRing(nodes: number, strict = 'no') {
  const directives = { 'quorum-strict': strict, 'request-timeout-ms': '1500' };
  const ring = await new SimRing(5, { nodes, directives }).bootstrap();
  const names = (await ring.run(0, 'DYN.RING', 'OWNERS', 'k')) as string[];
  const owners = names.map((name) => Number(name.slice(1)) - 1);
  const others = ring.present.filter((node) => !owners.includes(node));
  const breakLink = (a: number, b: number) => {
    ring.cut(a, b);
    ring.cut(b, a);
  };
  return { ring, roles: [...owners, ...others], breakLink };
}

describe('a broken link', () => {
  for (const [nodes, strict] of [
    [3, 'no'],
    [3, 'yes'],
    [5, 'no'],
    [5, 'yes'],
  ] as const) {
    it(`between a worker's node and an owner repeats no job (${nodes} nodes, strict: ${strict})`, async () => {
      const { ring, roles, breakLink } = await startRing(nodes, strict);
      const [coordinator = 0, owner = 0] = roles;
      const worker = roles.at(-1) ?? 0;
      await ring.run(coordinator, 'RPUSH', 'k', 'unnoticed', 'noticed');
      breakLink(worker, owner);
      expect(await ring.run(worker, 'BLPOP', 'k', 1)).to.deep.equal(['k', 'unnoticed']);
      await ring.time.advance(2000);
      expect(await ring.run(worker, 'LPOP', 'k')).to.equal('noticed');
      await ring.time.advance(15_000);
      expect(await ring.run(coordinator, 'LRANGE', 'k', 0, -1)).to.deep.equal([]);
    });
  }

  it('loses no increment of a field with an expiry', expectAllIncrements);

  it('loses none without fencing either', () => withoutDefaultFencing(expectAllIncrements));

  async function expectAllIncrements() {
    const { ring, roles, breakLink } = await startRing(3);
    const [first = 0, second = 0, third = 0] = roles;
    await ring.run(first, 'HSETEX', 'k', 'EX', 500, 'FIELDS', 1, 'f', 0);
    breakLink(first, second);
    await ring.time.advance(3000);
    const increment = async (node: number) => {
      const connection = ring.connect(node);
      for (let count = 0; count < 30; count += 1) {
        expect(await connection.send('HINCRBY', 'k', 'f', 1)).to.be.a('number');
        if (count % 3 === 0) await connection.send('HEXPIRE', 'k', 900, 'FIELDS', 1, 'f');
      }
    };
    await ring.time.run(Promise.all([increment(first), increment(second)]));
    expect(await ring.run(third, 'HGET', 'k', 'f')).to.equal('60');
    expect(((await ring.run(third, 'HTTL', 'k', 'FIELDS', 1, 'f')) as number[])[0]).to.be.above(
      800,
    );
  }
});
