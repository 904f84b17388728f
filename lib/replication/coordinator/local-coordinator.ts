/**
 * The coordinator of a single-node ring, where N = R = W = 1. Its `exclusive` runs the body
 * immediately; locking is provided by `locking-coordinator.ts`.
 */
import { emptyBytes } from '../../base/bytes.ts';
import { RedisError, StoreError } from '../../base/errors.ts';
import {
  andThen,
  isPromise,
  type MaybePromise,
  noop,
  runWithCallbacks,
} from '../../base/maybe-promise.ts';
import type { Record } from '../../model/causal/record.ts';
import type { VersionVector } from '../../model/causal/version-vector.ts';
import { partitionOf } from '../../model/ring/slots.ts';
import type { Update, VisibleValue } from '../../model/strings/update.ts';
import type { Element } from '../../storage/engine/element-keys.ts';
import { expiringKeysCounter, liveKeysCounter } from '../../storage/records/counters.ts';
import type { KeyLocator } from '../../storage/records/record-key.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import type { KeyScanner } from '../../storage/replica/scanner.ts';
import { copyPutRequest, copyUpdate } from './common/borrowed.ts';
import type {
  Coordinator,
  DatabaseCounts,
  KeyExplanation,
  KeyScanPage,
  KeysCoordinator,
  PlainReadOptions,
  PutRequest,
  UpdateResult,
  WriteOptions,
} from './common/coordinator.ts';
import type { OperationCounts } from './common/operation-counts.ts';
import { readReplicaVersion } from './common/replica-version.ts';
import {
  BlindSetResult,
  executePut,
  executeUpdate,
  isBlindSet,
  type UpdateLimits,
} from './common/update-core.ts';

export interface LocalCoordinatorOptions {
  readonly nodeName: () => string;
  /** The version of the layout. */
  readonly layout: () => number;
  readonly partitions: number;
  readonly locator: KeyLocator;
  /** A keyed hash for record versions; see `RingCoordinatorDeps`. */
  readonly mac: (bytes: Buffer) => Buffer;
  /** Reads one of the record counters maintained by storage/engine/store.ts. */
  readonly counter: (index: number) => number;
  /**
   * Resolves once all executed writes are visible in storage. A client may pipeline a script that
   * scans the keyspace after writes that are not acknowledged yet.
   */
  readonly readable: () => MaybePromise<void>;
  readonly limits: () => UpdateLimits;
  /** True while this node is the only member of the ring. */
  readonly isSingleNode: () => boolean;
}

const singleNodeQuorum = { n: 1, r: 1, w: 1 } as const;
const emptyValue = { kind: 'set', bytes: emptyBytes, expireAtMs: 0 } as const;

export class LocalCoordinator implements Coordinator {
  readonly #replica: Replica;
  readonly #scanner: KeyScanner;
  readonly #counts: OperationCounts;
  readonly #locator: KeyLocator;
  readonly #options: LocalCoordinatorOptions;

  constructor(
    replica: Replica,
    scanner: KeyScanner,
    counts: OperationCounts,
    options: LocalCoordinatorOptions,
  ) {
    this.#replica = replica;
    this.#scanner = scanner;
    this.#counts = counts;
    this.#locator = options.locator;
    this.#options = options;
  }

  quorum(): { readonly n: number; readonly r: number; readonly w: number } {
    return singleNodeQuorum;
  }

  read(
    db: number,
    key: Buffer,
    options?: PlainReadOptions,
  ): MaybePromise<VisibleValue | undefined> {
    this.#counts.reads += 1;
    const row = this.#replica.cached(this.#locator.hashOf(key), db, key);
    if (row !== undefined) return this.#replica.valueReader.visibleIn(db, row, options?.borrows);
    return this.#replica.readVisible(this.#locator.locate(db, key));
  }

  readRecord(db: number, key: Buffer): MaybePromise<Record | undefined> {
    this.#counts.reads += 1;
    return this.#replica.readRecord(this.#locator.locate(db, key));
  }

  update(
    db: number,
    key: Buffer,
    update: Update,
    options?: WriteOptions,
  ): MaybePromise<UpdateResult> {
    this.#counts.writes += 1;
    const recordKey = this.#locator.locate(db, key);
    if (isBlindSet(update) && options?.context === undefined) {
      this.#requireSingleNode();
      const written = this.#replica.overwrite(recordKey, update);
      if (written !== undefined) return written.afterCommit(new BlindSetResult(written.row));
    }
    const limits = this.#options.limits();
    const mutate = (change: Update): MaybePromise<UpdateResult> =>
      this.#replica.mutate(
        recordKey,
        (current) => {
          this.#requireSingleNode();
          const decision = executeUpdate(current, change, limits, options?.context);
          return this.#replica.ifFits(current, decision);
        },
        isBlindSet(change) ? 'overwrite' : 'change',
      );
    if (update.kind !== 'delete') return mutate(copyUpdate(update));
    const afterFailure = (error: unknown): MaybePromise<UpdateResult> => {
      if (!(error instanceof StoreError && error.code === 'corrupt')) throw error;
      // Overwrite the corrupt record first, so that the delete supersedes its history as a SET
      // would.
      runWithCallbacks(() => mutate(emptyValue), noop, noop);
      return mutate(update);
    };
    try {
      const removed = mutate(update);
      return isPromise(removed) ? removed.then(undefined, afterFailure) : removed;
    } catch (error) {
      return afterFailure(error);
    }
  }

  put(db: number, key: Buffer, request: PutRequest): MaybePromise<VersionVector> {
    this.#counts.writes += 1;
    const { siblingLimit } = this.#options.limits();
    const ownedRequest = copyPutRequest(request);
    const written = this.#replica.mutate(this.#locator.locate(db, key), (current) => {
      this.#requireSingleNode();
      return executePut(current, ownedRequest, siblingLimit);
    });
    return andThen(written, ({ vv }) => vv);
  }

  /**
   * Rejects a write if the ring grew while it waited for its record, since it would not be
   * replicated.
   */
  #requireSingleNode(): void {
    if (!this.#options.isSingleNode())
      throw new RedisError(
        'CLUSTERDOWN a node joined the ring while the write was waiting; retry the command',
      );
  }

  exclusive<T>(
    _db: number,
    _keys: readonly Buffer[],
    body: (inner: Coordinator) => MaybePromise<T>,
  ): MaybePromise<T> {
    return body(this);
  }

  async scan(db: number, cursor: bigint, count: number): Promise<KeyScanPage> {
    await this.#options.readable();
    const page = await this.#scanner.page(db, Number(cursor), count);
    return { cursor: BigInt(page.next ?? 0), keys: page.keys };
  }

  randomKey(db: number): MaybePromise<Buffer | undefined> {
    return andThen(this.#options.readable(), () => this.#scanner.randomKey(db));
  }

  counts(db: number): MaybePromise<DatabaseCounts> {
    const { counter, readable } = this.#options;
    return andThen(readable(), () => ({
      keys: counter(liveKeysCounter(db)),
      expires: counter(expiringKeysCounter(db)),
    }));
  }

  flush(dbs: readonly number[]): MaybePromise<void> {
    return this.#replica.flush(dbs);
  }

  coordinatorOf(): KeysCoordinator {
    return 'here';
  }

  countReplicas(): number {
    return 1;
  }

  countSlotReplicas(slots: readonly number[]): readonly number[] {
    return slots.map(() => 1);
  }

  owners(): readonly string[] {
    return [this.#options.nodeName()];
  }

  preferenceIndex(): number {
    return 0;
  }

  explain(db: number, key: Buffer, element?: Element): MaybePromise<KeyExplanation> {
    const recordKey = this.#locator.locateIn(db, key, element);
    return andThen(
      readReplicaVersion(this.#replica, this.#options.mac, recordKey),
      (replicaVersion) => ({
        slot: recordKey.slot,
        partition: partitionOf(recordKey.slot, this.#options.partitions),
        layout: this.#options.layout(),
        owners: [{ node: this.#options.nodeName(), state: 'up', ...replicaVersion }],
        hints: [],
      }),
    );
  }
}
