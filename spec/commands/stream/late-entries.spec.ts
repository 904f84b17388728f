import { expect } from 'chai';
import * as fc from 'fast-check';
import { ConsumerGroup } from '../../../lib/commands/stream/consumer-group.ts';
import { deliverNewEntries } from '../../../lib/commands/stream/delivery.ts';
import { maxRangesPerWriter } from '../../../lib/commands/stream/delivery-history.ts';
import { Stream } from '../../../lib/commands/stream/stream.ts';
import { createStreamId, minStreamId } from '../../../lib/commands/stream/stream-id.ts';
import { Elements } from '../../../lib/model/collections/elements.ts';
import type { KeyElements } from '../../../lib/replication/transactions/key-elements.ts';
import { elementKinds } from '../../../lib/storage/engine/element-keys.ts';
import { layoutOf } from '../../../lib/storage/replica/collections/element-layouts.ts';

/** The part of `KeyElements` that delivery uses. */
class MemoryElements extends Elements {
  visited = 0;
  siblings = () => [];
  previews = this.range;

  *range(_: string, from: number, to: number) {
    for (const element of this.ranked('name').range(from, to)) {
      this.visited += 1;
      yield element;
    }
  }
}

const idOf = (ms: number): string => createStreamId(BigInt(ms), 0n);

/** Creates a group that is read on writer 0. */
function createGroup({ nowMs = 0, mayMissOldWrites = false } = {}) {
  const elements = new MemoryElements(layoutOf(elementKinds.stream));
  const stream = new Stream(elements as unknown as KeyElements);
  const group = new ConsumerGroup(stream, 'g');
  group.state = { lastId: minStreamId, entriesRead: 0 };
  const context = {
    stream,
    group,
    consumer: 'c',
    countsAttempts: false,
    nowMs,
    mayMissOldWrites: () => mayMissOldWrites,
    notify: () => {},
  };
  return {
    elements,
    group,
    add: (ms: number, writer: number, after: number) =>
      stream.add(idOf(ms), [], { writer, after: idOf(after) }),
    read: (count = Number.POSITIVE_INFINITY) =>
      deliverNewEntries(context, count, true, 0).map(({ id }) => id),
  };
}

describe('delivery to a consumer group', () => {
  it('delivers each entry once despite any arrival order, duplicates and rolled-back reads', async () => {
    const step = fc.record({
      writer: fc.integer({ min: 1, max: 3 }),
      arrival: fc.nat(),
      count: fc.nat(2),
      isUndone: fc.boolean(),
    });
    const property = fc.property(
      fc.array(step, { minLength: 1, maxLength: 40, size: 'max' }),
      (steps) => {
        const { group, add, read } = createGroup();
        const writers = steps.map(({ writer }) => writer);
        const entries = steps.map((one, at) => ({
          ...one,
          ms: at + 1,
          after: writers.slice(0, at).lastIndexOf(one.writer) + 1,
        }));
        const delivered: string[] = [];
        for (const entry of [...entries.toSorted((a, b) => a.arrival - b.arrival), ...entries]) {
          add(entry.ms, entry.writer, entry.after);
          if (entry.count === 0) continue;
          const { state } = group;
          const ids = read(entry.count);
          if (entry.isUndone) group.state = state;
          else delivered.push(...ids);
        }
        expect([...delivered, ...read()].sort()).to.deep.equal(entries.map(({ ms }) => idOf(ms)));
        expect(group.state.entriesRead).to.equal(entries.length);
        expect(group.state.history?.ranges).to.have.length(new Set(writers).size);
      },
    );
    await fc.assert(property, { numRuns: 500 });
  });

  for (const [when, options] of [
    ['while old writes may be missing', { nowMs: 1_000_000, mayMissOldWrites: true }],
    ['while the gaps are recent', { nowMs: 60_000 }],
  ] as const) {
    it(`delivers the entries of any number of gaps ${when}`, () => {
      const { group, add, read } = createGroup(options);
      const late = Array.from({ length: 4 * maxRangesPerWriter }, (_, at) => 2 * at + 1);
      for (const ms of late) add(ms + 1, 1, ms);
      read();
      for (const ms of late) add(ms, 1, ms - 1);
      expect(read()).to.deep.equal(late.map(idOf));
      expect(group.state.history?.ranges).to.have.length(1);
    });
  }

  it("bounds one writer's settled gaps without closing those of another", () => {
    const { group, add, read } = createGroup({ nowMs: 1_000_000 });
    add(2, 1, 1);
    for (let ms = 10; ms < 1000; ms += 2) add(ms, 2, ms - 1);
    read();
    expect(group.state.history?.ranges).to.have.length(1 + maxRangesPerWriter);
    add(1, 1, 0);
    add(997, 2, 996);
    expect(read()).to.deep.equal([idOf(1), idOf(997)]);
  });

  it("keeps no gaps for the reading node's own removed entries", () => {
    const { group, add, read } = createGroup();
    for (const ms of [2, 4, 6]) {
      add(ms, 0, ms - 1);
      read();
    }
    expect(group.state.history?.ranges).to.have.length(1);
  });

  it('does not rescan the stream for each new or late entry', () => {
    const { elements, add, read } = createGroup();
    for (let ms = 2; ms <= 1000; ms += 2) add(ms, 0, ms - 2);
    while (read(1).length > 0);
    expect(elements.visited).to.equal(500);
    for (let ms = 3; ms < 1000; ms += 2) add(ms, 1, ms - 2);
    while (read(1).length > 0);
    expect(elements.visited).to.be.below(5000);
  });
});
