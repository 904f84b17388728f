/** Tests which forwarded writes a node rejects so that another node coordinates them. */
import { expect } from 'chai';
import { rejectUnlessCoordinator } from '../../../lib/replication/coordinator/common/routes.ts';

describe('admission of forwarded writes', () => {
  for (const [isServing, isNew, delayedMs, isTaken] of [
    [true, true, 0, true],
    [true, false, 0, true],
    [false, true, 0, true],
    [false, false, 0, false],
    [true, true, 700, false],
  ] as const) {
    const when = isServing ? 'an active coordinator' : 'a node that is not coordinating yet';
    const which = isNew ? '' : ' with a peer on release 5394cea';
    const late = delayedMs > 0 ? ' that was delayed by a stall' : '';
    it(`${when}${which} ${isTaken ? 'accepts' : 'rejects'} a forwarded write${late}`, () => {
      const ring = { self: 0, numberOf: () => 1, supports: () => isNew };
      const succession = { isServingSoon: isServing, mayHaveBeenRetried: (ms = 0) => ms > 600 };
      const take = (): void =>
        rejectUnlessCoordinator({ ring, leadership: succession }, { from: 'b', delayedMs });
      if (isTaken) take();
      else expect(take).to.throw(/^CLUSTERDOWN this node does not coordinate/);
    });
  }
});
