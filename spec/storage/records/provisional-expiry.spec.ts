import { expect } from 'chai';
import { timestampFromMs } from '../../../lib/model/causal/hybrid-clock.ts';
import { plainSibling, siblingKind } from '../../../lib/model/causal/record.ts';
import { coversDot } from '../../../lib/model/causal/version-vector.ts';
import { withMark } from '../../../lib/storage/records/provisional-mark.ts';
import { resolveProvisional } from '../../../lib/storage/records/provisional-metadata.ts';

const expireAtMs = 1_700_000_000_000;
const dotAt = (actor: number, offsetMs: number) => ({
  actor,
  timestamp: timestampFromMs(expireAtMs + offsetMs),
});

describe('an expiry whose writer has timestamps that run ahead', () => {
  it('does not supersede a sloppy write made after it', () => {
    const [owner, fallback, old, late] = [
      dotAt(1, 5000),
      dotAt(2, 1001),
      dotAt(3, -1000),
      dotAt(4, 1000),
    ];
    const type = Buffer.of(1);
    const marked = withMark(type, { isInherited: false, expirySince: 0, expiredAtMs: 0 });
    const siblings = [plainSibling(owner, type, expireAtMs), plainSibling(fallback, marked)].map(
      (sibling) => ({ ...sibling, kind: siblingKind.collection }),
    );
    const record = { vv: [owner, fallback], siblings };
    const {
      record: { vv },
    } = resolveProvisional({
      ...record,
      record,
      elements: [old, late],
      nowMs: expireAtMs + 2000,
      issue: () => dotAt(1, 5001),
    });
    expect([old, late].map((dot) => coversDot(vv, dot))).to.deep.equal([true, false]);
  });
});
