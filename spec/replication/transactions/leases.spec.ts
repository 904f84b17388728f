import { expect } from 'chai';
import { peerErrorTexts } from '../../../lib/base/error-codes.ts';
import { StoreError } from '../../../lib/base/errors.ts';
import { Deferred, type MaybePromise } from '../../../lib/base/maybe-promise.ts';
import { InFlight } from '../../../lib/cluster/leadership/in-flight.ts';
import type { PeerRequestHandler } from '../../../lib/cluster/transport/transport.ts';
import { SlotLocks } from '../../../lib/replication/coordinator/common/slot-locks.ts';
import {
  encodeCommit,
  encodeLeaseId,
  encodeLeaseRequest,
  encodeLeaseResponse,
} from '../../../lib/replication/pipeline/lease-messages.ts';
import { LeaseClient, LeaseGrantor } from '../../../lib/replication/pipeline/leases.ts';
import {
  type SharedTransactionState,
  TransactionService,
} from '../../../lib/replication/pipeline/transaction-service.ts';
import { transactionKinds } from '../../../lib/replication/transactions/peer-kinds.ts';
import { KeyLocator } from '../../../lib/storage/records/record-key.ts';
import { ManualTime } from '../../support/manual-time.ts';
import { ReplicationHarness } from '../coordinator/replication-harness.ts';

const settings = () => ({ timeoutMs: 5000 });
const recordKey = new KeyLocator(Buffer.alloc(16)).locate(0, Buffer.from('key'));

describe('keys locked by a command-by-command transaction, as in release 5394cea', () => {
  it('are leased only after that transaction ends', async () => {
    const legacyLocks = new SlotLocks();
    const txnLocks = new SlotLocks();
    const deps = { system: new ManualTime().system(), settings, inFlight: new InFlight() };
    const grantor = new LeaseGrantor(deps, { txnLocks, legacyLocks, settled: () => undefined });
    const done = new Deferred<void>();
    void legacyLocks.withLocks([recordKey.slot], () => done);
    let isGranted = false;
    const granting = grantor.grant('n2', 1, [recordKey]).then(() => {
      isGranted = true;
    });
    await new Promise(setImmediate);
    expect(
      [isGranted, txnLocks.noneLocked],
      'the running transaction can still write',
    ).to.deep.equal([false, true]);
    done.resolve();
    await granting;
  });
});

describe('a granted lease', () => {
  it('lasts while the holder renews it, and expires soon after renewals stop', async () => {
    const txnLocks = new SlotLocks();
    const time = new ManualTime();
    const deps = { system: time.system(), settings, inFlight: new InFlight() };
    const grantor = new LeaseGrantor(deps, {
      txnLocks,
      legacyLocks: new SlotLocks(),
      settled: () => undefined,
    });
    await grantor.grant('n2', 1, [recordKey]);
    let isFree = false;
    const next = txnLocks.whenUnlocked(recordKey.slot, () => {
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
    const txnLocks = new SlotLocks();
    const time = new ManualTime();
    const deps = { system: time.system(), settings, inFlight: new InFlight() };
    const grantor = new LeaseGrantor(deps, {
      txnLocks,
      legacyLocks: new SlotLocks(),
      settled: () => undefined,
    });
    await grantor.grant('n2', 1, [recordKey]);
    let isFree = false;
    const next = txnLocks.whenUnlocked(recordKey.slot, () => {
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
    const txnLocks = new SlotLocks();
    const system = new ManualTime().system();
    const deps = { system, settings, inFlight: new InFlight() };
    const grantor = new LeaseGrantor(deps, {
      txnLocks,
      legacyLocks: new SlotLocks(),
      settled: () => undefined,
    });
    await grantor.grant('n2', 1, [recordKey]);
    const [first, second] = [new Deferred<void>(), new Deferred<void>()];
    grantor.trackCommit('n2', 1, first);
    grantor.trackCommit('n2', 1, second);
    const order: string[] = [];
    const next = txnLocks.whenUnlocked(recordKey.slot, () => order.push('the next operation'));
    first.resolve();
    grantor.release('n2', 1);
    await new Promise(setImmediate);
    order.push('all is in force');
    second.resolve();
    await next;
    expect(order).to.deep.equal(['all is in force', 'the next operation']);
  });

  /**
   * Starts a lease grantor and returns a function that sends it requests. `merge` stores commits.
   */
  const startGrantor = (leadership: object, merge: () => MaybePromise<void> = () => undefined) => {
    const handlers = new Map<number, PeerRequestHandler>();
    const txnLocks = new SlotLocks();
    const deps = {
      system: new ManualTime().system(),
      settings,
      leadership,
      inFlight: new InFlight(),
      ring: { version: 1, numberOf: () => 1, coordinatorOf: () => 0, allSupport: () => true },
      replica: { staging: { settled: () => undefined, merge } },
      transport: {
        handle: (kind: number, handler: PeerRequestHandler) => handlers.set(kind, handler),
      },
    } as unknown as ConstructorParameters<typeof TransactionService>[0];
    const locks = {
      txnLocks,
      legacyLocks: new SlotLocks(),
      settled: () => undefined,
      checkAllowed: () => undefined,
    };
    new TransactionService(deps, locks as unknown as SharedTransactionState).start();
    const request = (kind: number, body: Buffer) =>
      handlers.get(kind)?.({ from: 'n2', fromHost: 'n2', ageMs: 0, sendPart: () => {}, body });
    return { request, txnLocks };
  };

  it('cannot be renewed after the grantor steps down', async () => {
    const leadership = { grantsLeases: true };
    const { request } = startGrantor(leadership);
    await request(transactionKinds.acquireLease, encodeLeaseRequest(1, [recordKey]));
    expect(request(transactionKinds.renewLease, encodeLeaseId(1))).to.have.length(0);
    leadership.grantsLeases = false;
    expect(() => request(transactionKinds.renewLease, encodeLeaseId(1))).to.throw(
      peerErrorTexts.notCoordinator,
    );
  });

  it('is refused if the grantor steps down while waiting for the keys', async () => {
    const leadership = { grantsLeases: true };
    const { request, txnLocks } = startGrantor(leadership);
    const done = new Deferred<void>();
    void txnLocks.withLocks([recordKey.slot], () => done);
    const response = Promise.resolve(
      request(transactionKinds.acquireLease, encodeLeaseRequest(1, [recordKey])),
    );
    leadership.grantsLeases = false;
    done.resolve();
    const [outcome] = await Promise.allSettled([response]);
    expect(outcome).to.have.nested.property('reason.message', peerErrorTexts.notCoordinator);
  });

  it('is released even if the grantor failed to store the commit', async () => {
    const corrupt = new StoreError('corrupt', 'a row');
    const { request, txnLocks } = startGrantor({ grantsLeases: true }, () =>
      Promise.reject(corrupt),
    );
    await request(transactionKinds.acquireLease, encodeLeaseRequest(1, [recordKey]));
    const [stored] = await Promise.allSettled([
      request(transactionKinds.commit, encodeCommit(1, [])),
    ]);
    expect(stored).to.have.property('reason', corrupt);
    request(transactionKinds.releaseLease, encodeLeaseId(1));
    await new Promise(setImmediate);
    expect(txnLocks.noneLocked).to.equal(true);
  });
});

describe('an acquired lease', () => {
  it('is renewed during a long event-loop tick until it is released', async () => {
    const harness = await ReplicationHarness.of(3, 'ab', { n: 2, w: 1 });
    const [a, b] = [harness.node('a'), harness.node('b')];
    const isGrantor = a.deps.ring.coordinatorOf(recordKey.slot) === a.deps.ring.self;
    const { deps } = isGrantor ? b : a;
    const listeners = new Set<() => void>();
    const onHeartbeat = (listener: () => void) => {
      listeners.add(listener);
      return () => void listeners.delete(listener);
    };
    const sent: (number | 'flush')[] = [];
    const transport = {
      call: (_: string, kind: number) => {
        sent.push(kind);
        const response = new Deferred<Buffer>();
        response.resolve(encodeLeaseResponse(0));
        return response;
      },
      flush: () => void sent.push('flush'),
    } as unknown as typeof deps.transport;
    const leadership = { ...deps.leadership, onHeartbeat };
    const locks = {
      txnLocks: new SlotLocks(),
      legacyLocks: new SlotLocks(),
      settled: () => undefined,
    };
    const lease = await new LeaseClient({ ...deps, leadership, transport }, locks).acquire([
      recordKey,
    ]);
    for (const listener of listeners) listener();
    lease.release();
    expect(sent).to.deep.equal([
      transactionKinds.acquireLease,
      transactionKinds.renewLease,
      'flush',
      transactionKinds.releaseLease,
    ]);
    expect(listeners.size).to.equal(0);
    await harness.end();
  });
});
