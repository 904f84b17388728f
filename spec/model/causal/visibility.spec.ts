import { expect } from 'chai';
import * as fc from 'fast-check';
import {
  emptyRecord,
  type Record,
  type Sibling,
  siblingKind,
} from '../../../lib/model/causal/record.ts';
import {
  isExpired,
  liveSiblings,
  visibleSibling,
  winningSibling,
  withoutFlushed,
} from '../../../lib/model/causal/visibility.ts';
import { anyRecord } from './arbitraries.ts';

const nowMs = 1_800_000_000_000;

/** Builds a record with one sibling per actor, applying the given overrides. */
function recordOf(...siblings: readonly Partial<Sibling>[]): Record {
  const whole = siblings.map((given, actor) => ({
    dot: { actor, timestamp: 10 },
    order: 10,
    kind: siblingKind.value,
    expireAtMs: 0,
    bytes: Buffer.from(`${actor}`),
    ...given,
  }));
  return { vv: whole.map(({ dot }) => dot), siblings: whole };
}

const text = (sibling: Sibling | undefined) => sibling?.bytes.toString();

describe('sibling visibility', () => {
  it('picks the winning sibling by order, then timestamp, then actor', () => {
    const late = { dot: { actor: 1, timestamp: 99 } };
    expect(text(visibleSibling(recordOf({ order: 11 }, late), nowMs))).to.equal('0');
    expect(text(visibleSibling(recordOf({}, late, {}), nowMs))).to.equal('1');
    expect(text(visibleSibling(recordOf({}, {}, {}), nowMs))).to.equal('2');
    expect(visibleSibling(emptyRecord, nowMs)).to.equal(undefined);
  });

  it('reads a key as missing when a tombstone or an expired value wins', () => {
    expect(
      visibleSibling(recordOf({}, { order: 11, kind: siblingKind.tombstone }), nowMs),
    ).to.equal(undefined);
    expect(visibleSibling(recordOf({}, { order: 11, expireAtMs: nowMs }), nowMs)).to.equal(
      undefined,
    );
    expect(
      text(visibleSibling(recordOf({}, { order: 11, expireAtMs: nowMs + 1 }), nowMs)),
    ).to.equal('1');
    expect(text(visibleSibling(recordOf({}, { order: 9, expireAtMs: 1 }), nowMs))).to.equal('0');
  });

  it('expires a value exactly at its expiry time and treats 0 as no expiry', () => {
    expect(isExpired(0, nowMs)).to.equal(false);
    expect(isExpired(nowMs + 1, nowMs)).to.equal(false);
    expect(isExpired(nowMs, nowMs)).to.equal(true);
  });

  it('lists live siblings newest first, starting with the winner if it is live', async () => {
    await fc.assert(
      fc.property(anyRecord, (record) => {
        const live = liveSiblings(record, nowMs);
        const best = winningSibling(record.siblings);
        live.forEach((sibling, index) => {
          expect(winningSibling(live.slice(index))).to.equal(sibling);
          expect(sibling.kind).to.equal(siblingKind.value);
          expect(isExpired(sibling.expireAtMs, nowMs)).to.equal(false);
        });
        if (visibleSibling(record, nowMs) !== undefined) expect(live[0]).to.equal(best);
        else expect(live.includes(best as Sibling)).to.equal(false);
      }),
    );
  });

  it('drops siblings ordered at or before a flush and keeps the version vector', () => {
    const record = recordOf({ order: 5 }, { order: 6 }, { order: 7 });
    const after = withoutFlushed(record, 6);
    expect(after.vv).to.equal(record.vv);
    expect(after.siblings.map(({ order }) => order)).to.deep.equal([7]);
    expect(withoutFlushed(record, 4)).to.equal(record);
    expect(withoutFlushed(emptyRecord, 4)).to.equal(emptyRecord);
  });
});
