/**
 * Makes a key agree with its elements, after two sides of a split have changed them (rule:
 * collections).
 *
 *   the key has               its elements    it becomes
 *   a collection              are all gone    the string that lies beside it, or else deleted
 *   two collections           of one are gone the other one
 *   nothing, by a delete      are there       a collection
 *   a string                  are there       a collection, with the string beside it
 */
import {
  plainSibling,
  put,
  type Record,
  type Sibling,
  siblingKind,
} from '../../model/causal/record.ts';
import { compareVersions, join, nothingSeen } from '../../model/causal/version-vector.ts';
import { holdsCollection, visible, withoutCollections } from '../../model/causal/visible.ts';
import type { Visible } from '../../model/strings/update.ts';
import {
  type ElementKind,
  elementKindOf,
  elementKinds,
} from '../../storage/engine/element-keys.ts';
import { collectionValue } from '../../storage/records/fills.ts';
import type { Draft } from '../../storage/replica/draft.ts';

/** What has to be done: a new record of the key, its delete, or a new life of this kind. */
export type Remedy = Record | 'delete' | ElementKind | undefined;

export function remedyFor(draft: Draft): Remedy {
  const { shown, record, nowMs } = draft;
  if (holdsCollection(record)) {
    if (draft.collection.size > 0) return withoutEmptied(draft);
    const others = { ...withoutCollections(record), vv: join(record.vv, draft.elements) };
    if (visible(others, nowMs) !== undefined) return others;
    // A stream may be empty, unless the other side has ended it.
    const mayStay = shown?.bytes[0] === elementKinds.stream && others.siblings.length === 0;
    return shown === undefined || mayStay ? undefined : 'delete';
  }
  const kind = draft.collection.anyKind;
  if (shown === undefined) return elementKindOf(kind);
  // Other owners may know of a later string, which has seen the elements.
  if (kind === 0 || compareVersions(draft.stored.vv, record.vv) !== 'equal') return undefined;
  const life = plainSibling(draft.issue(record.vv), collectionValue(kind, []));
  return put(record, nothingSeen, { ...life, kind: siblingKind.collection });
}

/** Two sides have made collections of different types, and the one that shows has no elements. */
export function withoutEmptied({ collection, collectionShown, record }: Draft): Record | undefined {
  if (collectionShown === 0 || collection.sizeOf(collectionShown) > 0) return undefined;
  const isEmptied = ({ kind, bytes }: Sibling): boolean =>
    kind === siblingKind.collection && bytes[0] === collectionShown;
  const others = { vv: record.vv, siblings: record.siblings.filter((one) => !isEmptied(one)) };
  return holdsCollection(others) ? others : undefined;
}

/**
 * A key that was deleted beside elements that the delete had not seen, if the unit has looked at
 * them: they show at once, and so does their key, before it is made anew.
 */
export function unseenCollection(draft: Draft): Visible | undefined {
  const kind = draft.knownCollection?.anyKind ?? 0;
  if (kind === 0 || draft.shown !== undefined || holdsCollection(draft.record)) return undefined;
  return { bytes: Buffer.of(kind), expireAtMs: 0, kind: siblingKind.collection };
}
