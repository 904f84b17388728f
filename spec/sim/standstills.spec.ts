/** Nodes that stand still for a moment hand over and take over again, while clients write. */
import { expect } from 'chai';
import { SimRing } from './sim-ring.ts';

/** Long enough for the node to hand over; too short for others to call it down. */
const standstillMs = 650;
/** Far less than the time of a request. */
const patienceMs = 2200;
const everyMs = 25;

/** Increments keys through these nodes for a while; answers with what has failed or was slow. */
async function complaintsOf(ring: SimRing, nodes: readonly number[]): Promise<readonly string[]> {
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
      answers.push(ring.begin(node, ring.session(node), 'INCR', key).then(note, note));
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
      let delayMs = 1;
      const ring = await new SimRing(91, { nodes: 3, network: { delayMs: () => delayMs } }).found();
      // Step by step, or it would be a silence.
      for (; delayMs < 60; delayMs += 10) await ring.time.advance(100);
      for (const [node, afterMs] of times.entries()) standStill(ring, node, afterMs);
      expect(await complaintsOf(ring, [0, 1, 2])).to.deep.equal([]);
    });
  }
});
