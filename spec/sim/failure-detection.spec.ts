/** Failure detection in a ring so large that routine pings reach each peer only every few seconds. */

import { expect } from 'chai';
import { LargeRing } from './large-ring.ts';

describe('failure detection in an idle ring of 36', () => {
  let large: LargeRing;
  before(async () => {
    large = await LargeRing.start(1, 36);
  });

  it('sends fewer messages per node than there are peers', async () => {
    expect(await large.measureIdleMessages(2000)).to.be.within(20, 35);
  });

  it('executes the first request on an idle link without rerouting it', async () => {
    const { ring } = large;
    const startMs = ring.time.nowMs;
    const replies = await large.runOnEach(ring.present, (node) => ['INCR', `count ${node}`]);
    expect(replies).to.deep.equal(ring.present.map(() => 1));
    expect(ring.time.nowMs - startMs).to.be.below(200);
  });

  it('spreads the loss of a frozen node faster than routine pings find it', async () => {
    await large.ring.time.advance(1500);
    expect(await large.freeze(7)).to.be.below(2600);
  });
});
