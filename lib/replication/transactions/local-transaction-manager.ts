/**
 * Transactions on a single-node ring, where all keys are local and the local replica is the quorum.
 */
import { RedisError } from '../../base/errors.ts';
import {
  type MaybePromise,
  noop,
  runWithCallbacks,
  unwrapIfSettled,
} from '../../base/maybe-promise.ts';
import type { Clock } from '../../base/runtime/interfaces.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import type { KeyLocator, RecordKey } from '../../storage/records/record-key.ts';
import { canSkipLoad, type PointLookupMode } from '../../storage/replica/point-lookup.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import type { OpenStagedRecord, StagedRecord } from '../../storage/replica/staged-record.ts';
import type { Coordinator, KeysCoordinator } from '../coordinator/common/coordinator.ts';
import type { SlotLocks } from '../coordinator/common/slot-locks.ts';
import type { UpdateLimits } from '../coordinator/common/update-core.ts';
import type { PoppedElements } from './key-elements.ts';
import type {
  PopRecipient,
  Transaction,
  TransactionManager,
  TransactionOptions,
  UnackedPop,
} from './transaction.ts';
import {
  type ExecutionBackend,
  type TransactionOutcome,
  TransactionRunner,
} from './transaction-runner.ts';
import type { UnackedPops } from './unacked-pops.ts';

export interface LocalTransactionManagerOptions {
  readonly replica: Replica;
  readonly locator: KeyLocator;
  readonly clock: Clock;
  readonly outside: Coordinator;
  readonly locks: SlotLocks;
  readonly limits: () => UpdateLimits;
  /** True while this node is the only member of the ring. */
  readonly isSingleNode: () => boolean;
  /** True if no other node holds any data. */
  readonly holdsOnlyCopy: () => boolean;
  readonly unackedPops: Pick<UnackedPops, 'trackLocal' | 'trackCoordinated'>;
}

export class LocalTransactionManager implements TransactionManager {
  readonly #options: LocalTransactionManagerOptions;

  constructor(options: LocalTransactionManagerOptions) {
    this.#options = options;
  }

  nodeFor(): KeysCoordinator {
    return 'here';
  }

  haveCommonOwner(): boolean {
    return true;
  }

  mayRunHere(): boolean {
    return true;
  }

  run<T>(
    { keys, looksUp, recipient }: TransactionOptions,
    body: (txn: Transaction) => T,
  ): MaybePromise<T> {
    const { locator } = this.#options;
    const recordKeys = keys.map(({ db, key }) => locator.locate(db, key));
    return new TransactionRunner(
      new LocalBackend(this.#options, looksUp, recipient),
      recordKeys,
      body,
    ).start();
  }
}

/** The local replica as the backend of one transaction. */
class LocalBackend implements ExecutionBackend {
  nowMs: number;
  usesSummaries = true;
  readonly limits: UpdateLimits;
  readonly outside: Coordinator;
  readonly locator: KeyLocator;
  readonly #options: LocalTransactionManagerOptions;
  readonly #looksUp: PointLookupMode | undefined;
  readonly #recipient: PopRecipient | undefined;

  constructor(
    options: LocalTransactionManagerOptions,
    looksUp: PointLookupMode | undefined,
    recipient: PopRecipient | undefined,
  ) {
    this.#recipient = recipient;
    this.#options = options;
    this.#looksUp = looksUp;
    this.nowMs = options.clock.wallMs();
    this.limits = options.limits();
    this.outside = options.outside;
    this.locator = options.locator;
  }

  /** Undefined while any slot is locked. */
  get openNow(): OpenStagedRecord | undefined {
    const { replica, locks } = this.#options;
    const { nowMs } = this;
    if (!locks.noneLocked) return undefined;
    return (recordKey, flushedBy) => replica.staging.open(recordKey, nowMs, flushedBy);
  }

  speculativeRecord(recordKey: RecordKey): StagedRecord {
    return this.#options.replica.staging.openSpeculative(recordKey, this.nowMs);
  }

  beforeRerun(answers: MaybePromise<void>): void {
    const resume = (): void => {
      this.nowMs = this.#options.clock.wallMs();
    };
    runWithCallbacks(() => answers, resume, resume);
  }

  issueFlushTimestamp(): Timestamp {
    return this.#options.replica.dotSource.clock.tick(this.nowMs);
  }

  /** Loads the records, first waiting for any locks on their slots. */
  withRecords<A>(
    recordKeys: readonly RecordKey[],
    turn: (open: OpenStagedRecord) => A,
  ): MaybePromise<A> {
    const { replica, locks } = this.#options;
    const { nowMs } = this;
    if (locks.noneLocked) {
      const looksUp = this.#looksUp;
      const { usesSummaries } = this;
      return replica.staging.withKeys(recordKeys, nowMs, turn, {
        canSkipLoad: looksUp && canSkipLoad[looksUp],
        usesSummaries,
        isRerun: !usesSummaries,
      });
    }
    const slots = new Set(recordKeys.map(({ slot }) => slot));
    return locks.withLocks([...slots], () =>
      replica.staging.withKeys(recordKeys, nowMs, (open) =>
        turn((recordKey, flushedBy) =>
          slots.has(recordKey.slot) ? open(recordKey, flushedBy) : undefined,
        ),
      ),
    );
  }

  commit({ changed, stagedRecords, flushes, popped }: TransactionOutcome): MaybePromise<void> {
    const { replica } = this.#options;
    if (changed.length + flushes.size === 0) return replica.staging.committed(stagedRecords);
    if (!this.#options.isSingleNode())
      throw new RedisError(
        'CLUSTERDOWN a node joined the ring while the write was waiting; retry the command',
      );
    replica.staging.requireSpaceFor(changed);
    if (flushes.size === 0) {
      const pop = popped.length > 0 ? this.#trackPop(popped) : undefined;
      // A commit that is rejected immediately must throw, so that the in-memory changes are rolled
      // back.
      const stored = unwrapIfSettled(replica.staging.commit(changed, this.#options.holdsOnlyCopy));
      if (pop !== undefined) this.#recipient?.addPop(pop);
      return stored;
    }
    const stored = replica.rows.atomically(() => {
      const flushed = [...new Set(flushes.values())].map((timestamp) => {
        const dbs = [...flushes.keys()].filter((db) => flushes.get(db) === timestamp);
        return replica.flush(dbs, timestamp);
      });
      return [...flushed, replica.staging.commit(changed, this.#options.holdsOnlyCopy)];
    });
    return Promise.all(stored).then(noop);
  }

  /**
   * The client may be remote, because the last other member can keep its clients for a while after
   * leaving.
   */
  #trackPop(taken: readonly PoppedElements[]): UnackedPop | undefined {
    const { unackedPops } = this.#options;
    return this.#recipient?.isRemote === true
      ? unackedPops.trackCoordinated(taken).sent
      : unackedPops.trackLocal(taken);
  }
}
