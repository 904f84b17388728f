import { expect } from 'chai';
import { Deferred } from '../../../lib/base/later.ts';
import type { RingCoordinatorDeps } from '../../../lib/replication/coordinator/ring-coordinator.ts';
import type { PoppedElements } from '../../../lib/replication/transactions/key-elements.ts';
import { UnackedPops } from '../../../lib/replication/transactions/parcels.ts';
import { KeyLocator } from '../../../lib/storage/records/place.ts';
import { ManualTime } from '../../support/manual-time.ts';

const place = new KeyLocator(Buffer.alloc(16)).locate(0, Buffer.from('queue'));
const taken: readonly PoppedElements[] = [
  { recordKey: place, kind: 'list', elements: [{ name: 'a', value: 'job' }] },
];
const timeoutMs = 1000;

/** Creates one of two owners and counts how often it requeues a pop. */
function owner({ wentOnAtMs = 0 } = {}) {
  const time = new ManualTime();
  let returns = 0;
  const stored: boolean[] = [];
  const ring = { self: 0, ownersOf: () => [0, 1], isDown: () => false, idOf: String };
  const beganAtMs = time.monotonicMs();
  const parts = {
    system: time.system(),
    settings: () => ({ timeoutMs, quorum: () => ({ configuredW: 2 }) }),
    ring: { ...ring, ownerSets: () => [[0, 1]], isOwner: () => true, countWritable: () => 2 },
    leadership: { stalledSince: (ms: number) => beganAtMs + wentOnAtMs > ms },
    replica: { flushed: { of: () => 0 } },
    store: {
      writeFor: (_: unknown, [{ row }]: readonly [{ row?: Buffer }]) =>
        stored.push(row !== undefined),
      readable: () => undefined,
    },
    newestStamp: () => 1,
    counts: { elementsReturned: 0 },
    transport: { call: () => new Deferred<Buffer>() },
  };
  const run = (): never => {
    returns += 1;
    return 1 as never;
  };
  const parcels = new UnackedPops(parts as unknown as RingCoordinatorDeps, () => ({ run }));
  const returnsAfter = async (ms: number): Promise<number> => {
    await time.advance(ms);
    return returns;
  };
  return { parcels, returnsAfter, stored };
}

describe('an unacknowledged pop', () => {
  it('is requeued exactly once if no acknowledgement arrives', async () => {
    const { parcels, returnsAfter } = owner();
    parcels.trackReplicated(1, taken);
    expect(await returnsAfter(2 * timeoutMs - 100)).to.equal(0);
    expect(await returnsAfter(10 * timeoutMs)).to.equal(1);
  });

  it('is persisted only when overdue, and deleted when acknowledged', async () => {
    const { parcels, returnsAfter, stored } = owner();
    for (const number of [1, 2]) parcels.trackReplicated(number, taken);
    await returnsAfter(100);
    await parcels.handleAcks([1]);
    await returnsAfter(500);
    expect(stored).to.deep.equal([true]);
    await parcels.handleAcks([2]);
    expect(stored).to.deep.equal([true, false]);
  });

  it('is requeued later by an owner that stalled and may have missed the acknowledgement', async () => {
    const { parcels, returnsAfter } = owner({ wentOnAtMs: timeoutMs });
    parcels.trackReplicated(1, taken);
    expect(await returnsAfter(3 * timeoutMs)).to.equal(0);
    expect(await returnsAfter(2 * timeoutMs)).to.equal(1);
  });

  it('is never requeued once acknowledged, even if messages are reordered or duplicated', async () => {
    for (const steps of ['kd', 'dk', 'dkd', 'kdk', 'ddk']) {
      const { parcels, returnsAfter } = owner();
      for (const step of steps) {
        if (step === 'k') parcels.trackReplicated(1, taken);
        else await parcels.handleAcks([1]);
      }
      expect(await returnsAfter(10 * timeoutMs), steps).to.equal(0);
    }
  });
});
