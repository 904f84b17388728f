/** Tests when a write has reached its quorum in each owner set. */
import { expect } from 'chai';
import fc from 'fast-check';
import { WriteQuorumTracker } from '../../../lib/replication/coordinator/common/put-core.ts';

function begun(core: WriteQuorumTracker, attempts: number): WriteQuorumTracker {
  for (let attempt = 0; attempt < attempts; attempt += 1) core.startAttempt();
  return core;
}

describe('WriteQuorumTracker', () => {
  it('reaches the quorum with W distinct nodes and never counts a node twice', () => {
    const core = begun(new WriteQuorumTracker(2, [[0, 1, 2]]), 3);
    core.held(4, 0);
    core.held(4, 1);
    expect([core.state, core.acknowledged]).to.deep.equal(['waiting', 1]);
    core.held(5, 2);
    expect([core.state, core.acknowledged]).to.deep.equal(['reached', 2]);
  });

  it('counts an owner and a hint for that owner as one copy', () => {
    const core = begun(new WriteQuorumTracker(2, [[0, 1, 2]]), 3);
    core.held(9, 1);
    core.held(1, 1);
    expect([core.state, core.acknowledged]).to.deep.equal(['waiting', 1]);
    core.held(2, 2);
    expect(core.state).to.equal('reached');
  });

  it('reports a failed quorum as soon as no attempts are outstanding', () => {
    const core = begun(new WriteQuorumTracker(2, [[0, 1, 2]]), 2);
    core.failAttempt();
    expect(core.state).to.equal('waiting');
    core.held(1, 1);
    expect(core.state).to.equal('short');
    core.startAttempt();
    expect(core.state, 'after a request to a fallback').to.equal('waiting');
    core.held(7, 2);
    expect(core.state).to.equal('reached');
  });

  it('reaches the quorum if and only if W distinct nodes acknowledge, in any order', () => {
    const answers = fc.array(fc.option(fc.nat(4), { nil: undefined }), { maxLength: 10 });
    fc.assert(
      fc.property(fc.integer({ min: 1, max: 5 }), answers, (w, nodes) => {
        const core = begun(new WriteQuorumTracker(w, [[0, 1, 2, 3, 4]]), nodes.length);
        for (const node of nodes) {
          if (node === undefined) core.failAttempt();
          else core.held(node, node);
        }
        const distinct = new Set(nodes.filter((node) => node !== undefined)).size;
        expect(core.state).to.equal(distinct >= w ? 'reached' : 'short');
      }),
    );
  });
});

describe('WriteQuorumTracker during a layout change', () => {
  it('requires W acknowledgements in both the old and the new owner set', () => {
    const core = begun(
      new WriteQuorumTracker(2, [
        [0, 1, 2],
        [0, 3, 4],
      ]),
      5,
    );
    core.held(0, 0);
    core.held(1, 1);
    expect([core.state, core.acknowledged]).to.deep.equal(['waiting', 1]);
    core.held(2, 2);
    expect(core.state).to.equal('waiting');
    core.held(4, 4);
    expect([core.state, core.acknowledged]).to.deep.equal(['reached', 2]);
  });

  it('counts a shared owner in both sets, and a hint only in the sets of its target', () => {
    const core = begun(
      new WriteQuorumTracker(2, [
        [0, 1, 2],
        [1, 2, 3],
      ]),
      4,
    );
    core.held(9, 2);
    core.held(9, 3);
    expect([core.state, core.acknowledged], 'two hints on one node').to.deep.equal(['waiting', 1]);
    core.held(8, 3);
    expect([core.state, core.acknowledged], 'a hint for an owner in only one set').to.deep.equal([
      'waiting',
      1,
    ]);
    core.held(1, 1);
    expect([core.state, core.acknowledged]).to.deep.equal(['reached', 2]);
  });

  it('counts earlier acknowledgements toward an owner set that is added later', () => {
    const core = begun(new WriteQuorumTracker(2, [[0, 1, 2]]), 2);
    core.held(0, 0);
    core.held(1, 1);
    expect(core.state).to.equal('reached');
    core.add([1, 2, 3]);
    expect([core.state, core.acknowledged], 'no attempt outstanding').to.deep.equal(['short', 1]);
    core.startAttempt();
    expect(core.state).to.equal('waiting');
    core.held(3, 3);
    expect([core.state, core.acknowledged]).to.deep.equal(['reached', 2]);
  });

  it('requires every owner of a set that is smaller than W', () => {
    const core = begun(new WriteQuorumTracker(2, [[0], [0, 1]]), 2);
    core.held(1, 1);
    expect(core.state).to.equal('waiting');
    core.held(0, 0);
    expect(core.state).to.equal('reached');
    expect(begun(new WriteQuorumTracker(2, [[0]]), 0).state).to.equal('short');
  });

  it('reaches the quorum if and only if distinct nodes acknowledge for W distinct owners in each set', () => {
    const anySet = fc.uniqueArray(fc.nat(5), { minLength: 1, maxLength: 3 });
    const anyCopy = fc.tuple(fc.nat(7), fc.nat(5));
    const any = fc.record({
      w: fc.integer({ min: 1, max: 3 }),
      sets: fc.array(anySet, { minLength: 1, maxLength: 2 }),
      added: fc.option(anySet, { nil: undefined }),
      addedAt: fc.nat(8),
      copies: fc.array(anyCopy, { maxLength: 8 }),
    });
    fc.assert(
      fc.property(any, ({ w, sets, added, addedAt, copies }) => {
        const core = begun(new WriteQuorumTracker(w, sets), copies.length);
        for (const [at, [member, owner]] of copies.entries()) {
          if (at === addedAt && added !== undefined) core.add(added);
          core.held(member, owner);
        }
        const isAdded = added !== undefined && addedAt < copies.length;
        const all = isAdded ? [...sets, added] : sets;
        const isHeld = all.every((owners) => {
          const [holders, shares] = [new Set<number>(), new Set<number>()];
          for (const [member, owner] of copies) {
            if (!owners.includes(owner) || holders.has(member) || shares.has(owner)) continue;
            holders.add(member);
            shares.add(owner);
          }
          return shares.size >= Math.min(w, owners.length);
        });
        expect(core.state).to.equal(isHeld ? 'reached' : 'short');
      }),
    );
  });
});
