import { expect } from 'chai';
import { Deferred } from '../../../lib/base/maybe-promise.ts';
import type { AntiEntropyDeps } from '../../../lib/replication/antientropy/anti-entropy-deps.ts';
import { AntiEntropyScheduler } from '../../../lib/replication/antientropy/scheduler.ts';
import { encodeDifferingPartitions } from '../../../lib/replication/antientropy/sync-messages.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';

const responseMs = 1000;

/** Starts a scheduler with one co-owner, which is in sync and takes a second to respond. */
function startScheduler(divergenceEvents: () => number): {
  time: VirtualTime;
  requestedAtMs: number[];
} {
  const time = new VirtualTime(1);
  const requestedAtMs: number[] = [];
  const deps = {
    system: time.system(),
    transport: {
      handle: () => {},
      call: () => {
        requestedAtMs.push(time.nowMs);
        const response = new Deferred<Buffer>();
        time.timers().after(responseMs, () => response.resolve(encodeDifferingPartitions([])));
        return response;
      },
    },
    background: { slice: () => Promise.resolve() },
    trees: { complete: true, root: () => ({ low: 0, high: 0 }) },
    counts: { exchanges: 0, recordsSent: 0, recordsRepaired: 0 },
    ring: { version: 1, partitions: 64, coOwners: ['b'], sharedWith: () => [0], isUp: () => true },
  };
  new AntiEntropyScheduler(deps as unknown as AntiEntropyDeps, {
    mayHaveStaleDisk: () => false,
    divergenceEvents,
    damage: { count: 0, repairedCount: 0 },
  }).start();
  return { time, requestedAtMs };
}

describe('anti-entropy scheduler', () => {
  it('runs one exchange per minute in a healthy ring', async () => {
    const { time, requestedAtMs } = startScheduler(() => 0);
    await time.advance(200_000);
    expect(requestedAtMs).to.have.lengthOf(4);
  });

  it('starts another exchange as soon as replicas may have diverged, even if that happens mid-exchange', async () => {
    let divergenceEvents = 0;
    const { time, requestedAtMs } = startScheduler(() => divergenceEvents);
    await time.advance(30_000);
    divergenceEvents += 1;
    await time.advance(responseMs / 2);
    expect(requestedAtMs).to.have.lengthOf(2);
    divergenceEvents += 1;
    await time.advance(2 * responseMs);
    expect(requestedAtMs).to.have.lengthOf(3);
    await time.advance(30_000);
    expect(requestedAtMs).to.have.lengthOf(3);
  });
});
