import { expect } from 'chai';
import * as fc from 'fast-check';
import {
  emptyRecord,
  findRecordViolation,
  mergeRecords,
  prunableDots,
  pruneDots,
  putCoveringAll,
  putSibling,
  type Record,
  removeSiblings,
  replaceSibling,
  type Sibling,
} from '../../../lib/model/causal/record.ts';
import { commonDots, coversDot, joinVectors } from '../../../lib/model/causal/version-vector.ts';
import { siblingForDot, smallRecord, smallVector } from './arbitraries.ts';

const record = smallRecord();
/** Generates a write that is newer than any generated record. */
const fresh = fc.nat({ max: 4 }).map((actor) => siblingForDot({ actor, timestamp: 9 }));

const dotsOf = (siblings: readonly Sibling[]) =>
  siblings.map(({ dot }) => `${dot.actor}/${dot.timestamp}`);

/**
 * Returns 0 if the dot is unseen, 1 if live and 2 if superseded. A merge takes the maximum for each
 * dot.
 */
function dotState({ vv, siblings }: Record, dot: { actor: number; timestamp: number }): number {
  if (!coversDot(vv, dot)) return 0;
  return dotsOf(siblings).includes(`${dot.actor}/${dot.timestamp}`) ? 1 : 2;
}

describe('record', () => {
  for (const variants of [1, 3]) {
    const kind = variants === 1 ? 'records' : 'records with different values for the same dot';
    it(`merges ${kind} commutatively, associatively and idempotently`, async () => {
      const any = smallRecord(variants);
      await fc.assert(
        fc.property(any, any, any, (a, b, c) => {
          expect(mergeRecords(a, b)).to.deep.equal(mergeRecords(b, a));
          expect(mergeRecords(a, mergeRecords(b, c))).to.deep.equal(
            mergeRecords(mergeRecords(a, b), c),
          );
          expect(mergeRecords(a, { ...a })).to.equal(a);
        }),
        { numRuns: 500 },
      );
    });
  }

  it('merges each dot to the later of its two states (unseen, live, superseded)', async () => {
    await fc.assert(
      fc.property(record, record, (a, b) => {
        const merged = mergeRecords(a, b);
        for (let actor = 0; actor < 4; actor += 1) {
          for (let timestamp = 1; timestamp < 6; timestamp += 1) {
            const dot = { actor, timestamp };
            expect(dotState(merged, dot)).to.equal(Math.max(dotState(a, dot), dotState(b, dot)));
          }
        }
      }),
    );
  });

  it('returns the first record itself when a merge adds nothing', async () => {
    await fc.assert(
      fc.property(record, record, (a, b) => {
        const merged = mergeRecords(a, b);
        expect(mergeRecords(merged, b)).to.equal(merged);
        expect(mergeRecords(merged, a)).to.equal(merged);
        expect(mergeRecords(a, emptyRecord)).to.equal(a);
      }),
    );
  });

  it('preserves the record invariant across puts and removes', async () => {
    await fc.assert(
      fc.property(record, smallVector, fresh, (start, context, sibling) => {
        expect(findRecordViolation(putSibling(start, context, sibling))).to.equal(undefined);
        expect(findRecordViolation(putCoveringAll(start, sibling))).to.equal(undefined);
        expect(findRecordViolation(removeSiblings(start, context))).to.equal(undefined);
      }),
    );
  });

  it('drops siblings covered by the context of a put and keeps concurrent ones', async () => {
    await fc.assert(
      fc.property(record, smallVector, fresh, (start, context, sibling) => {
        const after = putSibling(start, context, sibling);
        const rest = start.siblings.filter(({ dot }) => !coversDot(context, dot));
        expect(dotsOf(after.siblings)).to.have.members(dotsOf([...rest, sibling]));
        expect(after.vv).to.deep.equal(joinVectors(joinVectors(start.vv, context), [sibling.dot]));
      }),
    );
  });

  it('treats putCoveringAll as a put with the current version vector as context', async () => {
    await fc.assert(
      fc.property(record, fresh, (start, sibling) => {
        expect(putCoveringAll(start, sibling)).to.deep.equal(putSibling(start, start.vv, sibling));
        expect(putCoveringAll(start, sibling)).to.deep.equal(
          putSibling(start, [...start.vv], sibling),
        );
      }),
    );
  });

  it('removes exactly the siblings that a delete covers and does not resurrect them on merge', async () => {
    await fc.assert(
      fc.property(record, smallVector, (start, context) => {
        const after = removeSiblings(start, context);
        const rest = start.siblings.filter(({ dot }) => !coversDot(context, dot));
        expect(after.siblings).to.deep.equal(rest);
        expect(after.vv).to.deep.equal(joinVectors(start.vv, context));
        expect(removeSiblings(after, context)).to.equal(after);
        expect(mergeRecords(after, start)).to.equal(after);
      }),
    );
  });

  it('replaces one sibling without superseding other writes by the same actor', () => {
    const [old, earlier, other] = [
      siblingForDot({ actor: 1, timestamp: 5 }),
      siblingForDot({ actor: 1, timestamp: 3 }),
      siblingForDot({ actor: 2, timestamp: 4 }),
    ];
    const start = putSibling(putSibling(putSibling(emptyRecord, [], earlier), [], old), [], other);
    const renewed = siblingForDot({ actor: 3, timestamp: 9 });
    const after = replaceSibling(start, old.dot, renewed);
    expect(dotsOf(after.siblings)).to.deep.equal(['1/3', '2/4', '3/9']);
    expect(mergeRecords(start, after)).to.deep.equal(after);
    const ahead = putSibling(start, [], siblingForDot({ actor: 1, timestamp: 7 }));
    expect(dotsOf(mergeRecords(ahead, after).siblings)).to.deep.equal(['1/3', '1/7', '2/4', '3/9']);
  });

  it('throws when replacing a sibling that is not in the record', () => {
    const start = putSibling(emptyRecord, [], siblingForDot({ actor: 1, timestamp: 5 }));
    const renewed = siblingForDot({ actor: 3, timestamp: 9 });
    expect(() => replaceSibling(start, { actor: 1, timestamp: 4 }, renewed)).to.throw(
      'must be in the record',
    );
  });

  it('rejects a write whose dot is already covered by the record or the context', () => {
    const start = putSibling(emptyRecord, [], siblingForDot({ actor: 1, timestamp: 5 }));
    const context = [{ actor: 1, timestamp: 8 }];
    for (const timestamp of [4, 5]) {
      const stale = siblingForDot({ actor: 1, timestamp });
      expect(() => putSibling(start, [], stale)).to.throw('above all');
      expect(() => putCoveringAll(start, stale)).to.throw('above all');
      expect(() => replaceSibling(start, { actor: 1, timestamp: 5 }, stale)).to.throw('above all');
    }
    expect(() => putSibling(start, context, siblingForDot({ actor: 1, timestamp: 8 }))).to.throw(
      'above all',
    );
  });

  it('describes the violation when a record breaks the invariant', () => {
    const [one, two] = [
      { actor: 1, timestamp: 5 },
      { actor: 2, timestamp: 5 },
    ];
    const violations: [Record, string][] = [
      [{ vv: [two, one], siblings: [] }, 'out of order'],
      [{ vv: [one, one], siblings: [] }, 'out of order'],
      [{ vv: [{ actor: 1, timestamp: 0 }], siblings: [] }, 'invalid dot'],
      [{ vv: [one], siblings: [siblingForDot(two)] }, 'not covered'],
      [{ vv: [two], siblings: [siblingForDot(one)] }, 'not covered'],
      [{ vv: [one], siblings: [siblingForDot({ actor: 1, timestamp: 6 })] }, 'not covered'],
      [{ vv: [one, two], siblings: [siblingForDot(two), siblingForDot(one)] }, 'out of order'],
      [{ vv: [one], siblings: [siblingForDot(one), siblingForDot(one)] }, 'out of order'],
      [{ vv: [one], siblings: [{ ...siblingForDot(one), order: 0 }] }, 'invalid order'],
      [{ vv: [one], siblings: [{ ...siblingForDot(one), expireAtMs: 2 ** 53 }] }, 'invalid expiry'],
    ];
    for (const [broken, text] of violations) expect(findRecordViolation(broken)).to.contain(text);
  });

  it('merges to the same siblings after pruning entries that are superseded on both sides', async () => {
    await fc.assert(
      fc.property(record, record, (a, b) => {
        const prunable = commonDots(prunableDots(a), prunableDots(b));
        const afterPruning = pruneDots(mergeRecords(a, b), prunable);
        expect(findRecordViolation(afterPruning)).to.equal(undefined);
        expect(afterPruning.siblings).to.deep.equal(mergeRecords(a, b).siblings);
        expect(mergeRecords(pruneDots(a, prunable), pruneDots(b, prunable))).to.deep.equal(
          afterPruning,
        );
        // If one replica has not pruned yet, the vector entries reappear but no values do.
        const late = mergeRecords(pruneDots(a, prunable), b);
        expect(late.siblings).to.deep.equal(afterPruning.siblings);
        expect(pruneDots(late, prunable)).to.deep.equal(afterPruning);
      }),
      { numRuns: 1000 },
    );
  });
});
