/**
 * A `RecordStore` for one write to a record that has no ordinary row: a hint on a fallback, or a
 * corrupt row that is being replaced.
 */

import { assert } from '../../base/assert.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { Deferred, runWithCallbacks } from '../../base/maybe-promise.ts';
import type { CommitWaiter } from '../../storage/engine/write-batch.ts';
import type { CurrentRow } from '../../storage/records/current-record.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import type { HintStore } from '../../storage/replica/hint-store.ts';
import type { RecordStore, StagedRow } from '../../storage/replica/record-store.ts';
import { notifyWhenSettled } from '../../storage/replica/record-store.ts';
import type { MutationResult, Replica } from '../../storage/replica/replica.ts';
import type { OpenStagedRecord, StagedRecord } from '../../storage/replica/staged-record.ts';
import { createDetachedRecord } from '../../storage/replica/staged-record.ts';

type Mutate = (
  recordKey: RecordKey,
  execute: (current: CurrentRow) => MutationResult<undefined>,
) => MaybePromise<void>;

export class SingleRecordStore implements RecordStore {
  readonly hintTarget: number | undefined;
  readonly #encoder: RecordStore;
  readonly #mutate: Mutate;
  readonly #stored = new Deferred<void>();
  #isWritten = false;

  static forHint(encoder: RecordStore, hints: HintStore, owner: number, id: Buffer): RecordStore {
    return new SingleRecordStore(encoder, (key, run) => hints.coordinate(id, key, run), owner);
  }

  static forCorruptRow(encoder: RecordStore, replica: Replica): RecordStore {
    return new SingleRecordStore(encoder, (key, run) => replica.mutate(key, run, 'overwrite'));
  }

  private constructor(encoder: RecordStore, mutate: Mutate, hintTarget?: number) {
    this.#encoder = encoder;
    this.#mutate = mutate;
    this.hintTarget = hintTarget;
  }

  open(): undefined {
    return undefined;
  }

  load<T>(
    [recordKey]: readonly RecordKey[],
    _nowMs: number,
    body: (open: OpenStagedRecord) => T,
  ): MaybePromise<T> {
    assert(recordKey !== undefined, 'a single-record store needs a key');
    const executed = new Deferred<T>();
    const execute = (current: CurrentRow): MutationResult<undefined> => {
      const staged = createDetachedRecord(recordKey, current);
      staged.isCorrupt = this.hintTarget === undefined;
      executed.resolve(body(() => staged));
      return this.#isWritten ? { record: staged.record, result: undefined } : { result: undefined };
    };
    runWithCallbacks(
      () => this.#mutate(recordKey, execute),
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
