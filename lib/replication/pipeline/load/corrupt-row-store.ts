/** A `RecordStore` for one write that replaces a corrupt row. */

import { assert } from '../../../base/assert.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { Deferred, runWithCallbacks } from '../../../base/maybe-promise.ts';
import type { CommitWaiter } from '../../../storage/engine/write-batch.ts';
import type { CurrentRow } from '../../../storage/records/current-record.ts';
import type { RecordKey } from '../../../storage/records/record-key.ts';
import type { RecordStore, StagedRow } from '../../../storage/replica/record-store.ts';
import { notifyWhenSettled } from '../../../storage/replica/record-store.ts';
import type { MutationResult, Replica } from '../../../storage/replica/replica.ts';
import type { OpenStagedRecord, StagedRecord } from '../../../storage/replica/staged-record.ts';
import { createDetachedRecord } from '../../../storage/replica/staged-record.ts';

export class CorruptRowStore implements RecordStore {
  readonly #encoder: RecordStore;
  readonly #replica: Replica;
  readonly #stored = new Deferred<void>();
  #isWritten = false;

  constructor(encoder: RecordStore, replica: Replica) {
    this.#encoder = encoder;
    this.#replica = replica;
  }

  open(): undefined {
    return undefined;
  }

  load<T>(
    [recordKey]: readonly RecordKey[],
    _nowMs: number,
    body: (open: OpenStagedRecord) => T,
  ): MaybePromise<T> {
    assert(recordKey !== undefined, 'a write to a corrupt row needs a key');
    const executed = new Deferred<T>();
    const execute = (current: CurrentRow): MutationResult<undefined> => {
      const staged = createDetachedRecord(recordKey, current);
      staged.isCorrupt = true;
      executed.resolve(body(() => staged));
      return this.#isWritten ? { record: staged.record, result: undefined } : { result: undefined };
    };
    runWithCallbacks(
      () => this.#replica.mutate(recordKey, execute, 'overwrite'),
      () => this.#isWritten && this.#stored.resolve(),
      (error) => (executed.pending ? executed : this.#stored).reject(error),
    );
    return executed;
  }

  stage(changed: readonly StagedRecord[]): readonly StagedRow[] {
    return this.#encoder.stage(changed, false);
  }

  write(_rows: readonly StagedRow[], waiter: CommitWaiter): void {
    this.#isWritten = true;
    notifyWhenSettled(this.#stored, waiter);
  }

  committed(): void {}
}
