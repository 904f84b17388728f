import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { decodeSentinelStatus } from '../../lib/cluster/sentinel/sentinel-status.ts';
import { root } from '../support/root.ts';
import { simulateSentinels } from './sentinels.ts';
import { SimRing } from './sim-ring.ts';

describe('the Sentinel master election', () => {
  for (const seed of [1, 2]) {
    it(`keeps one stable master through faults (seed ${seed})`, async () => {
      expect((await simulateSentinels(seed)).failures).to.deep.equal([]);
    });
  }

  it('lists members without a Sentinel port as available, but never elects them', async () => {
    const ring = new SimRing(1, { nodes: 3 });
    ring.reconfigured.set('n2', { 'sentinel-port': '26379' });
    await ring.bootstrap();
    await ring.time.advance(1000);
    const { election } = ring.at(1).running;
    expect(election?.view.master?.host).to.equal('n2');
    expect(election?.view.members.filter(({ isAvailable }) => isAvailable)).to.have.length(3);
    expect(await election?.failOver()).to.equal(false);
  });

  it('reads version 1 of its message and rejects others', () => {
    const bytes = Buffer.from(
      readFileSync(join(root, 'spec/fixtures/sentinel-status-v1'), 'utf8'),
      'hex',
    );
    expect(decodeSentinelStatus(bytes)).to.deep.equal({
      ...{ run: 7, sequence: 300, epoch: 2, masterId: 'ab'.repeat(20) },
      ...{ isEligible: true, seesMaster: false },
      ports: { sentinel: 26_379, sentinelTls: 0, replica: 5, replicaTls: 6 },
    });
    expect(() => decodeSentinelStatus(bytes.fill(2, 0, 1))).to.throw('unknown version 2');
  });
});
