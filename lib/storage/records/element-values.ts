/**
 * Resolves the visible value of a collection element. Siblings covered by the collection key's
 * version vector (`cleared`) count as deleted.
 */
import { mapKey } from '../../base/bytes.ts';
import { type Record, type Sibling, siblingKind } from '../../model/causal/record.ts';
import { coversDot, type VersionVector } from '../../model/causal/version-vector.ts';
import { liveSiblings, winningSibling } from '../../model/causal/visible.ts';

/** Returns all concurrent values of an element as strings, with the winning value first. */
export function valuesUnder(cleared: VersionVector, { vv, siblings }: Record): readonly string[] {
  const shown = { vv, siblings: valuesIn(cleared, siblings) };
  return liveSiblings(shown, 0).map(({ bytes }) => mapKey(bytes));
}

/** Returns an element's winning value as a string, or undefined if the element is deleted. */
export function valueUnder(cleared: VersionVector, { siblings }: Record): string | undefined {
  const shown = shownUnder(cleared, siblings);
  return shown && mapKey(shown.bytes);
}

export function shownUnder(
  cleared: VersionVector,
  siblings: readonly Sibling[],
): Sibling | undefined {
  return winningSibling(valuesIn(cleared, siblings));
}

function valuesIn(cleared: VersionVector, siblings: readonly Sibling[]): readonly Sibling[] {
  return siblings.filter(({ dot, kind }) => kind === siblingKind.value && !coversDot(cleared, dot));
}
