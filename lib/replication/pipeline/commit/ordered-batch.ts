/** The executed transactions of a batch, while they await their ordered commit. */

import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type { FlushTimestamps } from '../../../storage/records/flush-timestamps.ts';
import type { StagedRow } from '../../../storage/replica/record-store.ts';
import type { Claim } from '../../ordered/acceptor-core.ts';
import type { PopEntry } from '../../pops/pop-messages.ts';
import type { OrderedState } from '../claim/ordered-state.ts';
import type { Execution } from '../execute/execution.ts';
import type { Batch } from '../requests/batch.ts';

export class OrderedBatch {
  readonly batch: Batch;
  readonly #state: OrderedState;
  readonly executions: Execution[] = [];
  pops: PopEntry[] | undefined;
  /** False while the batch only needs its ballots confirmed. */
  mustPropose = false;
  /** The flush timestamps with which the batch executed. */
  flushed: FlushTimestamps | undefined;
  /** Direct commits that the batch has read, and that W nodes may not hold yet. */
  dependencies: MaybePromise<unknown>[] | undefined;

  constructor(batch: Batch, state: OrderedState) {
    this.batch = batch;
    this.#state = state;
  }

  get claim(): Claim {
    return this.#state.claim;
  }

  get rows(): readonly StagedRow[] {
    return this.#state.rows;
  }

  add(executed: Execution): void {
    this.executions.push(executed);
    this.#state.add(executed.rows);
  }
}
