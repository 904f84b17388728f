/** Whether a node may serve: the gravest reason against it stays. */
import { expect } from 'chai';
import { Standing } from '../../../lib/cluster/membership/standing.ts';
import { LogBook, silentLog } from '../../support/logs.ts';

describe('the standing of a node', () => {
  it('is good until something is known against it', () => {
    expect(new Standing(silentLog).refusal).to.equal(undefined);
  });

  it('names what the operator is to do, to clients and once in the log', () => {
    const reasons: readonly (readonly [(standing: Standing) => void, string, RegExp])[] = [
      [(standing) => standing.lostDisk('n1'), 'everything', /lost its data.* --replace-node n1$/],
      [(standing) => standing.removed(), 'everything', /was removed .* start it empty$/],
      [(standing) => standing.left(), 'everything', /has left .* start it empty to join again$/],
      [(standing) => standing.twin(), 'writes', /copies of one data directory: stop both/],
    ];
    for (const [happen, of, text] of reasons) {
      const log = new LogBook();
      const standing = new Standing(log);
      happen(standing);
      happen(standing);
      expect(standing.refusal?.of).to.equal(of);
      expect(standing.refusal?.text)
        .to.match(/^CLUSTERDOWN /)
        .and.to.match(text);
      const told = standing.refusal?.text.replace('CLUSTERDOWN ', '') ?? '';
      expect(log.lines).to.have.length(1);
      expect(log.lines[0]).to.contain(told);
    }
  });

  it('gets worse, never better', () => {
    const standing = new Standing(silentLog);
    standing.twin();
    standing.removed();
    expect(standing.refusal?.text).to.match(/was removed/);
    standing.twin();
    standing.left();
    expect(standing.refusal?.text).to.match(/was removed/);
  });
});
