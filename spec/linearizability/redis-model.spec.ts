/**
 * Validates the model against redis-server, which is sequential and so must never contradict it.
 */
import { expect } from 'chai';
import { describeIfInstalled, RealRedis } from '../support/server-process.ts';
import { checkLinearizability, formatFinding } from './checker.ts';
import { recordHistory } from './socket-clients.ts';

const histories = 100;

describeIfInstalled('redis-server', 'the sequential model', () => {
  it('accepts every history that redis-server produces under key contention', async () => {
    const redis = await RealRedis.start();
    try {
      for (let seed = 1; seed <= histories; seed += 1) {
        const { operations } = await recordHistory({
          ...{ seed, clients: [0, 0, 0, 0], requests: 40, maxThinkMs: seed % 4 === 0 ? 5 : 0 },
          portOf: () => redis.port,
        });
        const clocks = { epochMs: Date.now() - performance.now(), errorMs: 2, wallErrorMs: 5 };
        expect(
          checkLinearizability(operations, clocks).findings.map(formatFinding),
          `seed ${seed}`,
        ).to.deep.equal([]);
      }
    } finally {
      await redis.remove();
    }
  });
});
