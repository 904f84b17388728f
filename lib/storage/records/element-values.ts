/**
 * Resolves the visible value of a collection element. Siblings covered by the collection key's
 * version vector (`cleared`) count as deleted.
 */

import { mapKey } from '../../base/bytes.ts';
import { asReset } from '../../model/causal/counter-writes.ts';
import { type Record, type Sibling, siblingKind } from '../../model/causal/record.ts';
import { coversDot, type Dot, type VersionVector } from '../../model/causal/version-vector.ts';
import { liveSiblings, winningSibling } from '../../model/causal/visibility.ts';

/** Returns all concurrent values of an element as strings, with the winning value first. */
export function concurrentElementValues(
  cleared: VersionVector,
  { vv, siblings }: Record,
): readonly string[] {
  const visible = { vv, siblings: uncoveredValues(cleared, siblings) };
  return liveSiblings(visible, 0).map(({ bytes }) => mapKey(bytes));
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
  if (winner?.kind !== siblingKind.tombstone) return winner;
  // A counter's tombstone removes only what it has seen, so even an earlier write survives it.
  const [survivor] = liveSiblings({ vv: cleared, siblings: uncovered }, 0);
  return survivor && asReset(survivor, winner);
}

function uncoveredValues(cleared: VersionVector, siblings: readonly Sibling[]): readonly Sibling[] {
  return siblings.filter(
    ({ dot, kind }) => kind !== siblingKind.chunkOverride && !coversDot(cleared, dot),
  );
}

/**
 * True if the sibling holds only increments that were made after the snapshot by a node that had not
 * seen it. They add to the snapshot's value instead of replacing it.
 */
export function addsToSnapshot({ counter, order }: Sibling, snapshot: Dot): boolean {
  return counter?.baseOrder === 0 && order > snapshot.timestamp;
}
