import { expect } from 'chai';
import { noop } from '../../../lib/base/maybe-promise.ts';
import { inspectCluster } from '../../../lib/server/live-import/source-cluster.ts';
import {
  haveSameSlots,
  parseClusterNodes,
} from '../../../lib/server/live-import/source-shards-core.ts';

const asked = { host: 'seed.internal', port: 6000 };
const parse = (...lines: string[]) => parseClusterNodes(`${lines.join('\n')}\n`, asked);
const line = (endpoint: string, flags: string, slots = '') =>
  `id ${endpoint} ${flags} - 0 0 1 connected ${slots}`;

describe('parseClusterNodes', () => {
  it('returns the masters that have slots, in the order of their slots', () => {
    const view = parse(
      line('fd00::2:7002@17002,two.internal', 'master', '101-16383 5'),
      line('10.0.0.1:7001@17001', 'myself,master', '0-4 6-100'),
      line('10.0.0.3:7003@17003', 'master'),
      line(':7004@17004', 'slave'),
      line(':0@0', 'slave,fail,noaddr'),
    );
    expect(view.shards.map(({ host, port }) => `${host} ${port}`)).to.deep.equal([
      'seed.internal 6000',
      'fd00::2 7002',
    ]);
    expect(view.shards[1]?.slots).to.deep.equal([
      { start: 5, end: 5 },
      { start: 101, end: 16_383 },
    ]);
    expect(view).to.deep.include({ replicas: [{ ...asked, port: 7004 }], isMigrating: false });
  });

  it('tells a migration from a failover', () => {
    const withSlots = (endpoint: string, first: string, second: string) =>
      parse(line('a:1@2', 'myself,master', first), line(endpoint, 'master', second));
    const { shards } = withSlots('b:1@2', '0-9', '10-16383');
    expect(haveSameSlots(shards, withSlots('c:1@2', '0-9', '10-16383').shards)).to.equal(true);
    expect(haveSameSlots(shards, withSlots('b:1@2', '0-8', '9-16383').shards)).to.equal(false);
    expect(withSlots('b:1@2', '0-9 [9->-id]', '10-16383').isMigrating).to.equal(true);
  });

  for (const slots of ['', '1-16383', '0-16383 7', '0-20000']) {
    it(`rejects a cluster whose slots are "${slots}"`, () => {
      expect(() => parse(line('a:1@2', 'master', slots))).to.throw('exactly one master');
    });
  }
});

describe('inspectCluster', () => {
  it('refuses a migration that only another master knows of', async () => {
    const listNodes = async ({ host }: { host: string }) =>
      host === 'b'
        ? `${line('a:1@2', 'master', '0-9')}\n${line('b:1@2', 'myself,master', '10-16383 [9-<-id]')}`
        : `${line('a:1@2', 'myself,master', '0-9')}\n${line('b:1@2', 'master', '10-16383')}`;
    const failure = await inspectCluster(listNodes, asked).then(noop, String);
    expect(failure).to.include('resharding');
  });
});
