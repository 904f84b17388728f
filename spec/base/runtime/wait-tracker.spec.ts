import { expect } from 'chai';
import { WaitTracker } from '../../../lib/base/runtime/wait-tracker.ts';
import type { Command } from '../../../lib/commands/core/command.ts';
import { commandTable } from '../../../lib/commands/dispatch/table.ts';
import { slotOf } from '../../../lib/model/ring/slots.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { ManualTime } from '../../support/manual-time.ts';

describe('SLOWLOG wait tracking', () => {
  const [slot, another] = [7, 7 + 256];

  function createTracker(): WaitTracker {
    const tracker = new WaitTracker(new ManualTime());
    tracker.thresholdMs = 1;
    return tracker;
  }

  function waitsDuring(
    tracker: WaitTracker,
    sinceMs: number,
    untilMs: number,
    slots = [slot],
  ): unknown {
    return Object.fromEntries(tracker.during({ sinceMs, untilMs }, slots));
  }

  it('reports only the waits that match the slots and time span of the request', () => {
    const tracker = createTracker();
    tracker.record('disk', slot, 100, 150);
    tracker.record('disk', another, 100, 190);
    expect(waitsDuring(tracker, 120, 200)).to.deep.equal({ disk: 30 });
    expect(waitsDuring(tracker, 120, 200, [slot, another])).to.deep.equal({ disk: 70 });
    expect(waitsDuring(tracker, 150, 200)).to.deep.equal({});
  });

  it('attributes the disk wait of a batch to each of its slots', async () => {
    const time = new ManualTime();
    const tracker = new WaitTracker(time);
    tracker.thresholdMs = 1;
    const sinceMs = tracker.nowMs;
    await time.advance(20);
    tracker.recordBatch(sinceMs, () => new Set([slot, another]));
    expect(waitsDuring(tracker, 0, tracker.nowMs)).to.deep.equal({ disk: 20 });
    expect(waitsDuring(tracker, 0, tracker.nowMs, [another])).to.deep.equal({ disk: 20 });
    expect(waitsDuring(tracker, 0, tracker.nowMs, [slot + 1])).to.deep.equal({});
  });

  it('counts the quorum wait only after the request leaves the queue', () => {
    const tracker = createTracker();
    tracker.record('queue', slot, 100, 140);
    tracker.record('quorum', slot, 100, 145);
    expect(waitsDuring(tracker, 90, 200)).to.deep.equal({ queue: 40, quorum: 5 });
  });

  it('ignores short waits and evicts the oldest long ones', () => {
    const tracker = createTracker();
    tracker.record('disk', slot, 0, 0.9);
    expect(waitsDuring(tracker, 0, 1000)).to.deep.equal({});
    for (let ms = 0; ms < 100; ms += 2) tracker.record('disk', slot, ms, ms + 2);
    expect(waitsDuring(tracker, 0, 1000)).to.deep.equal({ disk: 64 });
  });

  it('appends the waits to the arguments, so SLOWLOG entries keep their six fields', async () => {
    const slow: Command = {
      name: 'slow',
      arity: 2,
      flags: ['readonly'],
      keys: { first: 1, last: 1, step: 1 },
      group: 'string',
      since: '0.2.0',
      summary: 'Wait for other nodes',
      syntax: 'key',
      handler: async ({ deps }, [, key = Buffer.of()]) => {
        const sinceMs = deps.metrics.longWaits.nowMs;
        await frame.time.advance(50);
        deps.metrics.longWaits.record('quorum', slotOf(key), sinceMs);
        return 1;
      },
    };
    const frame = new FakeNode({ rows: [...commandTable, slow] });
    const session = frame.connect();
    await frame.run(session, 'SLOW', 'k');
    const [entry] = (await frame.run(session, 'SLOWLOG GET')) as unknown[][];
    expect(entry?.slice(2)).to.deep.equal([
      50_000,
      ['SLOW', 'k', '... (waited: quorum 50 ms)'],
      '127.0.0.1:50001',
      '',
    ]);
  });
});
