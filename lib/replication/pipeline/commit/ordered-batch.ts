/** The executed transactions of a batch, while they await their ordered commit. */

import { assert } from '../../../base/assert.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type { FlushTimestamps } from '../../../storage/records/flush-timestamps.ts';
import type { PopEntry } from '../../pops/pop-messages.ts';
import { OrderedState } from '../claim/ordered-state.ts';
import type { Execution } from '../execute/execution.ts';
import type { Batch } from '../requests/batch.ts';

export class OrderedBatch extends OrderedState {
  executions: Execution[] = [];
  pops: PopEntry[] | undefined;
  /** The number of owners that must apply the batch, or 0 while it only needs its ballots confirmed. */
  w = 0;
  /** The flush timestamps with which the batch executed. */
  flushed: FlushTimestamps | undefined;
  /** Direct commits that the batch has read, and that W nodes may not hold yet. */
  dependencies: MaybePromise<unknown>[] | undefined;
}

export function orderedBatchOf(batch: Batch | undefined): OrderedBatch {
  assert(batch?.claim instanceof OrderedBatch, 'an ordered transaction must have been claimed');
  return batch.claim;
}
