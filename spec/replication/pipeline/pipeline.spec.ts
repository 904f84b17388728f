import { expect } from 'chai';
import { Deferred, noop } from '../../../lib/base/maybe-promise.ts';
import { peerKinds } from '../../../lib/cluster/transport/peer-messages.ts';
import type { Update } from '../../../lib/model/strings/update.ts';
import { decodeCommits } from '../../../lib/replication/replicator/commit-messages.ts';
import { recordKeyOf } from '../../storage/replica/replica-harness.ts';
import { ReplicationHarness, type ReplicationTestNode } from '../replication-harness.ts';
import {
  executeOn,
  holdKey,
  increment,
  outcomeOf,
  ownersOf,
  storedValue,
} from './pipeline-harness.ts';

const recordKey = recordKeyOf('k');
const { key } = recordKey;

describe('the write pipeline', () => {
  let harness: ReplicationHarness;
  let node: ReplicationTestNode;
  let peer: ReplicationTestNode;

  beforeEach(async () => {
    harness = await ReplicationHarness.of(1, 'abc');
    [node, peer] = ownersOf(harness, recordKey);
  });
  afterEach(() => harness.end());

  function writeFields(count: number): unknown {
    return node.operations.transactions.run(
      { keys: [{ db: 0, key }], recipient: { addPop: noop } },
      (txn) => {
        for (let at = 0; at < count; at += 1) txn.elements(0, key, 'hash').set(`${at}`, 'v');
      },
    );
  }

  function silence(...kinds: readonly number[]): void {
    for (const { handlers } of harness.nodes.values())
      for (const kind of kinds) handlers.set(kind, () => new Deferred());
  }

  /** Returns the outcome of a request, and the number of whole timeouts of virtual time it took. */
  async function timed(start: () => unknown): Promise<string> {
    const sinceMs = harness.time.nowMs;
    const [prefix] = (await harness.time.run(outcomeOf(start))).split(' ');
    return `${prefix} after ${Math.round((harness.time.nowMs - sinceMs) / node.deps.settings().timeoutMs)}`;
  }

  it('refuses a request that has waited too long for admission, and returns its permit', async () => {
    const { settings, throttle } = node.deps;
    let admit = (): void => undefined;
    let released = 0;
    Object.assign(throttle, {
      tryAcquire: () => false,
      enqueue: (_slot: number, start: () => void) => {
        admit = start;
      },
      release: () => {
        released += 1;
      },
    });
    const outcome = outcomeOf(() => node.operations.coordinator.update(0, key, increment));
    await harness.time.advance(2 * settings().timeoutMs + 1);
    admit();
    expect(await harness.time.run(outcome)).to.match(/overloaded/);
    expect(released).to.equal(1);
  });

  it('stores queued edits of a string as one write, and gives each its own result', async () => {
    harness.isUnfenced = true;
    const release = await holdKey(harness, recordKey);
    const store = peer.handlers.get(peerKinds.commit);
    let commits = 0;
    peer.handlers.set(peerKinds.commit, (request) => {
      commits += decodeCommits(request.body).length;
      return store?.(request) ?? Buffer.alloc(0);
    });
    const updates: Update[] = [
      increment,
      { kind: 'increment', by: 2n ** 63n - 1n },
      { kind: 'append', bytes: Buffer.from('0') },
      increment,
    ];
    const results = updates.map((update) =>
      executeOn(node, recordKey, update, { w: 3 }).then(
        ({ after }) => `${after?.bytes}`,
        ({ message }) => message,
      ),
    );
    release();
    expect(await harness.time.run(Promise.all(results))).to.deep.equal([
      '1',
      'ERR increment or decrement would overflow',
      '10',
      '11',
    ]);
    expect([commits, await storedValue(harness, recordKey)]).to.deep.equal([1, '11']);
  });

  it('reports every edit as UNCERTAIN when their shared write misses its quorum', async () => {
    harness.isUnfenced = true;
    const release = await holdKey(harness, recordKey);
    silence(peerKinds.commit, peerKinds.replicate);
    const outcomes = [1, 2, 3].map(() => outcomeOf(() => executeOn(node, recordKey, increment)));
    release();
    for (const outcome of await harness.time.run(Promise.all(outcomes)))
      expect(outcome).to.match(/^UNCERTAIN/);
  });

  it('gives a large commit more time', async () => {
    harness.isUnfenced = true;
    silence(peerKinds.commit);
    expect(await timed(() => writeFields(1000))).to.equal('UNCERTAIN after 3');
  });

  it('waits for a collection that is loading, but gives up before a forwarding node would', async () => {
    const { elements, staging } = node.deps.replica;
    Object.assign(staging, { open: () => undefined, load: () => new Deferred() });
    expect(await timed(() => writeFields(1))).to.equal('CLUSTERDOWN after 1');
    elements.collections.isLoading = () => true;
    expect(await timed(() => writeFields(1))).to.equal('CLUSTERDOWN after 3');
  });

  for (const [stage, kinds] of [
    ['route', [peerKinds.forward]],
    ['claim', [peerKinds.consensus]],
    ['load', [peerKinds.checkLeaves, peerKinds.compare, peerKinds.read]],
    ['commit', [peerKinds.commit, peerKinds.replicate]],
  ] as const) {
    it(`frees the permits, locks and cohorts of requests that time out in the ${stage} stage`, async () => {
      const saved = [...harness.nodes.values()].map(
        ({ handlers }) => [handlers, [...handlers]] as const,
      );
      harness.isUnfenced = stage === 'load' || stage === 'commit';
      silence(...kinds);
      const start = () => peer.operations.coordinator.update(0, key, increment);
      // More requests than the throttle has permits.
      const outcomes = await harness.time.run(
        Promise.all(Array.from({ length: 120 }, () => outcomeOf(start))),
      );
      expect(outcomes).not.to.include('ok');
      for (const [handlers, entries] of saved) for (const entry of entries) handlers.set(...entry);
      let isDrained = false;
      const trackers = [node, peer].flatMap(({ deps }) => [deps.inFlight, deps.decisions]);
      void Promise.all(trackers.map((tracker) => tracker.settled())).then(() => {
        isDrained = true;
      });
      await harness.until(() => isDrained);
      expect(await harness.time.run(outcomeOf(start))).to.equal('ok');
    });
  }
});
