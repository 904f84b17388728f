/** Tests the conditions under which a node refuses to serve clients. */
import { expect } from 'chai';
import { ServingState } from '../../../lib/cluster/membership/serving-state.ts';
import { RecordingLog, silentLog } from '../../support/logs.ts';

describe('ServingState', () => {
  it('refuses no requests initially', () => {
    expect(new ServingState(silentLog).refusal).to.equal(undefined);
  });

  it('includes the remedy in the client error and logs it once', () => {
    const reasons: readonly (readonly [(state: ServingState) => void, string, RegExp])[] = [
      [(state) => state.markDiskLost('n1'), 'everything', /lost its data.* --replace-node n1$/],
      [
        (state) => state.markRemoved(),
        'everything',
        /was removed .* restart it with an empty data directory$/,
      ],
      [
        (state) => state.markLeft(),
        'everything',
        /has left .* restart it with an empty data directory to join again$/,
      ],
      [(state) => state.markCloned(), 'writes', /copies of one data directory: stop both/],
    ];
    for (const [trigger, scope, text] of reasons) {
      const log = new RecordingLog();
      const state = new ServingState(log);
      trigger(state);
      trigger(state);
      expect(state.refusal?.scope).to.equal(scope);
      expect(state.refusal?.text)
        .to.match(/^CLUSTERDOWN /)
        .and.to.match(text);
      const reason = state.refusal?.text.replace('CLUSTERDOWN ', '') ?? '';
      expect(log.lines).to.have.length(1);
      expect(log.lines[0]).to.contain(reason);
    }
  });

  it('replaces a refusal only with a more severe one', () => {
    const state = new ServingState(silentLog);
    state.markCloned();
    state.markRemoved();
    expect(state.refusal?.text).to.match(/was removed/);
    state.markCloned();
    state.markLeft();
    expect(state.refusal?.text).to.match(/was removed/);
  });
});
