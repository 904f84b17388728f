/** Tests when a write has reached its quorum in each owner set. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { WriteQuorumTracker } from '../../../lib/replication/quorum/write-quorum-tracker.ts';

function withAttempts(tracker: WriteQuorumTracker, attempts: number): WriteQuorumTracker {
  for (let attempt = 0; attempt < attempts; attempt += 1) tracker.startAttempt();
  return tracker;
}

describe('WriteQuorumTracker', () => {
  it('reaches the quorum with W distinct nodes and never counts a node twice', () => {
    const tracker = withAttempts(new WriteQuorumTracker(2, [[0, 1, 2]]), 3);
    tracker.held(4, 0);
    tracker.held(4, 1);
    expect([tracker.state, tracker.acknowledged]).to.deep.equal(['waiting', 1]);
    tracker.held(5, 2);
    expect([tracker.state, tracker.acknowledged]).to.deep.equal(['reached', 2]);
  });

  it('counts an owner and a hint for that owner as one copy', () => {
    const tracker = withAttempts(new WriteQuorumTracker(2, [[0, 1, 2]]), 3);
    tracker.held(9, 1);
    tracker.held(1, 1);
    expect([tracker.state, tracker.acknowledged]).to.deep.equal(['waiting', 1]);
    tracker.held(2, 2);
    expect(tracker.state).to.equal('reached');
  });

  it('reports a failed quorum as soon as no attempts are outstanding', () => {
    const tracker = withAttempts(new WriteQuorumTracker(2, [[0, 1, 2]]), 2);
    tracker.failAttempt();
    expect(tracker.state).to.equal('waiting');
    tracker.held(1, 1);
    expect(tracker.state).to.equal('short');
    tracker.startAttempt();
    expect(tracker.state, 'after a request to a fallback').to.equal('waiting');
    tracker.held(7, 2);
    expect(tracker.state).to.equal('reached');
  });

  it('reaches the quorum if and only if W distinct nodes acknowledge, in any order', async () => {
    const responses = fc.array(fc.option(fc.nat(4), { nil: undefined }), { maxLength: 10 });
    await fc.assert(
      fc.property(fc.integer({ min: 1, max: 5 }), responses, (w, nodes) => {
        const tracker = withAttempts(new WriteQuorumTracker(w, [[0, 1, 2, 3, 4]]), nodes.length);
        for (const node of nodes) {
          if (node === undefined) tracker.failAttempt();
          else tracker.held(node, node);
        }
        const distinct = new Set(nodes.filter((node) => node !== undefined)).size;
        expect(tracker.state).to.equal(distinct >= w ? 'reached' : 'short');
      }),
    );
  });
});

describe('WriteQuorumTracker during a layout change', () => {
  it('requires W acknowledgements in both the old and the new owner set', () => {
    const tracker = withAttempts(
      new WriteQuorumTracker(2, [
        [0, 1, 2],
        [0, 3, 4],
      ]),
      5,
    );
    tracker.held(0, 0);
    tracker.held(1, 1);
    expect([tracker.state, tracker.acknowledged]).to.deep.equal(['waiting', 1]);
    tracker.held(2, 2);
    expect(tracker.state).to.equal('waiting');
    tracker.held(4, 4);
    expect([tracker.state, tracker.acknowledged]).to.deep.equal(['reached', 2]);
  });

  it('counts a shared owner in both sets, and a hint only in the sets of its target', () => {
    const tracker = withAttempts(
      new WriteQuorumTracker(2, [
        [0, 1, 2],
        [1, 2, 3],
      ]),
      4,
    );
    tracker.held(9, 2);
    tracker.held(9, 3);
    expect([tracker.state, tracker.acknowledged], 'two hints on one node').to.deep.equal([
      'waiting',
      1,
    ]);
    tracker.held(8, 3);
    expect(
      [tracker.state, tracker.acknowledged],
      'a hint for an owner in only one set',
    ).to.deep.equal(['waiting', 1]);
    tracker.held(1, 1);
    expect([tracker.state, tracker.acknowledged]).to.deep.equal(['reached', 2]);
  });

  it('counts earlier acknowledgements toward an owner set that is added later', () => {
    const tracker = withAttempts(new WriteQuorumTracker(2, [[0, 1, 2]]), 2);
    tracker.held(0, 0);
    tracker.held(1, 1);
    expect(tracker.state).to.equal('reached');
    tracker.add([1, 2, 3]);
    expect([tracker.state, tracker.acknowledged], 'no attempt outstanding').to.deep.equal([
      'short',
      1,
    ]);
    tracker.startAttempt();
    expect(tracker.state).to.equal('waiting');
    tracker.held(3, 3);
    expect([tracker.state, tracker.acknowledged]).to.deep.equal(['reached', 2]);
  });

  it('requires every owner of a set that is smaller than W', () => {
    const tracker = withAttempts(new WriteQuorumTracker(2, [[0], [0, 1]]), 2);
    tracker.held(1, 1);
    expect(tracker.state).to.equal('waiting');
    tracker.held(0, 0);
    expect(tracker.state).to.equal('reached');
    expect(withAttempts(new WriteQuorumTracker(2, [[0]]), 0).state).to.equal('short');
  });

  it('reaches the quorum if and only if distinct nodes acknowledge for W distinct owners in each set', async () => {
    const anySet = fc.uniqueArray(fc.nat(5), { minLength: 1, maxLength: 3 });
    const anyCopy = fc.tuple(fc.nat(7), fc.nat(5));
    const any = fc.record({
      w: fc.integer({ min: 1, max: 3 }),
      sets: fc.array(anySet, { minLength: 1, maxLength: 2 }),
      added: fc.option(anySet, { nil: undefined }),
      addedAt: fc.nat(8),
      copies: fc.array(anyCopy, { maxLength: 8 }),
    });
    await fc.assert(
      fc.property(any, ({ w, sets, added, addedAt, copies }) => {
        const tracker = withAttempts(new WriteQuorumTracker(w, sets), copies.length);
        for (const [at, [member, owner]] of copies.entries()) {
          if (at === addedAt && added !== undefined) tracker.add(added);
          tracker.held(member, owner);
        }
        const isAdded = added !== undefined && addedAt < copies.length;
        const all = isAdded ? [...sets, added] : sets;
        const isHeld = all.every((owners) => {
          const [holders, coveredOwners] = [new Set<number>(), new Set<number>()];
          for (const [member, owner] of copies) {
            if (!owners.includes(owner) || holders.has(member) || coveredOwners.has(owner))
              continue;
            holders.add(member);
            coveredOwners.add(owner);
          }
          return coveredOwners.size >= Math.min(w, owners.length);
        });
        expect(tracker.state).to.equal(isHeld ? 'reached' : 'short');
      }),
    );
  });
});
