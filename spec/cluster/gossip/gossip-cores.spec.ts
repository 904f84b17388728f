/** Tests suspicion timeouts, local health, the rumour queue and gossip message encoding. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { CodecError } from '../../../lib/base/byte-reader.ts';
import {
  decodeGossipMessage,
  encodeBucketDigests,
  encodeBucketEntries,
  encodeGossipUpdate,
  encodeRumour,
} from '../../../lib/cluster/gossip/gossip-messages.ts';
import {
  LocalHealth,
  maxHealthScore,
  stallGraceMs,
  startGraceMs,
  timerStallMs,
} from '../../../lib/cluster/gossip/local-health.ts';
import { RumourQueue, retransmitLimit } from '../../../lib/cluster/gossip/rumour-queue.ts';
import { suspicionTimeoutMs } from '../../../lib/cluster/gossip/suspicion-timeout.ts';
import { createMemberEntry, testNodeId } from './gossip-harness.ts';

describe('suspicion timeout', () => {
  it('drops from six times the minimum to the minimum as two peers confirm the suspicion', () => {
    expect(suspicionTimeoutMs(1, 10, 500)).to.equal(12_000);
    expect(suspicionTimeoutMs(2, 10, 500)).to.be.closeTo(
      12_000 - (10_000 * Math.log(2)) / Math.log(3),
      1e-6,
    );
    expect(suspicionTimeoutMs(3, 10, 500)).to.equal(2000);
    expect(suspicionTimeoutMs(3, 1000, 500)).to.be.closeTo(6000, 1e-6);
    expect(suspicionTimeoutMs(1, 1000, 500)).to.be.closeTo(36_000, 1e-6);
  });

  it('uses the minimum when the ring is too small for two confirmations', () => {
    for (const present of [1, 2, 3]) expect(suspicionTimeoutMs(1, present, 500)).to.equal(2000);
  });

  it('never increases with more accusers or decreases with more members', async () => {
    const counts = fc.integer({ min: 4, max: 5000 });
    await fc.assert(
      fc.property(fc.integer({ min: 1, max: 6 }), counts, counts, (accusers, a, b) => {
        const [few, many] = [Math.min(a, b), Math.max(a, b)];
        expect(suspicionTimeoutMs(accusers + 1, few, 500)).to.be.at.most(
          suspicionTimeoutMs(accusers, few, 500),
        );
        expect(suspicionTimeoutMs(accusers, few, 500)).to.be.at.most(
          suspicionTimeoutMs(accusers, many, 500),
        );
      }),
    );
  });
});

describe('LocalHealth', () => {
  it('keeps the health score within its bounds', async () => {
    await fc.assert(
      fc.property(fc.array(fc.integer({ min: -3, max: 3 })), (changes) => {
        const health = new LocalHealth(0);
        for (const by of changes) {
          health.adjust(by);
          expect(health.score).to.be.within(0, maxHealthScore);
          expect(health.factor).to.equal(health.score + 1);
        }
      }),
    );
  });

  it('applies a grace period after startup and after a stall, and scores each stall once', () => {
    const health = new LocalHealth(0);
    expect(health.isTrusted(startGraceMs - 1)).to.equal(false);
    expect(health.isTrusted(startGraceMs)).to.equal(true);
    expect(health.detectStall(20_000, 20_000 + timerStallMs)).to.equal(false);
    expect(health.detectStall(20_000, 80_000)).to.equal(true);
    expect(health.detectStall(20_100, 80_000)).to.equal(true);
    expect(health.score).to.equal(1);
    expect(health.isTrusted(80_000 + stallGraceMs - 1)).to.equal(false);
    expect(health.isTrusted(80_000 + stallGraceMs)).to.equal(true);
  });
});

describe('RumourQueue', () => {
  const bytes = (text: string): Buffer => Buffer.from(text);

  it('sends the least transmitted rumours first, and the newest among those', () => {
    const rumours = new RumourQueue();
    rumours.add('a', bytes('a1'));
    rumours.add('b', bytes('b1'));
    expect(rumours.take(3, 4).map(String)).to.deep.equal(['b1']);
    rumours.add('c', bytes('c1'));
    expect(rumours.take(100, 4).map(String)).to.deep.equal(['c1', 'a1', 'b1']);
    rumours.add('a', bytes('a2'));
    expect(rumours.take(100, 4).map(String)).to.deep.equal(['a2', 'c1', 'b1']);
  });

  it("sends each member's latest rumour up to the retransmit limit, for any message size", async () => {
    const adds = fc.array(fc.tuple(fc.nat(5), fc.nat(9)), { minLength: 1, maxLength: 30 });
    await fc.assert(
      fc.property(
        adds,
        fc.integer({ min: 1, max: 9 }),
        fc.nat(12),
        (added, maxTransmissions, maxBytes) => {
          const rumours = new RumourQueue();
          const last = new Map(added.map(([id, value]) => [String(id), `${id}-${value}`]));
          for (const [id, value] of added) rumours.add(String(id), bytes(`${id}-${value}`));
          const sent = new Map<string, number>();
          while (rumours.count > 0) {
            const taken = rumours.take(maxBytes, maxTransmissions).map(String);
            expect(taken).to.not.deep.equal([]);
            expect(new Set(taken).size).to.equal(taken.length);
            for (const text of taken) sent.set(text, (sent.get(text) ?? 0) + 1);
          }
          expect([...sent.keys()].sort()).to.deep.equal([...last.values()].sort());
          expect([...sent.values()].every((times) => times === maxTransmissions)).to.equal(true);
          expect(rumours.take(100, maxTransmissions)).to.deep.equal([]);
        },
      ),
    );
  });

  it('raises the retransmit limit as the ring grows', () => {
    expect([1, 9, 10, 99, 100, 1000].map(retransmitLimit)).to.deep.equal([4, 4, 8, 8, 12, 16]);
  });
});

describe('gossip message encoding', () => {
  const digest = Buffer.from('12345678');
  const fingerprint = Buffer.from('abcdefgh');
  const rumours = [
    { entry: createMemberEntry(1), accusers: [] },
    {
      entry: createMemberEntry(2, { state: 'suspect' as const }),
      accusers: [testNodeId(3), testNodeId(4)],
    },
  ];
  const encoded = rumours.map(encodeRumour);
  const messages = {
    news: encodeGossipUpdate(digest, fingerprint, encoded),
    buckets: encodeBucketDigests(Buffer.alloc(512, 7)),
    entries: encodeBucketEntries([0, 63], encoded),
  };

  it('round-trips every message type', () => {
    expect(decodeGossipMessage(messages.news)).to.deep.equal({
      kind: 'news',
      digest,
      fingerprint,
      rumours,
    });
    expect(decodeGossipMessage(messages.buckets)).to.deep.equal({
      kind: 'buckets',
      digests: Buffer.alloc(512, 7),
    });
    expect(decodeGossipMessage(messages.entries)).to.deep.equal({
      kind: 'entries',
      buckets: [0, 63],
      rumours,
    });
  });

  it('throws a CodecError for truncated input, trailing bytes or an unknown format', () => {
    for (const bytes of Object.values(messages)) {
      for (let at = 0; at < bytes.length; at += 1) {
        expect(() => decodeGossipMessage(bytes.subarray(0, at))).to.throw(CodecError);
      }
      expect(() => decodeGossipMessage(Buffer.concat([bytes, Buffer.of(0)]))).to.throw(CodecError);
      expect(() => decodeGossipMessage(Buffer.concat([Buffer.of(9), bytes]))).to.throw(CodecError);
    }
    expect(() => decodeGossipMessage(encodeBucketEntries([64], []))).to.throw(CodecError);
  });
});
