import { expect } from 'chai';
import * as fc from 'fast-check';
import { noop } from '../../../lib/base/maybe-promise.ts';
import { Elements } from '../../../lib/model/collections/elements.ts';
import { NameSelection } from '../../../lib/model/collections/selection.ts';

const select = (names: readonly string[], heartbeat = noop): NameSelection =>
  new NameSelection(
    names.map((name) => ({ name })),
    heartbeat,
  );
const elements = new Elements();
const anyNames = fc.shuffledSubarray(['a', 'b', 'c', 'x'.repeat(20_000), 'y'.repeat(20_000)]);

describe('a selection by name', () => {
  it('differs from another by the names that only one includes, up to a limit', async () => {
    await fc.assert(
      fc.property(anyNames, anyNames, fc.nat(5), (a, b, limit) => {
        const expected = [...a, ...b].filter((name) => a.includes(name) !== b.includes(name));
        const found = select(a).differences(select(b), elements, limit);
        expect(found).to.deep.equal(expected.length > limit ? undefined : expected);
      }),
      { seed: 1, numRuns: 300 },
    );
  });

  it('sends a heartbeat for each name that it indexes, and indexes none to compare a repeated choice', () => {
    const names = Array.from({ length: 100 }, (_, at) => `member ${at}`);
    let heartbeats = 0;
    const [first, second] = [0, 1].map(() =>
      select(names, () => {
        heartbeats += 1;
      }),
    ) as [NameSelection, NameSelection];
    expect(first.differences(second, elements, 0)).to.deep.equal([]);
    expect(heartbeats).to.equal(0);
    expect(first.has({ name: 'member 7' })).to.equal(true);
    expect(first.has({ name: 'member 100' })).to.equal(false);
    expect(heartbeats).to.equal(names.length);
  });
});
