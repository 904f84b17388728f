/** Nodes that stand still for a moment hand over and take over again, while clients write. */
import { expect } from 'chai';
import { SimRing } from './sim-ring.ts';

/** Long enough for the node to hand over; too short for others to call it down. */
const standstillMs = 650;
/** Far less than the time of a request. */
const patienceMs = 2200;
const everyMs = 25;

/** Increments keys through these nodes for a while; answers with what has failed or was slow. */
async function complaintsOf(
  ring: SimRing,
  nodes: readonly number[],
  words: readonly string[] = ['INCR'],
): Promise<readonly string[]> {
  const complaints: string[] = [];
  const answers: PromiseLike<void>[] = [];
  for (let round = 0; round < 80; round += 1) {
    for (const node of nodes.filter((one) => !ring.at(one).paused)) {
      const key = `count ${node} ${round}`;
      const fromMs = ring.time.nowMs;
      const note = (reply: unknown): void => {
        const tookMs = Math.round(ring.time.nowMs - fromMs);
        // What a node had begun before it stood still is refused.
        const isFine = reply === 1 || /^-UNAVAILABLE/.test(`${reply}`);
        if (!isFine || tookMs > patienceMs) complaints.push(`${key}: ${reply} after ${tookMs} ms`);
      };
      answers.push(ring.begin(node, ring.session(node), ...words, key).then(note, note));
    }
    await ring.time.advance(everyMs);
  }
  await ring.time.run(Promise.all(answers));
  return complaints;
}

function standStill(ring: SimRing, node: number, afterMs: number): void {
  const timers = ring.time.timers();
  timers.after(afterMs, () => ring.pause(node));
  timers.after(afterMs + standstillMs, () => ring.resume(node));
}

async function slowRing(nodes: number): Promise<SimRing> {
  let delayMs = 1;
  const ring = await new SimRing(91, { nodes, network: { delayMs: () => delayMs } }).found();
  // Step by step, or it would be a silence.
  for (; delayMs < 60; delayMs += 10) await ring.time.advance(100);
  return ring;
}

/** One connection makes some keys longer; answers with the replies for each, in their order. */
async function lengthsBy(ring: SimRing, node: number, verb: string): Promise<unknown[][]> {
  const session = ring.session(node);
  const replies = Array.from({ length: 16 }, (): PromiseLike<unknown>[] => []);
  for (let round = 0; round < 40; round += 1) {
    for (const [key, ofKey] of replies.entries()) {
      ofKey.push(ring.begin(node, session, verb, `key ${key}`, 'x'));
    }
    await ring.time.advance(2 * everyMs);
  }
  return ring.time.run(Promise.all(replies.map((ofKey) => Promise.all(ofKey))));
}

const oneToForty = Array.from({ length: 40 }, (_, at) => at + 1);

describe('nodes that stand still, on a network or machine that is slow,', () => {
  for (const [times, which] of [
    [[200], 'one alone'],
    [[200, 300], 'two together'],
    [[200, 450], 'one soon after another'],
    [[200, 210], 'two in the same moment'],
    [[200, 200, 200], 'all, as with their machine'],
    [[300, 200, 250], 'all, one after another'],
  ] as const) {
    it(`do not wait for writes that wait for them: ${which}`, async () => {
      const ring = await slowRing(3);
      for (const [node, afterMs] of times.entries()) standStill(ring, node, afterMs);
      expect(await complaintsOf(ring, [0, 1, 2])).to.deep.equal([]);
    });
  }

  for (const verb of ['APPEND', 'RPUSH']) {
    for (const [times, which] of [
      [[200], 'one alone'],
      [[200, 200], 'two together'],
      [[200, 200, 200], 'all owners of a key'],
    ] as const) {
      it(`refuse no ${verb} of a connection to another node, and keep its order: ${which}`, async () => {
        const ring = await slowRing(5);
        for (const [node, afterMs] of times.entries()) standStill(ring, node, afterMs);
        for (const lengths of await lengthsBy(ring, 4, verb)) {
          expect(lengths).to.deep.equal(oneToForty);
        }
      });
    }
  }
});

describe('two nodes that become remote together, and both hand over,', () => {
  for (const words of [['INCR'], ['EVAL', "return redis.call('INCR', KEYS[1])", '1']]) {
    it(`do not wait for an ${words[0]} that each has sent to the other`, async () => {
      // Few schedules have both within one round trip.
      for (let seed = 1; seed <= 8; seed += 1) {
        const ring = await new SimRing(seed, { nodes: 5 }).found();
        for (const node of [0, 1]) ring.network.move(ring.at(node).host, 50);
        expect(await complaintsOf(ring, [0, 1], words), `seed ${seed}`).to.deep.equal([]);
      }
    });
  }
});

describe('owners that have all handed over, on a fast network,', () => {
  for (const verb of ['APPEND', 'RPUSH']) {
    it(`let ${verb} wait until one of them has taken over`, async () => {
      const ring = await new SimRing(91, { nodes: 5 }).found();
      for (const node of [0, 1, 2]) standStill(ring, node, 200 + 20 * node);
      for (const lengths of await lengthsBy(ring, 4, verb)) {
        expect(lengths).to.deep.equal(oneToForty);
      }
    });
  }
});

describe('a read behind a write of its connection', () => {
  it('sees that write, though an owner stood still with both under way', async () => {
    const ring = await slowRing(3);
    const session = ring.session(1);
    const keys = Array.from({ length: 16 }, (_, at) => `list ${at}`);
    const lengths = keys.map((key) => {
      void ring.begin(1, session, 'RPUSH', key, 'x');
      return ring.begin(1, session, 'LLEN', key);
    });
    // They have arrived, and wait for a quorum.
    standStill(ring, 0, 90);
    expect(await ring.time.run(Promise.all(lengths))).to.deep.equal(keys.map(() => 1));
  });
});
