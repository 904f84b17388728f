/** Tests operator-initiated ring changes, which the members agree on one at a time. */
import { expect } from 'chai';
import type { RingChanges } from '../../../lib/cluster/membership/ring-changes.ts';
import { encodeLayout } from '../../../lib/model/ring/layout.ts';
import { MembershipHarness, type MembershipTestNode } from './membership-harness.ts';

const inProgress = 'ERR another change is in progress';

describe('RingChanges', () => {
  let harness: MembershipHarness;
  let a: MembershipTestNode;
  let b: MembershipTestNode;
  let c: MembershipTestNode;
  let d: MembershipTestNode;

  beforeEach(() => open(11));

  async function open(seed: number): Promise<void> {
    harness = new MembershipHarness(seed);
    [a, b, c, d] = harness.nodes('a', 'b', 'c', 'd') as [
      MembershipTestNode,
      MembershipTestNode,
      MembershipTestNode,
      MembershipTestNode,
    ];
    a.start();
    await harness.waitForRing(a);
    for (const node of [b, c]) node.start({ seeds: ['a'] });
    await harness.waitForStableLayout(3, a, b, c);
    await harness.until(() => [a, b, c].every((node) => downOf(node).length === 0));
  }

  function downOf(node: MembershipTestNode): readonly string[] {
    const { members } = node.topology.newest;
    return members.filter((id) => node.membership?.status(id) !== 'up');
  }

  function changesOf(node: MembershipTestNode): RingChanges {
    if (node.membership === undefined) throw new Error(`${node.host} is not a member`);
    return node.membership.changes;
  }

  /** Resolves with `OK` or the error message. */
  function outcomeOf(change: PromiseLike<void>): Promise<string> {
    return Promise.resolve(change).then(
      () => 'OK',
      (error: unknown) => (error instanceof Error ? error.message : String(error)),
    );
  }

  function run(change: PromiseLike<void>): Promise<string> {
    return harness.time.run(outcomeOf(change));
  }

  function weightOf(node: MembershipTestNode, name: string): number | undefined {
    const { layout, members } = node.ring;
    return layout.weights[members.findIndex((member) => member.name === name)];
  }

  async function gossipedDown(id: string, ...nodes: readonly MembershipTestNode[]): Promise<void> {
    await harness.until(() =>
      nodes.every(({ membership }) => membership?.gossipStatus(id) === 'down'),
    );
  }

  function expectOneLayout(...nodes: readonly MembershipTestNode[]): void {
    const texts = nodes.map(({ ring }) => encodeLayout(ring.layout).toString('hex'));
    expect(new Set(texts).size).to.equal(1);
  }

  it('accepts a change on any node, by member name or ID, and applies it everywhere', async () => {
    expect(await run(changesOf(b).weight('c', 3))).to.equal('OK');
    await harness.waitForStableLayout(3, a, b, c);
    for (const node of [a, b, c]) expect(weightOf(node, 'c')).to.equal(3);
    expect(await run(changesOf(c).weight(a.id, 2))).to.equal('OK');
    await harness.waitForStableLayout(3, a, b, c);
    for (const node of [a, b, c]) expect(weightOf(node, 'a')).to.equal(2);
    expect(a.ring.layout.version).to.equal(4);
    expectOneLayout(a, b, c);
  });

  it('applies exactly one of two conflicting concurrent changes', async () => {
    for (let seed = 20; seed < 30; seed += 1) {
      await open(seed);
      const outcomes = await harness.time.run(
        Promise.all([
          outcomeOf(changesOf(a).weight('b', 2)),
          outcomeOf(changesOf(c).weight('b', 3)),
        ]),
      );
      expect([...outcomes].sort(), `seed ${seed}`).to.deep.equal([inProgress, 'OK']);
      await harness.waitForStableLayout(3, a, b, c);
      expectOneLayout(a, b, c);
      expect(weightOf(b, 'b')).to.equal(outcomes[0] === 'OK' ? 2 : 3);
    }
  });

  it('rejects a change on every node while another is in progress', async () => {
    d.start({ seeds: ['a'], bootstrapsPartitions: false });
    await harness.until(() => a.topology.isChanging && d.joined !== undefined);
    await harness.time.advance(1000);
    for (const node of [a, b, c, d]) {
      expect(await run(changesOf(node).weight('b', 2))).to.equal(inProgress);
    }
    expect(await run(changesOf(a).leave('b'))).to.equal(inProgress);
    d.crash('process');
    d.start();
    await harness.waitForStableLayout(4, a, b, c, d);
    expect(await run(changesOf(d).weight('b', 2))).to.equal('OK');
  });

  it('rejects a change while a member is down, and names that member', async () => {
    b.crash('process');
    await harness.time.advance(1500);
    const text = 'CLUSTERDOWN b is down: start, replace (--replace-node b) or remove it first';
    expect(await run(changesOf(a).weight('c', 2))).to.equal(text);
    expect(await run(changesOf(c).leave('a'))).to.equal(text);
    expect(a.ring.layout.version).to.equal(2);
    b.start();
    await harness.until(() => [a, c].every((node) => downOf(node).length === 0));
    expect(await run(changesOf(a).weight('c', 2))).to.equal('OK');
  });

  it('lets a member leave and later rejoin with an empty disk', async () => {
    expect(await run(changesOf(b).leave('c'))).to.equal('OK');
    await harness.waitForStableLayout(2, a, b, c);
    expect(a.topology.isActive(c.id)).to.equal(false);
    expect(a.topology.isRemoved(c.id)).to.equal(false);
    expect(a.ring.layout).to.include({ version: 3, n: 2 });
    void c.membership?.announceLeft();
    expect(c.refusal).to.equal(
      'CLUSTERDOWN this node has left its ring: restart it with an empty data directory to join again',
    );
    await harness.until(() => [a, b].every(({ topology }) => !topology.isKnown(c.id)));
    c.wipe();
    c.start({ seeds: ['a'] });
    await harness.waitForStableLayout(3, a, b, c);
  });

  async function killLeaver(): Promise<string> {
    const { id } = c;
    expect(await run(changesOf(b).leave('c'))).to.equal('OK');
    await harness.waitForStableLayout(2, a, b, c);
    c.wipe();
    await gossipedDown(id, a, b);
    expect([a, b].map(({ topology }) => topology.isKnown(id))).to.deep.equal([true, true]);
    return id;
  }

  async function waitUntilPurged(id: string): Promise<void> {
    await harness.until(() => [a, b].every(({ topology }) => !topology.isKnown(id)));
    for (const { topology } of [a, b]) {
      expect(topology.members.map((member) => member.id)).to.not.include(id);
    }
  }

  it('removes a node that died before it finished leaving', async () => {
    const id = await killLeaver();
    expect(await run(changesOf(a).remove('c', false))).to.equal('OK');
    await waitUntilPurged(id);
    expect(await run(changesOf(a).remove('c', false))).to.equal("ERR no member is called 'c'");
  });

  it('purges a node that died while leaving when a new node joins under its name', async () => {
    const id = await killLeaver();
    c.start({ seeds: ['a'] });
    await harness.waitForStableLayout(3, a, b, c);
    expect(c.id).to.not.equal(id);
    await waitUntilPurged(id);
  });

  it('lets a new ring reuse the address of a node that died while leaving', async () => {
    await killLeaver();
    c.start();
    await harness.waitForRing(c);
    await harness.time.advance(10_000);
    expect(c.refusal).to.equal(undefined);
    expect(c.topology.isSingleNode).to.equal(true);
  });

  it('never lets the last member leave', async () => {
    for (const node of [b, c]) {
      expect(await run(changesOf(a).leave(node.host))).to.equal('OK');
      await harness.until(() => !a.topology.isChanging);
    }
    expect(a.topology.isSingleNode).to.equal(true);
    expect(await run(changesOf(a).leave('a'))).to.match(/^ERR the last member/);
  });

  it('removes a dead member but never a live one', async () => {
    const dead = c.id;
    const alive = 'ERR c is alive: use DYN.RING LEAVE, or stop it first';
    expect(await run(changesOf(a).remove('c', false))).to.equal(alive);
    expect(await run(changesOf(a).remove('c', true))).to.equal(alive);
    expect(await run(changesOf(a).remove('a', true))).to.match(/^ERR a is alive/);
    c.crash('process');
    await gossipedDown(dead, a, b);
    expect(await run(changesOf(b).remove('c', false))).to.equal('OK');
    await harness.waitForStableLayout(2, a, b);
    expect(a.topology.isRemoved(dead)).to.equal(true);
    c.start();
    await harness.until(() => c.refusal !== undefined);
    expect(c.refusal).to.match(/^CLUSTERDOWN this node was removed from its ring/);
  });

  it('removes a member without a majority only with FORCE', async () => {
    const dead = [b.id, c.id];
    for (const node of [b, c]) node.crash('power');
    for (const id of dead) await gossipedDown(id, a);
    const refusal = await run(changesOf(a).remove('b', false));
    expect(refusal).to.equal('CLUSTERDOWN need 2 of 3 members to agree, 1 reachable');
    expect(a.ring.layout.version).to.equal(2);
    expect(await run(changesOf(a).remove('b', true))).to.equal('OK');
    expect(a.topology.isRemoved(dead[0] ?? '')).to.equal(true);
    expect(a.hasLogged(/removing a member without a majority/)).to.equal(true);
  });

  it('admits waiting replacement nodes after the dead members are removed with FORCE', async () => {
    const [e] = harness.nodes('e') as [MembershipTestNode];
    for (const node of [b, c]) node.crash('power');
    await harness.until(() => downOf(a).length === 2);
    d.start({ seeds: ['a'], replace: 'b' });
    e.start({ seeds: ['a'], replace: 'c' });
    await harness.until(() => a.hasLogged(/^cannot admit the joining nodes yet/));
    expect(await run(changesOf(a).remove('b', true))).to.equal('OK');
    // Waiting nodes repeat their join request every second.
    await harness.time.advance(3000);
    expect(await run(changesOf(a).remove('c', true))).to.equal('OK');
    const [state] = await harness.waitForStableLayout(3, a, d, e);
    expect(state?.members.map(({ name }) => name).sort()).to.deep.equal(['a', 'd', 'e']);
  });

  it('cancels a join by removing the node that died during it', async () => {
    d.start({ seeds: ['a'], bootstrapsPartitions: false });
    await harness.until(() => [a, b, c, d].every(({ joined }) => joined?.topology.isChanging));
    const { id } = d;
    d.crash('power');
    expect(await run(changesOf(b).weight('b', 2))).to.equal('ERR another change is in progress');
    await gossipedDown(id, a, b, c);
    const waits = await run(changesOf(b).weight('b', 2));
    expect(waits).to.equal(
      'CLUSTERDOWN d is down: start, replace (--replace-node d) or remove it first',
    );
    expect(await run(changesOf(b).remove('d', false))).to.equal('OK');
    await harness.waitForStableLayout(3, a, b, c);
    expect(a.topology.isRemoved(id)).to.equal(true);
    expectOneLayout(a, b, c);
  });

  it('removes several dead members one after another', async () => {
    const [e] = harness.nodes('e') as [MembershipTestNode];
    for (const node of [d, e]) node.start({ seeds: ['a'] });
    await harness.waitForStableLayout(5, a, b, c, d, e);
    const dead = [d.id, c.id];
    for (const node of [d, c]) node.crash('power');
    for (const id of dead) await gossipedDown(id, a, b);
    for (const id of dead) expect(await run(changesOf(a).remove(id, false))).to.equal('OK');
    await harness.until(() => !a.topology.isChanging && !b.topology.isChanging);
    expect(a.ring.layout.members).to.have.length(3);
    expectOneLayout(a, b);
  });

  it('rejects a change that names an unknown member', async () => {
    const text = "ERR no member is called 'x'";
    expect(await run(changesOf(a).weight('x', 2))).to.equal(text);
    expect(await run(changesOf(a).leave('x'))).to.equal(text);
    expect(await run(changesOf(a).remove('x', true))).to.equal(text);
    expect(() => changesOf(a).plan({ kind: 'leave', node: 'x' })).to.throw(text);
  });

  it('rejects an ambiguous member name but accepts the ID', async () => {
    for (const member of a.topology.members) {
      if (member.id === c.id) a.topology.updateMember({ ...member, name: 'b' });
    }
    expect(() => changesOf(a).plan({ kind: 'leave', node: 'b' })).to.throw(c.id);
    expect(await run(changesOf(a).weight('b', 2))).to.match(/^ERR several members are called 'b'/);
    expect(await run(changesOf(a).weight(c.id, 2))).to.equal('OK');
  });

  it('previews the partition moves of a change without applying it', async () => {
    const before = a.ring;
    const joining = changesOf(a).plan({ kind: 'join', name: 'd', weight: 1, zone: '' });
    expect(joining.moves).to.be.within(joining.lowerBound, joining.lowerBound * 1.05);
    expect(joining.transfers).to.have.length(joining.moves);
    expect(joining.moves).to.equal((64 * 3) / 4);
    const leaving = changesOf(a).plan({ kind: 'leave', node: 'c' });
    expect(leaving.moves, 'N is capped by two members').to.equal(0);
    expect(changesOf(b).plan({ kind: 'remove', node: 'c' }).moves).to.equal(0);
    expect(() => changesOf(a).plan({ kind: 'join', name: 'd', weight: 0, zone: '' })).to.throw(
      'ERR',
    );
    await harness.time.advance(5000);
    expect(a.ring).to.deep.equal(before);
  });

  it('defers a join with a BUSY error until the previous join completes', async () => {
    d.start({ seeds: ['a'], bootstrapsPartitions: false });
    await harness.until(() => a.topology.isChanging && d.joined !== undefined);
    const [e, standalone] = harness.nodes('e', 'alone') as [MembershipTestNode, MembershipTestNode];
    e.start({ seeds: ['b'] });
    standalone.start();
    await harness.time.advance(5000);
    expect(e.joined).to.equal(undefined);
    expect(e.hasLogged(/cannot admit this node yet .*another change is in progress/)).to.equal(
      true,
    );
    expect(await harness.time.run(standalone.joinAnother('b'))).to.equal(
      'BUSY another change is in progress',
    );
    expect(standalone.topology.isSingleNode).to.equal(true);
    await standalone.stop();
    d.crash('process');
    d.start();
    await harness.waitForStableLayout(5, a, b, c, d, e);
    expect(a.ring.layout.version).to.equal(4);
  });

  it('reports a layout conflict after forced changes on both sides of a network partition', async () => {
    d.start({ seeds: ['a'] });
    await harness.waitForStableLayout(4, a, b, c, d);
    await harness.until(() => [a, b, c, d].every((node) => downOf(node).length === 0));
    for (const here of [a, b]) {
      for (const there of [c, d]) {
        harness.network.cut(here.host, there.host);
        harness.network.cut(there.host, here.host);
      }
    }
    for (const node of [a, b]) await gossipedDown(c.id, node);
    for (const node of [c, d]) await gossipedDown(a.id, node);
    expect(await run(changesOf(b).remove('c', true))).to.equal('OK');
    expect(await run(changesOf(d).remove('a', true))).to.equal('OK');
    await harness.time.advance(2000);
    const versions = [b, d].map((node) => node.ring.layout.version);
    expect(versions).to.deep.equal([4, 4]);
    harness.network.healAll();
    const conflict = (node: MembershipTestNode, other: MembershipTestNode): boolean =>
      node.membership?.exchange.conflictsWith(other.id) === true;
    await harness.until(() => conflict(b, d) && conflict(d, b));
    expect(b.hasLogged(/conflicting layout with the same version/)).to.equal(true);
    expect(b.membership?.exchange.hasConflict).to.equal(true);
    await harness.time.advance(10_000);
    expect(b.topology.isRemoved(c.id)).to.equal(true);
    expect(d.topology.isRemoved(a.id)).to.equal(true);
    expect([b.topology.isRemoved(a.id), d.topology.isRemoved(c.id)]).to.deep.equal([false, false]);
    // Removing the conflicting member clears the flag.
    for (const node of [a, b]) {
      harness.network.cut(node.host, d.host);
      harness.network.cut(d.host, node.host);
    }
    for (const node of [a, b]) await gossipedDown(d.id, node);
    expect(await run(changesOf(b).remove('d', true))).to.equal('OK');
    expect(b.membership?.exchange.hasConflict).to.equal(false);
  });
});

describe('a cloned data directory', () => {
  it('rejects writes on both clones until only one of them is restarted', async () => {
    for (let seed = 1; seed <= 5; seed += 1) {
      const harness = new MembershipHarness(seed);
      const [a, b, c, copy] = harness.nodes('a', 'b', 'c', 'copy') as [
        MembershipTestNode,
        MembershipTestNode,
        MembershipTestNode,
        MembershipTestNode,
      ];
      a.start();
      await harness.waitForRing(a);
      for (const node of [b, c]) node.start({ seeds: ['a'] });
      await harness.waitForStableLayout(3, a, b, c);
      const { id } = c;
      c.crash('process');
      copy.disk.copyFrom(c.disk);
      c.start();
      await harness.until(() => b.membership?.status(id) === 'up');
      copy.start();
      await harness.until(() => c.refusal !== undefined && copy.refusal !== undefined);
      for (const node of [c, copy]) {
        expect(node.membership?.servingState.refusal?.scope).to.equal('writes');
        expect(node.refusal).to.match(/^CLUSTERDOWN two processes run as this node/);
      }
      expect([a.refusal, b.refusal]).to.deep.equal([undefined, undefined]);
      await copy.stop();
      c.crash('power');
      c.start();
      await harness.waitForStableLayout(3, a, b, c);
      await harness.time.advance(20_000);
      expect(c.refusal).to.equal(undefined);
      expect([a, b].map((node) => node.membership?.status(c.id))).to.deep.equal(['up', 'up']);
    }
  });
});
