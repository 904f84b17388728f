/** Marking and resolving the metadata of collections that were written without a read quorum. */

import { readFileSync } from 'node:fs';
import { expect } from 'chai';
import * as fc from 'fast-check';
import { timestampFromMs } from '../../../lib/model/causal/hybrid-clock.ts';
import { keyTimeOf } from '../../../lib/model/causal/key-times.ts';
import {
  emptyRecord,
  mergeRecords,
  plainSibling,
  putCoveringAll,
  type Record,
  siblingKind,
} from '../../../lib/model/causal/record.ts';
import {
  coversDot,
  type Dot,
  makeVersionVector,
} from '../../../lib/model/causal/version-vector.ts';
import { visibleSibling } from '../../../lib/model/causal/visibility.ts';
import { activeSnapshots } from '../../../lib/storage/records/base-snapshots.ts';
import { hasProvisional, readMark } from '../../../lib/storage/records/provisional-mark.ts';
import {
  encodeMetaAfterExpiry,
  markProvisional,
  resolveProvisional,
  visibleOnceResolved,
} from '../../../lib/storage/records/provisional-metadata.ts';
import { decodeRecordRow } from '../../../lib/storage/records/stored-record.ts';

const startMs = 1_800_000_000_000;
const actors = { owner: 1, fallback: 2, resolver: 3, ownerElements: 4, fallbackElements: 5 };

const dotAt = (actor: number, atMs: number, tick = 0): Dot => ({
  actor,
  timestamp: timestampFromMs(atMs) + tick,
});

function collection(
  before: Record,
  dot: Dot,
  expireAtMs: number,
  order = dot.timestamp,
  bytes: Buffer = Buffer.of(1),
): Record {
  const sibling = { ...plainSibling(dot, bytes, expireAtMs), order };
  return putCoveringAll(before, { ...sibling, kind: siblingKind.collection });
}

function current(record: Record, nowMs: number, dot: Dot, elements: readonly Dot[] = []) {
  return { nowMs, record, vv: record.vv, elements: makeVersionVector(elements), issue: () => dot };
}

describe('provisional metadata', () => {
  it('resolves to the key that one server would hold after the same writes', async () => {
    // Writes happen at even times and expiries at odd ones.
    const anyTtl = fc.option(
      fc.nat(40).map((half) => 2 * half + 1),
      { nil: undefined, freq: 2 },
    );
    const anyWrites = fc.array(
      fc.record({ gapMs: fc.nat(10).map((half) => 2 * half + 2), ttlMs: anyTtl }),
      { minLength: 1, maxLength: 5 },
    );
    const property = fc.property(anyTtl, anyWrites, fc.nat(40), (ownerTtlMs, writes, waitMs) => {
      const written = [dotAt(actors.ownerElements, startMs)];
      let expected = { elements: [...written], expireAtMs: ownerTtlMs ? startMs + ownerTtlMs : 0 };
      const onOwner = collection(emptyRecord, dotAt(actors.owner, startMs, 1), expected.expireAtMs);
      let onFallback = emptyRecord;
      let nowMs = startMs;
      const advance = (ms: number): void => {
        nowMs += ms;
        if (expected.expireAtMs !== 0 && expected.expireAtMs <= nowMs)
          expected = { elements: [], expireAtMs: 0 };
      };
      for (const { gapMs, ttlMs } of writes) {
        advance(gapMs);
        const shown = visibleSibling(onFallback, nowMs);
        const expireAtMs = ttlMs ? nowMs + ttlMs : (shown?.expireAtMs ?? 0);
        const isExpired = shown === undefined && onFallback.siblings.length > 0;
        const bytes = isExpired ? encodeMetaAfterExpiry(1, onFallback) : shown?.bytes;
        const after = collection(
          onFallback,
          dotAt(actors.fallback, nowMs),
          expireAtMs,
          shown?.order,
          bytes,
        );
        const element = dotAt(actors.fallbackElements, nowMs, 1);
        onFallback = markProvisional(
          current(after, nowMs, dotAt(actors.fallback, nowMs, 2)),
          onFallback,
          true,
        ) as Record;
        written.push(element);
        expected.elements.push(element);
        if (ttlMs) expected.expireAtMs = expireAtMs;
      }
      advance(waitMs);
      const merged = mergeRecords(onOwner, onFallback);
      const { record: resolved } = resolveProvisional(
        current(merged, nowMs, dotAt(actors.resolver, nowMs, 3), written),
      );
      expect(hasProvisional(resolved)).to.equal(false);
      expect(written.filter((dot) => !coversDot(resolved.vv, dot))).to.deep.equal(
        expected.elements,
      );
      const expiry = expected.elements.length === 0 ? undefined : expected.expireAtMs;
      expect(visibleSibling(resolved, nowMs)?.expireAtMs).to.equal(expiry);
      expect(visibleOnceResolved(merged, nowMs)?.expireAtMs).to.equal(expiry);
    });
    await fc.assert(property, { seed: 77, numRuns: 2000 });
  });

  it('keeps an expiry that the resolving node has missed', () => {
    const stale = collection(emptyRecord, dotAt(actors.owner, startMs), 0);
    const expiring = collection(
      stale,
      dotAt(actors.owner, startMs + 1),
      startMs + 900,
      timestampFromMs(startMs),
    );
    const created = collection(emptyRecord, dotAt(actors.fallback, startMs + 2), 0);
    const sloppy = markProvisional(
      current(created, startMs + 2, dotAt(actors.fallback, startMs + 3)),
      emptyRecord,
      true,
    );
    const merged = mergeRecords(stale, sloppy as Record);
    const { record } = resolveProvisional(
      current(merged, startMs + 4, dotAt(actors.resolver, startMs + 4)),
    );
    expect(visibleSibling(mergeRecords(record, expiring), startMs + 5)?.expireAtMs).to.equal(
      startMs + 900,
    );
  });

  it('is read from a stored record with all key times and an inherited expiry', () => {
    const text = readFileSync(new URL('../../fixtures/key-times-v1', import.meta.url), 'latin1');
    const { record } = decodeRecordRow(Buffer.from(text.trim(), 'hex'));
    const names = ['superseded', 'ended', 'deleted', 'resolved', 'released'] as const;
    expect(names.map((name) => keyTimeOf(record, name) - timestampFromMs(startMs))).to.deep.equal([
      1, 2, 3, 4, 5,
    ]);
    expect(record.siblings.map(readMark)).to.deep.equal([
      { isInherited: true, expirySince: 0, expiredAtMs: startMs + 5 },
    ]);
  });

  it('is read from the stored record and hint of version 1', () => {
    const text = readFileSync(new URL('../../fixtures/provisional-v1', import.meta.url), 'latin1');
    const rows = text
      .trim()
      .split('\n')
      .map((line) => decodeRecordRow(Buffer.from(line, 'hex')));
    expect(rows.map(({ state }) => state)).to.deep.equal(['provisional', 'partial']);
    for (const { record } of rows) {
      expect(record.siblings.map(readMark)).to.deep.equal([
        { isInherited: true, expirySince: 5000, expiredAtMs: 7000 },
      ]);
      expect(activeSnapshots(record)).to.deep.equal([{ actor: 9, timestamp: 1000 }]);
    }
  });
});
