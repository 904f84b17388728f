/**
 * Tests blocking commands, in particular for clients that are not connected to the key's
 * coordinator.
 */
import { expect } from 'chai';
import { sleepFor } from '../../lib/base/runtime/ports.ts';
import { SeededRandom } from './seeded-random.ts';
import { SimRing } from './sim-ring.ts';

const keys = Array.from({ length: 12 }, (_, at) => `queue ${at}`);

/**
 * Blocks one client on each key, runs `scenario`, and returns the keys whose clients are still
 * blocked one second after the pushes were acknowledged.
 */
async function sleepersAfter(ring: SimRing, trouble: (push: () => void) => Promise<void>) {
  const waiting = new Set(keys);
  for (const key of keys) {
    ring.begin(0, ring.session(0), 'BLPOP', key, 0).then(() => waiting.delete(key));
  }
  await ring.time.advance(210);
  const pushes: PromiseLike<unknown>[] = [];
  await trouble(() => {
    for (const key of keys) pushes.push(ring.begin(1, ring.session(1), 'RPUSH', key, 'job'));
  });
  expect(await ring.time.run(Promise.all(pushes))).to.deep.equal(keys.map(() => 1));
  await ring.time.advance(1000);
  return [...waiting];
}

describe('a client blocked on several keys', () => {
  for (const nodes of [1, 3]) {
    it(`does not take an element ahead of a client that blocked earlier (${nodes} nodes)`, async () => {
      const ring = await new SimRing(6, { nodes }).found();
      const answers: PromiseLike<unknown>[] = [];
      for (const names of [['{q}b'], ['{q}b', '{q}c']]) {
        answers.push(ring.begin(0, ring.session(0), 'BLPOP', ...names, 5));
        await ring.time.advance(100);
      }
      const pushes = "redis.call('rpush', KEYS[1], 1) redis.call('rpush', KEYS[2], 2)";
      await ring.run(0, 'EVAL', pushes, 2, '{q}c', '{q}b');
      expect(await ring.time.run(Promise.all(answers))).to.deep.equal([
        ['{q}b', '2'],
        ['{q}c', '1'],
      ]);
    });
  }
});

describe('a client blocked on one key', () => {
  for (const line of ['BLPOP queue 0', 'XREAD BLOCK 0 STREAMS log $']) {
    it(`can be unblocked while its initial read is still in flight: ${line}`, async () => {
      const ring = await new SimRing(5, { nodes: 3, network: { delayMs: () => 5 } }).found();
      const session = ring.session(0);
      const answer = ring.begin(0, session, ...line.split(' '));
      await ring.time.advance(1);
      const isReached = ring.begin(0, ring.session(0), 'CLIENT', 'UNBLOCK', session.id, 'ERROR');
      expect(await ring.time.run(isReached)).to.equal(1);
      expect(await ring.time.run(answer)).to.match(/^-UNBLOCKED /);
    });
  }

  it('is woken by a push after the coordinator restarts quickly', async () => {
    const ring = await new SimRing(5, { nodes: 3, network: { delayMs: () => 0.1 } }).found();
    const sleepers = await sleepersAfter(ring, async (push) => {
      await ring.time.run(ring.stop(1).then(() => ring.start(1)));
      await ring.time.advance(500);
      push();
    });
    expect(sleepers).to.deep.equal([]);
  });

  it('is woken even if the peer link drops while the notification is in flight', async () => {
    const wayMs = 5;
    const ring = await new SimRing(5, { nodes: 3, network: { delayMs: () => wayMs } }).found();
    const sleepers = await sleepersAfter(ring, async (push) => {
      push();
      // One hop to the coordinator, plus its round trip to a quorum.
      await ring.time.advance(3 * wayMs);
      ring.reset(0, 2);
    });
    expect(sleepers).to.deep.equal([]);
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
  for (const [take, give, first = 'PING'] of queues) {
    it(`leave no client blocked: ${take}`, async () => {
      const random = new SeededRandom(7);
      const network = { delayMs: () => 0.1 + random.below(4) ** 2 };
      const ring = await new SimRing(7, { nodes: 3, network }).found();
      await ring.run(0, ...first.split(' '));
      for (let round = 0; round < 150; round += 1) {
        const answers = [take, take, take, give, give, give].map(async (line, at) => {
          const node = random.below(3);
          await sleepFor(ring.time.timers(), random.below(40));
          await ring.begin(node, ring.session(node), ...line.replace('#', `${at}`).split(' '));
        });
        const beganMs = ring.time.nowMs;
        await ring.time.run(Promise.all(answers));
        expect(ring.time.nowMs - beganMs, `simulated ms of round ${round}`).to.be.below(1000);
      }
    });
  }
});

describe('blocking commands on a key that has lost its quorum', () => {
  let ring: SimRing;
  let sound: string;
  let lacking: string;

  beforeEach(async () => {
    ring = await new SimRing(49, { nodes: 5 }).found();
    const gone = ['n4', 'n5'];
    const keyWith = async (goneCount: number): Promise<string> => {
      for (let at = 0; ; at += 1) {
        const owners = (await ring.run(0, 'DYN.RING', 'OWNERS', `k${at}`)) as readonly string[];
        if (owners.filter((name) => gone.includes(name)).length === goneCount) return `k${at}`;
      }
    };
    [sound, lacking] = [await keyWith(0), await keyWith(2)];
    for (const index of [3, 4]) await ring.time.run(ring.stop(index));
  });

  it('pops from an available key when another key of the BLPOP is unavailable', async () => {
    await ring.run(0, 'RPUSH', sound, 'a', 'b');
    expect(await ring.run(0, 'BLPOP', lacking, sound, 1)).to.deep.equal([sound, 'a']);
    expect(await ring.run(1, 'BLPOP', sound, lacking, 1)).to.deep.equal([sound, 'b']);
  });

  it('keeps the position of a client in the wait queue of its other, available key', async () => {
    const oldest = ring.connect(0).send('BLPOP', sound, lacking, 2);
    await ring.time.advance(100);
    const quicker = ring.connect(1);
    void quicker.send('RPUSH', sound, 'a');
    expect(await ring.time.run(quicker.send('LPOP', sound))).to.equal('a');
    void ring.connect(1).send('BLPOP', sound, 0);
    await ring.time.advance(50);
    await ring.run(0, 'RPUSH', sound, 'c');
    expect(await ring.time.run(oldest)).to.deep.equal([sound, 'c']);
  });

  it('serves other clients while a BRPOPLPUSH destination is unavailable, and completes the move later', async () => {
    const moves = [0, 1].map((at) => ring.connect(at).send('BRPOPLPUSH', sound, lacking, 0));
    await ring.time.advance(100);
    const popped = ring.connect(2).send('BLPOP', sound, 2);
    await ring.time.advance(100);
    await ring.run(0, 'RPUSH', sound, 'a');
    expect(await ring.time.run(popped)).to.deep.equal([sound, 'a']);
    await ring.time.run(Promise.all([ring.start(3), ring.start(4)]));
    await ring.time.advance(5000);
    await ring.run(0, 'RPUSH', sound, 'b', 'c');
    await ring.time.advance(100);
    expect(await ring.run(0, 'LLEN', lacking)).to.equal(2);
    expect(await Promise.all(moves)).to.have.members(['b', 'c']);
  });
});

describe('hundreds of blocked clients', () => {
  it('are all served in small batches after their node resumes from a pause', async () => {
    const ring = await new SimRing(9, { nodes: 3, network: { delayMs: () => 2 } }).found();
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
