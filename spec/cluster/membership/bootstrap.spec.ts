/** Nodes that share one configuration create one ring, whatever DNS tells each of them. */
import { expect } from 'chai';
import { addressKey, parseAddresses } from '../../../lib/cluster/membership/seeds.ts';
import { simulateBootstrap } from '../../sim/bootstrap.ts';
import {
  MembershipHarness,
  type MembershipTestNode,
  type MembershipTestNodeOptions,
} from './membership-harness.ts';

const byName = { seeds: ['ring'], bootstrap: true };
const expecting = { seeds: ['ring'], expectedNodes: 3 };

describe('bootstrap with DNS names', () => {
  let harness: MembershipHarness;

  beforeEach(() => {
    harness = new MembershipHarness(3);
  });

  /** Hosts are single letters. */
  function start(hosts: string, options: MembershipTestNodeOptions): readonly MembershipTestNode[] {
    const nodes = harness.nodes(...hosts);
    for (const node of nodes) node.start(options);
    return nodes;
  }

  function setDnsAnswer(hostsFor: (client: string) => Iterable<string>): void {
    harness.network.dns.set('ring', (client) => [...hostsFor(client)]);
  }

  async function expectOneRing(nodes: readonly MembershipTestNode[]): Promise<void> {
    const states = await harness.waitForStableLayout(nodes.length, ...nodes);
    expect(new Set(states.map(({ identity }) => identity.ringKey.toString('hex'))).size).to.equal(
      1,
    );
  }

  async function expectNoRing(nodes: readonly MembershipTestNode[]): Promise<void> {
    await harness.time.advance(25_000);
    expect(nodes.filter((node) => node.joined).map(({ host }) => host)).to.deep.equal([]);
  }

  async function expectHosts(
    nodes: readonly MembershipTestNode[],
    hosts: Iterable<string>,
  ): Promise<void> {
    await expectOneRing(nodes);
    await harness.time.advance(6000);
    for (const { ring } of nodes) {
      expect(ring.members.map(({ host }) => host)).to.have.members([...hosts]);
    }
  }

  it('waits for every address of a name', async () => {
    setDnsAnswer((client) => new Set(`${client}abc`));
    const early = start('ab', byName);
    await expectNoRing(early);
    await expectHosts([...early, ...start('c', byName)], 'abc');
  });

  for (let seed = 1; seed <= 12; seed += 1) {
    it(`combines answers that list one address at a time (seed ${seed})`, async () => {
      harness = new MembershipHarness(seed);
      setDnsAnswer(() => 'abc'.charAt(Math.floor(harness.time.nowMs / 1000) % 3));
      await expectHosts(start('abc', byName), 'abc');
    });
  }

  it('keeps the name of a single node as its host', async () => {
    const seeds = ['a.test', 'b.test', 'c.test'];
    for (const name of seeds) harness.network.dns.set(name, () => [name.charAt(0)]);
    await expectHosts(start('abc', { seeds, bootstrap: true }), seeds);
  });

  it('needs only one address family of a dual-stack name', async () => {
    harness.network.alias('::a', 'a');
    setDnsAnswer(() => ['::a', '::b', '::c', ...'abc']);
    await expectOneRing(start('abc', byName));
  });

  it('counts nodes, not addresses', async () => {
    for (const host of 'ab') harness.network.alias(`::${host}`, host);
    setDnsAnswer(() => ['::a', '::b', ...'ab']);
    await expectNoRing(start('ab', expecting));
  });

  it('waits for the expected number through failed and incomplete lookups', async () => {
    setDnsAnswer(() => expect.fail('no such name'));
    const nodes = start('abc', expecting);
    await expectNoRing(nodes);
    setDnsAnswer((client) => client);
    await expectNoRing(nodes);
    expect(nodes[0]?.hasLogged(/bootstrap-expect: 1 of 3 nodes/)).to.equal(true);
    setDnsAnswer(() => 'abc');
    await expectHosts(nodes, 'abc');
  });

  it('finds the other nodes through a common seed', async () => {
    setDnsAnswer(() => 'c');
    await expectHosts(start('abcde', expecting), 'abcde');
  });

  it('does not wait for surplus addresses, and admits their nodes later', async () => {
    setDnsAnswer(() => 'abcde');
    const creators = start('abc', expecting);
    await expectOneRing(creators);
    await expectOneRing([...creators, ...start('de', expecting)]);
  });

  it('needs a majority of the listed nodes', async () => {
    setDnsAnswer(() => 'abcdef');
    harness.partition([...'abc'], [...'abcdef']);
    const nodes = start('abcdef', expecting);
    await expectNoRing(nodes);
    harness.network.healAll();
    await expectOneRing(nodes);
  });

  it('creates no second ring while the first is known only to its creator', async () => {
    setDnsAnswer(() => 'abc');
    const first = start('abc', expecting);
    const hasFounded = ({ log }: MembershipTestNode) =>
      log.some((line) => line.startsWith('founded a ring'));
    while (!first.some(hasFounded)) await harness.time.advance(0.05);
    const creators = first.filter(hasFounded);
    const others = first.filter((node) => !hasFounded(node));
    for (const node of first) node.crash('power');
    setDnsAnswer(() => [...others.map(({ host }) => host), ...'de']);
    for (const node of others) node.start(expecting);
    const late = start('de', expecting);
    await expectNoRing([...others, ...late]);
    for (const node of creators) node.start(expecting);
    await expectOneRing([...first, ...late]);
  });

  for (const options of [byName, expecting]) {
    it(`readmits a wiped node that resolves only itself: ${JSON.stringify(options)}`, async () => {
      setDnsAnswer(() => 'abc');
      const nodes = start('abc', options);
      await expectOneRing(nodes);
      nodes[0]?.wipe();
      await harness.time.advance(10_000);
      setDnsAnswer((client) => client);
      nodes[0]?.start(options);
      await expectOneRing(nodes);
    });
  }

  it('reconnects members that all restart at new addresses', async () => {
    setDnsAnswer(() => 'abc');
    const before = start('abc', expecting);
    await expectOneRing(before);
    const moved = harness.nodes(...'xyz');
    for (const node of before) node.crash('process');
    for (const [at, node] of moved.entries()) {
      node.disk = before[at]?.disk ?? node.disk;
      node.start(expecting);
    }
    await harness.waitForRing(...moved);
    setDnsAnswer(() => 'xyz');
    await harness.until(() =>
      moved.every((node) =>
        moved.every(({ id }) => id === node.id || node.transport?.isConnected(id)),
      ),
    );
  });

  it('never creates a ring on a replacement node', async () => {
    await expectNoRing(start('a', { seeds: ['a'], bootstrap: true, replace: 'b' }));
  });

  it('refuses bootstrap-expect without seeds', async () => {
    const nodes = start('a', { expectedNodes: 3 });
    await expectNoRing(nodes);
    expect(String(nodes[0]?.error)).to.match(/'bootstrap-expect' needs 'seeds'/);
  });

  it('stores IPv6 addresses in a form that it can read', () => {
    const address = { host: '::1', port: 16_379 };
    expect(parseAddresses(addressKey(address))).to.deep.equal([address]);
  });

  it('creates one ring under random faults', async () => {
    for (let seed = 1; seed <= 3; seed += 1) {
      expect((await simulateBootstrap(seed)).failures, `seed ${seed}`).to.deep.equal([]);
    }
  });
});
