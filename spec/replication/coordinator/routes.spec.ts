/** Tests which forwarded writes a node rejects so that another node coordinates them. */
import { expect } from 'chai';
import { rejectUnlessCoordinator } from '../../../lib/replication/coordinator/common/routes.ts';

describe('admission of forwarded writes', () => {
  for (const [isServing, isCurrentRelease, delayedMs, isAccepted] of [
    [true, true, 0, true],
    [true, false, 0, true],
    [false, true, 0, true],
    [false, false, 0, false],
    [true, true, 700, false],
  ] as const) {
    const when = isServing ? 'an active coordinator' : 'a node that is not coordinating yet';
    const which = isCurrentRelease ? '' : ' with a peer on release 5394cea';
    const late = delayedMs > 0 ? ' that was delayed by a stall' : '';
    it(`${when}${which} ${isAccepted ? 'accepts' : 'rejects'} a forwarded write${late}`, () => {
      const ring = { self: 0, numberOf: () => 1, supports: () => isCurrentRelease };
      const leadership = { isServingSoon: isServing, mayHaveBeenRetried: (ms = 0) => ms > 600 };
      const admit = (): void =>
        rejectUnlessCoordinator({ ring, leadership }, { from: 'b', delayedMs });
      if (isAccepted) admit();
      else expect(admit).to.throw(/^CLUSTERDOWN this node does not coordinate/);
    });
  }
});
