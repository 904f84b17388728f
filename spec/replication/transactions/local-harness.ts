/** A harness for single-node transactions, on a real replica with a simulated disk. */
import { emptyBytes } from '../../../lib/base/bytes.ts';
import { type MaybePromise, noop } from '../../../lib/base/maybe-promise.ts';
import type { Coordinator } from '../../../lib/replication/coordinator/common/coordinator.ts';
import { OperationCounts } from '../../../lib/replication/coordinator/common/operation-counts.ts';
import { SlotLocks } from '../../../lib/replication/coordinator/common/slot-locks.ts';
import { LocalCoordinator } from '../../../lib/replication/coordinator/local-coordinator.ts';
import { LocalTransactionManager } from '../../../lib/replication/transactions/local-transaction-manager.ts';
import type { Transaction } from '../../../lib/replication/transactions/transaction.ts';
import { KeyLocator } from '../../../lib/storage/records/record-key.ts';
import type { ReplicaHarness } from '../../storage/replica/replica-harness.ts';

export const locator = new KeyLocator(Buffer.alloc(32, 7));
const limits = { maxStringBytes: 2 ** 29, siblingLimit: 100 };

export class LocalTransactionHarness {
  readonly harness: ReplicaHarness;
  readonly locks = new SlotLocks();
  isSingleNode = true;
  protected readonly holdsOnlyCopy: boolean = true;

  constructor(harness: ReplicaHarness) {
    this.harness = harness;
  }

  get coordinator(): Coordinator {
    const { replica, scanner, store } = this.harness;
    return new LocalCoordinator(replica, scanner, new OperationCounts(), {
      nodeName: () => 'n1',
      layout: () => 1,
      partitions: 1024,
      locator,
      mac: (bytes) => bytes,
      counter: (index) => store.counter(index),
      readable: () => store.readable(),
      limits: () => limits,
      isSingleNode: () => this.isSingleNode,
    });
  }

  transaction<T>(keys: readonly string[], body: (transaction: Transaction) => T): MaybePromise<T> {
    const transactions = new LocalTransactionManager({
      replica: this.harness.replica,
      locator,
      clock: this.harness.time.system().clock,
      outside: this.coordinator,
      locks: this.locks,
      limits: () => limits,
      isSingleNode: () => this.isSingleNode,
      holdsOnlyCopy: () => this.holdsOnlyCopy,
      unackedPops: {
        trackLocal: () => ({ receipt: emptyBytes, confirm: noop, requeue: noop }),
        trackCoordinated: (popped) => ({ number: 0, popped, sent: undefined }),
      },
    });
    return transactions.run(
      { keys: keys.map((name) => ({ db: 0, key: Buffer.from(name) })) },
      body,
    );
  }
}
