import { expect } from 'chai';
import { SimRing } from './sim-ring.ts';

describe('SCAN in a ring', () => {
  it('fails if the owners that reply could all have missed a write', async () => {
    const ring = await new SimRing(1, { nodes: 3 }).bootstrap();
    await ring.run(0, 'SET', 'key', 1);
    ring.crash(1, 'process');
    await ring.time.advance(2000);
    expect(await ring.run(0, 'SCAN', 0, 'COUNT', 1000)).to.deep.equal(['0', ['key']]);
    ring.crash(2, 'process');
    await ring.time.advance(2000);
    expect(await ring.run(0, 'SCAN', 0, 'COUNT', 1000)).to.match(/^-UNAVAILABLE /);
  });
});
