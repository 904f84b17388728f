import { expect } from 'chai';
import { simulateHandovers } from './handovers.ts';

describe('a key has one coordinator', () => {
  it('while a restarted node waits for the writes of its predecessor', async () => {
    expect((await simulateHandovers(1)).failures).to.deep.equal([]);
  });

  it('while its coordinator is suspect', async () => {
    expect((await simulateHandovers(2)).failures).to.deep.equal([]);
  });
});
