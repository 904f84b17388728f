/**
 * Resolves the visible value of a collection element. Siblings covered by the collection key's
 * version vector (`cleared`) count as deleted.
 */
import { mapKey } from '../../base/bytes.ts';
import { type Record, type Sibling, siblingKind } from '../../model/causal/record.ts';
import { coversDot, type VersionVector } from '../../model/causal/version-vector.ts';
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
  return winningSibling(uncoveredValues(cleared, siblings));
}

function uncoveredValues(cleared: VersionVector, siblings: readonly Sibling[]): readonly Sibling[] {
  return siblings.filter(({ dot, kind }) => kind === siblingKind.value && !coversDot(cleared, dot));
}
