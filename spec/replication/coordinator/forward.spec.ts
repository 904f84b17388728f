/** Tests the routing of writes that another node coordinates. */
import { expect } from 'chai';
import { peerErrorTexts } from '../../../lib/base/error-codes.ts';
import { NotCoordinator } from '../../../lib/base/errors.ts';
import { Deferred } from '../../../lib/base/maybe-promise.ts';
import {
  PeerError,
  type PeerId,
  type Transport,
} from '../../../lib/cluster/transport/transport.ts';
import { SlotLocks } from '../../../lib/replication/coordinator/common/slot-locks.ts';
import { DigestReads } from '../../../lib/replication/coordinator/reads/digest-reads.ts';
import { RingCoordinator } from '../../../lib/replication/coordinator/ring-coordinator.ts';
import { BatchedForwards } from '../../../lib/replication/coordinator/writes/batched-forwards.ts';
import {
  forwardWrite,
  RerouteRequired,
} from '../../../lib/replication/coordinator/writes/forward.ts';
import { encodeForward } from '../../../lib/replication/coordinator/writes/forward-messages.ts';
import { ForwardService } from '../../../lib/replication/coordinator/writes/forward-service.ts';
import { recordKeyOf } from '../../storage/replica/replica-harness.ts';
import { nodeIdOf, ReplicationHarness } from './replication-harness.ts';

describe('a forwarded write', () => {
  for (const [what, isWaiting] of [
    ['goes to the next owner when the first owner rejects it', false],
    [
      'is rerouted when the next owner is acquiring leadership and waiting for earlier writes',
      true,
    ],
  ] as const) {
    it(what, async () => {
      const harness = await ReplicationHarness.of(1, 'abc');
      const { deps } = harness.node('a');
      const contacted: PeerId[] = [];
      const call: Transport['call'] = (peer) => {
        const response = new Deferred<Buffer>();
        contacted.push(peer);
        if (peer === nodeIdOf('b'))
          response.reject(new PeerError('refused', 'CLUSTERDOWN too few'));
        else response.resolve(Buffer.from('done'));
        return response;
      };
      const stubbed = {
        ...deps,
        transport: { ...deps.transport, call },
        terms: { ...deps.terms, hasChangedSince: () => isWaiting },
      };
      const update = { kind: 'increment', by: 1n } as const;
      const response = forwardWrite(stubbed, new BatchedForwards(stubbed), recordKeyOf('k'), {
        routes: () => ['b', 'c'].map((name) => deps.ring.numberOf(nodeIdOf(name)) ?? 0),
        needs: { w: 2, r: 2 },
        isRetryable: false,
        mayReroute: true,
        sinceMs: deps.system.clock.monotonicMs(),
        write: { op: 'update', update, context: undefined },
        decode: String,
        runLocally: () => 'here',
      });
      let outcome: unknown;
      const recordOutcome = (value: unknown): void => {
        outcome = value;
      };
      response.listen(recordOutcome, recordOutcome);
      if (isWaiting) expect(outcome).to.be.instanceOf(RerouteRequired);
      else expect(outcome).to.equal('done');
      expect(contacted).to.deep.equal(isWaiting ? [nodeIdOf('b')] : [nodeIdOf('b'), nodeIdOf('c')]);
      await harness.end();
    });
  }

  it('is not retried on another owner if the forwarding node has stalled since it arrived', async () => {
    const harness = await ReplicationHarness.of(1, 'abc');
    const { deps } = harness.node('a');
    const first = new Deferred<Buffer>();
    const contacted: PeerId[] = [];
    const call: Transport['call'] = (peer) => {
      contacted.push(peer);
      return contacted.length === 1 ? first : new Deferred();
    };
    let hasStalled = false;
    const leadership = { ...deps.leadership, stalledSince: () => hasStalled };
    const stubbed = { ...deps, leadership, transport: { ...deps.transport, call } };
    const update = { kind: 'set', bytes: Buffer.alloc(10_000), expireAtMs: 0 } as const;
    const response = forwardWrite(stubbed, new BatchedForwards(stubbed), recordKeyOf('k'), {
      routes: () => ['b', 'c'].map((name) => deps.ring.numberOf(nodeIdOf(name)) ?? 0),
      needs: { w: 2, r: 2 },
      isRetryable: true,
      mayReroute: true,
      sinceMs: deps.system.clock.monotonicMs(),
      write: { op: 'update', update, context: undefined },
      decode: String,
      runLocally: () => 'here',
    });
    hasStalled = true;
    harness.down.add(nodeIdOf('b'));
    first.reject(new PeerError('lost'));
    const [outcome] = await Promise.allSettled([response]);
    expect(outcome)
      .to.have.nested.property('reason.message')
      .that.matches(/^UNCERTAIN/);
    expect(contacted).to.deep.equal([nodeIdOf('b')]);
    await harness.end();
  });

  it('stays UNCERTAIN after a lost response, even if the coordinator rejects the retry', async () => {
    const harness = await ReplicationHarness.of(1, 'abc');
    const { deps, operations } = harness.node('a');
    let sent = 0;
    const call: Transport['call'] = () => {
      const response = new Deferred<Buffer>();
      sent += 1;
      response.reject(
        sent === 1
          ? new PeerError('lost')
          : new PeerError('refused', peerErrorTexts.notCoordinator),
      );
      return response;
    };
    // This node stalls too, and does not resume coordinating before the deadline.
    Object.defineProperty(deps.leadership, 'isChanging', { get: () => sent > 1 });
    const stubbed = { ...deps, transport: { ...deps.transport, call } };
    const here = new RingCoordinator(stubbed, operations, new DigestReads(stubbed), {
      isBatched: false,
    });
    const remoteKey = ['k0', 'k1', 'k2', 'k3'].find((key) => {
      const { slot } = deps.locator.locate(0, Buffer.from(key));
      return deps.ring.coordinatorOf(slot) !== deps.ring.self;
    });
    // Too large to be batched.
    const set = { kind: 'set', bytes: Buffer.alloc(10_000), expireAtMs: 0 } as const;
    const write = async (): Promise<unknown> => here.update(0, Buffer.from(remoteKey ?? ''), set);
    const [outcome] = await harness.time.run(Promise.allSettled([write()]));
    expect(sent).to.be.above(1);
    expect(outcome)
      .to.have.nested.property('reason.message')
      .that.matches(/^UNCERTAIN/);
    await harness.end();
  });

  for (const [event, stateOf] of [
    [
      'steps down',
      (hasSteppedDown: boolean) => ({ isServing: !hasSteppedDown, hasSteppedDown: false }),
    ],
    ['stalls', (hasSteppedDown: boolean) => ({ isServing: true, hasSteppedDown: hasSteppedDown })],
  ] as const) {
    it(`is rejected if its coordinator ${event} while a transaction has the key locked`, async () => {
      const harness = await ReplicationHarness.of(1, 'abc');
      const { deps, operations } = harness.node('a');
      const recordKey = recordKeyOf('k');
      let isAfterEvent = false;
      const leadership: typeof deps.leadership = {
        ...deps.leadership,
        get isServing() {
          return stateOf(isAfterEvent).isServing;
        },
        lostLeadershipSince: () => stateOf(isAfterEvent).hasSteppedDown,
        run: (operation) => {
          if (!stateOf(isAfterEvent).isServing) throw new NotCoordinator();
          return operation();
        },
      };
      const locks = new SlotLocks();
      const service = new ForwardService({ ...deps, leadership }, operations, locks);
      const transaction = new Deferred<void>();
      const held = locks.withLocks([recordKey.slot], () => transaction);
      const update = { kind: 'set', bytes: Buffer.from('old'), expireAtMs: 0 } as const;
      const header = { recordKey, layout: deps.ring.oldest, flushTimestamp: 0 };
      const options = { timeoutMs: 400, w: 2, r: 2 };
      const body = encodeForward(header, options, { op: 'update', update, context: undefined });
      const request = { from: nodeIdOf('b'), fromHost: 'b', ageMs: 0, sendPart: () => {}, body };
      const response = Promise.resolve(service.execute(request));
      isAfterEvent = true;
      transaction.resolve();
      const [outcome] = await harness.time.run(Promise.allSettled([response, held]));
      expect(outcome).to.have.nested.property('reason.message', peerErrorTexts.notCoordinator);
      await harness.end();
    });
  }
});
