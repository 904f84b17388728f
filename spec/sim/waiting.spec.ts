/** Clients that wait for an element at another node than the first owner of its key. */
import { expect } from 'chai';
import { pause } from '../../lib/base/runtime/ports.ts';
import { SeededRandom } from './seeded-random.ts';
import { SimRing } from './sim-ring.ts';

const keys = Array.from({ length: 12 }, (_, at) => `queue ${at}`);

/** Those that are still waiting a second after `push` has been answered. */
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

describe('a client that waits for several keys', () => {
  for (const nodes of [1, 3]) {
    it(`leaves an element to one that has waited longer, on ${nodes} nodes`, async () => {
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

describe('a client that waits for a key', () => {
  for (const line of ['BLPOP queue 0', 'XREAD BLOCK 0 STREAMS log $']) {
    it(`can be unblocked while the ring is still being asked: ${line}`, async () => {
      const ring = await new SimRing(5, { nodes: 3, network: { delayMs: () => 5 } }).found();
      const session = ring.session(0);
      const answer = ring.begin(0, session, ...line.split(' '));
      await ring.time.advance(1);
      const isReached = ring.begin(0, ring.session(0), 'CLIENT', 'UNBLOCK', session.id, 'ERROR');
      expect(await ring.time.run(isReached)).to.equal(1);
      expect(await ring.time.run(answer)).to.match(/^-UNBLOCKED /);
    });
  }

  it('is woken by a first owner that has restarted within a moment', async () => {
    const ring = await new SimRing(5, { nodes: 3, network: { delayMs: () => 0.1 } }).found();
    const sleepers = await sleepersAfter(ring, async (push) => {
      await ring.time.run(ring.stop(1).then(() => ring.start(1)));
      await ring.time.advance(500);
      push();
    });
    expect(sleepers).to.deep.equal([]);
  });

  it('is woken though the link breaks that calls it', async () => {
    const wayMs = 5;
    const ring = await new SimRing(5, { nodes: 3, network: { delayMs: () => wayMs } }).found();
    const sleepers = await sleepersAfter(ring, async (push) => {
      push();
      // To the first owner, and from there to a quorum and back.
      await ring.time.advance(3 * wayMs);
      ring.reset(0, 2);
    });
    expect(sleepers).to.deep.equal([]);
  });
});

describe('as many elements as workers, which all come within moments at any node', () => {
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
    it(`leave none waiting: ${take}`, async () => {
      const random = new SeededRandom(7);
      const network = { delayMs: () => 0.1 + random.below(4) ** 2 };
      const ring = await new SimRing(7, { nodes: 3, network }).found();
      await ring.run(0, ...first.split(' '));
      for (let round = 0; round < 150; round += 1) {
        const answers = [take, take, take, give, give, give].map(async (line, at) => {
          const node = random.below(3);
          await pause(ring.time.timers(), random.below(40));
          await ring.begin(node, ring.session(node), ...line.replace('#', `${at}`).split(' '));
        });
        const beganMs = ring.time.nowMs;
        await ring.time.run(Promise.all(answers));
        expect(ring.time.nowMs - beganMs, `simulated ms of round ${round}`).to.be.below(1000);
      }
    });
  }
});

describe('a key of which most owners are down', () => {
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

  it('does not hide the elements of other keys from a client that waits for all', async () => {
    await ring.run(0, 'RPUSH', sound, 'a', 'b');
    expect(await ring.run(0, 'BLPOP', lacking, sound, 1)).to.deep.equal([sound, 'a']);
    expect(await ring.run(1, 'BLPOP', sound, lacking, 1)).to.deep.equal([sound, 'b']);
  });

  it('does not cost a client its place in the line of another key', async () => {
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

  it('as the target of a move holds up no other client, and is used once they are back', async () => {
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

describe('hundreds of clients that wait', () => {
  it('are all served after their node has stood still, a few at a time', async () => {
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
    await ring.until(() => servedAtMs.length === inboxes.length, 5000, 'all are served');
    const [firstMs = 0] = servedAtMs;
    expect((servedAtMs.at(-1) ?? 0) - firstMs).to.be.above(100);
  });
});
