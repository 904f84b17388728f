import { expect } from 'chai';
import * as fc from 'fast-check';
import {
  emptyRecord,
  putSibling,
  type Record,
  removeSiblings,
} from '../../../lib/model/causal/record.ts';
import { visibleSibling } from '../../../lib/model/causal/visibility.ts';
import { SlotSet } from '../../../lib/model/ring/slot-set.ts';
import { scanCursorStep, scanPositionOf } from '../../../lib/storage/engine/keys.ts';
import type { ReplicaScanEntry, ReplicaScanPage } from '../../../lib/storage/replica/scanner.ts';
import { siblingForDot, smallRecord } from '../../model/causal/arbitraries.ts';
import { ReplicaHarness, recordKeyOf, setMutation } from './replica-harness.ts';

const end = 16384 * 2 ** 32;

async function entriesOf(
  harness: ReplicaHarness,
  to: number,
  count: number,
  slots?: SlotSet,
): Promise<ReplicaScanEntry[]> {
  const entries: ReplicaScanEntry[] = [];
  let from: number | undefined = 0;
  while (from !== undefined) {
    const page: ReplicaScanPage = await harness.run(
      harness.scanner.ringPage(0, { from, to, slots }, count),
    );
    const last = page.entries.at(-1);
    if (page.next !== undefined) {
      expect(page.next).to.be.within(from + 1, to - 1);
      expect(page.next % scanCursorStep, 'a page must end at a cursor step boundary').to.equal(0);
      if (last !== undefined) expect(last.position).to.be.below(page.next);
    }
    entries.push(...page.entries);
    from = page.next;
  }
  return entries;
}

describe('replica pages for a ring-wide SCAN', () => {
  it('returns each record of the database once and in order, up to the end position', async () => {
    await fc.assert(
      fc.property(fc.nat(1e6), fc.integer({ min: 1, max: 9 }), async (seed, count) => {
        const harness = await ReplicaHarness.started(seed);
        const { random } = harness.time;
        const records = await fc.sample(smallRecord(), { numRuns: 40, seed });
        const stored = new Map<string, Record>();
        for (const [index, record] of records.entries()) {
          // The same key name in two databases has the same scan position.
          const recordKey = recordKeyOf(`k${index % 30}`, index < 30 ? 0 : 1);
          await harness.run(harness.replica.merge(recordKey, record));
          if (index < 30 && record.vv.length > 0) stored.set(`k${index}`, record);
        }
        const to = random.below(2) === 0 ? end : Math.floor(end / 2);
        const entries = await entriesOf(harness, to, count);
        const expected = [...stored.keys()].filter(
          (name) => scanPositionOf(recordKeyOf(name).storageKey) < to,
        );
        expect(entries.map(({ key }) => String(key)).sort()).to.deep.equal(expected.sort());
        const positions = entries.map(({ position }) => position);
        expect(positions).to.deep.equal(positions.toSorted((a, b) => a - b));
        for (const { key, position, visible: isVisible } of entries) {
          const record = stored.get(String(key)) ?? emptyRecord;
          expect(position).to.equal(scanPositionOf(recordKeyOf(String(key)).storageKey));
          expect(isVisible).to.equal(visibleSibling(record, harness.time.wallMs) !== undefined);
        }
        await harness.end();
      }),
      { numRuns: 25 },
    );
  });

  it('returns each record in the requested slots once, and no others', async () => {
    const range = fc
      .tuple(fc.nat({ max: 16383 }), fc.nat({ max: 3000 }))
      .map(([start, more]) => ({ start, end: Math.min(start + more, 16383) }));
    const ranges = fc.array(range, { maxLength: 6 });
    const counts = fc.constantFrom(1, 3, 10, 1000);
    await fc.assert(
      fc.property(fc.nat(1e6), ranges, counts, async (seed, wanted, count) => {
        const harness = await ReplicaHarness.started(seed);
        const names = Array.from({ length: 60 }, (_, index) => `k${index}`);
        await harness.run(
          Promise.all(
            names.map((name) => harness.replica.mutate(recordKeyOf(name), setMutation('v'))),
          ),
        );
        const slots = SlotSet.of(wanted);
        const to = harness.time.random.below(2) === 0 ? end : Math.floor(end / 2);
        const entries = await entriesOf(harness, to, count, slots);
        const expected = names
          .map((name) => recordKeyOf(name))
          .filter(({ slot, storageKey }) => slots.has(slot) && scanPositionOf(storageKey) < to)
          .map(({ storageKey }) => scanPositionOf(storageKey));
        expect(entries.map(({ position }) => position)).to.deep.equal(
          expected.sort((a, b) => a - b),
        );
        expect(await harness.run(harness.scanner.count(0, slots))).to.deep.equal({
          keys: names.filter((name) => slots.has(recordKeyOf(name).slot)).length,
          expires: 0,
        });
        await harness.end();
      }),
      { numRuns: 40 },
    );
  });

  it('reads almost no rows outside the requested slots', async () => {
    const harness = await ReplicaHarness.started(5);
    const names = Array.from({ length: 2000 }, (_, index) => `k${index}`);
    await harness.run(
      Promise.all(names.map((name) => harness.replica.mutate(recordKeyOf(name), setMutation('v')))),
    );
    let rows = 0;
    const open = harness.disk.cursor.bind(harness.disk);
    harness.disk.cursor = (range) => {
      const cursor = open(range);
      const next = async (count: number) => {
        const page = await cursor.next(count);
        rows += page.length;
        return page;
      };
      return { next, close: () => cursor.close() };
    };
    const every = Array.from({ length: 16 }, (_, run) => run * 1024);
    const slots = SlotSet.of(every.map((start) => ({ start, end: start + 63 })));
    const entries = await entriesOf(harness, end, 1000, slots);
    expect(entries.length).to.be.within(80, 180);
    expect(rows).to.be.within(entries.length, entries.length + every.length);
    await harness.end();
  });

  it('ranks deletes and TTL changes above the write that they replace', async () => {
    const harness = await ReplicaHarness.started(2);
    const value = { ...siblingForDot({ actor: 1, timestamp: 5 }), order: 5 };
    const written = putSibling(emptyRecord, [], value);
    const rewritten = { ...value, dot: { actor: 2, timestamp: 8 }, order: 5 };
    const cases = {
      written,
      deleted: removeSiblings(written, written.vv),
      tombstone: putSibling(written, written.vv, {
        ...siblingForDot({ actor: 1, timestamp: 8 }),
        order: 8,
      }),
      persisted: putSibling(written, written.vv, rewritten),
    };
    for (const [name, record] of Object.entries(cases)) {
      await harness.run(harness.replica.merge(recordKeyOf(name), record));
    }
    const ranks = new Map(
      (await entriesOf(harness, end, 10)).map(({ key, order, timestamp, visible: isVisible }) => [
        String(key),
        [order, timestamp, isVisible],
      ]),
    );
    expect(Object.fromEntries(ranks)).to.deep.equal({
      written: [5, 5, true],
      deleted: [5, Number.MAX_SAFE_INTEGER, false],
      tombstone: [8, 8, false],
      persisted: [5, 8, true],
    });
    await harness.end();
  });
});

describe('scanning a small database next to a large one', () => {
  it('finds the only key of a small database in one SCAN page and with RANDOMKEY', async () => {
    const harness = await ReplicaHarness.started(3);
    const written = putSibling(emptyRecord, [], siblingForDot({ actor: 1, timestamp: 5 }));
    for (let n = 0; n < 1000; n += 1)
      await harness.run(harness.replica.merge(recordKeyOf(`k${n}`), written));
    await harness.run(harness.replica.merge(recordKeyOf('only', 1), written));
    const page = await harness.run(harness.scanner.page(1, 0, 10));
    expect([page.keys.map(String), page.next]).to.deep.equal([['only'], undefined]);
    expect(String(await harness.run(harness.scanner.randomKey(1)))).to.equal('only');
    expect(await harness.run(harness.scanner.randomKey(2))).to.equal(undefined);
    await harness.end();
  });
});
