import { expect } from 'chai';
import { ByteWriter } from '../../../lib/base/byte-writer.ts';
import { Deferred } from '../../../lib/base/maybe-promise.ts';
import { BusyPeriods } from '../../../lib/cluster/transport/busy-periods.ts';
import type { ReplicationComponents } from '../../../lib/replication/frontend/components.ts';
import { UnackedPops } from '../../../lib/replication/pops/unacked-pops.ts';
import type { PoppedElements } from '../../../lib/replication/transactions/key-elements.ts';
import { KeyLocator } from '../../../lib/storage/records/record-key.ts';
import { ManualTime } from '../../support/manual-time.ts';

const recordKey = new KeyLocator(Buffer.alloc(16)).locate(0, Buffer.from('queue'));
const popped: readonly PoppedElements[] = [
  { recordKey, kind: 'list', elements: [{ name: 'a', value: 'job' }] },
];
const timeoutMs = 1000;

/** Creates one of two owners and counts how often it requeues a pop. */
function createOwner({ resumedAtMs = 0 } = {}) {
  const time = new ManualTime();
  let requeues = 0;
  const stored: boolean[] = [];
  const ring = { self: 0, ownersOf: () => [0, 1], isDown: () => false, idOf: String };
  const beganAtMs = time.monotonicMs();
  const deps = {
    system: time.system(),
    settings: () => ({ timeoutMs, quorum: () => ({ configuredW: 2 }) }),
    ring: { ...ring, ownerSets: () => [[0, 1]], isOwner: () => true, countWritable: () => 2 },
    leadership: { stalledSince: (ms: number) => beganAtMs + resumedAtMs > ms },
    replica: { flushed: { of: () => 0 }, rows: { heartbeat: () => {} } },
    store: {
      writeFor: (_: unknown, [{ row }]: readonly [{ row?: Buffer }]) =>
        stored.push(row !== undefined),
      readable: () => undefined,
    },
    newestTimestamp: () => 1,
    counts: { elementsReturned: 0 },
    transport: { call: () => new Deferred<Buffer>(), flushLazy: () => {}, busy: new BusyPeriods() },
  };
  const run = (): never => {
    requeues += 1;
    return 1 as never;
  };
  const pops = new UnackedPops(deps as unknown as ReplicationComponents, () => ({ run }));
  const requeuesAfter = async (ms: number): Promise<number> => {
    await time.advance(ms);
    return requeues;
  };
  return { pops, requeuesAfter, stored, time };
}

describe('an unacknowledged pop', () => {
  it('is requeued exactly once if no acknowledgement arrives', async () => {
    const { pops, requeuesAfter } = createOwner();
    pops.trackReplicated(1, popped);
    expect(await requeuesAfter(2 * timeoutMs - 100)).to.equal(0);
    expect(await requeuesAfter(10 * timeoutMs)).to.equal(1);
  });

  it('is delivered until a request timeout after the pop, however long the request took before it', async () => {
    const { pops, time } = createOwner();
    const requestedAtMs = time.monotonicMs();
    await time.advance(3 * timeoutMs);
    const receipt = pops.create(popped).sent?.receipt(requestedAtMs) as Buffer;
    await time.advance(timeoutMs - 10);
    expect(() => pops.fromReceipt(receipt, requestedAtMs)).not.to.throw();
    await time.advance(20);
    expect(() => pops.fromReceipt(receipt, requestedAtMs)).to.throw('UNCERTAIN the pop timed out');
  });

  it('counts from the request if the receipt has no delay, as in 0.3.0', async () => {
    const { pops, time } = createOwner();
    const requestedAtMs = time.monotonicMs();
    const receipt = new ByteWriter(64).u48(1).lengthPrefixed(recordKey.storageKey).finish();
    await time.advance(timeoutMs - 10);
    expect(() => pops.fromReceipt(receipt, requestedAtMs)).not.to.throw();
    await time.advance(20);
    expect(() => pops.fromReceipt(receipt, requestedAtMs)).to.throw('UNCERTAIN the pop timed out');
  });

  it('is persisted only when overdue, and deleted when acknowledged', async () => {
    const { pops, requeuesAfter, stored } = createOwner();
    for (const number of [1, 2]) pops.trackReplicated(number, popped);
    await requeuesAfter(100);
    await pops.handleAcks([1]);
    await requeuesAfter(500);
    expect(stored).to.deep.equal([true]);
    await pops.handleAcks([2]);
    expect(stored).to.deep.equal([true, false]);
  });

  it('is requeued later by an owner that stalled and may have missed the acknowledgement', async () => {
    const { pops, requeuesAfter } = createOwner({ resumedAtMs: timeoutMs });
    pops.trackReplicated(1, popped);
    expect(await requeuesAfter(3 * timeoutMs)).to.equal(0);
    expect(await requeuesAfter(2 * timeoutMs)).to.equal(1);
  });

  it('is never requeued once acknowledged, even if messages are reordered or duplicated', async () => {
    for (const steps of ['kd', 'dk', 'dkd', 'kdk', 'ddk']) {
      const { pops, requeuesAfter } = createOwner();
      for (const step of steps) {
        if (step === 'k') pops.trackReplicated(1, popped);
        else await pops.handleAcks([1]);
      }
      expect(await requeuesAfter(10 * timeoutMs), steps).to.equal(0);
    }
  });
});
