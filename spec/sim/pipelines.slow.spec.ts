/** Ordering of pipelined commands on a network with random delays. */
import { expect } from 'chai';
import { findPipelineDifferences } from './pipeline-runs.ts';
import { SimRing } from './sim-ring.ts';

describe('pipelined commands on a whole collection', () => {
  it('execute in request order, even if their quorum reads finish out of order', async () => {
    const ring = await new SimRing(3, {
      nodes: 3,
      network: { delayMs: (random) => 1 + random.below(100) },
    }).bootstrap();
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
    for (const keyReplies of replies) {
      expect(await ring.time.run(Promise.all(keyReplies))).to.deep.equal([1, 1, 1, 1, 1]);
    }
  });
});

describe('a connection that tracks its contexts', () => {
  it('sees its own pipelined writes through commands that do not track contexts', async () => {
    const ring = await new SimRing(3, { nodes: 1 }).bootstrap();
    const connection = ring.connect(0);
    const lines = ['DYN.CONTEXT TRACK ON', 'SET k a', 'SET k bb', 'STRLEN k', 'DEL k', 'EXISTS k'];
    const replies = lines.map((line) => connection.send(...line.split(' ')));
    expect((await ring.time.run(Promise.all(replies))).slice(3)).to.deep.equal([2, 1, 0]);
  });
});

describe('pipelines in a ring without failures', () => {
  const first = Number(process.env['PIPELINES_FROM'] ?? 1);
  const runs = Number(process.env['PIPELINES'] ?? 12);

  for (let seed = first; seed < first + runs; seed += 1) {
    it(`get the same replies as on a single node: seed ${seed}`, async () => {
      const reproCommand = `PIPELINES_FROM=${seed} PIPELINES=1 npx mocha spec/sim/pipelines.slow.spec.ts`;
      expect(await findPipelineDifferences(seed), reproCommand).to.deep.equal([]);
    });
  }
});
