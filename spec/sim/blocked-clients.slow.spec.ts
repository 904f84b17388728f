/**
 * Tests blocking commands, in particular for clients that are not connected to the key's
 * coordinator.
 */
import { expect } from 'chai';
import { sleepFor } from '../../lib/base/runtime/interfaces.ts';
import { SeededRandom } from './seeded-random.ts';
import { SimRing } from './sim-ring.ts';

const keys = Array.from({ length: 12 }, (_, at) => `queue ${at}`);

/**
 * Blocks one client on each key, runs `scenario`, and returns the keys whose clients are still
 * blocked one second after the pushes were acknowledged.
 */
async function keysStillBlockedAfter(ring: SimRing, scenario: (push: () => void) => Promise<void>) {
  const waiting = new Set(keys);
  for (const key of keys) {
    ring.begin(0, ring.session(0), 'BLPOP', key, 0).then(() => waiting.delete(key));
  }
  await ring.time.advance(210);
  const pushes: PromiseLike<unknown>[] = [];
  await scenario(() => {
    for (const key of keys) pushes.push(ring.begin(1, ring.session(1), 'RPUSH', key, 'job'));
  });
  expect(await ring.time.run(Promise.all(pushes))).to.deep.equal(keys.map(() => 1));
  await ring.time.advance(1000);
  return [...waiting];
}

describe('a client blocked on several keys', () => {
  for (const nodes of [1, 3]) {
    it(`does not take an element ahead of a client that blocked earlier (${nodes} nodes)`, async () => {
      const ring = await new SimRing(6, { nodes }).bootstrap();
      const replies: PromiseLike<unknown>[] = [];
      for (const names of [['{q}b'], ['{q}b', '{q}c']]) {
        replies.push(ring.begin(0, ring.session(0), 'BLPOP', ...names, 5));
        await ring.time.advance(100);
      }
      const pushes = "redis.call('rpush', KEYS[1], 1) redis.call('rpush', KEYS[2], 2)";
      await ring.run(0, 'EVAL', pushes, 2, '{q}c', '{q}b');
      expect(await ring.time.run(Promise.all(replies))).to.deep.equal([
        ['{q}b', '2'],
        ['{q}c', '1'],
      ]);
    });
  }
});

describe('a client blocked on one key', () => {
  for (const line of ['BLPOP queue 0', 'XREAD BLOCK 0 STREAMS log $']) {
    it(`can be unblocked while its initial read is still in flight: ${line}`, async () => {
      const ring = await new SimRing(5, { nodes: 3, network: { delayMs: () => 5 } }).bootstrap();
      const session = ring.session(0);
      const reply = ring.begin(0, session, ...line.split(' '));
      await ring.time.advance(1);
      const unblocked = ring.begin(0, ring.session(0), 'CLIENT', 'UNBLOCK', session.id, 'ERROR');
      expect(await ring.time.run(unblocked)).to.equal(1);
      expect(await ring.time.run(reply)).to.match(/^-UNBLOCKED /);
    });
  }

  it('is woken by a push after the coordinator restarts quickly', async () => {
    const ring = await new SimRing(5, { nodes: 3, network: { delayMs: () => 0.1 } }).bootstrap();
    const stillBlocked = await keysStillBlockedAfter(ring, async (push) => {
      await ring.time.run(ring.stop(1).then(() => ring.start(1)));
      await ring.time.advance(500);
      push();
    });
    expect(stillBlocked).to.deep.equal([]);
  });

  it('is woken even if the peer link drops while the notification is in flight', async () => {
    const oneWayMs = 5;
    const ring = await new SimRing(5, {
      nodes: 3,
      network: { delayMs: () => oneWayMs },
    }).bootstrap();
    const stillBlocked = await keysStillBlockedAfter(ring, async (push) => {
      push();
      // One hop to the coordinator, plus its round trip to a quorum.
      await ring.time.advance(3 * oneWayMs);
      ring.reset(0, 2);
    });
    expect(stillBlocked).to.deep.equal([]);
  });
});

describe('equal numbers of pushes and blocking reads racing on random nodes', () => {
  const queues = [
    ['BLPOP q 0', 'RPUSH q #'],
    ['BLPOP {q}other q 0', 'RPUSH q #'],
    ['BZPOPMIN q 0', 'ZADD q 1 #'],
    [
      'XREADGROUP GROUP g # COUNT 1 BLOCK 0 STREAMS q >',
      'XADD q * job #',
      'XGROUP CREATE q g $ MKSTREAM',
    ],
  ] as const;
  for (const [consume, produce, first = 'PING'] of queues) {
    it(`leave no client blocked: ${consume}`, async () => {
      const random = new SeededRandom(7);
      const network = { delayMs: () => 0.1 + random.below(4) ** 2 };
      const ring = await new SimRing(7, { nodes: 3, network }).bootstrap();
      await ring.run(0, ...first.split(' '));
      for (let round = 0; round < 150; round += 1) {
        const replies = [consume, consume, consume, produce, produce, produce].map(
          async (line, at) => {
            const node = random.below(3);
            await sleepFor(ring.time.timers(), random.below(40));
            await ring.begin(node, ring.session(node), ...line.replace('#', `${at}`).split(' '));
          },
        );
        const startMs = ring.time.nowMs;
        await ring.time.run(Promise.all(replies));
        expect(ring.time.nowMs - startMs, `simulated ms of round ${round}`).to.be.below(1000);
      }
    });
  }
});

describe('blocking commands on a key that has lost its quorum', () => {
  let ring: SimRing;
  let availableKey: string;
  let unavailableKey: string;

  beforeEach(async () => {
    ring = await new SimRing(49, { nodes: 5 }).bootstrap();
    const downNodes = ['n4', 'n5'];
    const keyWith = async (downCount: number): Promise<string> => {
      for (let at = 0; ; at += 1) {
        const owners = (await ring.run(0, 'DYN.RING', 'OWNERS', `k${at}`)) as readonly string[];
        if (owners.filter((name) => downNodes.includes(name)).length === downCount) return `k${at}`;
      }
    };
    [availableKey, unavailableKey] = [await keyWith(0), await keyWith(2)];
    for (const index of [3, 4]) await ring.time.run(ring.stop(index));
  });

  it('pops from an available key when another key of the BLPOP is unavailable', async () => {
    await ring.run(0, 'RPUSH', availableKey, 'a', 'b');
    expect(await ring.run(0, 'BLPOP', unavailableKey, availableKey, 1)).to.deep.equal([
      availableKey,
      'a',
    ]);
    expect(await ring.run(1, 'BLPOP', availableKey, unavailableKey, 1)).to.deep.equal([
      availableKey,
      'b',
    ]);
  });

  it('keeps the position of a client in the wait queue of its other, available key', async () => {
    const oldest = ring.connect(0).send('BLPOP', availableKey, unavailableKey, 2);
    await ring.time.advance(100);
    const quicker = ring.connect(1);
    void quicker.send('RPUSH', availableKey, 'a');
    expect(await ring.time.run(quicker.send('LPOP', availableKey))).to.equal('a');
    void ring.connect(1).send('BLPOP', availableKey, 0);
    await ring.time.advance(50);
    await ring.run(0, 'RPUSH', availableKey, 'c');
    expect(await ring.time.run(oldest)).to.deep.equal([availableKey, 'c']);
  });

  it('serves other clients while a BRPOPLPUSH destination is unavailable, and completes the move later', async () => {
    const moves = [0, 1].map((at) =>
      ring.connect(at).send('BRPOPLPUSH', availableKey, unavailableKey, 0),
    );
    await ring.time.advance(100);
    const popped = ring.connect(2).send('BLPOP', availableKey, 2);
    await ring.time.advance(100);
    await ring.run(0, 'RPUSH', availableKey, 'a');
    expect(await ring.time.run(popped)).to.deep.equal([availableKey, 'a']);
    await ring.time.run(Promise.all([ring.start(3), ring.start(4)]));
    await ring.time.advance(5000);
    await ring.run(0, 'RPUSH', availableKey, 'b', 'c');
    await ring.time.advance(100);
    expect(await ring.run(0, 'LLEN', unavailableKey)).to.equal(2);
    expect(await Promise.all(moves)).to.have.members(['b', 'c']);
  });
});

describe('hundreds of blocked clients', () => {
  it('are all served in small batches after their node resumes from a pause', async () => {
    const ring = await new SimRing(9, { nodes: 3, network: { delayMs: () => 2 } }).bootstrap();
    const inboxes = Array.from({ length: 300 }, (_, at) => `inbox ${at}`);
    const servedAtMs: number[] = [];
    for (const key of inboxes) {
      ring.begin(0, ring.session(0), 'BLPOP', key, 0).then(() => servedAtMs.push(ring.time.nowMs));
    }
    await ring.time.advance(500);
    ring.pause(0);
    await ring.time.advance(3000);
    await ring.time.run(
      Promise.all(inboxes.map((key) => ring.begin(1, ring.session(1), 'RPUSH', key, 'job'))),
    );
    ring.resume(0);
    await ring.until(() => servedAtMs.length === inboxes.length, 5000, 'all clients are served');
    const [firstMs = 0] = servedAtMs;
    expect((servedAtMs.at(-1) ?? 0) - firstMs).to.be.above(100);
  });
});
