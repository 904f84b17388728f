/** Tests the routing of writes that another node coordinates. */
import { expect } from 'chai';
import { wireText } from '../../../lib/base/error-codes.ts';
import { NotCoordinator } from '../../../lib/base/errors.ts';
import { Deferred } from '../../../lib/base/later.ts';
import {
  PeerError,
  type PeerId,
  type Transport,
} from '../../../lib/cluster/transport/transport.ts';
import { SlotLocks } from '../../../lib/replication/coordinator/common/gates.ts';
import { DigestReads } from '../../../lib/replication/coordinator/reads/digest-reads.ts';
import { RingCoordinator } from '../../../lib/replication/coordinator/ring-coordinator.ts';
import { BatchedForwards } from '../../../lib/replication/coordinator/writes/bundled-forwards.ts';
import {
  forwardWrite,
  RerouteRequired,
} from '../../../lib/replication/coordinator/writes/forward.ts';
import { encodeForward } from '../../../lib/replication/coordinator/writes/forward-messages.ts';
import { ForwardService } from '../../../lib/replication/coordinator/writes/forward-service.ts';
import { placeOf } from '../../storage/replica/replica-rig.ts';
import { idOf, SmallWorld } from './small-world.ts';

describe('a forwarded write', () => {
  for (const [what, isWaiting] of [
    ['goes to the next owner when the first owner rejects it', false],
    [
      'is rerouted when the next owner is acquiring leadership and waiting for earlier writes',
      true,
    ],
  ] as const) {
    it(what, async () => {
      const world = await SmallWorld.of(1, 'abc');
      const { parts } = world.node('a');
      const asked: PeerId[] = [];
      const call: Transport['call'] = (peer) => {
        const answer = new Deferred<Buffer>();
        asked.push(peer);
        if (peer === idOf('b')) answer.reject(new PeerError('refused', 'CLUSTERDOWN too few'));
        else answer.resolve(Buffer.from('done'));
        return answer;
      };
      const changed = {
        ...parts,
        transport: { ...parts.transport, call },
        terms: { ...parts.terms, hasChangedSince: () => isWaiting },
      };
      const update = { kind: 'increment', by: 1n } as const;
      const answer = forwardWrite(changed, new BatchedForwards(changed), placeOf('k'), {
        routes: () => ['b', 'c'].map((name) => parts.ring.numberOf(idOf(name)) ?? 0),
        needs: { w: 2, r: 2 },
        isRetryable: false,
        mayReroute: true,
        sinceMs: parts.system.clock.monotonicMs(),
        write: { op: 'update', update, context: undefined },
        decode: String,
        runLocally: () => 'here',
      });
      let outcome: unknown;
      const note = (one: unknown): void => {
        outcome = one;
      };
      answer.listen(note, note);
      if (isWaiting) expect(outcome).to.be.instanceOf(RerouteRequired);
      else expect(outcome).to.equal('done');
      expect(asked).to.deep.equal(isWaiting ? [idOf('b')] : [idOf('b'), idOf('c')]);
      await world.end();
    });
  }

  it('is not retried on another owner if the forwarding node has stalled since it arrived', async () => {
    const world = await SmallWorld.of(1, 'abc');
    const { parts } = world.node('a');
    const first = new Deferred<Buffer>();
    const asked: PeerId[] = [];
    const call: Transport['call'] = (peer) => {
      asked.push(peer);
      return asked.length === 1 ? first : new Deferred();
    };
    let hasStoodStill = false;
    const succession = { ...parts.leadership, stalledSince: () => hasStoodStill };
    const changed = { ...parts, leadership: succession, transport: { ...parts.transport, call } };
    const update = { kind: 'set', bytes: Buffer.alloc(10_000), expireAtMs: 0 } as const;
    const answer = forwardWrite(changed, new BatchedForwards(changed), placeOf('k'), {
      routes: () => ['b', 'c'].map((name) => parts.ring.numberOf(idOf(name)) ?? 0),
      needs: { w: 2, r: 2 },
      isRetryable: true,
      mayReroute: true,
      sinceMs: parts.system.clock.monotonicMs(),
      write: { op: 'update', update, context: undefined },
      decode: String,
      runLocally: () => 'here',
    });
    hasStoodStill = true;
    world.down.add(idOf('b'));
    first.reject(new PeerError('lost'));
    const [outcome] = await Promise.allSettled([answer]);
    expect(outcome)
      .to.have.nested.property('reason.message')
      .that.matches(/^UNCERTAIN/);
    expect(asked).to.deep.equal([idOf('b')]);
    await world.end();
  });

  it('stays UNCERTAIN after a lost response, even if the coordinator rejects the retry', async () => {
    const world = await SmallWorld.of(1, 'abc');
    const { parts, operations } = world.node('a');
    let sent = 0;
    const call: Transport['call'] = () => {
      const answer = new Deferred<Buffer>();
      sent += 1;
      answer.reject(
        sent === 1 ? new PeerError('lost') : new PeerError('refused', wireText.notCoordinator),
      );
      return answer;
    };
    // This node stalls too, and does not resume coordinating before the deadline.
    Object.defineProperty(parts.leadership, 'isChanging', { get: () => sent > 1 });
    const changed = { ...parts, transport: { ...parts.transport, call } };
    const here = new RingCoordinator(changed, operations, new DigestReads(changed), {
      isBatched: false,
    });
    const elsewhere = ['k0', 'k1', 'k2', 'k3'].find((key) => {
      const { slot } = parts.locator.locate(0, Buffer.from(key));
      return parts.ring.coordinatorOf(slot) !== parts.ring.self;
    });
    // Too large to be batched.
    const set = { kind: 'set', bytes: Buffer.alloc(10_000), expireAtMs: 0 } as const;
    const write = async (): Promise<unknown> => here.update(0, Buffer.from(elsewhere ?? ''), set);
    const [outcome] = await world.time.run(Promise.allSettled([write()]));
    expect(sent).to.be.above(1);
    expect(outcome)
      .to.have.nested.property('reason.message')
      .that.matches(/^UNCERTAIN/);
    await world.end();
  });

  for (const [does, stateOf] of [
    ['steps down', (hasHandedOver: boolean) => ({ isServing: !hasHandedOver, hasCeased: false })],
    ['stalls', (hasCeased: boolean) => ({ isServing: true, hasCeased })],
  ] as const) {
    it(`is rejected if its coordinator ${does} while a transaction has the key locked`, async () => {
      const world = await SmallWorld.of(1, 'abc');
      const { parts, operations } = world.node('a');
      const place = placeOf('k');
      let isLater = false;
      const succession: typeof parts.leadership = {
        ...parts.leadership,
        get isServing() {
          return stateOf(isLater).isServing;
        },
        lostLeadershipSince: () => stateOf(isLater).hasCeased,
        run: (operation) => {
          if (!stateOf(isLater).isServing) throw new NotCoordinator();
          return operation();
        },
      };
      const gates = new SlotLocks();
      const service = new ForwardService({ ...parts, leadership: succession }, operations, gates);
      const transaction = new Deferred<void>();
      const held = gates.withLocks([place.slot], () => transaction);
      const update = { kind: 'set', bytes: Buffer.from('old'), expireAtMs: 0 } as const;
      const head = { recordKey: place, layout: parts.ring.oldest, flushStamp: 0 };
      const options = { timeoutMs: 400, w: 2, r: 2 };
      const body = encodeForward(head, options, { op: 'update', update, context: undefined });
      const request = { from: idOf('b'), fromHost: 'b', ageMs: 0, body };
      const answer = Promise.resolve(service.execute(request));
      isLater = true;
      transaction.resolve();
      const [outcome] = await world.time.run(Promise.allSettled([answer, held]));
      expect(outcome).to.have.nested.property('reason.message', wireText.notCoordinator);
      await world.end();
    });
  }
});
