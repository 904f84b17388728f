import { expect } from 'chai';
import { InFlight } from '../../../lib/cluster/leadership/in-flight.ts';
import { LayoutRetirement } from '../../../lib/cluster/leadership/retirement.ts';

const soon = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

describe('layout retirement', () => {
  it('announces retirement once writes under the old layout finish, ignoring newer ones', async () => {
    const writes = new InFlight();
    let oldest = 1;
    let announcements = 0;
    const announce = (): number => (announcements += 1);
    const retirement = new LayoutRetirement({ oldest: () => oldest, writes, announce });
    const before = writes.begin();
    oldest = 2;
    retirement.check();
    writes.begin();
    await soon();
    expect([retirement.oldest, retirement.isDrained, announcements]).to.deep.equal([1, false, 0]);
    before.end();
    await soon();
    expect([retirement.oldest, retirement.isDrained, announcements]).to.deep.equal([2, true, 1]);
  });
});
