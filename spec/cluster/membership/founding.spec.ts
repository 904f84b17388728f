/**
 * Tests that a ring is created once and survives restarts, and that startup fails if its identity
 * is lost.
 */
import { expect } from 'chai';
import { createRealSystem } from '../../../lib/base/runtime/system.ts';
import {
  encodeIdentity,
  IdentityError,
  nodeIdBytes,
} from '../../../lib/cluster/membership/identity.ts';
import { removeMetadataRow, removeMirrored } from '../../../lib/cluster/membership/kept-rows.ts';
import { ringRowNames } from '../../../lib/cluster/membership/ring-rows.ts';
import { encodeLayout } from '../../../lib/model/ring/layout.ts';
import { backupIdentityKey, nodeMetadataKey } from '../../../lib/storage/engine/keys.ts';
import { encodeNodeMetadata } from '../../../lib/storage/engine/meta.ts';
import { buildChecksummedRow } from '../../../lib/storage/engine/row.ts';
import { keyOf } from '../../contract/store-contract.ts';
import { silentLog } from '../../support/logs.ts';
import { type RingState, type Site, settings, World } from './sites.ts';

const { hashes } = createRealSystem(silentLog);
const seeds = ['a', 'b', 'c'];
const noneAlone = { key: backupIdentityKey, row: undefined, previous: undefined };

/** Hashes the identity and layout fields on which all members must agree. */
function agreed({ identity, layout }: RingState): string {
  const shared = encodeIdentity({ ...identity, nodeId: Buffer.alloc(nodeIdBytes) });
  return hashes.sha256(Buffer.concat([shared, encodeLayout(layout)])).toString('hex');
}

function expectOneRing(states: readonly RingState[]): void {
  const [first = ''] = states.map(agreed);
  for (const state of states) {
    expect(agreed(state)).to.equal(first);
    expect(state.members.map(({ id }) => id)).to.deep.equal(state.layout.members);
    expect(state.layout.members[state.self]).to.equal(state.identity.nodeId.toString('hex'));
  }
  expect(new Set(states.map(({ self }) => self)).size).to.equal(states.length);
}

describe('a node without seeds', () => {
  let world: World;
  let site: Site;

  beforeEach(() => {
    world = new World(1);
    [site] = world.sites('a') as [Site];
  });

  async function refusal(): Promise<string> {
    site.start();
    await world.time.advance(1000);
    expect(site.error).to.be.instanceOf(IdentityError);
    return String(site.error);
  }

  it('creates a single-node ring once and finds it again after a crash or power failure', async () => {
    site.start();
    const [founded] = await world.settled(site);
    expect(founded?.identity).to.include(settings);
    expect(founded?.layout).to.include({ version: 1, n: 1, partitions: 64 });
    expect(founded?.members).to.have.length(1);
    for (const kind of ['process', 'power'] as const) {
      site.crash(kind);
      site.start({ settings: { clusterName: 'another' } });
      expect(await world.settled(site)).to.deep.equal([founded]);
    }
  });

  it('generates a different node ID and ring key for each data directory', async () => {
    const [one, other] = world.sites('d', 'e') as [Site, Site];
    one.start();
    other.start();
    const states = await world.settled(one, other);
    expect(new Set(states.map(({ identity }) => identity.nodeId.toString('hex'))).size).to.equal(2);
    expect(new Set(states.map(({ identity }) => identity.ringKey.toString('hex'))).size).to.equal(
      2,
    );
  });

  it('refuses a configuration that contradicts its ring', async () => {
    site.start();
    await world.settled(site);
    site.crash('process');
    site.start({ settings: { partitions: 128 }, given: ['partitions'] });
    await world.time.advance(1000);
    expect(String(site.error)).to.match(/partitions is 128 .* created with 64/);
  });

  it('keeps its existing ring when seeds are configured later', async () => {
    site.start();
    const founded = await world.settled(site);
    site.crash('process');
    site.start({ seeds, bootstrap: true });
    expect(await world.settled(site)).to.deep.equal(founded);
  });

  it('refuses to start if it has records but no identity', async () => {
    site.start();
    await world.settled(site);
    const { store } = site;
    if (store === undefined) throw new Error('no store');
    const key = keyOf('k');
    const row = buildChecksummedRow(
      key,
      1,
      (target, offset) => target.fill(1, offset),
      hashes.crc32,
    );
    const gone = [...removeMirrored('identity'), ...ringRowNames.map(removeMetadataRow), noneAlone];
    await world.time.run(store.write([{ key, row, previous: undefined }, ...gone]));
    site.crash('process');
    expect(await refusal()).to.match(/has records but no readable identity/);
  });

  it('recovers a single-node identity from the backup file with salvage enabled', async () => {
    site.start();
    const [founded] = await world.settled(site);
    site.crash('process');
    site.disk.drop(() => true);
    expect(await refusal()).to.match(/no readable identity.*'salvage yes'/);
    site.crash('process');
    site.start({ salvage: true });
    expect(await world.settled(site)).to.deep.equal([founded]);
  });

  it('refuses to start if every copy of its identity is corrupt', async () => {
    site.start();
    await world.settled(site);
    site.crash('process');
    for (const key of [
      backupIdentityKey,
      nodeMetadataKey('identity'),
      nodeMetadataKey('identity-1'),
    ]) {
      site.disk.flipBit((other) => other.equals(key));
    }
    expect(await refusal()).to.match(/identity of this node is damaged/);
  });

  it('keeps its identity after its ring metadata rows are corrupted or deleted', async () => {
    site.start();
    const [founded] = await world.settled(site);
    const facts = ['identity', 'identity-1', 'node', ...ringRowNames];
    site.crash('process');
    for (const name of facts) site.disk.flipBit((key) => key.equals(nodeMetadataKey(name)));
    site.start();
    expect(await world.settled(site)).to.deep.equal([founded]);
    await world.time.run(site.store?.write(facts.map(removeMetadataRow)));
    await world.time.run(site.store?.sync());
    site.crash('process');
    site.start();
    expect(await world.settled(site)).to.deep.equal([founded]);
    expect(site.said(/recreating this single-node ring/)).to.equal(true);
  });

  it('refuses to start if its identity has a newer format', async () => {
    site.start();
    await world.settled(site);
    const later = ['identity', 'identity-1'].map((name) =>
      encodeNodeMetadata(name, Buffer.alloc(100, 9), hashes.crc32),
    );
    await world.time.run(site.store?.write(later));
    site.crash('process');
    expect(await refusal()).to.match(/has format 9, but this version supports only 1/);
  });
});

describe('creating a multi-node ring', () => {
  let world: World;
  let a: Site;
  let b: Site;
  let c: Site;

  beforeEach(() => {
    world = new World(7);
    [a, b, c] = world.sites('a', 'b', 'c') as [Site, Site, Site];
  });

  async function found(): Promise<readonly RingState[]> {
    a.start({ seeds, bootstrap: true });
    b.start({ seeds });
    c.start({ seeds });
    return world.settled(a, b, c);
  }

  it('explains how to rebuild a member that lost its identity, with or without salvage', async () => {
    await found();
    b.crash('process');
    for (const name of ['identity', 'identity-1']) {
      b.disk.flipBit((key) => key.equals(nodeMetadataKey(name)));
    }
    for (const salvage of [false, true]) {
      b.start({ seeds, salvage });
      await world.time.advance(1000);
      expect(String(b.error)).to.match(/is damaged.* empty directory, its 'node-name'/);
      b.crash('process');
    }
  });

  it('creates one ring from three empty nodes', async () => {
    const states = await found();
    expectOneRing(states);
    expect(states[0]?.layout).to.include({ version: 1, n: 3, partitions: 64 });
    expect(states[0]?.members.map(({ name }) => name).sort()).to.deep.equal(['a', 'b', 'c']);
    expect(states[0]?.members.map(({ host }) => host).sort()).to.deep.equal(['a', 'b', 'c']);
    expect(a.said(/^founded a ring/)).to.equal(true);
    expect(a.said(/^a member accepted the ring offer .*"b"/)).to.equal(true);
  });

  it('re-forms the ring without seeds after all nodes lose power', async () => {
    const before = await found();
    for (const site of [a, b, c]) site.crash('power');
    for (const site of [c, b, a]) site.start();
    const after = await world.settled(a, b, c);
    expectOneRing(after);
    expect(after.map(agreed)).to.deep.equal(before.map(agreed));
    await world.time.advance(1000);
    for (const site of [a, b, c]) {
      for (const { id } of site.ring.members) {
        if (id !== site.id) expect(site.transport?.isConnected(id)).to.equal(true);
      }
    }
  });

  it('starts an existing member immediately, even if all other members are down', async () => {
    await found();
    for (const site of [a, b, c]) site.crash('process');
    b.start({ seeds });
    const [state] = await world.settled(b);
    expect(state?.members).to.have.length(3);
  });

  it('waits for a late seed and logs the reason', async () => {
    a.start({ seeds, bootstrap: true });
    b.start({ seeds });
    await world.time.advance(25_000);
    expect(a.belonging).to.equal(undefined);
    expect(a.log.filter((line) => line.startsWith('waiting'))).to.have.length(3);
    expect(a.said(/^waiting .*"c:17000: no answer"\]/)).to.equal(true);
    expect(b.said(/^waiting .*"a:17000: to found"/)).to.equal(true);
    c.start({ seeds });
    expectOneRing(await world.settled(a, b, c));
  });

  it('creates no ring unless a node has bootstrap set', async () => {
    for (const site of [a, b, c]) site.start({ seeds });
    await world.time.advance(15_000);
    for (const site of [a, b, c]) {
      expect(site.belonging).to.equal(undefined);
      expect(site.said(/^waiting .*empty too, no bootstrap/)).to.equal(true);
    }
  });

  it('lets the lowest node ID create the ring when several nodes have bootstrap set', async () => {
    for (let seed = 1; seed <= 20; seed += 1) {
      const other = new World(seed);
      const sites = other.sites('a', 'b', 'c');
      for (const site of sites) site.start({ seeds, bootstrap: true });
      expectOneRing(await other.settled(...sites));
      const founders = sites.filter((site) => site.said(/^founded a ring/));
      expect(founders.map(({ id }) => id)).to.deep.equal([sites.map(({ id }) => id).sort()[0]]);
    }
  });

  it('adds a node only once when it is listed twice in the seeds', async () => {
    const both = [...seeds, 'b:17000'];
    a.start({ seeds: both, bootstrap: true });
    b.start({ seeds: ['a'] });
    c.start({ seeds: ['a'] });
    expectOneRing(await world.settled(a, b, c));
  });

  it('creates a single-node ring when a node is its own only seed', async () => {
    a.start({ seeds: ['a'], bootstrap: true });
    const before = await world.settled(a);
    expect(before[0]?.members).to.have.length(1);
    a.crash('power');
    a.start({ seeds: ['a'], bootstrap: true });
    const after = await world.settled(a);
    expect(after.map(agreed)).to.deep.equal(before.map(agreed));
  });

  it('starts over if the creator crashes before it stores the ring', async () => {
    a.start({ seeds, bootstrap: true });
    b.start({ seeds });
    await world.time.advance(2000);
    a.crash('power');
    c.start({ seeds });
    await world.time.advance(2000);
    a.start({ seeds, bootstrap: true });
    expectOneRing(await world.settled(a, b, c));
  });

  it('creates exactly one ring when any node loses power during bootstrap', async () => {
    for (let seed = 1; seed <= 60; seed += 1) {
      const other = new World(seed);
      const sites = other.sites('a', 'b', 'c');
      const victim = sites[seed % 3];
      const options = (site: Site) => ({ seeds, bootstrap: site.host === 'a' });
      for (const site of sites) site.start(options(site));
      for (let fall = 0; fall < 4; fall += 1) {
        await other.time.advance(other.time.random.below(40));
        victim?.crash('power');
        victim?.start(options(victim));
      }
      expectOneRing(await other.settled(...sites));
    }
  });

  it('lets another member finish the bootstrap if the creator crashes after storing the ring', async () => {
    a.start({ seeds, bootstrap: true });
    b.start({ seeds });
    c.start({ seeds });
    while (!a.said(/^founded a ring/)) await world.time.advance(0.01);
    c.crash('power');
    await world.settled(b);
    a.crash('power');
    c.start({ seeds });
    expectOneRing(await world.settled(b, c));
    expect(b.said(/^a member accepted the ring offer .*"c"/)).to.equal(true);
  });

  it('offers the ring again to a member that lost it but kept its node ID', async () => {
    const before = await found();
    const gone = [...removeMirrored('identity'), ...ringRowNames.map(removeMetadataRow)];
    await world.time.run(c.store?.write(gone));
    await world.time.run(c.store?.sync());
    c.crash('process');
    a.crash('process');
    c.start({ seeds });
    const after = await world.settled(c);
    expect(after.map(agreed)).to.deep.equal(before.slice(2).map(agreed));
    expect(b.said(/^a member accepted the ring offer .*"c"/)).to.equal(true);
  });

  it('waits for a member with a conflicting configuration, and logs it on both sides', async () => {
    a.start({ seeds, bootstrap: true });
    b.start({ seeds });
    c.start({ seeds, settings: { partitions: 128 }, given: ['partitions'] });
    await world.settled(a, b);
    await world.time.advance(5000);
    expect(c.belonging).to.equal(undefined);
    const contradiction = /partitions is 128 in the configuration/;
    expect(c.said(contradiction)).to.equal(true);
    expect(a.log.filter((line) => contradiction.test(line))).to.have.length(1);
    c.crash('process');
    c.start({ seeds });
    expectOneRing(await world.settled(a, b, c));
  });

  it('takes N and the partition and database counts from the creator', async () => {
    a.start({ seeds, bootstrap: true, settings: { n: 2, partitions: 16, databases: 4 } });
    b.start({ seeds });
    c.start({ seeds });
    const states = await world.settled(a, b, c);
    expectOneRing(states);
    expect(states[2]?.identity).to.include({ n: 2, partitions: 16, databases: 4 });
  });

  it('assigns partitions by the weights and zones that members announce', async () => {
    a.start({ seeds, bootstrap: true, facts: { weight: 3, zone: 'x' }, settings: { n: 1 } });
    b.start({ seeds, facts: { zone: 'y' } });
    c.start({ seeds, facts: { zone: 'y' } });
    const [state] = await world.settled(a, b, c);
    const owned = [...(state?.layout.owners ?? [])].filter((owner) => owner === state?.self);
    expect(owned.length).to.be.within(38, 39);
  });

  it('reconnects to a member whose address has changed', async () => {
    await found();
    c.crash('process');
    const moved = { peerPort: 17_999, facts: { port: 7999 } };
    c.start(moved);
    await world.time.advance(3000);
    for (const site of [a, b]) {
      const member = site.ring.members.find(({ id }) => id === c.id);
      expect(member).to.include({ peerPort: 17_999, port: 7999, host: 'c' });
      expect(site.transport?.isConnected(c.id)).to.equal(true);
    }
    a.crash('process');
    a.start();
    const [state] = await world.settled(a);
    expect(state?.members.find(({ id }) => id === c.id)).to.include({ peerPort: 17_999 });
  });

  it("keeps a member's weight and logs a warning if it is reconfigured", async () => {
    await found();
    b.crash('process');
    b.start({ facts: { weight: 5 } });
    const [state] = await world.settled(b);
    expect(state?.members[state.self]?.weight).to.equal(1);
    expect(b.said(/^weight belongs to the layout/)).to.equal(true);
  });

  it('refuses to start if the stored layout is corrupt or missing', async () => {
    await found();
    b.crash('process');
    for (const name of ringRowNames) b.disk.flipBit((key) => key.equals(nodeMetadataKey(name)));
    b.start();
    await world.time.advance(1000);
    expect(String(b.error)).to.match(/ring of this node is damaged/);
    await world.time.run(c.store?.write(ringRowNames.map(removeMetadataRow)));
    await world.time.run(c.store?.sync());
    c.crash('process');
    c.start();
    await world.time.advance(1000);
    expect(String(c.error)).to.match(/layout of the ring is missing/);
  });

  it('creates a single-node ring if a waiting node is restarted without seeds', async () => {
    b.start({ seeds });
    await world.time.advance(2000);
    b.crash('power');
    b.start();
    const [alone] = await world.settled(b);
    expect(alone?.members).to.have.length(1);
    b.crash('power');
    b.start();
    expect(await world.settled(b)).to.deep.equal([alone]);
  });

  it('leaves no timers running after all nodes stop', async () => {
    await found();
    for (const site of [a, b, c]) await site.stop();
    await world.time.advance(20_000);
    expect(world.time.eventsPending).to.equal(0);
  });
});
