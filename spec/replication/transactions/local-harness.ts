/** A harness for single-node transactions, on a real replica with a simulated disk. */

import { expect } from 'chai';
import { emptyBytes } from '../../../lib/base/bytes.ts';
import { type MaybePromise, noop } from '../../../lib/base/maybe-promise.ts';
import type { RingView } from '../../../lib/cluster/leadership/ring-view.ts';
import type { ReplicationComponents } from '../../../lib/replication/frontend/components.ts';
import { createPipeline } from '../../../lib/replication/frontend/create-pipeline.ts';
import { NodeCoordinator } from '../../../lib/replication/frontend/node-coordinator.ts';
import { SingleNodeReader } from '../../../lib/replication/frontend/single-node-reader.ts';
import { LockTable } from '../../../lib/replication/locks/lock-table.ts';
import type { Coordinator } from '../../../lib/replication/operations/coordinator.ts';
import { OperationCounts } from '../../../lib/replication/operations/operation-counts.ts';
import type { Consensus } from '../../../lib/replication/ordered/consensus.ts';
import type { QuorumLoader } from '../../../lib/replication/pipeline/load/quorum-loader.ts';
import type { WritePipeline } from '../../../lib/replication/pipeline/pipeline.ts';
import { TransactionRequest } from '../../../lib/replication/pipeline/requests/transaction-request.ts';
import type { Forwarder } from '../../../lib/replication/pipeline/route/forwarder.ts';
import type { Transaction } from '../../../lib/replication/transactions/transaction.ts';
import { KeyLocator } from '../../../lib/storage/records/record-key.ts';
import type { Replica } from '../../../lib/storage/replica/replica.ts';
import type { ReplicaHarness } from '../../storage/replica/replica-harness.ts';

export const locator = new KeyLocator(Buffer.alloc(32, 7));
const limits = { maxStringBytes: 2 ** 29, siblingLimit: 100 };

/** The components that a crash replaces. */
interface Process {
  readonly replica: Replica;
  readonly locks: LockTable;
  readonly coordinator: Coordinator;
  readonly pipeline: WritePipeline;
}

export class LocalTransactionHarness {
  readonly harness: ReplicaHarness;
  isSingleNode = true;
  protected readonly holdsOnlyCopy: boolean = true;
  #process: Process | undefined;

  constructor(harness: ReplicaHarness) {
    this.harness = harness;
  }

  get coordinator(): Coordinator {
    return this.#current().coordinator;
  }

  get locks(): LockTable {
    return this.#current().locks;
  }

  transaction<T>(names: readonly string[], body: (transaction: Transaction) => T): MaybePromise<T> {
    const keys = names.map((name) => ({ db: 0, key: Buffer.from(name) }));
    return this.#current().pipeline.submit(new TransactionRequest(locator, { keys }, body));
  }

  #current(): Process {
    if (this.#process?.replica !== this.harness.replica) this.#process = this.#createProcess();
    return this.#process;
  }

  #createProcess(): Process {
    const { replica, scanner, store, time } = this.harness;
    const counts = new OperationCounts();
    const locks = new LockTable();
    const isSingleNode = (): boolean => this.isSingleNode;
    const reader = new SingleNodeReader(replica, scanner, counts, {
      quorum: () => ({
        n: 1,
        r: 1,
        w: 1,
        configuredW: 1,
        strict: false,
        sloppyIncrements: false,
        sloppyReads: false,
      }),
      nodeName: () => 'n1',
      layout: () => 1,
      partitions: 1024,
      records: replica.staging,
      nowMs: () => time.wallMs,
      locator,
      mac: (bytes) => bytes,
      counter: (index) => store.counter(index),
      readable: () => store.readable(),
    });
    const coordinator: Coordinator = new NodeCoordinator(
      {
        locator,
        locks,
        singleNode: reader,
        ring: Object.assign(reader, {
          isAvailableGroup: () => false,
          areFenced: () => false,
          readGroup: () => [],
          raceGroupRead: () => expect.fail('a single node has no groups'),
        }),
        isSingleNode,
        submit: (request) => pipeline.submit(request),
      },
      'client',
    );
    // A single node uses none of the components that involve peers.
    const deps = {
      counts,
      locator,
      replica,
      store,
      ring: { active: [], allSupport: () => true, onChange: noop } as Partial<RingView>,
      system: time.system(),
      settings: () => ({ limits }),
    };
    const pipeline = createPipeline(deps as ReplicationComponents, {
      forwarder: {} as Forwarder,
      quorum: {} as QuorumLoader,
      consensus: {} as Consensus,
      locks,
      outside: coordinator,
      isSingleNode,
      holdsOnlyCopy: () => this.holdsOnlyCopy,
      unackedPops: {
        trackLocal: () => ({ receipt: () => emptyBytes, confirm: noop, requeue: noop }),
        create: (popped) => ({ number: 0, popped, sent: undefined }),
        holdsPopOf: () => false,
        trackCreated: noop,
        trackCoordinated: (popped) => ({ number: 0, popped, sent: undefined }),
      },
    });
    return { replica, locks, coordinator, pipeline };
  }
}
