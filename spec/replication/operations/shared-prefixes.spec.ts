import { expect } from 'chai';
import { SharedPrefixes } from '../../../lib/replication/operations/shared-prefixes.ts';

describe('shared prefixes', () => {
  it('keeps a frequent prefix among many rare ones, in bounded memory', () => {
    const prefixes = new SharedPrefixes();
    for (let at = 0; at < 5000; at += 1)
      prefixes.add(Buffer.from(at % 5 === 0 ? 'jobs:é:' : `user:${at}:`), 0);
    const report = prefixes.report(0);
    expect(report.length).to.be.at.most(16);
    expect(report.find(({ prefix }) => prefix === 'jobs:é:')?.transactions).to.be.within(700, 1000);
  });

  it('forgets a transaction after five to ten minutes', () => {
    const prefixes = new SharedPrefixes();
    prefixes.add(Buffer.from('a:'), 299_000);
    expect(prefixes.report(599_000)).to.deep.equal([{ prefix: 'a:', transactions: 1 }]);
    expect(prefixes.report(600_000)).to.deep.equal([]);
  });
});
