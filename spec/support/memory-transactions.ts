/** Runs the real transaction logic on a `MemoryCoordinator`, without a disk, cache or queue. */

import { emptyBytes } from '../../lib/base/bytes.ts';
import { notLoaded } from '../../lib/base/errors.ts';
import type { MaybePromise } from '../../lib/base/maybe-promise.ts';
import { andThen, Deferred } from '../../lib/base/maybe-promise.ts';
import { singleNodeCounters } from '../../lib/model/causal/counter-writes.ts';
import type { KeysCoordinator } from '../../lib/replication/operations/coordinator.ts';
import { ErrorResult, runRequest } from '../../lib/replication/pipeline/execute/execution.ts';
import { TransactionRequest } from '../../lib/replication/pipeline/requests/transaction-request.ts';
import type {
  Transaction,
  TransactionManager,
  TransactionOptions,
} from '../../lib/replication/transactions/transaction.ts';
import { TransactionAttempt } from '../../lib/replication/transactions/transaction-attempt.ts';
import type {
  RecordSource,
  TransactionBackend,
} from '../../lib/replication/transactions/transaction-backend.ts';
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
  /** Treats every transaction as cross-shard, as can happen during an upgrade. */
  isCrossShard = false;
  readonly spansGroups = false;
  readonly #data: MemoryCoordinator;
  readonly #wallMs: () => number;

  constructor(data: MemoryCoordinator, wallMs: () => number) {
    this.#data = data;
    this.#wallMs = wallMs;
  }

  nodeFor(db: number, keys: readonly Buffer[]): KeysCoordinator {
    return this.isCrossShard ? 'cross-shard' : this.#data.coordinatorOf(db, keys);
  }

  haveQuorums(): boolean {
    return true;
  }

  haveCommonOwner(): boolean {
    return false;
  }

  mayRunHere(): boolean {
    return !this.isCrossShard;
  }

  /** Sends an encoded batch to a peer. */
  forward: (peer: string, body: Buffer) => MaybePromise<Buffer> = () => emptyBytes;

  run<T>(options: TransactionOptions<T>, body: (txn: Transaction) => T): MaybePromise<T> {
    const { keys, otherwise, r, recipient, remote, w } = options;
    const node = recipient?.isRemote
      ? 'here'
      : this.nodeFor(
          0,
          keys.map(({ key }) => key),
        );
    if (node === 'cross-shard' && otherwise !== undefined) return otherwise();
    if (typeof node === 'object' && remote !== undefined) {
      const result = new Deferred<T>();
      const decode = (reply: Buffer): T => remote.decode(Buffer.from(reply), 0);
      result.resolveWith(() => andThen(this.forward(node.peer, remote.encode(result)), decode));
      return result;
    }
    this.#data.recordedOptions.push({
      ...(r !== undefined && { r }),
      ...(w !== undefined && { w }),
    });
    const request = new TransactionRequest(locator, options, body);
    const lag = this.#data.lag?.('transaction');
    if (lag === undefined) return this.#attempt(request);
    return Promise.resolve(lag).then(() => this.#attempt(request));
  }

  #attempt<T>(request: TransactionRequest<T>): MaybePromise<T> {
    const data = this.#data;
    const nowMs = this.#wallMs();
    const backend: TransactionBackend = {
      outside: data,
      locator,
      counterContext: () => singleNodeCounters,
      limits: () => ({ maxStringBytes: 512 * 1024 * 1024, siblingLimit: 100 }),
      issueFlushTimestamp: (txn, dbs) => {
        txn.once(() => data.flush(dbs));
        return 0;
      },
    };
    const loaded = new Set(request.recordKeys.map(({ id }) => id));
    const source: RecordSource = {
      nowMs,
      isRemote: () => false,
      isLeased: () => true,
      guess: (recordKey) => createPlaceholderRecord(recordKey, nowMs),
      open: (recordKey) => {
        const { db, id, key } = recordKey;
        if (this.uncachedKeys.has(key.toString('latin1')) && !loaded.has(id)) return undefined;
        return new StagedRecord(recordKey, undefined, data.open(db, key));
      },
    };
    this.runs += 1;
    const txn = new TransactionAttempt(backend, source, [], request.steps);
    const value = runRequest(txn, request);
    if (value === notLoaded) {
      txn.revert(0);
      request.prepareRerun(txn, () => true);
      return andThen(request.steps.settled(), () => this.#attempt(request));
    }
    txn.emitReports();
    if (value instanceof ErrorResult) throw value.error;
    data.storeAll(
      txn.view.changed.map(({ recordKey, record }) => ({ ...keyOf(recordKey), record })),
    );
    return andThen(data.committed(), () => {
      txn.committed();
      return value as T;
    });
  }
}

function keyOf(place: RecordKey): { readonly db: number; readonly key: Buffer } {
  return { db: place.db, key: parseDataKey(place.storageKey).key };
}
