/** Runs the real transaction logic on a `MemoryCoordinator`, without a disk, cache or queue. */
import type { MaybePromise } from '../../lib/base/maybe-promise.ts';
import type { KeysCoordinator } from '../../lib/replication/coordinator/common/coordinator.ts';
import type {
  Transaction,
  TransactionManager,
  TransactionOptions,
} from '../../lib/replication/transactions/transaction.ts';
import { TransactionRunner } from '../../lib/replication/transactions/transaction-runner.ts';
import { parseDataKey } from '../../lib/storage/engine/keys.ts';
import { KeyLocator, type RecordKey } from '../../lib/storage/records/record-key.ts';
import { createPlaceholderRecord, StagedRecord } from '../../lib/storage/replica/staged-record.ts';
import type { MemoryCoordinator } from './memory-coordinator.ts';

const locator = new KeyLocator(Buffer.alloc(16, 7));

export class MemoryTransactions implements TransactionManager {
  /** Keys (latin1) that behave as cache misses: a transaction must load them first. */
  readonly uncachedKeys = new Set<string>();
  /** Number of times a transaction body has been executed. */
  runs = 0;
  /** Treats every transaction as cross-shard, as can happen in a ring with more than N members. */
  isCrossShard = false;
  /**
   * If set, the next transaction calls this hook and is rerouted as if its keys had changed owners.
   */
  onOwnersChange: (() => void) | undefined;
  readonly #data: MemoryCoordinator;
  readonly #wallMs: () => number;

  constructor(data: MemoryCoordinator, wallMs: () => number) {
    this.#data = data;
    this.#wallMs = wallMs;
  }

  nodeFor(db: number, keys: readonly Buffer[]): KeysCoordinator {
    return this.isCrossShard ? 'cross-shard' : this.#data.coordinatorOf(db, keys);
  }

  haveCommonOwner(): boolean {
    return false;
  }

  mayRunHere(): boolean {
    return !this.isCrossShard;
  }

  run<T>(
    { keys, r, w }: TransactionOptions,
    body: (unit: Transaction) => T,
    elsewhere?: () => MaybePromise<T>,
  ): MaybePromise<T> {
    const { onOwnersChange } = this;
    if (onOwnersChange !== undefined && elsewhere !== undefined) {
      this.onOwnersChange = undefined;
      onOwnersChange();
      return Promise.resolve().then(elsewhere);
    }
    const data = this.#data;
    data.recordedOptions.push({ ...(r !== undefined && { r }), ...(w !== undefined && { w }) });
    const places = keys.map(({ db, key }) => locator.locate(db, key));
    return new TransactionRunner(
      {
        outside: data,
        locator,
        limits: { maxStringBytes: 512 * 1024 * 1024, siblingLimit: 100 },
        nowMs: this.#wallMs(),
        speculativeRecord: (place) => createPlaceholderRecord(place, this.#wallMs()),
        issueFlushTimestamp: (unit, dbs) => {
          unit.once(() => data.flush(dbs));
          return 0;
        },
        withRecords: (loaded, turn) => {
          this.runs += 1;
          return turn((place) => {
            const { db, key } = keyOf(place);
            const isLoaded = loaded.some(({ id }) => id === place.id);
            if (this.uncachedKeys.has(key.toString('latin1')) && !isLoaded) return undefined;
            return new StagedRecord(place, undefined, data.open(db, key));
          });
        },
        commit: ({ changed }) => {
          data.storeAll(changed.map(({ recordKey, record }) => ({ ...keyOf(recordKey), record })));
          return data.committed();
        },
      },
      places,
      body,
    ).start();
  }
}

function keyOf(place: RecordKey): { readonly db: number; readonly key: Buffer } {
  return { db: place.db, key: parseDataKey(place.storageKey).key };
}
