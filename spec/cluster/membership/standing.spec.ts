/** Tests the conditions under which a node refuses to serve clients. */
import { expect } from 'chai';
import { ServingState } from '../../../lib/cluster/membership/standing.ts';
import { LogBook, silentLog } from '../../support/logs.ts';

describe('ServingState', () => {
  it('refuses no requests initially', () => {
    expect(new ServingState(silentLog).refusal).to.equal(undefined);
  });

  it('includes the remedy in the client error and logs it once', () => {
    const reasons: readonly (readonly [(standing: ServingState) => void, string, RegExp])[] = [
      [
        (standing) => standing.markDiskLost('n1'),
        'everything',
        /lost its data.* --replace-node n1$/,
      ],
      [
        (standing) => standing.markRemoved(),
        'everything',
        /was removed .* restart it with an empty data directory$/,
      ],
      [
        (standing) => standing.markLeft(),
        'everything',
        /has left .* restart it with an empty data directory to join again$/,
      ],
      [(standing) => standing.markCloned(), 'writes', /copies of one data directory: stop both/],
    ];
    for (const [happen, of, text] of reasons) {
      const log = new LogBook();
      const standing = new ServingState(log);
      happen(standing);
      happen(standing);
      expect(standing.refusal?.scope).to.equal(of);
      expect(standing.refusal?.text)
        .to.match(/^CLUSTERDOWN /)
        .and.to.match(text);
      const told = standing.refusal?.text.replace('CLUSTERDOWN ', '') ?? '';
      expect(log.lines).to.have.length(1);
      expect(log.lines[0]).to.contain(told);
    }
  });

  it('replaces a refusal only with a more severe one', () => {
    const standing = new ServingState(silentLog);
    standing.markCloned();
    standing.markRemoved();
    expect(standing.refusal?.text).to.match(/was removed/);
    standing.markCloned();
    standing.markLeft();
    expect(standing.refusal?.text).to.match(/was removed/);
  });
});
