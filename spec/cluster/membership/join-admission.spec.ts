/** Tests how nodes join an existing ring and when they are rejected. */
import { expect } from 'chai';
import { noop } from '../../../lib/base/maybe-promise.ts';
import { createRealSystem } from '../../../lib/base/runtime/system.ts';
import { IdentityError } from '../../../lib/cluster/membership/identity.ts';
import { nodeMetadataKey } from '../../../lib/storage/engine/keys.ts';
import { encodeNodeMetadata } from '../../../lib/storage/engine/node-metadata.ts';
import { buildChecksummedRow } from '../../../lib/storage/engine/row.ts';
import { liveKeysCounter } from '../../../lib/storage/records/counters.ts';
import { testDataKey } from '../../contract/store-contract.ts';
import { silentLog } from '../../support/logs.ts';
import { MembershipHarness, type MembershipTestNode } from './membership-harness.ts';

const { hashes } = createRealSystem(silentLog);
const seeds = ['a', 'b', 'c'];
const lostDisk =
  'CLUSTERDOWN this node has lost its data: it was member a of an existing ring; restart it with an empty data directory, ' +
  'seeds and --replace-node a';

describe('joining a ring', () => {
  let harness: MembershipHarness;
  let a: MembershipTestNode;
  let b: MembershipTestNode;
  let c: MembershipTestNode;

  beforeEach(() => {
    harness = new MembershipHarness(5);
    [a, b, c] = harness.nodes('a', 'b', 'c') as [
      MembershipTestNode,
      MembershipTestNode,
      MembershipTestNode,
    ];
  });

  /** Starts a single-node ring and lets two more nodes join it. */
  async function startThreeNodes(): Promise<void> {
    a.start();
    await harness.waitForRing(a);
    b.start({ seeds: ['a'] });
    c.start({ seeds: ['a'] });
    await harness.waitForStableLayout(3, a, b, c);
  }

  /** Waits until the given nodes have finished replacing the dead member. */
  async function waitForReplacement(
    dead: string,
    ...nodes: readonly MembershipTestNode[]
  ): Promise<void> {
    await harness.until(() =>
      nodes.every((node) => node.joined?.topology.isRemoved(dead) === true),
    );
    await harness.waitForStableLayout(3, ...nodes);
  }

  function nameOf(node: MembershipTestNode, id: string): string | undefined {
    return node.topology.members.find((member) => member.id === id)?.name;
  }

  it('admits nodes that ask at about the same time in one layout change', async () => {
    a.start();
    await harness.waitForRing(a);
    await harness.time.advance(5000);
    b.start({ seeds: ['a'] });
    await harness.time.advance(300);
    c.start({ seeds: ['a'] });
    const [state] = await harness.waitForStableLayout(3, a, b, c);
    expect(state?.layout, 'one change').to.include({ version: 2, n: 3 });
    expect(state?.members.map(({ name }) => name).sort()).to.deep.equal(['a', 'b', 'c']);
    expect(state?.members.map(({ host }) => host).sort()).to.deep.equal(['a', 'b', 'c']);
    for (const node of [b, c])
      expect(node.ring.identity.ringKey).to.deep.equal(a.ring.identity.ringKey);
  });

  it('admits a node through any member', async () => {
    await startThreeNodes();
    const [d] = harness.nodes('d') as [MembershipTestNode];
    d.start({ seeds: ['c'], info: { zone: 'z', weight: 2 } });
    const [state] = await harness.waitForStableLayout(4, a, b, c, d);
    expect(state?.layout).to.include({ version: 3, n: 3 });
    const index = state?.layout.members.indexOf(d.id) ?? -1;
    expect([state?.layout.weights[index], state?.layout.zones[index]]).to.deep.equal([2, 'z']);
    await harness.until(() => [a, b, c].every((node) => node.membership?.status(d.id) === 'up'));
  });

  it('keeps a joined node as a member after a ring-wide power failure, without seeds', async () => {
    await startThreeNodes();
    const before = c.id;
    for (const node of [a, b, c]) node.crash('power');
    for (const node of [c, b, a]) node.start();
    await harness.waitForStableLayout(3, a, b, c);
    expect(c.id).to.equal(before);
    await harness.until(() => b.membership?.status(c.id) === 'up');
  });

  it('admits a node that repeatedly loses power while joining', async () => {
    for (let seed = 1; seed <= 8; seed += 1) {
      harness = new MembershipHarness(seed);
      [a, b] = harness.nodes('a', 'b') as [MembershipTestNode, MembershipTestNode];
      a.start();
      await harness.waitForRing(a);
      b.start({ seeds: ['a'] });
      for (let crash = 0; crash < 5; crash += 1) {
        await harness.time.advance(harness.time.random.below(800));
        b.crash('power');
        b.start({ seeds: ['a'] });
      }
      const [state] = await harness.waitForStableLayout(2, a, b);
      expect(state?.layout.version).to.equal(2);
    }
  });

  it('delays a join while a member is down, and logs the reason', async () => {
    await startThreeNodes();
    b.crash('process');
    await harness.time.advance(3000);
    const [d] = harness.nodes('d') as [MembershipTestNode];
    d.start({ seeds: ['a'] });
    await harness.time.advance(8000);
    expect(d.joined).to.equal(undefined);
    expect(d.hasLogged(/^the ring cannot admit this node yet .*b is down: start/)).to.equal(true);
    await harness.time.advance(10_000);
    expect(d.hasLogged(/^waiting for a ring .*b is down: .*--replace-node b/)).to.equal(true);
    b.start();
    await harness.waitForStableLayout(4, a, b, c, d);
  });

  it('replaces a dead member with a new node of the same name', async () => {
    await startThreeNodes();
    const dead = b.id;
    b.wipe();
    await harness.time.advance(500);
    b.start({ seeds });
    await waitForReplacement(dead, a, b, c);
    expect(b.id).not.to.equal(dead);
    expect(nameOf(a, b.id)).to.equal('b');
    expect(b.ring.layout.members).to.include(b.id);
  });

  it('replaces the dead member named by replace-node', async () => {
    await startThreeNodes();
    const dead = b.id;
    b.crash('power');
    const [d] = harness.nodes('d') as [MembershipTestNode];
    d.start({ seeds: ['a'], replace: 'b' });
    await harness.time.advance(1000);
    expect(
      d.hasLogged(/not admit this node yet .*b is unreachable but not yet confirmed down/),
    ).to.equal(true);
    await waitForReplacement(dead, a, c, d);
    expect(d.ring.members.map(({ name }) => name).sort()).to.deep.equal(['a', 'c', 'd']);
  });

  it('fails to start a node that has the name of a live member', async () => {
    await startThreeNodes();
    const [d] = harness.nodes('d') as [MembershipTestNode];
    d.start({ seeds: ['a'], info: { name: 'b' } });
    await harness.time.advance(3000);
    expect(d.error).to.be.instanceOf(IdentityError);
    expect(String(d.error)).to.match(/a live member is already named b/);
    expect(a.ring.layout.version).to.equal(2);
  });

  it('refuses to replace a live or unknown member', async () => {
    await startThreeNodes();
    const [d, e] = harness.nodes('d', 'e') as [MembershipTestNode, MembershipTestNode];
    d.start({ seeds: ['a'], replace: 'b' });
    e.start({ seeds: ['a'], replace: 'x' });
    await harness.time.advance(3000);
    expect(String(d.error)).to.match(/b is alive: it cannot be replaced/);
    expect(String(e.error)).to.match(/no member is called 'x'/);
  });

  it('rejects a node whose configuration conflicts with the ring', async () => {
    await startThreeNodes();
    const [d] = harness.nodes('d') as [MembershipTestNode];
    d.start({ seeds: ['a'], settings: { partitions: 4 }, given: ['partitions'] });
    await harness.time.advance(3000);
    expect(String(d.error)).to.match(/partitions is 4 .* created with \d+/);
    expect(a.ring.layout.version).to.equal(2);
  });

  it('permanently rejects a removed node, which then refuses client requests', async () => {
    await startThreeNodes();
    const dead = b.id;
    b.crash('process');
    const [d] = harness.nodes('d') as [MembershipTestNode];
    d.start({ seeds: ['a'], replace: 'b' });
    await waitForReplacement(dead, a, c, d);
    b.start();
    await harness.until(() => b.refusal !== undefined);
    expect(b.refusal).to.equal(
      'CLUSTERDOWN this node was removed from its ring: restart it with an empty data directory',
    );
    expect([a, c, d].some((node) => node.hasLogged(/rejected a node that was removed/))).to.equal(
      true,
    );
    expect(b.id).to.equal(dead);
    expect(a.ring.layout.members).not.to.include(dead);
  });

  it('leaves no timers running after all nodes stop', async () => {
    await startThreeNodes();
    for (const node of [a, b, c]) await node.stop();
    await harness.time.advance(20_000);
    expect(harness.time.eventsPending).to.equal(0);
  });
});

describe('a node restored from a backup of its original single-node ring', () => {
  it('learns the current layout from its peers and rebuilds its data', async () => {
    const harness = new MembershipHarness(8);
    const [a, b, c, backup] = harness.nodes('a', 'b', 'c', 'backup') as [
      MembershipTestNode,
      MembershipTestNode,
      MembershipTestNode,
      MembershipTestNode,
    ];
    a.start();
    await harness.waitForRing(a);
    await harness.time.advance(1000);
    a.crash('process');
    backup.disk.copyFrom(a.disk);
    a.start();
    b.start({ seeds: ['a'] });
    c.start({ seeds: ['a'] });
    await harness.waitForStableLayout(3, a, b, c);
    expect(a.hasLogged(/will be rebuilt/)).to.equal(false);
    a.crash('process');
    a.disk.copyFrom(backup.disk);
    a.start();
    const states = await harness.waitForStableLayout(3, a, b, c);
    expect(new Set(states.map(({ layout }) => layout.version)).size).to.equal(1);
    expect(a.hasLogged(/will be rebuilt/)).to.equal(true);
  });
});

describe("a ring's creator that has lost its disk", () => {
  let harness: MembershipHarness;
  let a: MembershipTestNode;
  let b: MembershipTestNode;
  let c: MembershipTestNode;

  beforeEach(async () => {
    harness = new MembershipHarness(6);
    [a, b, c] = harness.nodes('a', 'b', 'c') as [
      MembershipTestNode,
      MembershipTestNode,
      MembershipTestNode,
    ];
    a.start({ info: { host: 'a' } });
    await harness.waitForRing(a);
    b.start({ seeds: ['a'] });
    c.start({ seeds: ['a'] });
    await harness.waitForStableLayout(3, a, b, c);
  });

  it('creates a new ring, then refuses all requests once its old peers contact it', async () => {
    a.wipe();
    a.start({ info: { host: 'a' } });
    await harness.until(() => a.refusal !== undefined);
    expect(a.refusal).to.equal(lostDisk);
    expect(a.membership?.servingState.refusal?.scope).to.equal('everything');
    expect(b.refusal).to.equal(undefined);
    expect(b.ring.layout.members).to.have.length(3);
  });

  it('rejoins its old ring under a new ID with replace-node', async () => {
    const dead = a.id;
    a.wipe();
    a.start({ seeds: ['b'], replace: 'a' });
    await harness.until(() => [b, c].every(({ topology }) => topology.isRemoved(dead)));
    const [state] = await harness.waitForStableLayout(3, a, b, c);
    expect(state?.layout.removed).to.deep.equal([dead]);
    expect(a.refusal).to.equal(undefined);
  });

  it('does not mistake a member of another multi-node ring for a node that lost its disk', async () => {
    const [d, e] = harness.nodes('d', 'e') as [MembershipTestNode, MembershipTestNode];
    a.wipe();
    d.start();
    e.start({ seeds: ['d'] });
    await harness.waitForStableLayout(2, d, e);
    d.crash('process');
    d.start({ seeds: ['b'] });
    await harness.time.advance(10_000);
    expect([d.refusal, e.refusal]).to.deep.equal([undefined, undefined]);
    expect(d.hasLogged(/found a node of another ring at a peer address/)).to.equal(true);
  });
});

describe('DYN.RING JOIN on an empty node', () => {
  let harness: MembershipHarness;
  let a: MembershipTestNode;
  let b: MembershipTestNode;

  beforeEach(async () => {
    harness = new MembershipHarness(7);
    [a, b] = harness.nodes('a', 'b') as [MembershipTestNode, MembershipTestNode];
    for (const node of [a, b]) node.start();
    await harness.waitForRing(a, b);
    await harness.time.advance(1000);
  });

  function join(node: MembershipTestNode, address: string): Promise<string> {
    return harness.time.run(node.joinAnother(address));
  }

  function hasRow(node: MembershipTestNode, name: string): boolean {
    return node.disk.rows.has(nodeMetadataKey(name).toString('latin1'));
  }

  it('deletes its own ring once accepted and is a member after a restart', async () => {
    const id = b.id;
    const oldKey = b.ring.identity.ringKey;
    expect(await join(b, 'a')).to.equal('OK');
    for (const row of ['identity', 'identity-1', 'ring-0', 'ring-1']) {
      expect(hasRow(b, row), row).to.equal(false);
    }
    await b.stop();
    b.start();
    await harness.waitForStableLayout(2, a, b);
    expect(b.id, 'the same node').to.equal(id);
    expect(b.ring.identity.ringKey).to.deep.equal(a.ring.identity.ringKey);
    expect(b.ring.identity.ringKey).not.to.deep.equal(oldKey);
    for (const kind of ['power', 'process'] as const) {
      b.crash(kind);
      b.start();
      await harness.waitForStableLayout(2, a, b);
    }
  });

  it('either joins or keeps its old ring after a power failure at any point', async () => {
    for (let seed = 1; seed <= 10; seed += 1) {
      harness = new MembershipHarness(seed);
      [a, b] = harness.nodes('a', 'b') as [MembershipTestNode, MembershipTestNode];
      for (const node of [a, b]) node.start();
      await harness.waitForRing(a, b);
      const key = b.ring.identity.ringKey;
      let isDone = false;
      b.joinAnother('a').then(() => {
        isDone = true;
      }, noop);
      await harness.time.advance(harness.time.random.below(60));
      b.crash('power');
      b.start();
      await harness.time.advance(15_000);
      const hasJoined = b.ring.identity.ringKey.equals(a.ring.identity.ringKey);
      if (isDone) expect(hasJoined, `seed ${seed}`).to.equal(true);
      if (hasJoined) await harness.waitForStableLayout(2, a, b);
      else expect(b.ring.identity.ringKey).to.deep.equal(key);
    }
  });

  it('discards its flush timestamps, which would otherwise erase data in the new ring', async () => {
    for (const name of ['flush', 'reclaimed']) {
      await harness.time.run(
        b.store?.write([encodeNodeMetadata(name, Buffer.alloc(7, 1), hashes.crc32)]),
      );
    }
    expect(await join(b, 'a')).to.equal('OK');
    expect([hasRow(b, 'flush'), hasRow(b, 'reclaimed')]).to.deep.equal([false, false]);
  });

  it('rejects writes once a join starts, and accepts them again if it fails', async () => {
    const failing = join(b, 'x');
    expect(b.refusal).to.equal('LOADING this node is joining a ring');
    expect(await join(b, 'a')).to.equal('ERR this node is already joining a ring');
    expect(await failing).to.match(/^ERR no node/);
    expect(b.refusal).to.equal(undefined);
    expect(await join(b, 'a')).to.equal('OK');
    expect(b.refusal).to.equal('LOADING this node is joining a ring');
  });

  it('does not deadlock when two nodes are told to join each other', async () => {
    for (let delayMs = 0; delayMs <= 60; delayMs += 5) {
      harness = new MembershipHarness(8);
      [a, b] = harness.nodes('a', 'b') as [MembershipTestNode, MembershipTestNode];
      for (const node of [a, b]) node.start();
      await harness.waitForRing(a, b);
      await harness.time.advance(1000);
      const outcomes: string[] = [];
      for (const [node, address] of [
        [a, 'b'],
        [b, 'a'],
      ] as const) {
        node.joinAnother(address).then((outcome) => {
          outcomes.push(outcome);
          if (outcome !== 'OK') return;
          node.crash('process');
          node.start();
        }, noop);
        await harness.time.advance(delayMs);
      }
      await harness.until(() => outcomes.length === 2);
      await harness.waitForRing(a, b);
      expect(outcomes, `${delayMs} ms`).not.to.deep.equal(['OK', 'OK']);
      if (delayMs === 0) expect(outcomes).to.include('BUSY this node is joining a ring itself');
    }
  });

  it('stays in its own ring when seeds are added later, and suggests DYN.RING JOIN', async () => {
    await b.stop();
    b.start({ seeds: ['a'] });
    await harness.time.advance(5000);
    expect(b.topology.isSingleNode).to.equal(true);
    expect(
      b.hasLogged(/this node stays in its own; use DYN.RING JOIN to move an empty node/),
    ).to.equal(true);
  });

  it('refuses to join if it stores any record', async () => {
    const key = testDataKey('k');
    const row = buildChecksummedRow(
      key,
      1,
      (target, offset) => target.fill(1, offset),
      hashes.crc32,
    );
    const counters = [{ index: liveKeysCounter(0), add: 1 }];
    await harness.time.run(b.store?.write([{ key, row, previous: undefined }], counters));
    expect(await join(b, 'a')).to.match(/^ERR node is not empty: FLUSHALL, /);
    expect(hasRow(b, 'identity')).to.equal(true);
  });

  it('refuses to join if it already belongs to a multi-node ring', async () => {
    const [c] = harness.nodes('c') as [MembershipTestNode];
    c.start({ seeds: ['b'] });
    await harness.waitForStableLayout(2, b, c);
    expect(await join(b, 'a')).to.equal('ERR this node is already a member of a ring');
    expect(await join(c, 'a')).to.equal('ERR this node is already a member of a ring');
  });

  it('refuses to join an address that is unreachable or is its own', async () => {
    expect(await join(b, 'x')).to.equal(
      'ERR no node with this cluster-name is reachable at x:17000',
    );
    expect(await join(b, '127.0.0.1')).to.equal('ERR 127.0.0.1:17000 is this node');
    expect(await join(b, 'b')).to.match(/^ERR /);
    expect(hasRow(b, 'identity')).to.equal(true);
  });

  it('returns the reason for a rejected join and keeps its own ring', async () => {
    b.crash('process');
    b.start({ settings: { partitions: 64 }, given: ['partitions'], info: { name: 'a' } });
    await harness.waitForRing(b);
    await harness.time.advance(1000);
    expect(await join(b, 'a')).to.equal('ERR a live member is already named a');
    expect(hasRow(b, 'identity')).to.equal(true);
    expect(b.topology.isSingleNode).to.equal(true);
  });
});
