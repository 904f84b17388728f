/** Finds the counter state that a write to a hash field or sorted set score builds on. */

import { fromMapKey, mapKey } from '../../base/bytes.ts';
import { asReset, counterTombstone } from '../../model/causal/counter-writes.ts';
import { plainSibling, type Record, type Sibling, siblingKind } from '../../model/causal/record.ts';
import { coversDot } from '../../model/causal/version-vector.ts';
import { winningSibling } from '../../model/causal/visibility.ts';
import { type CounterType, counterType } from '../../model/counters/amounts.ts';
import type { ElementKind } from '../../storage/engine/element-keys.ts';
import { addsToSnapshot, winningElementSibling } from '../../storage/records/element-values.ts';
import type { SnapshotVersions } from './snapshot-overrides.ts';

/** The collections whose elements can be incremented. */
export function counterTypeOf(kind: ElementKind): CounterType | undefined {
  if (kind === 'hash') return counterType.integer;
  return kind === 'sortedSet' ? counterType.score : undefined;
}

/**
 * Returns the sibling that a write replaces. `shown` is the element's visible value, which is needed
 * only if it may come from a snapshot.
 */
export function previousElementSibling(
  { vv, siblings }: Record,
  { snapshots, cleared }: SnapshotVersions,
  shown: string | undefined,
): Sibling | undefined {
  const own = winningElementSibling(cleared, siblings) ?? removedSibling(siblings);
  if (shown === undefined || (own?.kind === siblingKind.value && mapKey(own.bytes) === shown))
    return own;
  const [snapshot] = snapshots
    .filter((dot) => !coversDot(vv, dot))
    .sort((a, b) => b.timestamp - a.timestamp);
  if (snapshot === undefined) return own;
  const base = plainSibling(snapshot, fromMapKey(shown));
  if (own?.counter === undefined || !addsToSnapshot(own, snapshot)) return asReset(base, own);
  return { ...base, counter: { ...own.counter, baseOrder: base.order, hasBase: true } };
}

/** A removed element keeps its counter state, so that a merge cannot restore its old increments. */
function removedSibling(siblings: readonly Sibling[]): Sibling | undefined {
  if (siblings.length === 0) return undefined;
  const last = winningSibling(siblings.filter(({ kind }) => kind !== siblingKind.chunkOverride));
  return last && counterTombstone(last.dot, last);
}
