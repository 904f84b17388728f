import { expect } from 'chai';
import { LargeRing } from './large-ring.ts';

/** Covers a whole round of routine pings. */
const idleMs = 10_000;

describe('a ring of 100 complete nodes', () => {
  let large: LargeRing;
  before(async () => {
    large = await LargeRing.start(1, 100);
  });

  it('sends at most twice as many idle messages per node as a ring of ten', async () => {
    const ofTen = await (await LargeRing.start(1, 10)).measureIdleMessages(idleMs);
    expect(await large.measureIdleMessages(idleMs)).to.be.within(1, 2 * ofTen);
  });

  it('serves requests on every node before, during and after a failure', async () => {
    const { ring } = large;
    const all = ring.present;
    const survivors = all.slice(0, -1);
    const victim = survivors.length;
    const write = async (nodes: readonly number[], field: string) => {
      for (const at of [0, 1, 2]) {
        const replies = await large.runOnEach(nodes, (node) => [
          'HSET',
          `${node} ${at}`,
          field,
          'x',
        ]);
        expect(replies).to.deep.equal(nodes.map(() => 1));
      }
    };
    await write(all, 'before');
    expect(await large.freeze(victim)).to.be.below(4000);
    await write(survivors, 'during');
    ring.crash(victim, 'power');
    await ring.time.run(ring.start(victim));
    await ring.untilAllConnected();
    await write(all, 'after');
    for (const at of [0, 1, 2]) {
      const lengths = await large.runOnEach(all, (node) => ['HLEN', `${(node + 1) % 100} ${at}`]);
      expect(lengths).to.deep.equal(all.map((node) => (node + 1 === victim ? 2 : 3)));
    }
  });
});
