/** Tests the detection of two concurrent processes with the same node ID. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { CloneDetector } from '../../../lib/cluster/membership/clone-detector.ts';

const peer = 'a'.repeat(40);

describe('CloneDetector', () => {
  it('detects a clone when the older process answers a ping sent after the newer was seen', () => {
    const detector = new CloneDetector();
    expect(detector.observe(peer, 1, 0, 10)).to.equal(undefined);
    expect(detector.observe(peer, 2, 20, 30)).to.equal(undefined);
    expect(detector.observe(peer, 1, 40, 50)).to.deep.equal([1, 2]);
  });

  it('reports each pair of clones once', () => {
    const detector = new CloneDetector();
    const reported: unknown[] = [];
    for (let ms = 0; ms < 1000; ms += 10) {
      const pair = detector.observe(peer, 1 + ((ms / 10) % 3), ms, ms + 5);
      if (pair !== undefined) reported.push(pair);
    }
    expect(reported).to.deep.equal([
      [1, 3],
      [2, 1],
      [3, 2],
    ]);
  });

  it('ignores a late reply from the previous process', () => {
    const detector = new CloneDetector();
    detector.observe(peer, 1, 0, 10);
    detector.observe(peer, 2, 20, 30);
    expect(detector.observe(peer, 1, 25, 1000)).to.equal(undefined);
    expect(detector.observe(peer, 1, 30, 1001)).to.equal(undefined);
    expect(detector.observe(peer, 2, 1002, 1003)).to.equal(undefined);
  });

  it('does not mistake two different nodes for clones', () => {
    const detector = new CloneDetector();
    const other = 'b'.repeat(40);
    for (let ms = 0; ms < 100; ms += 10) {
      expect(detector.observe(peer, 1, ms, ms + 1)).to.equal(undefined);
      expect(detector.observe(other, 2, ms, ms + 1)).to.equal(undefined);
    }
  });

  it('never reports consecutive processes as clones, however late their replies arrive', async () => {
    const ping = fc.record({
      sentAtMs: fc.nat(1000),
      reachesAfterMs: fc.nat(300),
      receivedAfterMs: fc.nat(300),
    });
    const lifetimes = fc.array(fc.integer({ min: 1, max: 100 }), { minLength: 1, maxLength: 30 });
    await fc.assert(
      fc.property(lifetimes, fc.array(ping, { maxLength: 200 }), (lengthsMs, pings) => {
        const detector = new CloneDetector();
        const nonceAt = (ms: number): number => {
          let endMs = 0;
          return lengthsMs.findIndex((lengthMs) => {
            endMs += lengthMs;
            return ms < endMs;
          });
        };
        const replies = pings
          .map(({ sentAtMs, reachesAfterMs, receivedAfterMs }) => {
            const atMs = sentAtMs + reachesAfterMs;
            return { sentAtMs, nonce: nonceAt(atMs), nowMs: atMs + receivedAfterMs };
          })
          .sort((a, b) => a.nowMs - b.nowMs);
        for (const { sentAtMs, nonce, nowMs } of replies) {
          expect(detector.observe(peer, nonce, sentAtMs, nowMs)).to.equal(undefined);
        }
      }),
      { numRuns: 1000 },
    );
  });

  it('detects two concurrent processes after any number of restarts', async () => {
    const restarts = fc.uniqueArray(fc.integer({ min: 10, max: 1000 }), { maxLength: 40 });
    await fc.assert(
      fc.property(restarts, fc.array(fc.boolean(), { maxLength: 30 }), (nonces, whoAnswers) => {
        const detector = new CloneDetector();
        let ms = 0;
        const reported: unknown[] = [];
        for (const nonce of [...nonces, ...whoAnswers.map((is) => (is ? 1 : 2)), 1, 2, 1, 2]) {
          ms += 10;
          const pair = detector.observe(peer, nonce, ms, ms + 5);
          if (pair !== undefined) reported.push([...pair].sort());
        }
        expect(reported).to.deep.equal([[1, 2]]);
      }),
    );
  });
});
