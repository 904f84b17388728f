/** Nodes that stall briefly under write load, step down and then reacquire leadership. */
import { expect } from 'chai';
import { SimRing } from './sim-ring.ts';

/** Long enough for a node to step down, but too short for its peers to mark it down. */
const stallMs = 650;
/** Well below the request timeout. */
const maxLatencyMs = 2200;
const everyMs = 25;

/** Increments keys through the given nodes and returns the requests that failed or were slow. */
async function findSlowOrFailed(
  ring: SimRing,
  nodes: readonly number[],
  words: readonly string[] = ['INCR'],
): Promise<readonly string[]> {
  const problems: string[] = [];
  const pending: PromiseLike<void>[] = [];
  for (let round = 0; round < 80; round += 1) {
    for (const node of nodes.filter((one) => !ring.at(one).paused)) {
      const key = `count ${node} ${round}`;
      const fromMs = ring.time.nowMs;
      const record = (reply: unknown): void => {
        const tookMs = Math.round(ring.time.nowMs - fromMs);
        // A node may refuse requests that it started before it stalled.
        const isFine = reply === 1 || /^-UNAVAILABLE/.test(`${reply}`);
        if (!isFine || tookMs > maxLatencyMs) problems.push(`${key}: ${reply} after ${tookMs} ms`);
      };
      pending.push(ring.begin(node, ring.session(node), ...words, key).then(record, record));
    }
    await ring.time.advance(everyMs);
  }
  await ring.time.run(Promise.all(pending));
  return problems;
}

function stall(ring: SimRing, node: number, afterMs: number): void {
  const timers = ring.time.timers();
  timers.after(afterMs, () => ring.pause(node));
  timers.after(afterMs + stallMs, () => ring.resume(node));
}

async function slowRing(nodes: number): Promise<SimRing> {
  let delayMs = 1;
  const ring = await new SimRing(91, { nodes, network: { delayMs: () => delayMs } }).bootstrap();
  // Raise the latency gradually, because a sudden jump would look like an unresponsive peer.
  for (; delayMs < 60; delayMs += 10) await ring.time.advance(100);
  return ring;
}

/** Appends to several keys over one connection and returns each key's replies in request order. */
async function appendLengths(ring: SimRing, node: number, verb: string): Promise<unknown[][]> {
  const session = ring.session(node);
  const replies = Array.from({ length: 16 }, (): PromiseLike<unknown>[] => []);
  for (let round = 0; round < 40; round += 1) {
    for (const [key, keyReplies] of replies.entries()) {
      keyReplies.push(ring.begin(node, session, verb, `key ${key}`, 'x'));
    }
    await ring.time.advance(2 * everyMs);
  }
  return ring.time.run(Promise.all(replies.map((keyReplies) => Promise.all(keyReplies))));
}

const oneToForty = Array.from({ length: 40 }, (_, at) => at + 1);

describe('process stalls on a slow network', () => {
  for (const [times, scenario] of [
    [[200], 'one node stalls'],
    [[200, 300], 'two nodes stall together'],
    [[200, 450], 'two nodes stall in quick succession'],
    [[200, 210], 'two nodes stall almost simultaneously'],
    [[200, 200, 200], 'all nodes stall simultaneously'],
    [[300, 200, 250], 'all nodes stall in quick succession'],
  ] as const) {
    it(`does not deadlock leadership changes with pending writes when ${scenario}`, async () => {
      const ring = await slowRing(3);
      for (const [node, afterMs] of times.entries()) stall(ring, node, afterMs);
      expect(await findSlowOrFailed(ring, [0, 1, 2])).to.deep.equal([]);
    });
  }

  for (const verb of ['APPEND', 'RPUSH']) {
    for (const [times, scenario] of [
      [[200], 'one node stalls'],
      [[200, 200], 'two nodes stall together'],
      [[200, 200, 200], 'all owners of a key stall'],
    ] as const) {
      it(`applies every ${verb} sent through a healthy node in order when ${scenario}`, async () => {
        const ring = await slowRing(5);
        for (const [node, afterMs] of times.entries()) stall(ring, node, afterMs);
        for (const lengths of await appendLengths(ring, 4, verb)) {
          expect(lengths).to.deep.equal(oneToForty);
        }
      });
    }
  }
});

describe('two nodes that step down together because their latency rises', () => {
  for (const words of [['INCR'], ['EVAL', "return redis.call('INCR', KEYS[1])", '1']]) {
    it(`do not deadlock on ${words[0]} commands that they forwarded to each other`, async () => {
      // Try several seeds, because few make both nodes step down within one round trip.
      for (let seed = 1; seed <= 8; seed += 1) {
        const ring = await new SimRing(seed, { nodes: 5 }).bootstrap();
        for (const node of [0, 1]) ring.network.setExtraLatency(ring.at(node).host, 50);
        expect(await findSlowOrFailed(ring, [0, 1], words), `seed ${seed}`).to.deep.equal([]);
      }
    });
  }
});

describe('a key whose owners have all stepped down, on a fast network', () => {
  for (const verb of ['APPEND', 'RPUSH']) {
    it(`queues ${verb} until an owner reacquires leadership`, async () => {
      const ring = await new SimRing(91, { nodes: 5 }).bootstrap();
      // A retry needs owners that were running well before its first attempt.
      await ring.time.advance(1000);
      for (const node of [0, 1, 2]) stall(ring, node, 200 + 20 * node);
      for (const lengths of await appendLengths(ring, 4, verb)) {
        expect(lengths).to.deep.equal(oneToForty);
      }
    });
  }
});

describe('a read pipelined after a write', () => {
  it('sees the write even if an owner stalls while both are in flight', async () => {
    const ring = await slowRing(3);
    const session = ring.session(1);
    const keys = Array.from({ length: 16 }, (_, at) => `list ${at}`);
    const lengths = keys.map((key) => {
      void ring.begin(1, session, 'RPUSH', key, 'x');
      return ring.begin(1, session, 'LLEN', key);
    });
    // Stall once the requests have arrived and are waiting for a quorum.
    stall(ring, 0, 90);
    expect(await ring.time.run(Promise.all(lengths))).to.deep.equal(keys.map(() => 1));
  });
});

describe('a node that stalls while one of its links is broken', () => {
  it('leaves its keys to the other owners while it waits for the unreachable member', async () => {
    const ring = await new SimRing(92, { nodes: 5 }).bootstrap();
    ring.cut(0, 1);
    ring.cut(1, 0);
    await ring.time.advance(2000);
    stall(ring, 0, 0);
    await ring.time.advance(1000);
    expect(await findSlowOrFailed(ring, [0, 1, 2, 3, 4])).to.deep.equal([]);
  });
});
