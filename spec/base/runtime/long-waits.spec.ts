import { expect } from 'chai';
import { WaitTracker } from '../../../lib/base/runtime/long-waits.ts';
import type { Command } from '../../../lib/commands/core/command.ts';
import { commandTable } from '../../../lib/commands/dispatch/table.ts';
import { slotOf } from '../../../lib/model/ring/slots.ts';
import { Frame } from '../../support/fake-ports.ts';
import { ManualTime } from '../../support/manual-time.ts';

describe('SLOWLOG wait tracking', () => {
  const [slot, another] = [7, 7 + 256];

  function waits(): WaitTracker {
    const all = new WaitTracker(new ManualTime());
    all.thresholdMs = 1;
    return all;
  }

  function named(all: WaitTracker, sinceMs: number, untilMs: number, slots = [slot]): unknown {
    return Object.fromEntries(all.during({ sinceMs, untilMs }, slots));
  }

  it('reports only the waits that match the slots and time span of the request', () => {
    const all = waits();
    all.record('disk', slot, 100, 150);
    all.record('disk', another, 100, 190);
    expect(named(all, 120, 200)).to.deep.equal({ disk: 30 });
    expect(named(all, 120, 200, [slot, another])).to.deep.equal({ disk: 70 });
    expect(named(all, 150, 200)).to.deep.equal({});
  });

  it('attributes the disk wait of a batch to each of its slots', async () => {
    const time = new ManualTime();
    const all = new WaitTracker(time);
    all.thresholdMs = 1;
    const sinceMs = all.nowMs;
    await time.advance(20);
    all.recordBatch(sinceMs, () => new Set([slot, another]));
    expect(named(all, 0, all.nowMs)).to.deep.equal({ disk: 20 });
    expect(named(all, 0, all.nowMs, [another])).to.deep.equal({ disk: 20 });
    expect(named(all, 0, all.nowMs, [slot + 1])).to.deep.equal({});
  });

  it('counts the quorum wait only after the request leaves the queue', () => {
    const all = waits();
    all.record('queue', slot, 100, 140);
    all.record('quorum', slot, 100, 145);
    expect(named(all, 90, 200)).to.deep.equal({ queue: 40, quorum: 5 });
  });

  it('ignores short waits and evicts the oldest long ones', () => {
    const all = waits();
    all.record('disk', slot, 0, 0.9);
    expect(named(all, 0, 1000)).to.deep.equal({});
    for (let ms = 0; ms < 100; ms += 2) all.record('disk', slot, ms, ms + 2);
    expect(named(all, 0, 1000)).to.deep.equal({ disk: 64 });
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
    const frame = new Frame({ rows: [...commandTable, slow] });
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
