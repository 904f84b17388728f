import { expect } from 'chai';
import { LayoutRetirement } from '../../../lib/cluster/leadership/retirement.ts';
import { InFlight } from '../../../lib/cluster/leadership/under-way.ts';

const soon = (): Promise<void> => new Promise((settle) => setImmediate(settle));

describe('layout retirement', () => {
  it('announces retirement once writes under the old layout finish, ignoring newer ones', async () => {
    const decisions = new InFlight();
    let oldest = 1;
    let told = 0;
    const tell = (): number => (told += 1);
    const retirement = new LayoutRetirement({
      oldest: () => oldest,
      writes: decisions,
      announce: tell,
    });
    const before = decisions.begin();
    oldest = 2;
    retirement.check();
    decisions.begin();
    await soon();
    expect([retirement.oldest, retirement.isDrained, told]).to.deep.equal([1, false, 0]);
    before.end();
    await soon();
    expect([retirement.oldest, retirement.isDrained, told]).to.deep.equal([2, true, 1]);
  });
});
