import { expect } from 'chai';
import { Comparison } from '../../../lib/server/cli/comparison.ts';

/** A key's value in each round of reading. */
type History = (round: number) => number;

async function compare(source: History, ring: History, keys = 1): Promise<string[]> {
  let round = 0;
  const kinds: string[] = [];
  const reader = (history: History) => ({
    read: async () => ({ type: 'string', value: `${history(round)}`, expiry: [-1, -1] as const }),
  });
  const comparison = new Comparison({
    ...{ source: reader(source), ring: reader(ring), settleMs: 1000, ignored: [] },
    nowMs: () => round * 100,
    pause: async () => {
      round += 1;
    },
    report: ({ kind }) => kinds.push(kind),
  });
  await comparison.check(Array.from({ length: keys }, (_, at) => Buffer.from(`${at}`)));
  if (keys === 1) await comparison.settle();
  return kinds;
}

describe('comparing a key while the source takes writes', () => {
  const rising: History = (round) => round;
  const fixed: History = () => 100;
  const step =
    (at: number, to: number): History =>
    (round) =>
      round < at ? -to : to;
  const cases: readonly (readonly [string, History, History, string[]])[] = [
    ['accepts a ring that catches up', fixed, step(8, 100), []],
    ['accepts a ring that is one reading behind', rising, (round) => round - 1, []],
    ['reports a ring that catches up too late', fixed, step(12, 100), ['value']],
    ['reports a ring that does not follow', rising, fixed, ['value']],
    ['reports a write that the ring applied wrongly', step(1, 1), step(2, 2), ['value']],
    ['does not judge a key that keeps changing', rising, (round) => round - 0.5, ['changing']],
  ];
  for (const [title, source, ring, kinds] of cases) {
    it(title, async () => void expect(await compare(source, ring)).to.deep.equal(kinds));
  }

  it('settles during the scan instead of accumulating suspects', async () => {
    expect(await compare(fixed, rising, 10_000)).to.have.length(10_000);
  });
});
