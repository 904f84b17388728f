/**
 * Validates the model against redis-server, which is sequential and so must never contradict it.
 */
import { expect } from 'chai';
import { describeWith, RealRedis } from '../support/server-process.ts';
import { judge, textOf } from './checker.ts';
import { playHistory } from './socket-clients.ts';

const histories = 100;

describeWith('redis-server', 'the sequential model', () => {
  it('accepts every history that redis-server produces under key contention', async () => {
    const redis = await RealRedis.start();
    try {
      for (let seed = 1; seed <= histories; seed += 1) {
        const { operations } = await playHistory({
          ...{ seed, clients: [0, 0, 0, 0], requests: 40, thinkMsMax: seed % 4 === 0 ? 5 : 0 },
          portOf: () => redis.port,
        });
        const clocks = { epochMs: Date.now() - performance.now(), errorMs: 2, wallErrorMs: 5 };
        expect(judge(operations, clocks).findings.map(textOf), `seed ${seed}`).to.deep.equal([]);
      }
    } finally {
      await redis.remove();
    }
  });
});
