import { expect } from 'chai';
import { peerErrorTexts } from '../../../lib/base/error-codes.ts';
import { Deferred } from '../../../lib/base/maybe-promise.ts';
import { InFlight } from '../../../lib/cluster/leadership/in-flight.ts';
import { BusyPeriods } from '../../../lib/cluster/transport/busy-periods.ts';
import { peerKinds } from '../../../lib/cluster/transport/peer-messages.ts';
import type { PeerRequestHandler } from '../../../lib/cluster/transport/transport.ts';
import {
  type SharedTransactionState,
  TransactionService,
} from '../../../lib/replication/frontend/transaction-service.ts';
import { LeaseGrantor } from '../../../lib/replication/locks/lease-grantor.ts';
import {
  encodeLeaseId,
  encodeLeaseRequest,
  encodeLeaseResponse,
} from '../../../lib/replication/locks/lease-messages.ts';
import { LeaseClient } from '../../../lib/replication/locks/leases.ts';
import { LockTable } from '../../../lib/replication/locks/lock-table.ts';
import { announcedCoordinators } from '../../../lib/replication/quorum/routes.ts';
import { UnfencedWrites } from '../../../lib/replication/quorum/unfenced-writes.ts';
import { KeyLocator } from '../../../lib/storage/records/record-key.ts';
import { ManualTime } from '../../support/manual-time.ts';
import { ReplicationHarness } from '../replication-harness.ts';

const settings = () => ({ timeoutMs: 5000 });
const idle = { busy: new BusyPeriods() };
const recordKey = new KeyLocator(Buffer.alloc(16)).locate(0, Buffer.from('key'));

describe('a granted lease', () => {
  it('lasts while the holder renews it, and expires soon after renewals stop', async () => {
    const locks = new LockTable();
    const time = new ManualTime();
    const deps = { system: time.system(), settings, inFlight: new InFlight(), transport: idle };
    const grantor = new LeaseGrantor(deps, locks);
    await grantor.grant('n2', 1, [recordKey]);
    let isFree = false;
    const next = locks.inTurn([recordKey.slot], () => {
      isFree = true;
    });
    for (let renewed = 0; renewed < 20; renewed += 1) {
      await time.advance(400);
      grantor.renew('n2', 1);
    }
    await new Promise(setImmediate);
    expect(isFree).to.equal(false);
    await time.advance(1000);
    await next;
    expect(() => grantor.renew('n2', 1)).to.throw('lease has expired');
  });

  it('is reclaimed early when the holder goes down, but not while the holder could still use it', async () => {
    const locks = new LockTable();
    const time = new ManualTime();
    const deps = { system: time.system(), settings, inFlight: new InFlight(), transport: idle };
    const grantor = new LeaseGrantor(deps, locks);
    await grantor.grant('n2', 1, [recordKey]);
    let isFree = false;
    const next = locks.inTurn([recordKey.slot], () => {
      isFree = true;
    });
    await time.advance(100);
    grantor.peerDown('n2');
    await time.advance(300);
    await new Promise(setImmediate);
    expect(isFree).to.equal(false);
    await time.advance(100);
    await next;
  });

  it('is released only after all commits made under it are applied', async () => {
    const locks = new LockTable();
    const system = new ManualTime().system();
    const deps = { system, settings, inFlight: new InFlight(), transport: idle };
    const grantor = new LeaseGrantor(deps, locks);
    await grantor.grant('n2', 1, [recordKey]);
    const [first, second] = [new Deferred<void>(), new Deferred<void>()];
    grantor.trackCommit('n2', 1, first);
    grantor.trackCommit('n2', 1, second);
    const order: string[] = [];
    const next = locks.inTurn([recordKey.slot], () => order.push('the next operation'));
    first.resolve();
    grantor.release('n2', 1);
    await new Promise(setImmediate);
    order.push('all is in force');
    second.resolve();
    await next;
    expect(order).to.deep.equal(['all is in force', 'the next operation']);
  });

  /** Starts a lease grantor and returns a function that sends it requests. */
  const startGrantor = (leadership: object) => {
    const handlers = new Map<number, PeerRequestHandler>();
    const locks = new LockTable();
    const deps = {
      system: new ManualTime().system(),
      settings,
      leadership,
      inFlight: new InFlight(),
      unfenced: new UnfencedWrites(),
      ring: { version: 1, numberOf: () => 1, coordinatorOf: () => 0 },
      replica: { staging: { settled: () => undefined } },
      transport: {
        ...idle,
        handle: (kind: number, handler: PeerRequestHandler) => handlers.set(kind, handler),
      },
    } as unknown as ConstructorParameters<typeof TransactionService>[0];
    const shared = {
      grantor: new LeaseGrantor(deps, locks),
      consensus: { yieldSlots: () => undefined },
    };
    new TransactionService(deps, shared as unknown as SharedTransactionState).start();
    const request = (kind: number, body: Buffer) =>
      handlers.get(kind)?.({ from: 'n2', fromHost: 'n2', ageMs: 0, sendPart: () => {}, body });
    return { request, locks };
  };

  it('cannot be renewed after the grantor steps down', async () => {
    const leadership = { grantsLeases: true };
    const { request } = startGrantor(leadership);
    await request(peerKinds.acquireLease, encodeLeaseRequest(1, [recordKey]));
    expect(request(peerKinds.renewLease, encodeLeaseId(1))).to.have.length(0);
    leadership.grantsLeases = false;
    expect(() => request(peerKinds.renewLease, encodeLeaseId(1))).to.throw(
      peerErrorTexts.notCoordinator,
    );
  });

  it('is refused if the grantor steps down while waiting for the keys', async () => {
    const leadership = { grantsLeases: true };
    const { request, locks } = startGrantor(leadership);
    const unlock = await locks.lock([recordKey.slot]);
    const response = Promise.resolve(
      request(peerKinds.acquireLease, encodeLeaseRequest(1, [recordKey])),
    );
    leadership.grantsLeases = false;
    unlock();
    const [outcome] = await Promise.allSettled([response]);
    expect(outcome).to.have.nested.property('reason.message', peerErrorTexts.notCoordinator);
  });
});

describe('an acquired lease', () => {
  it('is renewed during a long event-loop tick until it is released', async () => {
    const harness = await ReplicationHarness.of(3, 'ab', { n: 2, w: 1 });
    const [a, b] = [harness.node('a'), harness.node('b')];
    const isGrantor = a.deps.ring.coordinatorOf(recordKey.slot) === a.deps.ring.self;
    const { deps } = isGrantor ? b : a;
    const listeners = new Set<(workedMs: number) => void>();
    const onHeartbeat = (listener: (workedMs: number) => void) => {
      listeners.add(listener);
      return () => void listeners.delete(listener);
    };
    const sent: (number | string)[] = [];
    const transport = {
      call: (_: string, kind: number) => {
        sent.push(kind);
        const response = new Deferred<Buffer>();
        response.resolve(
          encodeLeaseResponse({ waitedMs: 0, extraMs: 0, hasUnfencedWrites: false }),
        );
        return response;
      },
      flush: () => void sent.push('flush'),
    } as unknown as typeof deps.transport;
    const leadership = { ...deps.leadership, onHeartbeat };
    const commitMessages = { flush: () => void sent.push('commits') };
    const lease = await new LeaseClient(
      { ...deps, leadership, transport, commitMessages },
      new LockTable(),
    ).acquire([recordKey], announcedCoordinators(deps.ring));
    for (const listener of listeners) listener(0);
    lease.release();
    expect(sent).to.deep.equal([
      peerKinds.acquireLease,
      peerKinds.renewLease,
      'flush',
      'commits',
      peerKinds.releaseLease,
    ]);
    expect(listeners.size).to.equal(0);
    await harness.end();
  });
});
