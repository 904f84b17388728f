/** Nodes that share one configuration create one ring, whatever DNS tells each of them. */
import { expect } from 'chai';
import { addressKey, parseAddresses } from '../../../lib/cluster/membership/seeds.ts';
import { simulateBootstrap } from '../../sim/bootstrap.ts';
import { type Site, type SiteOptions, World } from './sites.ts';

const byName = { seeds: ['ring'], bootstrap: true };
const expecting = { seeds: ['ring'], expectedNodes: 3 };

describe('bootstrap with DNS names', () => {
  let world: World;

  beforeEach(() => {
    world = new World(3);
  });

  /** Hosts are single letters. */
  function start(hosts: string, options: SiteOptions): readonly Site[] {
    const sites = world.sites(...hosts);
    for (const site of sites) site.start(options);
    return sites;
  }

  function answer(hostsFor: (asker: string) => Iterable<string>): void {
    world.network.dns.set('ring', (asker) => [...hostsFor(asker)]);
  }

  async function expectOneRing(sites: readonly Site[]): Promise<void> {
    const states = await world.rest(sites.length, ...sites);
    expect(new Set(states.map(({ identity }) => identity.ringKey.toString('hex'))).size).to.equal(
      1,
    );
  }

  async function expectNoRing(sites: readonly Site[]): Promise<void> {
    await world.time.advance(25_000);
    expect(sites.filter((site) => site.belonging).map(({ host }) => host)).to.deep.equal([]);
  }

  async function expectHosts(sites: readonly Site[], hosts: Iterable<string>): Promise<void> {
    await expectOneRing(sites);
    await world.time.advance(6000);
    for (const { ring } of sites) {
      expect(ring.members.map(({ host }) => host)).to.have.members([...hosts]);
    }
  }

  it('waits for every address of a name', async () => {
    answer((asker) => new Set(`${asker}abc`));
    const early = start('ab', byName);
    await expectNoRing(early);
    await expectHosts([...early, ...start('c', byName)], 'abc');
  });

  for (let seed = 1; seed <= 12; seed += 1) {
    it(`combines answers that list one address at a time (seed ${seed})`, async () => {
      world = new World(seed);
      answer(() => 'abc'.charAt(Math.floor(world.time.nowMs / 1000) % 3));
      await expectHosts(start('abc', byName), 'abc');
    });
  }

  it('keeps the name of a single node as its host', async () => {
    const seeds = ['a.test', 'b.test', 'c.test'];
    for (const name of seeds) world.network.dns.set(name, () => [name.charAt(0)]);
    await expectHosts(start('abc', { seeds, bootstrap: true }), seeds);
  });

  it('needs only one address family of a dual-stack name', async () => {
    world.network.alias('::a', 'a');
    answer(() => ['::a', '::b', '::c', ...'abc']);
    await expectOneRing(start('abc', byName));
  });

  it('counts nodes, not addresses', async () => {
    for (const host of 'ab') world.network.alias(`::${host}`, host);
    answer(() => ['::a', '::b', ...'ab']);
    await expectNoRing(start('ab', expecting));
  });

  it('waits for the expected number through failed and incomplete lookups', async () => {
    answer(() => expect.fail('no such name'));
    const sites = start('abc', expecting);
    await expectNoRing(sites);
    answer((asker) => asker);
    await expectNoRing(sites);
    expect(sites[0]?.said(/bootstrap-expect: 1 of 3 nodes/)).to.equal(true);
    answer(() => 'abc');
    await expectHosts(sites, 'abc');
  });

  it('finds the other nodes through a common seed', async () => {
    answer(() => 'c');
    await expectHosts(start('abcde', expecting), 'abcde');
  });

  it('does not wait for surplus addresses, and admits their nodes later', async () => {
    answer(() => 'abcde');
    const founders = start('abc', expecting);
    await expectOneRing(founders);
    await expectOneRing([...founders, ...start('de', expecting)]);
  });

  it('needs a majority of the listed nodes', async () => {
    answer(() => 'abcdef');
    world.partition([...'abc'], [...'abcdef']);
    const sites = start('abcdef', expecting);
    await expectNoRing(sites);
    world.network.mendAll();
    await expectOneRing(sites);
  });

  it('creates no second ring while the first is known only to its creator', async () => {
    answer(() => 'abc');
    const first = start('abc', expecting);
    while (!first.some((site) => site.belonging)) await world.time.advance(0.05);
    const founders = first.filter((site) => site.belonging);
    const others = first.filter((site) => !site.belonging);
    for (const site of first) site.crash('power');
    answer(() => [...others.map(({ host }) => host), ...'de']);
    for (const site of others) site.start(expecting);
    const late = start('de', expecting);
    await expectNoRing([...others, ...late]);
    for (const site of founders) site.start(expecting);
    await expectOneRing([...first, ...late]);
  });

  for (const options of [byName, expecting]) {
    it(`readmits a wiped node that resolves only itself: ${JSON.stringify(options)}`, async () => {
      answer(() => 'abc');
      const sites = start('abc', options);
      await expectOneRing(sites);
      sites[0]?.wipe();
      await world.time.advance(10_000);
      answer((asker) => asker);
      sites[0]?.start(options);
      await expectOneRing(sites);
    });
  }

  it('reconnects members that all restart at new addresses', async () => {
    answer(() => 'abc');
    const before = start('abc', expecting);
    await expectOneRing(before);
    const moved = world.sites(...'xyz');
    for (const site of before) site.crash('process');
    for (const [at, site] of moved.entries()) {
      site.disk = before[at]?.disk ?? site.disk;
      site.start(expecting);
    }
    await world.settled(...moved);
    answer(() => 'xyz');
    await world.until(() =>
      moved.every((site) =>
        moved.every(({ id }) => id === site.id || site.transport?.isConnected(id)),
      ),
    );
  });

  it('never creates a ring on a replacement node', async () => {
    await expectNoRing(start('a', { seeds: ['a'], bootstrap: true, replace: 'b' }));
  });

  it('refuses bootstrap-expect without seeds', async () => {
    const sites = start('a', { expectedNodes: 3 });
    await expectNoRing(sites);
    expect(String(sites[0]?.error)).to.match(/'bootstrap-expect' needs 'seeds'/);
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
