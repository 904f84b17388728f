/** Reads the whole of a string that a plain read has found to be in segments. */

import { emptyBytes } from '../../base/bytes.ts';
import { hasCode } from '../../base/errors.ts';
import { isPromise, type MaybePromise } from '../../base/maybe-promise.ts';
import { hasSegments, siblingKind } from '../../model/causal/record.ts';
import { emptyVersionVector } from '../../model/causal/version-vector.ts';
import type { Update, VisibleValue } from '../../model/strings/update.ts';
import type { UpdateResult } from '../../replication/operations/coordinator.ts';
import { emptyUpdate } from '../../replication/pipeline/requests/key-request.ts';
import type { CommandContext } from '../core/command.ts';

type WholeRead = Pick<UpdateResult, 'before' | 'vv'>;

/** Changes nothing, and returns the value as GETEX does. */
const wholeRead = { ...emptyUpdate, onlyString: true } as Update;

const otherType: WholeRead = {
  before: { bytes: emptyBytes, expireAtMs: 0, kind: siblingKind.collection },
  vv: emptyVersionVector,
};

export function isSegmented(value: VisibleValue | undefined): boolean {
  return value !== undefined && hasSegments(value);
}

/**
 * Reads the key on its coordinator. It may hold anything by now; a collection has no valid kind in the
 * result. The version vector covers the string with all its edits.
 */
export function readSegmented(
  { coordinator, policy }: CommandContext,
  db: number,
  key: Buffer,
): MaybePromise<WholeRead> {
  try {
    const result = coordinator.update(db, key, wholeRead, { policy, returnsContext: true });
    return isPromise(result) ? result.then(undefined, toOtherType) : result;
  } catch (error) {
    return toOtherType(error);
  }
}

function toOtherType(error: unknown): WholeRead {
  if (!hasCode(error, 'wrong-type')) throw error;
  return otherType;
}
