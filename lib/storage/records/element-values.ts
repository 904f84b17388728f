/** What readers see of the record of an element, which depends on the version vector of its key. */
import { mapKey } from '../../base/bytes.ts';
import { type Record, type Sibling, siblingKind } from '../../model/causal/record.ts';
import { covered, type VersionVector } from '../../model/causal/version-vector.ts';
import { liveSiblings, winner } from '../../model/causal/visible.ts';

/** All values that stand beside each other in an element, as text; readers see the first. */
export function valuesUnder(cleared: VersionVector, { vv, siblings }: Record): readonly string[] {
  const shown = { vv, siblings: valuesIn(cleared, siblings) };
  return liveSiblings(shown, 0).map(({ bytes }) => mapKey(bytes));
}

/** What a reader sees of an element, as text, if its key has this version vector. */
export function valueUnder(cleared: VersionVector, { siblings }: Record): string | undefined {
  const shown = shownUnder(cleared, siblings);
  return shown && mapKey(shown.bytes);
}

export function shownUnder(
  cleared: VersionVector,
  siblings: readonly Sibling[],
): Sibling | undefined {
  return winner(valuesIn(cleared, siblings));
}

function valuesIn(cleared: VersionVector, siblings: readonly Sibling[]): readonly Sibling[] {
  return siblings.filter(({ dot, kind }) => kind === siblingKind.value && !covered(cleared, dot));
}
