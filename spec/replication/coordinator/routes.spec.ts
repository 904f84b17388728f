/** Which writes of peers a node leaves to another one. */
import { expect } from 'chai';
import { refuseElsewhere } from '../../../lib/replication/coordinator/common/routes.ts';

describe('a write that a peer has sent', () => {
  for (const [isServing, isNew, heldMs, isTaken] of [
    [true, true, 0, true],
    [true, false, 0, true],
    [false, true, 0, true],
    [false, false, 0, false],
    [true, true, 700, false],
  ] as const) {
    const when = isServing ? 'a node that coordinates' : 'a node that does not coordinate yet';
    const which = isNew ? '' : ' from one of the first release, which would not wait,';
    const late = heldMs > 0 ? ' after a standstill' : '';
    it(`${when}${which} ${isTaken ? 'takes' : 'refuses'} it${late}`, () => {
      const ring = { self: 0, numberOf: () => 1, can: () => isNew };
      const succession = { isServingSoon: isServing, isElsewhere: (ms = 0) => ms > 600 };
      const take = (): void => refuseElsewhere({ ring, succession }, { from: 'b', heldMs });
      if (isTaken) take();
      else expect(take).to.throw(/^CLUSTERDOWN this node does not coordinate/);
    });
  }
});
