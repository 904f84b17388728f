import { expect } from 'chai';
import { SimRing } from './sim-ring.ts';

type SlotNode = [endpoint: string | null, port: number, id: string, alternatives: object];

describe('cluster directives in a ring', () => {
  let ring: SimRing;

  beforeEach(async () => {
    ring = new SimRing(1, {
      nodes: 3,
      quorum: [1, 1, 1],
      directives: { 'cluster-enabled': 'yes' },
    });
    ring.reconfigured.set('n2', { 'cluster-announce-hostname': 'two.example' });
    await ring.bootstrap();
  });

  async function configure(node: number, ...pairs: string[]): Promise<void> {
    expect(await ring.run(node, 'CONFIG', 'SET', ...pairs)).to.equal('+OK');
    await ring.time.advance(300);
  }

  /**
   * Returns the second member's entry in the first member's CLUSTER SLOTS reply, without its id.
   */
  async function slotsEntry(): Promise<unknown> {
    const id = await ring.run(1, 'CLUSTER', 'MYID');
    const rows = (await ring.run(0, 'CLUSTER', 'SLOTS')) as [number, number, SlotNode][];
    return rows.find(([, , node]) => node[2] === id)?.[2].toSpliced(2, 1);
  }

  it('shows the hostname of another member for each endpoint type', async () => {
    const hostname = 'two.example';
    expect(await slotsEntry()).to.deep.equal(['n2', 6379, { hostname }]);
    await configure(0, 'cluster-preferred-endpoint-type', 'unknown-endpoint');
    expect(await slotsEntry()).to.deep.equal([null, 6379, { ip: 'n2', hostname }]);
    await configure(0, 'cluster-preferred-endpoint-type', 'hostname');
    expect(await slotsEntry()).to.deep.equal([hostname, 6379, { ip: 'n2' }]);
    expect(JSON.stringify(await ring.run(0, 'CLUSTER', 'SHARDS'))).to.contain(
      '"ip":"n2","endpoint":"two.example","hostname":"two.example"',
    );
    await configure(1, 'cluster-announce-hostname', '');
    expect(await slotsEntry()).to.deep.equal(['?', 6379, { ip: 'n2' }]);
  });

  it('propagates addresses that CONFIG SET changes', async () => {
    await configure(1, 'cluster-announce-ip', '127.0.0.9', 'cluster-announce-port', '7');
    await configure(1, 'cluster-announce-bus-port', '9');
    expect(await ring.run(0, 'CLUSTER', 'NODES')).to.contain(' 127.0.0.9:7@9,two.example master ');
    await configure(1, 'cluster-announce-client-ipv4', '127.0.0.8');
    await configure(1, 'cluster-announce-client-port', '8');
    expect(await ring.run(2, 'CLUSTER', 'NODES')).to.contain(' 127.0.0.8:8@9,two.example master ');
  });

  it('refuses available keys only while required coverage is missing', async () => {
    let key = 0;
    while (`${await ring.run(0, 'DYN.RING', 'OWNERS', key)}` !== 'n1') key += 1;
    const untilState = (state: string) =>
      ring.until(
        async () => `${await ring.run(0, 'CLUSTER', 'INFO')}`.includes(`cluster_state:${state}`),
        60_000,
        state,
      );
    const down = '-CLUSTERDOWN The cluster is down';
    ring.crash(2, 'process');
    await untilState('fail');
    expect(await ring.run(0, 'SET', key, 'v')).to.equal('+OK');
    await configure(0, 'cluster-require-full-coverage', 'yes');
    expect(await ring.run(0, 'GET', key)).to.equal(down);
    expect(await ring.run(0, 'SPUBLISH', key, 'm')).to.equal(0);
    await configure(0, 'cluster-allow-reads-when-down', 'yes');
    await configure(0, 'cluster-allow-pubsubshard-when-down', 'no');
    expect(await ring.run(0, 'SPUBLISH', key, 'm')).to.equal(down);
    expect(await ring.run(0, 'DEL', key)).to.equal(`${down} and only accepts read commands`);
    expect(await ring.run(0, 'GET', key)).to.equal('v');
    await ring.time.run(ring.start(2));
    await untilState('ok');
    expect(await ring.run(0, 'DEL', key)).to.equal(1);
  });
});
