/** What one connection sends without waiting, over a network on which messages take any time. */
import { expect } from 'chai';
import { differencesOf } from './pipeline-runs.ts';
import { SimRing } from './sim-ring.ts';

describe('commands on a collection as a whole, one behind the other,', () => {
  it('are decided in their order, whichever has heard of all elements first', async () => {
    const ring = await new SimRing(3, {
      nodes: 3,
      network: { delayMs: (random) => 1 + random.below(100) },
    }).found();
    const keys = Array.from({ length: 60 }, (_, at) => `hash ${at}`);
    await ring.time.run(
      Promise.all(keys.map((key) => ring.begin(1, ring.session(1), 'HSET', key, 'field', 1))),
    );
    const session = ring.session(0);
    const replies = keys.map((): PromiseLike<unknown>[] => []);
    for (const words of [['EXPIRE', '100'], ['PERSIST'], ['DEL'], ['SETNX', 'x'], ['DEL']]) {
      const [verb = '', ...more] = words;
      for (const [at, key] of keys.entries()) {
        replies[at]?.push(ring.begin(0, session, verb, key, ...more));
      }
      await ring.time.advance(40);
    }
    for (const ofKey of replies) {
      expect(await ring.time.run(Promise.all(ofKey))).to.deep.equal([1, 1, 1, 1, 1]);
    }
  });
});

describe('a connection that tracks its contexts', () => {
  it('sees its own writes by commands that track nothing', async () => {
    const ring = await new SimRing(3, { nodes: 1 }).found();
    const connection = ring.connect(0);
    const lines = ['DYN.CONTEXT TRACK ON', 'SET k a', 'SET k bb', 'STRLEN k', 'DEL k', 'EXISTS k'];
    const replies = lines.map((line) => connection.send(...line.split(' ')));
    expect((await ring.time.run(Promise.all(replies))).slice(3)).to.deep.equal([2, 1, 0]);
  });
});

describe('pipelines over a ring in which nothing fails', () => {
  const first = Number(process.env['PIPELINES_FROM'] ?? 1);
  const runs = Number(process.env['PIPELINES'] ?? 12);

  for (let seed = first; seed < first + runs; seed += 1) {
    it(`are answered as by a single node: run ${seed}`, async () => {
      const repeated = `PIPELINES_FROM=${seed} PIPELINES=1 npx mocha spec/sim/pipelines.spec.ts`;
      expect(await differencesOf(seed), repeated).to.deep.equal([]);
    });
  }
});
