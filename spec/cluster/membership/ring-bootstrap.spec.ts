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
import {
  removeMetadataRow,
  removeMirrored,
} from '../../../lib/cluster/membership/mirrored-rows.ts';
import { ringRowNames } from '../../../lib/cluster/membership/ring-rows.ts';
import { encodeLayout } from '../../../lib/model/ring/layout.ts';
import { backupIdentityKey, nodeMetadataKey } from '../../../lib/storage/engine/keys.ts';
import { encodeNodeMetadata } from '../../../lib/storage/engine/node-metadata.ts';
import { buildChecksummedRow } from '../../../lib/storage/engine/row.ts';
import { testDataKey } from '../../contract/store-contract.ts';
import { silentLog } from '../../support/logs.ts';
import {
  MembershipHarness,
  type MembershipTestNode,
  type RingState,
  settings,
} from './membership-harness.ts';

const { hashes } = createRealSystem(silentLog);
const seeds = ['a', 'b', 'c'];
const deleteSingleNodeIdentity = { key: backupIdentityKey, row: undefined, previous: undefined };

/** Hashes the identity and layout fields on which all members must agree. */
function ringDigest({ identity, layout }: RingState): string {
  const shared = encodeIdentity({ ...identity, nodeId: Buffer.alloc(nodeIdBytes) });
  return hashes.sha256(Buffer.concat([shared, encodeLayout(layout)])).toString('hex');
}

function expectOneRing(states: readonly RingState[]): void {
  const [first = ''] = states.map(ringDigest);
  for (const state of states) {
    expect(ringDigest(state)).to.equal(first);
    expect(state.members.map(({ id }) => id)).to.deep.equal(state.layout.members);
    expect(state.layout.members[state.self]).to.equal(state.identity.nodeId.toString('hex'));
  }
  expect(new Set(states.map(({ self }) => self)).size).to.equal(states.length);
}

describe('a node without seeds', () => {
  let harness: MembershipHarness;
  let node: MembershipTestNode;

  beforeEach(() => {
    harness = new MembershipHarness(1);
    [node] = harness.nodes('a') as [MembershipTestNode];
  });

  async function startupError(): Promise<string> {
    node.start();
    await harness.time.advance(1000);
    expect(node.error).to.be.instanceOf(IdentityError);
    return String(node.error);
  }

  it('creates a single-node ring once and finds it again after a crash or power failure', async () => {
    node.start();
    const [created] = await harness.waitForRing(node);
    expect(created?.identity).to.include(settings);
    expect(created?.layout).to.include({ version: 1, n: 1, partitions: 64 });
    expect(created?.members).to.have.length(1);
    for (const kind of ['process', 'power'] as const) {
      node.crash(kind);
      node.start({ settings: { clusterName: 'another' } });
      expect(await harness.waitForRing(node)).to.deep.equal([created]);
    }
  });

  it('generates a different node ID and ring key for each data directory', async () => {
    const [one, other] = harness.nodes('d', 'e') as [MembershipTestNode, MembershipTestNode];
    one.start();
    other.start();
    const states = await harness.waitForRing(one, other);
    expect(new Set(states.map(({ identity }) => identity.nodeId.toString('hex'))).size).to.equal(2);
    expect(new Set(states.map(({ identity }) => identity.ringKey.toString('hex'))).size).to.equal(
      2,
    );
  });

  it('refuses a configuration that contradicts its ring', async () => {
    node.start();
    await harness.waitForRing(node);
    node.crash('process');
    node.start({ settings: { partitions: 128 }, given: ['partitions'] });
    await harness.time.advance(1000);
    expect(String(node.error)).to.match(/partitions is 128 .* created with 64/);
  });

  it('keeps its existing ring when seeds are configured later', async () => {
    node.start();
    const created = await harness.waitForRing(node);
    node.crash('process');
    node.start({ seeds, bootstrap: true });
    expect(await harness.waitForRing(node)).to.deep.equal(created);
  });

  it('refuses to start if it has records but no identity', async () => {
    node.start();
    await harness.waitForRing(node);
    const { store } = node;
    if (store === undefined) throw new Error('no store');
    const key = testDataKey('k');
    const row = buildChecksummedRow(
      key,
      1,
      (target, offset) => target.fill(1, offset),
      hashes.crc32,
    );
    const deletions = [
      ...removeMirrored('identity'),
      ...ringRowNames.map(removeMetadataRow),
      deleteSingleNodeIdentity,
    ];
    await harness.time.run(store.write([{ key, row, previous: undefined }, ...deletions]));
    node.crash('process');
    expect(await startupError()).to.match(/has records but no readable identity/);
  });

  it('recovers a single-node identity from the backup file with salvage enabled', async () => {
    node.start();
    const [created] = await harness.waitForRing(node);
    node.crash('process');
    node.disk.drop(() => true);
    expect(await startupError()).to.match(/no readable identity.*'salvage yes'/);
    node.crash('process');
    node.start({ salvage: true });
    expect(await harness.waitForRing(node)).to.deep.equal([created]);
  });

  it('refuses to start if every copy of its identity is corrupt', async () => {
    node.start();
    await harness.waitForRing(node);
    node.crash('process');
    for (const key of [
      backupIdentityKey,
      nodeMetadataKey('identity'),
      nodeMetadataKey('identity-1'),
    ]) {
      node.disk.flipBit((other) => other.equals(key));
    }
    expect(await startupError()).to.match(/identity of this node is damaged/);
  });

  it('keeps its identity after its ring metadata rows are corrupted or deleted', async () => {
    node.start();
    const [created] = await harness.waitForRing(node);
    const rows = ['identity', 'identity-1', 'node', ...ringRowNames];
    node.crash('process');
    for (const name of rows) node.disk.flipBit((key) => key.equals(nodeMetadataKey(name)));
    node.start();
    expect(await harness.waitForRing(node)).to.deep.equal([created]);
    await harness.time.run(node.store?.write(rows.map(removeMetadataRow)));
    await harness.time.run(node.store?.sync());
    node.crash('process');
    node.start();
    expect(await harness.waitForRing(node)).to.deep.equal([created]);
    expect(node.hasLogged(/recreating this single-node ring/)).to.equal(true);
  });

  it('refuses to start if its identity has a newer format', async () => {
    node.start();
    await harness.waitForRing(node);
    const later = ['identity', 'identity-1'].map((name) =>
      encodeNodeMetadata(name, Buffer.alloc(100, 9), hashes.crc32),
    );
    await harness.time.run(node.store?.write(later));
    node.crash('process');
    expect(await startupError()).to.match(/has format 9, but this version supports only 1/);
  });
});

describe('creating a multi-node ring', () => {
  let harness: MembershipHarness;
  let a: MembershipTestNode;
  let b: MembershipTestNode;
  let c: MembershipTestNode;

  beforeEach(() => {
    harness = new MembershipHarness(7);
    [a, b, c] = harness.nodes('a', 'b', 'c') as [
      MembershipTestNode,
      MembershipTestNode,
      MembershipTestNode,
    ];
  });

  async function createRing(): Promise<readonly RingState[]> {
    a.start({ seeds, bootstrap: true });
    b.start({ seeds });
    c.start({ seeds });
    return harness.waitForRing(a, b, c);
  }

  it('explains how to rebuild a member that lost its identity, with or without salvage', async () => {
    await createRing();
    b.crash('process');
    for (const name of ['identity', 'identity-1']) {
      b.disk.flipBit((key) => key.equals(nodeMetadataKey(name)));
    }
    for (const salvage of [false, true]) {
      b.start({ seeds, salvage });
      await harness.time.advance(1000);
      expect(String(b.error)).to.match(/is damaged.* empty directory, its 'node-name'/);
      b.crash('process');
    }
  });

  it('creates one ring from three empty nodes', async () => {
    const states = await createRing();
    expectOneRing(states);
    expect(states[0]?.layout).to.include({ version: 1, n: 3, partitions: 64 });
    expect(states[0]?.members.map(({ name }) => name).sort()).to.deep.equal(['a', 'b', 'c']);
    expect(states[0]?.members.map(({ host }) => host).sort()).to.deep.equal(['a', 'b', 'c']);
    expect(a.hasLogged(/^founded a ring/)).to.equal(true);
    expect(a.hasLogged(/^a member accepted the ring offer .*"b"/)).to.equal(true);
  });

  it('re-forms the ring without seeds after all nodes lose power', async () => {
    const before = await createRing();
    for (const node of [a, b, c]) node.crash('power');
    for (const node of [c, b, a]) node.start();
    const after = await harness.waitForRing(a, b, c);
    expectOneRing(after);
    expect(after.map(ringDigest)).to.deep.equal(before.map(ringDigest));
    await harness.time.advance(1000);
    for (const node of [a, b, c]) {
      for (const { id } of node.ring.members) {
        if (id !== node.id) expect(node.transport?.isConnected(id)).to.equal(true);
      }
    }
  });

  it('starts an existing member immediately, even if all other members are down', async () => {
    await createRing();
    for (const node of [a, b, c]) node.crash('process');
    b.start({ seeds });
    const [state] = await harness.waitForRing(b);
    expect(state?.members).to.have.length(3);
  });

  it('waits for a late seed and logs the reason', async () => {
    a.start({ seeds, bootstrap: true });
    b.start({ seeds });
    await harness.time.advance(25_000);
    expect(a.joined).to.equal(undefined);
    expect(a.log.filter((line) => line.startsWith('waiting'))).to.have.length(3);
    expect(a.hasLogged(/^waiting .*"c:17000: no answer"\]/)).to.equal(true);
    expect(b.hasLogged(/^waiting .*"a:17000: to create the ring"/)).to.equal(true);
    c.start({ seeds });
    expectOneRing(await harness.waitForRing(a, b, c));
  });

  it('creates no ring unless a node has bootstrap set', async () => {
    for (const node of [a, b, c]) node.start({ seeds });
    await harness.time.advance(15_000);
    for (const node of [a, b, c]) {
      expect(node.joined).to.equal(undefined);
      expect(node.hasLogged(/^waiting .*empty too, no bootstrap/)).to.equal(true);
    }
  });

  it('lets the lowest node ID create the ring when several nodes have bootstrap set', async () => {
    for (let seed = 1; seed <= 20; seed += 1) {
      const other = new MembershipHarness(seed);
      const nodes = other.nodes('a', 'b', 'c');
      for (const node of nodes) node.start({ seeds, bootstrap: true });
      expectOneRing(await other.waitForRing(...nodes));
      const creators = nodes.filter((node) => node.hasLogged(/^founded a ring/));
      expect(creators.map(({ id }) => id)).to.deep.equal([nodes.map(({ id }) => id).sort()[0]]);
    }
  });

  it('adds a node only once when it is listed twice in the seeds', async () => {
    const both = [...seeds, 'b:17000'];
    a.start({ seeds: both, bootstrap: true });
    b.start({ seeds: ['a'] });
    c.start({ seeds: ['a'] });
    expectOneRing(await harness.waitForRing(a, b, c));
  });

  it('creates a single-node ring when a node is its own only seed', async () => {
    a.start({ seeds: ['a'], bootstrap: true });
    const before = await harness.waitForRing(a);
    expect(before[0]?.members).to.have.length(1);
    a.crash('power');
    a.start({ seeds: ['a'], bootstrap: true });
    const after = await harness.waitForRing(a);
    expect(after.map(ringDigest)).to.deep.equal(before.map(ringDigest));
  });

  it('starts over if the creator crashes before it stores the ring', async () => {
    a.start({ seeds, bootstrap: true });
    b.start({ seeds });
    await harness.time.advance(2000);
    a.crash('power');
    c.start({ seeds });
    await harness.time.advance(2000);
    a.start({ seeds, bootstrap: true });
    expectOneRing(await harness.waitForRing(a, b, c));
  });

  it('creates exactly one ring when any node loses power during bootstrap', async () => {
    for (let seed = 1; seed <= 60; seed += 1) {
      const other = new MembershipHarness(seed);
      const nodes = other.nodes('a', 'b', 'c');
      const victim = nodes[seed % 3];
      const options = (node: MembershipTestNode) => ({ seeds, bootstrap: node.host === 'a' });
      for (const node of nodes) node.start(options(node));
      for (let crash = 0; crash < 4; crash += 1) {
        await other.time.advance(other.time.random.below(40));
        victim?.crash('power');
        victim?.start(options(victim));
      }
      expectOneRing(await other.waitForRing(...nodes));
    }
  });

  it('lets another member finish the bootstrap if the creator crashes after storing the ring', async () => {
    a.start({ seeds, bootstrap: true });
    b.start({ seeds });
    c.start({ seeds });
    while (!a.hasLogged(/^founded a ring/)) await harness.time.advance(0.01);
    c.crash('power');
    await harness.waitForRing(b);
    a.crash('power');
    c.start({ seeds });
    expectOneRing(await harness.waitForRing(b, c));
    expect(b.hasLogged(/^a member accepted the ring offer .*"c"/)).to.equal(true);
  });

  it('offers the ring again to a member that lost it but kept its node ID', async () => {
    const before = await createRing();
    const deletions = [...removeMirrored('identity'), ...ringRowNames.map(removeMetadataRow)];
    await harness.time.run(c.store?.write(deletions));
    await harness.time.run(c.store?.sync());
    c.crash('process');
    a.crash('process');
    c.start({ seeds });
    const after = await harness.waitForRing(c);
    expect(after.map(ringDigest)).to.deep.equal(before.slice(2).map(ringDigest));
    expect(b.hasLogged(/^a member accepted the ring offer .*"c"/)).to.equal(true);
  });

  it('waits for a member with a conflicting configuration, and logs it on both sides', async () => {
    a.start({ seeds, bootstrap: true });
    b.start({ seeds });
    c.start({ seeds, settings: { partitions: 128 }, given: ['partitions'] });
    await harness.waitForRing(a, b);
    await harness.time.advance(5000);
    expect(c.joined).to.equal(undefined);
    const contradiction = /partitions is 128 in the configuration/;
    expect(c.hasLogged(contradiction)).to.equal(true);
    expect(a.log.filter((line) => contradiction.test(line))).to.have.length(1);
    c.crash('process');
    c.start({ seeds });
    expectOneRing(await harness.waitForRing(a, b, c));
  });

  it('takes N and the partition and database counts from the creator', async () => {
    a.start({ seeds, bootstrap: true, settings: { n: 2, partitions: 16, databases: 4 } });
    b.start({ seeds });
    c.start({ seeds });
    const states = await harness.waitForRing(a, b, c);
    expectOneRing(states);
    expect(states[2]?.identity).to.include({ n: 2, partitions: 16, databases: 4 });
  });

  it('assigns partitions by the weights and zones that members announce', async () => {
    a.start({ seeds, bootstrap: true, info: { weight: 3, zone: 'x' }, settings: { n: 1 } });
    b.start({ seeds, info: { zone: 'y' } });
    c.start({ seeds, info: { zone: 'y' } });
    const [state] = await harness.waitForRing(a, b, c);
    const owned = [...(state?.layout.owners ?? [])].filter((owner) => owner === state?.self);
    expect(owned.length).to.be.within(38, 39);
  });

  it('reconnects to a member whose address has changed', async () => {
    await createRing();
    c.crash('process');
    const moved = { peerPort: 17_999, info: { port: 7999 } };
    c.start(moved);
    await harness.time.advance(3000);
    for (const node of [a, b]) {
      const member = node.ring.members.find(({ id }) => id === c.id);
      expect(member).to.include({ peerPort: 17_999, port: 7999, host: 'c' });
      expect(node.transport?.isConnected(c.id)).to.equal(true);
    }
    a.crash('process');
    a.start();
    const [state] = await harness.waitForRing(a);
    expect(state?.members.find(({ id }) => id === c.id)).to.include({ peerPort: 17_999 });
  });

  it("keeps a member's weight and logs a warning if it is reconfigured", async () => {
    await createRing();
    b.crash('process');
    b.start({ info: { weight: 5 } });
    const [state] = await harness.waitForRing(b);
    expect(state?.members[state.self]?.weight).to.equal(1);
    expect(b.hasLogged(/^weight is part of the ring layout/)).to.equal(true);
  });

  it('refuses to start if the stored layout is corrupt or missing', async () => {
    await createRing();
    b.crash('process');
    for (const name of ringRowNames) b.disk.flipBit((key) => key.equals(nodeMetadataKey(name)));
    b.start();
    await harness.time.advance(1000);
    expect(String(b.error)).to.match(/ring of this node is damaged/);
    await harness.time.run(c.store?.write(ringRowNames.map(removeMetadataRow)));
    await harness.time.run(c.store?.sync());
    c.crash('process');
    c.start();
    await harness.time.advance(1000);
    expect(String(c.error)).to.match(/layout of the ring is missing/);
  });

  it('creates a single-node ring if a waiting node is restarted without seeds', async () => {
    b.start({ seeds });
    await harness.time.advance(2000);
    b.crash('power');
    b.start();
    const [alone] = await harness.waitForRing(b);
    expect(alone?.members).to.have.length(1);
    b.crash('power');
    b.start();
    expect(await harness.waitForRing(b)).to.deep.equal([alone]);
  });

  it('leaves no timers running after all nodes stop', async () => {
    await createRing();
    for (const node of [a, b, c]) await node.stop();
    await harness.time.advance(20_000);
    expect(harness.time.eventsPending).to.equal(0);
  });
});
