import { expect } from 'chai';
import { peerErrorTexts } from '../../../../lib/base/error-codes.ts';
import { Deferred, noop } from '../../../../lib/base/maybe-promise.ts';
import { maxReroutes } from '../../../../lib/cluster/leadership/leadership.ts';
import { peerKinds } from '../../../../lib/cluster/transport/peer-messages.ts';
import { PeerError } from '../../../../lib/cluster/transport/transport.ts';
import type { TransactionOptions } from '../../../../lib/replication/transactions/transaction.ts';
import { recordKeyOf } from '../../../storage/replica/replica-harness.ts';
import { ReplicationHarness, type ReplicationTestNode } from '../../replication-harness.ts';
import {
  holdKey,
  increment,
  outcomeOf,
  ownersOf,
  setTo,
  storedValue,
} from '../pipeline-harness.ts';

const lost = new PeerError('lost');
const notCoordinator = new PeerError('refused', peerErrorTexts.notCoordinator);
const unavailable = new PeerError('refused', 'CLUSTERDOWN too few');
const recordKey = recordKeyOf('k');
const { key } = recordKey;

describe('routing', () => {
  let harness: ReplicationHarness;
  let coordinator: ReplicationTestNode;
  let next: ReplicationTestNode;
  let origin: ReplicationTestNode;

  beforeEach(async () => {
    harness = await ReplicationHarness.of(1, 'abc');
    [coordinator, next, origin] = ownersOf(harness, recordKey);
  });
  afterEach(() => harness.end());

  /** Fails the origin's first forwarded messages with `errors`. Returns the receivers of all. */
  function failForwards(...errors: readonly PeerError[]): readonly string[] {
    const { transport } = origin.deps;
    const { call } = transport;
    const receivers: string[] = [];
    transport.call = (peer, kind, ...rest) => {
      const error = kind === peerKinds.forward ? errors[receivers.push(peer) - 1] : undefined;
      if (error === undefined) return call(peer, kind, ...rest);
      const response = new Deferred<Buffer>();
      harness.time.timers().after(1, () => response.reject(error));
      return response;
    };
    return receivers;
  }

  function transact(options: Partial<TransactionOptions<string>> = {}): unknown {
    const remote = { encode: () => Buffer.from('there'), decode: String };
    return origin.operations.transactions.run(
      { keys: [{ db: 0, key }], recipient: { addPop: noop }, remote, ...options },
      () => 'here',
    );
  }

  const run = (start: () => unknown): Promise<string> => harness.time.run(outcomeOf(start));
  const requests = {
    SET: () => origin.operations.coordinator.update(0, key, setTo('1')),
    INCR: () => origin.operations.coordinator.update(0, key, increment),
    'DYN.PUT': () =>
      origin.operations.coordinator.put(0, key, { context: [], value: key, expireAtMs: 0 }),
    'a transaction': () => transact(),
    'a read-only transaction': () => transact({ isReadOnly: true }),
  };

  for (const [name, start] of Object.entries(requests)) {
    it(`resends ${name} to its coordinator while it has certainly not started`, async () => {
      const receivers = failForwards(
        new PeerError('unreachable'),
        new PeerError('overloaded'),
        notCoordinator,
      );
      expect(await run(start)).to.equal('ok');
      expect(receivers).to.deep.equal(Array(4).fill(coordinator.id));
      expect(origin.deps.counts.reads + origin.deps.counts.writes).to.equal(1);
    });

    if (name !== 'DYN.PUT')
      it(`retries ${name} after a lost reply if it is fenced`, async () => {
        await harness.time.advance(100);
        const receivers = failForwards(lost);
        expect(await run(start)).to.equal('ok');
        expect(receivers).to.deep.equal([coordinator.id, coordinator.id]);
      });

    const isRepeatable = name === 'SET' || name === 'a read-only transaction';
    it(`${isRepeatable ? 'repeats' : 'does not repeat'} ${name} after a lost reply if it is unfenced`, async () => {
      harness.isUnfenced = true;

      const receivers = failForwards(lost);
      expect(await run(start)).to.match(isRepeatable ? /^ok/ : /^UNCERTAIN/);
      expect(receivers).to.deep.equal(Array(isRepeatable ? 2 : 1).fill(coordinator.id));
      expect(origin.deps.counts.writesUncertain).to.equal(isRepeatable ? 0 : 1);
    });
  }

  it('sends a key write to the next owner when its coordinator cannot reach a quorum', async () => {
    const receivers = failForwards(unavailable);
    expect(await run(requests.INCR)).to.equal('ok');
    expect(receivers).to.deep.equal([coordinator.id, next.id]);
    expect(await storedValue(harness, recordKey)).to.equal('1');
  });

  it('does not fail over an unfenced transaction, which would lose its isolation', async () => {
    harness.isUnfenced = true;
    const receivers = failForwards(unavailable);
    expect(await run(transact)).to.equal('CLUSTERDOWN too few');
    expect([receivers.length, origin.deps.counts.writeFailures]).to.deep.equal([1, 1]);
  });

  it('reroutes an unfenced transaction a limited number of times', async () => {
    harness.isUnfenced = true;
    const receivers = failForwards(...Array(100).fill(notCoordinator));
    expect(await run(transact)).to.equal(peerErrorTexts.notCoordinator);
    expect(receivers).to.have.length(maxReroutes + 1);
  });

  it('does not retry after the forwarding node has stalled', async () => {
    const receivers = failForwards(lost);
    origin.deps.leadership.stalledSince = () => receivers.length > 0;
    expect(await run(requests.SET)).to.match(/^UNCERTAIN/);
    expect(receivers).to.have.length(1);
  });

  it('stays UNCERTAIN after a lost reply, even if the retry is refused', async () => {
    const receivers = failForwards(lost, notCoordinator);
    Object.defineProperty(origin.deps.leadership, 'isChanging', {
      get: () => receivers.length > 1,
    });
    expect(await run(requests.SET)).to.match(/^UNCERTAIN/);
    expect(receivers).to.have.length(2);
  });

  it('does not let a later write overtake one that is being rerouted', async () => {
    failForwards(notCoordinator);
    const first = outcomeOf(requests.SET);
    await harness.time.advance(3);
    await harness.time.run(
      Promise.all([first, origin.operations.coordinator.update(0, key, setTo('2'))]),
    );
    expect(await storedValue(harness, recordKey)).to.equal('2');
  });

  it('does not repeat an unanswered SET over a later one that has succeeded', async () => {
    harness.isUnfenced = true;
    const { transport } = origin.deps;
    const { call } = transport;
    const unanswered = new Deferred<Buffer>();
    transport.call = () => unanswered;
    const first = outcomeOf(requests.SET);
    await harness.time.advance(1);
    transport.call = call;
    await harness.time.run(origin.operations.coordinator.update(0, key, setTo('2')));
    unanswered.reject(lost);
    expect(await harness.time.run(first)).to.match(/^UNCERTAIN/);
    expect(await storedValue(harness, recordKey)).to.equal('2');
  });

  for (const name of ['SET', 'INCR'] as const) {
    it(`delays ${name} while its coordinator is about to step down`, async () => {
      origin = coordinator;
      Object.assign(origin.deps.leadership, { isChanging: true });
      const written = requests[name]();
      await harness.time.advance(100);
      expect(await storedValue(harness, recordKey)).to.equal(undefined);
      Object.assign(origin.deps.leadership, { isChanging: false });
      await harness.time.run(written);
      expect(await storedValue(harness, recordKey)).to.equal('1');
    });
  }

  it('forwards a queued transaction when its keys move to other owners', async () => {
    origin = coordinator;
    const release = await holdKey(harness, recordKey);
    const result = transact();
    const { ring } = origin.deps;
    Object.assign(ring, { isOwner: () => false, coordinatorsOf: () => [ring.numberOf(next.id)] });
    release();
    expect(await harness.time.run(result)).to.equal('there');
  });

  for (const [error, expected] of [
    [new PeerError('unreachable'), /^CLUSTERDOWN /],
    [new PeerError('overloaded'), /^CLUSTERDOWN /],
    [lost, /^UNCERTAIN /],
    [new PeerError('timeout'), /^UNCERTAIN /],
    [unavailable, /^CLUSTERDOWN too few$/],
  ] as const) {
    it(`does not retry commands for a particular member whose call ends as '${error.code}'`, async () => {
      failForwards(error);
      expect(await run(() => origin.operations.runOn(next.id, key))).to.match(expected);
    });
  }
});
