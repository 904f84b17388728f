/**
 * Resolves the visible value of a collection element. Siblings covered by the collection key's
 * version vector (`cleared`) count as deleted.
 */

import { fromMapKey, mapKey } from '../../base/bytes.ts';
import { asReset } from '../../model/causal/counter-writes.ts';
import { hasCounter, type Record, type Sibling, siblingKind } from '../../model/causal/record.ts';
import { coversDot, type Dot, type VersionVector } from '../../model/causal/version-vector.ts';
import { liveSiblings, winningSibling } from '../../model/causal/visibility.ts';
import {
  encodeField,
  fieldExpiryOf,
  fieldHeaderPrefix,
  fieldValueOf,
} from '../../model/collections/hash-fields.ts';

/** Returns all concurrent values of an element as strings, with the winning value first. */
export function concurrentElementValues(
  cleared: VersionVector,
  { vv, siblings }: Record,
): readonly string[] {
  const visible = { vv, siblings: uncoveredValues(cleared, siblings) };
  return liveSiblings(visible, 0).map((sibling) => mapKey(withFieldHeader(sibling).bytes));
}

/** Returns an element's winning value as a string, or undefined if the element is deleted. */
export function visibleElementValue(
  cleared: VersionVector,
  { siblings }: Record,
): string | undefined {
  const visible = winningElementSibling(cleared, siblings);
  return visible && mapKey(visible.bytes);
}

export function winningElementSibling(
  cleared: VersionVector,
  siblings: readonly Sibling[],
): Sibling | undefined {
  const only = siblings.length === 1 ? siblings[0] : undefined;
  if (only?.kind === siblingKind.value && !coversDot(cleared, only.dot)) return only;
  const uncovered = uncoveredValues(cleared, siblings);
  const winner = winningSibling(uncovered);
  if (winner?.kind !== siblingKind.tombstone) return winner && withFieldHeader(winner);
  // A counter's tombstone removes only what it has seen, so even an earlier write survives it.
  const [survivor] = liveSiblings({ vv: cleared, siblings: uncovered }, 0);
  return survivor && withFieldHeader(asReset(survivor, winner));
}

function uncoveredValues(cleared: VersionVector, siblings: readonly Sibling[]): readonly Sibling[] {
  const uncovered = siblings.filter(
    ({ dot, kind }) => kind !== siblingKind.chunkOverride && !coversDot(cleared, dot),
  );
  return hasCounter(uncovered) ? uncovered.map(withoutFieldHeader) : uncovered;
}

/** Gives a hash field with an expiry the form of a string, on which counters are defined. */
export function withoutFieldHeader(sibling: Sibling): Sibling {
  const { bytes } = sibling;
  const stored = bytes[0] === fieldHeaderPrefix[0] ? mapKey(bytes) : '';
  const expireAtMs = fieldExpiryOf(stored);
  return expireAtMs === 0
    ? sibling
    : { ...sibling, expireAtMs, bytes: fromMapKey(fieldValueOf(stored)) };
}

/** The inverse of `withoutFieldHeader`. */
export function withFieldHeader(sibling: Sibling): Sibling {
  const { bytes, expireAtMs } = sibling;
  if (expireAtMs === 0) return sibling;
  return { ...sibling, expireAtMs: 0, bytes: fromMapKey(encodeField(mapKey(bytes), expireAtMs)) };
}

/**
 * True if the sibling holds only increments that were made after the snapshot by a node that had not
 * seen it. They add to the snapshot's value instead of replacing it.
 */
export function addsToSnapshot({ counter, order }: Sibling, snapshot: Dot): boolean {
  return counter?.baseOrder === 0 && order > snapshot.timestamp;
}
