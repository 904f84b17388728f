/**
 * Extracts the value that a quorum read has found. An expired value keeps its expiry time, because the
 * reader must confirm the expiry before it reports the key as missing (rule: ordered expiry).
 */

import { emptyBytes } from '../../base/bytes.ts';
import type { Record } from '../../model/causal/record.ts';
import { isExpired, winningSibling } from '../../model/causal/visibility.ts';
import type { VisibleValue } from '../../model/strings/update.ts';
import { visibleOnceResolved } from '../../storage/records/provisional-metadata.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import type { ExpiryBarrier } from '../quorum/expiry-barrier.ts';

interface ReadValueDeps {
  readonly expiries: ExpiryBarrier;
  readonly replica: Replica;
}

export function valueInRow(
  { expiries, replica }: ReadValueDeps,
  recordKey: RecordKey,
  row: Buffer,
): VisibleValue | undefined {
  if (row.length === 0) return undefined;
  return (
    replica.valueReader.visibleIn(recordKey.db, row, false, expiries.slowestClock) ??
    expiredValue(expiries, replica.decodeRow(recordKey, row).record)
  );
}

export function valueInRecord(deps: ReadValueDeps, record: Record): VisibleValue | undefined {
  const { expiries } = deps;
  countSiblings(deps, record);
  return (
    visibleOnceResolved(record, expiries.slowestClock.wallMs()) ?? expiredValue(expiries, record)
  );
}

function expiredValue(
  { slowestClock }: ExpiryBarrier,
  { siblings }: Record,
): VisibleValue | undefined {
  const expireAtMs = winningSibling(siblings)?.expireAtMs ?? 0;
  return isExpired(expireAtMs, slowestClock.wallMs())
    ? { bytes: emptyBytes, expireAtMs }
    : undefined;
}

export function countSiblings(
  { replica }: Pick<ReadValueDeps, 'replica'>,
  { siblings }: Record,
): void {
  if (siblings.length > 1) replica.valueReader.readsWithSiblings += 1;
}
