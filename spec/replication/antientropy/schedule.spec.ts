import { expect } from 'chai';
import { Deferred } from '../../../lib/base/later.ts';
import { AntiEntropyScheduler } from '../../../lib/replication/antientropy/schedule.ts';
import { encodeDifferingPartitions } from '../../../lib/replication/antientropy/sync-messages.ts';
import type { AntiEntropyDeps } from '../../../lib/replication/antientropy/sync-ports.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';

const answerMs = 1000;

/** Starts a scheduler with one co-owner, which is in sync and takes a second to respond. */
function scheduleWith(troubles: () => number): { time: VirtualTime; askedAtMs: number[] } {
  const time = new VirtualTime(1);
  const askedAtMs: number[] = [];
  const ports = {
    system: time.system(),
    transport: {
      handle: () => {},
      call: () => {
        askedAtMs.push(time.nowMs);
        const answer = new Deferred<Buffer>();
        time.timers().after(answerMs, () => answer.resolve(encodeDifferingPartitions([])));
        return answer;
      },
    },
    background: { slice: () => Promise.resolve() },
    trees: { complete: true, root: () => ({ low: 0, high: 0 }) },
    counts: { exchanges: 0, recordsSent: 0, recordsRepaired: 0 },
    ring: { version: 1, partitions: 64, coOwners: ['b'], sharedWith: () => [0], isUp: () => true },
  };
  new AntiEntropyScheduler(ports as unknown as AntiEntropyDeps, {
    mayHaveStaleDisk: () => false,
    divergenceEvents: troubles,
    damage: { count: 0, repairedCount: 0 },
  }).start();
  return { time, askedAtMs };
}

describe('anti-entropy scheduler', () => {
  it('runs one exchange per minute in a healthy ring', async () => {
    const { time, askedAtMs } = scheduleWith(() => 0);
    await time.advance(200_000);
    expect(askedAtMs).to.have.lengthOf(4);
  });

  it('starts another exchange as soon as replicas may have diverged, even if that happens mid-exchange', async () => {
    let troubles = 0;
    const { time, askedAtMs } = scheduleWith(() => troubles);
    await time.advance(30_000);
    troubles += 1;
    await time.advance(answerMs / 2);
    expect(askedAtMs).to.have.lengthOf(2);
    troubles += 1;
    await time.advance(2 * answerMs);
    expect(askedAtMs).to.have.lengthOf(3);
    await time.advance(30_000);
    expect(askedAtMs).to.have.lengthOf(3);
  });
});
