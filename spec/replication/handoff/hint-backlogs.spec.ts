import { expect } from 'chai';
import { HintBacklogs } from '../../../lib/replication/handoff/hint-backlogs.ts';

describe('hint backlogs', () => {
  it('are awaited until every member has delivered its own', () => {
    const backlogs = new HintBacklogs({ monotonicMs: () => 0 });
    for (const member of [1, 2]) backlogs.updateMember(member, true);
    backlogs.updateMember(1, false);
    expect(backlogs.areAwaited).to.equal(true);
    backlogs.updateMember(2, false);
    expect(backlogs.areAwaited).to.equal(false);
  });

  it('are awaited for ten seconds at most', () => {
    let nowMs = 500;
    const backlogs = new HintBacklogs({ monotonicMs: () => nowMs });
    backlogs.updateMember(1, true);
    nowMs += 9999;
    expect(backlogs.areAwaited).to.equal(true);
    nowMs += 1;
    expect(backlogs.areAwaited).to.equal(false);
  });
});
