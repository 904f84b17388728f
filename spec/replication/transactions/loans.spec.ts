import { expect } from 'chai';
import { wireText } from '../../../lib/base/error-codes.ts';
import { StoreError } from '../../../lib/base/errors.ts';
import { Deferred, type MaybePromise } from '../../../lib/base/later.ts';
import { InFlight } from '../../../lib/cluster/leadership/under-way.ts';
import type { PeerRequestHandler } from '../../../lib/cluster/transport/transport.ts';
import { SlotLocks } from '../../../lib/replication/coordinator/common/gates.ts';
import { LeaseClient, LeaseGrantor } from '../../../lib/replication/transactions/loans.ts';
import { transactionKinds } from '../../../lib/replication/transactions/peer-kinds.ts';
import {
  encodeCommit,
  encodeLeaseId,
  encodeLeaseRequest,
  encodeLeaseResponse,
} from '../../../lib/replication/transactions/unit-messages.ts';
import {
  TransactionService,
  type TransactionServiceResources,
} from '../../../lib/replication/transactions/unit-service.ts';
import { KeyLocator } from '../../../lib/storage/records/place.ts';
import { ManualTime } from '../../support/manual-time.ts';
import { SmallWorld } from '../coordinator/small-world.ts';

const settings = () => ({ timeoutMs: 5000 });
const place = new KeyLocator(Buffer.alloc(16)).locate(0, Buffer.from('key'));

describe('keys locked by a command-by-command transaction, as in release 5394cea', () => {
  it('are leased only after that transaction ends', async () => {
    const apart = new SlotLocks();
    const lent = new SlotLocks();
    const parts = { system: new ManualTime().system(), settings, inFlight: new InFlight() };
    const lender = new LeaseGrantor(parts, {
      txnLocks: lent,
      legacyLocks: apart,
      settled: () => undefined,
    });
    const isOver = new Deferred<void>();
    void apart.withLocks([place.slot], () => isOver);
    let isLent = false;
    const lending = lender.grant('n2', 1, [place]).then(() => {
      isLent = true;
    });
    await new Promise(setImmediate);
    expect([isLent, lent.noneLocked], 'the running transaction can still write').to.deep.equal([
      false,
      true,
    ]);
    isOver.resolve();
    await lending;
  });
});

describe('a granted lease', () => {
  it('lasts while the holder renews it, and expires soon after renewals stop', async () => {
    const lent = new SlotLocks();
    const time = new ManualTime();
    const parts = { system: time.system(), settings, inFlight: new InFlight() };
    const lender = new LeaseGrantor(parts, {
      txnLocks: lent,
      legacyLocks: new SlotLocks(),
      settled: () => undefined,
    });
    await lender.grant('n2', 1, [place]);
    let isFree = false;
    const next = lent.whenUnlocked(place.slot, () => {
      isFree = true;
    });
    for (let renewed = 0; renewed < 20; renewed += 1) {
      await time.advance(400);
      lender.renew('n2', 1);
    }
    await new Promise(setImmediate);
    expect(isFree).to.equal(false);
    await time.advance(1000);
    await next;
    expect(() => lender.renew('n2', 1)).to.throw('lease has expired');
  });

  it('is reclaimed early when the holder goes down, but not while the holder could still use it', async () => {
    const lent = new SlotLocks();
    const time = new ManualTime();
    const parts = { system: time.system(), settings, inFlight: new InFlight() };
    const lender = new LeaseGrantor(parts, {
      txnLocks: lent,
      legacyLocks: new SlotLocks(),
      settled: () => undefined,
    });
    await lender.grant('n2', 1, [place]);
    let isFree = false;
    const next = lent.whenUnlocked(place.slot, () => {
      isFree = true;
    });
    await time.advance(100);
    lender.peerDown('n2');
    await time.advance(300);
    await new Promise(setImmediate);
    expect(isFree).to.equal(false);
    await time.advance(100);
    await next;
  });

  it('is released only after all commits made under it are applied', async () => {
    const lent = new SlotLocks();
    const system = new ManualTime().system();
    const parts = { system, settings, inFlight: new InFlight() };
    const lender = new LeaseGrantor(parts, {
      txnLocks: lent,
      legacyLocks: new SlotLocks(),
      settled: () => undefined,
    });
    await lender.grant('n2', 1, [place]);
    const [first, second] = [new Deferred<void>(), new Deferred<void>()];
    lender.trackCommit('n2', 1, first);
    lender.trackCommit('n2', 1, second);
    const order: string[] = [];
    const next = lent.whenUnlocked(place.slot, () => order.push('the next operation'));
    first.resolve();
    lender.release('n2', 1);
    await new Promise(setImmediate);
    order.push('all is in force');
    second.resolve();
    await next;
    expect(order).to.deep.equal(['all is in force', 'the next operation']);
  });

  /**
   * Starts a lease grantor and returns a function that sends it requests. `merge` stores commits.
   */
  const ownerOf = (succession: object, merge: () => MaybePromise<void> = () => undefined) => {
    const handlers = new Map<number, PeerRequestHandler>();
    const lent = new SlotLocks();
    const parts = {
      system: new ManualTime().system(),
      settings,
      leadership: succession,
      inFlight: new InFlight(),
      ring: { version: 1, numberOf: () => 1, coordinatorOf: () => 0, allSupport: () => true },
      replica: { staging: { settled: () => undefined, merge } },
      transport: {
        handle: (kind: number, handler: PeerRequestHandler) => handlers.set(kind, handler),
      },
    } as unknown as ConstructorParameters<typeof TransactionService>[0];
    const ports = {
      txnLocks: lent,
      legacyLocks: new SlotLocks(),
      settled: () => undefined,
      checkAllowed: () => undefined,
    };
    new TransactionService(parts, ports as unknown as TransactionServiceResources).start();
    const ask = (kind: number, body: Buffer) =>
      handlers.get(kind)?.({ from: 'n2', fromHost: 'n2', ageMs: 0, body });
    return { ask, lent };
  };

  it('cannot be renewed after the grantor steps down', async () => {
    const succession = { isLending: true };
    const { ask } = ownerOf(succession);
    await ask(transactionKinds.acquireLease, encodeLeaseRequest(1, [place]));
    expect(ask(transactionKinds.renewLease, encodeLeaseId(1))).to.have.length(0);
    succession.isLending = false;
    expect(() => ask(transactionKinds.renewLease, encodeLeaseId(1))).to.throw(
      wireText.notCoordinator,
    );
  });

  it('is refused if the grantor steps down while waiting for the keys', async () => {
    const succession = { isLending: true };
    const { ask, lent } = ownerOf(succession);
    const isOver = new Deferred<void>();
    void lent.withLocks([place.slot], () => isOver);
    const asked = Promise.resolve(
      ask(transactionKinds.acquireLease, encodeLeaseRequest(1, [place])),
    );
    succession.isLending = false;
    isOver.resolve();
    const [outcome] = await Promise.allSettled([asked]);
    expect(outcome).to.have.nested.property('reason.message', wireText.notCoordinator);
  });

  it('is released even if the grantor failed to store the commit', async () => {
    const corrupt = new StoreError('corrupt', 'a row');
    const { ask, lent } = ownerOf({ isLending: true }, () => Promise.reject(corrupt));
    await ask(transactionKinds.acquireLease, encodeLeaseRequest(1, [place]));
    const [stored] = await Promise.allSettled([ask(transactionKinds.commit, encodeCommit(1, []))]);
    expect(stored).to.have.property('reason', corrupt);
    ask(transactionKinds.releaseLease, encodeLeaseId(1));
    await new Promise(setImmediate);
    expect(lent.noneLocked).to.equal(true);
  });
});

describe('an acquired lease', () => {
  it('is renewed during a long event-loop tick until it is released', async () => {
    const world = await SmallWorld.of(3, 'ab', { n: 2, w: 1 });
    const [a, b] = [world.node('a'), world.node('b')];
    const isLender = a.parts.ring.coordinatorOf(place.slot) === a.parts.ring.self;
    const { parts } = isLender ? b : a;
    const listeners = new Set<() => void>();
    const onHeartbeat = (listener: () => void) => {
      listeners.add(listener);
      return () => void listeners.delete(listener);
    };
    const sent: (number | 'flush')[] = [];
    const transport = {
      call: (_: string, kind: number) => {
        sent.push(kind);
        const answer = new Deferred<Buffer>();
        answer.resolve(encodeLeaseResponse(0));
        return answer;
      },
      flush: () => void sent.push('flush'),
    } as unknown as typeof parts.transport;
    const succession = { ...parts.leadership, onHeartbeat };
    const ports = {
      txnLocks: new SlotLocks(),
      legacyLocks: new SlotLocks(),
      settled: () => undefined,
    };
    const loan = await new LeaseClient(
      { ...parts, leadership: succession, transport },
      ports,
    ).acquire([place]);
    for (const listener of listeners) listener();
    loan.release();
    expect(sent).to.deep.equal([
      transactionKinds.acquireLease,
      transactionKinds.renewLease,
      'flush',
      transactionKinds.releaseLease,
    ]);
    expect(listeners.size).to.equal(0);
    await world.end();
  });
});
