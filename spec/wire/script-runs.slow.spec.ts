/** Tests that re-executing or batching scripts internally is invisible to clients. */
import { expect } from 'chai';
import { patient, useRing } from '../support/ring-process.ts';

for (const nodes of [1, 3]) {
  describe(`a script that sums uncached, undeclared keys (${nodes} nodes)`, () => {
    const ring = useRing({ nodes, directives: patient });
    const kinds = {
      strings: { write: "'set', key, i", read: "'get', key" },
      fields: { write: "'hset', key, 'f', i", read: "'hget', key, 'f'" },
      scores: { write: "'zadd', key, i, 'm'", read: "'zscore', key, 'm'" },
    };
    const forEachKey = (kind: string, statement: string): string =>
      `for i = 1, 50 do local key = '${kind}' .. i ${statement} end`;

    /**
     * Returns the total number of key lookups on all nodes, including those of speculative runs.
     */
    async function countLookups(): Promise<number> {
      const stats = await Promise.all(ring().nodes.map(({ client }) => client.info('stats')));
      const counts = [...stats.join('').matchAll(/keyspace_(?:hits|misses):(\d+)/g)];
      return counts.reduce((sum, [, count]) => sum + Number(count), 0);
    }

    before(async () => {
      for (const [kind, { write }] of Object.entries(kinds)) {
        await ring()
          .node(0)
          .client.eval(forEachKey(kind, `redis.call(${write})`), 0);
      }
      await ring().killAll('SIGTERM');
      await ring().restartAllWithoutSeeds();
    });

    for (const [kind, { read }] of Object.entries(kinds)) {
      it(`is not re-executed once for every key that it loads: ${kind}`, async () => {
        const loop = forEachKey(kind, `sum = sum + redis.call(${read})`);
        const script = `local sum = 0 ${loop} return sum`;
        const before = await countLookups();
        expect(await ring().node(0).client.eval(script, 0)).to.equal(1275);
        expect(((await countLookups()) - before) / 50, 'runs').to.be.within(1, 5);
      });
    }
  });
}

describe('a pipelined script in a ring', () => {
  const ring = useRing({ nodes: 4, directives: patient });
  const count = "return redis.call('incr', KEYS[1])";
  const failures = {
    'an error': "for i = 1, 100 do redis.call('get', i) end error('an error')",
    'stack overflow': "redis.call('flushdb') local function f() return 1 + f() end f()",
  };
  for (const [text, failing] of Object.entries(failures)) {
    it(`fails with ${text} without affecting the other scripts in the pipeline`, async () => {
      for (const { client } of ring().nodes) {
        await client.del('n');
        const pipeline = client.pipeline();
        for (const script of [count, count, failing, count, count]) pipeline.eval(script, 1, 'n');
        const replies = (await pipeline.exec())?.map(([error, reply]) => error?.message ?? reply);
        expect(replies?.splice(2, 1)[0]).to.include(text);
        expect(replies).to.deep.equal([1, 2, 3, 4]);
      }
    });
  }
});
