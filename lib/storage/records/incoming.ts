/**
 * Merges records from peers into those held here, without a new dot. Incoming records are borrowed
 * for the call, and copied if the held row must first be read from the disk.
 */
import { own } from '../../base/bytes.ts';
import type { Later } from '../../base/later.ts';
import { merge, type Record } from '../../model/causal/record.ts';
import {
  compareDots,
  compareVersions,
  covered,
  type VersionVector,
} from '../../model/causal/version-vector.ts';

/** Runs `use`, which calls `take` once: in this turn it gets the record, later a copy. */
export function borrowing<T>(incoming: Record, use: (take: () => Record) => Later<T>): Later<T> {
  let held = incoming;
  let taken = false;
  const result = use(() => {
    taken = true;
    return held;
  });
  if (!taken) held = ownRecord(incoming);
  return result;
}

function ownRecord({ vv, siblings }: Record): Record {
  return { vv, siblings: siblings.map((sibling) => ({ ...sibling, bytes: own(sibling.bytes) })) };
}

/** The merged record; undefined: `incoming` has nothing new. */
export function mergeInto(
  held: { readonly vv: VersionVector; readonly record: Record },
  incoming: Record,
): Record | undefined {
  if (supersedes(incoming, held.vv)) return incoming;
  const merged = merge(held.record, incoming);
  return merged === held.record ? undefined : merged;
}

/**
 * True of the usual replicated write: it has seen all that is held and each of its values is new,
 * so what is held need not be decoded. Without the second, a value that was superseded here by a
 * delete without a dot would come back.
 */
export function supersedes({ vv, siblings }: Record, held: VersionVector): boolean {
  return compareVersions(held, vv) === 'before' && siblings.every(({ dot }) => !covered(held, dot));
}

/**
 * The record that the sender is told. If all its values come from `incoming`, they are used as they
 * are; otherwise all are copied, because held values are views of this turn.
 */
export function answerTo(incoming: Record, held: Record): Record {
  const { siblings } = incoming;
  const same =
    held.siblings.length === siblings.length &&
    held.siblings.every(({ dot }, index) => {
      const other = siblings[index];
      return other !== undefined && compareDots(dot, other.dot) === 0;
    });
  return same ? { vv: held.vv, siblings } : ownRecord(held);
}
