import { expect } from 'chai';
import * as fc from 'fast-check';
import type { MaybePromise } from '../../../lib/base/maybe-promise.ts';
import { SlotSet } from '../../../lib/model/ring/slot-set.ts';
import { slotCount } from '../../../lib/model/ring/slots.ts';
import { ReplicaHarness, recordKeyOf, setMutation } from './replica-harness.ts';

const all = SlotSet.of([{ start: 0, end: slotCount - 1 }]);
const names = Array.from({ length: 12 }, (_, index) => `key ${index}`);

type Step =
  | { readonly kind: 'set'; readonly name: string; readonly db: number; readonly ttlMs: number }
  | { readonly kind: 'flush'; readonly db: number }
  | { readonly kind: 'recount' | 'crash' }
  | { readonly kind: 'advance'; readonly byMs: number };

const name = fc.constantFrom(...names);
const db = fc.constantFrom(0, 0, 0, 1);
const step: fc.Arbitrary<Step> = fc.oneof(
  {
    weight: 12,
    arbitrary: fc.record({
      kind: fc.constant('set' as const),
      name,
      db,
      ttlMs: fc.constantFrom(0, 0, 500),
    }),
  },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('flush' as const), db }) },
  { weight: 2, arbitrary: fc.constant({ kind: 'recount' as const }) },
  { weight: 1, arbitrary: fc.constant({ kind: 'crash' as const }) },
  {
    weight: 4,
    arbitrary: fc.record({ kind: fc.constant('advance' as const), byMs: fc.nat({ max: 20 }) }),
  },
);

/** Starts a step and returns its result without waiting for it. */
function start(harness: ReplicaHarness, step: Step): MaybePromise<unknown> {
  if (step.kind === 'set') {
    const { ttlMs } = step;
    return harness.replica.mutate(recordKeyOf(step.name, step.db), (current) => {
      const { record } = setMutation('v')(current);
      if (record === undefined || ttlMs === 0) return { ...(record && { record }), result: 0 };
      const expireAtMs = current.nowMs + ttlMs;
      const siblings = record.siblings.map((sibling) => ({ ...sibling, expireAtMs }));
      return { record: { ...record, siblings }, result: 0 };
    });
  }
  if (step.kind === 'flush') return harness.replica.flush([step.db]);
  if (step.kind === 'recount') harness.store.recount();
  return undefined;
}

/** Counts the keys in each test key's slot by scanning storage. */
async function countByScan(harness: ReplicaHarness): Promise<number[]> {
  const counts: number[] = [];
  for (const key of names) {
    const { slot } = recordKeyOf(key);
    const set = SlotSet.of([{ start: slot, end: slot }]);
    counts.push((await harness.run(harness.scanner.count(0, set))).keys);
  }
  return counts;
}

describe('SlotCounts', () => {
  it('keeps per-slot key counts exact despite writes, flushes and crashes during a recount', async () => {
    await fc.assert(
      fc.property(fc.nat(), fc.array(step, { maxLength: 40 }), async (seed, steps) => {
        const harness = await ReplicaHarness.started(seed);
        let inFlight: MaybePromise<unknown>[] = [];
        for (const one of steps) {
          if (one.kind === 'crash') {
            await harness.run(Promise.all(inFlight));
            inFlight = [];
            await harness.crash();
          } else if (one.kind === 'advance') await harness.time.advance(one.byMs);
          else inFlight.push(start(harness, one));
        }
        await harness.run(Promise.all(inFlight));
        await harness.run(harness.store.verified);
        while (harness.store.state === 'checking') await harness.time.advance(10);
        const { slotCounts } = harness;
        expect(slotCounts.complete).to.equal(true);
        const counted = names.map((key) => slotCounts.of(recordKeyOf(key).slot).keys);
        expect(counted).to.deep.equal(await countByScan(harness));
        expect(slotCounts.sum(all)).to.deep.equal(await harness.run(harness.scanner.count(0, all)));
        await harness.end();
      }),
      { numRuns: 150 },
    );
  });

  it('reports slot counts as incomplete until the first scan finishes', async () => {
    const harness = await ReplicaHarness.started(1);
    expect(harness.slotCounts.complete).to.equal(false);
    await harness.run(harness.store.verified);
    expect(harness.slotCounts.complete).to.equal(true);
    await harness.end();
  });
});
