import { expect } from 'chai';
import { Deferred } from '../../lib/base/later.ts';
import type { Parts } from '../../lib/coordinator/common/parts.ts';
import { Locator } from '../../lib/records/place.ts';
import { Parcels } from '../../lib/units/parcels.ts';
import type { Taken } from '../../lib/units/unit.ts';
import { ManualTime } from '../support/manual-time.ts';

const place = new Locator(Buffer.alloc(16)).locate(0, Buffer.from('queue'));
const taken: readonly Taken[] = [{ place, kind: 'list', elements: [{ name: 'a', value: 'job' }] }];
const timeoutMs = 1000;

/** One of two owners, and how often it has put something back. */
function owner({ wentOnAtMs = 0 } = {}) {
  const time = new ManualTime();
  let returns = 0;
  const ring = { self: 0, ownersOf: () => [0, 1], isDown: () => false, idOf: String };
  const beganAtMs = time.monotonicMs();
  const parts = {
    system: time.system(),
    settings: () => ({ timeoutMs, quorum: () => ({ wanted: 2 }) }),
    ring: { ...ring, ownerSets: () => [[0, 1]], isOwner: () => true, countTaking: () => 2 },
    succession: { stoodStillSince: (ms: number) => beganAtMs + wentOnAtMs > ms },
    replica: { flushed: { of: () => 0 } },
    newestStamp: () => 1,
    counts: { elementsReturned: 0 },
    transport: { call: () => new Deferred<Buffer>() },
  };
  const run = (): never => {
    returns += 1;
    return 1 as never;
  };
  const parcels = new Parcels(parts as unknown as Parts, () => ({ run }));
  const returnsAfter = async (ms: number): Promise<number> => {
    await time.advance(ms);
    return returns;
  };
  return { parcels, returnsAfter };
}

describe('what was taken for a client', () => {
  it('goes back once if no message says that it was delivered', async () => {
    const { parcels, returnsAfter } = owner();
    parcels.keep(1, taken);
    expect(await returnsAfter(2 * timeoutMs - 100)).to.equal(0);
    expect(await returnsAfter(10 * timeoutMs)).to.equal(1);
  });

  it('goes back later from an owner that stood still, and may not have heard of it yet', async () => {
    const { parcels, returnsAfter } = owner({ wentOnAtMs: timeoutMs });
    parcels.keep(1, taken);
    expect(await returnsAfter(3 * timeoutMs)).to.equal(0);
    expect(await returnsAfter(2 * timeoutMs)).to.equal(1);
  });

  it('stays away once it was delivered, whichever message comes first, or twice', async () => {
    for (const steps of ['kd', 'dk', 'dkd', 'kdk', 'ddk']) {
      const { parcels, returnsAfter } = owner();
      for (const step of steps) {
        if (step === 'k') parcels.keep(1, taken);
        else await parcels.hearDelivered([1]);
      }
      expect(await returnsAfter(10 * timeoutMs), steps).to.equal(0);
    }
  });
});
