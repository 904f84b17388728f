import { expect } from 'chai';
import { SimRing } from './sim-ring.ts';

describe('a script that deletes undeclared keys on a single node', () => {
  const script = `
    redis.call('SET', 'own', 1)
    local counts = {}
    for _, key in ipairs({'missing', 'stored', 'pipelined', 'deleted', 'own', 'own', 'stored'}) do
      table.insert(counts, redis.call('DEL', key))
    end
    return counts`;

  it('tells missing keys from those on disk, in flight or written by itself', async () => {
    for (let seed = 1; seed <= 10; seed += 1) {
      const ring = await new SimRing(seed, { nodes: 1 }).bootstrap();
      await ring.run(0, 'MSET', 'stored', 1, 'deleted', 1);
      await ring.time.run(ring.stop(0));
      await ring.startAll();
      const connection = ring.connect(0);
      const replies = await ring.time.run(
        Promise.all([
          connection.send('SET', 'pipelined', 1),
          connection.send('DEL', 'deleted'),
          connection.send('EVAL', script, 0),
        ]),
      );
      expect(replies.at(-1), `seed ${seed}`).to.deep.equal([0, 1, 1, 0, 1, 0, 0]);
      expect(await ring.run(0, 'DBSIZE')).to.equal(0);
    }
  });
});
