/**
 * Changes of elements in a collection that has been filled with crates (storage/records/fills.ts). From
 * then on a record of its own counts for the element. If it is in a crate, that record has to stay
 * as long as the crate does, else what the crate says would be back: it has a sibling that is
 * `uncrated`, beside the new value or in the place of the removed one. Other records may be
 * forgotten as usual.
 */
import { emptyBytes } from '../../base/bytes.ts';
import {
  plainSibling,
  put,
  type Record,
  type SiblingKind,
  siblingKind,
} from '../../model/causal/record.ts';
import {
  covered,
  including,
  join,
  nothingSeen,
  type VersionVector,
} from '../../model/causal/version-vector.ts';
import type { Draft } from '../../storage/replica/draft.ts';

export interface Fills {
  readonly fills: VersionVector;
  /** The version vector of the key. */
  readonly cleared: VersionVector;
}

/** `isThere`: readers are shown the element. `value`: the new one; undefined: it is removed. */
export function besideFills(
  draft: Draft,
  { fills, cleared }: Fills,
  isThere: boolean,
  value: Buffer | undefined,
): Record {
  let record: Record = { vv: join(draft.vv, fills), siblings: [] };
  const add = (kind: SiblingKind, bytes: Buffer): void => {
    const sibling = { ...plainSibling(draft.issue(record.vv), bytes), kind };
    record = put(record, nothingSeen, sibling);
  };
  const isCrated = isInCrate(draft.record, { fills, cleared }, isThere);
  if (isCrated) add(siblingKind.uncrated, emptyBytes);
  if (value !== undefined) add(siblingKind.value, value);
  else if (!isCrated) return { ...record, vv: including(record.vv, draft.issue(record.vv)) };
  return record;
}

function isInCrate(record: Record, { fills, cleared }: Fills, isThere: boolean): boolean {
  const own = record.siblings.filter(({ dot }) => !covered(cleared, dot));
  // Then only a crate can show it.
  if (own.length === 0) return isThere;
  const hasSeenAll = fills.every((dot) => covered(record.vv, dot));
  return !hasSeenAll || own.some(({ kind }) => kind === siblingKind.uncrated);
}
