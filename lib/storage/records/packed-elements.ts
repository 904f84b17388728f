/**
 * A small collection is created as one record, whose packs stand for element records that were never
 * written (packs.ts). An element's state is the merge of its own record, if it has
 * one, with its value in each pack. All rules for elements therefore apply unchanged.
 *
 * Invariant (rule: packed elements): a write that replaces the metadata keeps the packs that its
 * version vector does not cover, unless all their elements are removed. The tombstone of a packed
 * element stays for as long as the pack does.
 *
 * A linked ring dissolves such a pack (rule: dissolved packs). Once every owner has a row for each of its
 * elements, the key's version vector gains the pack's `dissolvedDot`, and the pack has no effect.
 */

import { fromMapKeyPooled } from '../../base/bytes.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import {
  emptyRecord,
  hasPacks,
  mergeRecords,
  plainSibling,
  type Record,
} from '../../model/causal/record.ts';
import {
  compareDots,
  coversDot,
  type Dot,
  makeVersionVector,
  type VersionVector,
} from '../../model/causal/version-vector.ts';
import { noPacks, type Pack, PackCursor, readPacks } from './packs.ts';

/** Returns the packs of a metadata record, even dead ones, sorted by dot. */
export function storedPacks({ siblings }: Record): readonly Pack[] {
  let packs = noPacks;
  for (const sibling of siblings) {
    if (!hasPacks(sibling)) continue;
    const own = readPacks(sibling.bytes);
    packs = packs.length === 0 ? own : mergePacks(packs, own);
  }
  return packs;
}

function mergePacks(a: readonly Pack[], b: readonly Pack[]): readonly Pack[] {
  const added = b.filter((pack) => !includesPack(a, pack));
  return [...a, ...added].sort((one, other) => compareDots(one.dot, other.dot));
}

export function includesPack(packs: readonly Pack[], { dot }: Pack): boolean {
  return packs.some((pack) => compareDots(pack.dot, dot) === 0);
}

/** There are several if the collection was created concurrently. */
export function activePacks(record: Record, flushTimestamp: Timestamp = 0): readonly Pack[] {
  return uncoveredPacks(storedPacks(record), record.vv, flushTimestamp);
}

/** Returns `packs` itself if all of them are uncovered. */
export function uncoveredPacks(
  packs: readonly Pack[],
  vv: VersionVector,
  flushTimestamp: Timestamp = 0,
): readonly Pack[] {
  if (packs.length === 0) return packs;
  const isLive = ({ dot }: Pack): boolean => dot.timestamp > flushTimestamp && !endsPack(vv, dot);
  return packs.every(isLive) ? packs : packs.filter(isLive);
}

/** True if the key's version vector shows that the pack with this dot was deleted or dissolved. */
export function endsPack(vv: VersionVector, dot: Dot): boolean {
  return coversDot(vv, dot) || coversDot(vv, dissolvedDot(dot));
}

/**
 * Returns the version vector entry that marks a pack as dissolved. Its actor ID is the pack's with bit 1
 * flipped, so it supersedes no element. Bit 0 is already used by `snapshotActor`.
 */
export function dissolvedDot({ actor, timestamp }: Dot): Dot {
  return { actor: actor % 4 < 2 ? actor + 2 : actor - 2, timestamp };
}

export function dotsOfPacks(packs: readonly Pack[]): VersionVector {
  return makeVersionVector(packs.map(({ dot }) => dot));
}

/** True if an element's record with this version vector is its whole state. */
export function coversPacks(vv: VersionVector, packs: readonly Pack[]): boolean {
  for (const { dot } of packs) if (!coversDot(vv, dot)) return false;
  return true;
}

/** Returns the record for which the packs stand, or `emptyRecord` if none has the element. */
export function packedRecord(packs: readonly Pack[], kind: number, name: string): Record {
  let record = emptyRecord;
  for (const pack of packs) {
    const cursor = new PackCursor(pack);
    if (pack.kind !== kind || !cursor.seek(name)) continue;
    const { dot } = pack;
    const own = { vv: [dot], siblings: [plainSibling(dot, fromMapKeyPooled(cursor.value))] };
    record = record === emptyRecord ? own : mergeRecords(record, own);
  }
  return record;
}

/** Returns an element's whole state, which is `own` itself if the packs add nothing. */
export function withPacked(
  own: Record,
  packs: readonly Pack[],
  kind: number,
  name: string,
): Record {
  const packed = coversPacks(own.vv, packs) ? emptyRecord : packedRecord(packs, kind, name);
  if (packed === emptyRecord) return own;
  return own.vv.length === 0 ? packed : mergeRecords(own, packed);
}
