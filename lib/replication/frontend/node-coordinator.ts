/**
 * The `Coordinator` that commands use outside transactions. Writes enter the pipeline. Reads go to
 * the single-node or the ring reader, whichever applies at the moment.
 */

import { pooledCopy } from '../../base/bytes.ts';
import type { Deferred, MaybePromise } from '../../base/maybe-promise.ts';
import { andThen, isPromise, noop } from '../../base/maybe-promise.ts';
import type { Timers } from '../../base/runtime/interfaces.ts';
import { type Record, siblingKind } from '../../model/causal/record.ts';
import type { VersionVector } from '../../model/causal/version-vector.ts';
import type { Update, VisibleValue } from '../../model/strings/update.ts';
import { type Element, elementKinds } from '../../storage/engine/element-keys.ts';
import type { KeyLocator } from '../../storage/records/record-key.ts';
import type { LockTable } from '../locks/lock-table.ts';
import { keyLockId } from '../locks/lock-table.ts';
import { LockedSnapshot } from '../locks/locked-snapshot.ts';
import type {
  AtomicReadResult,
  Coordinator,
  DatabaseCounts,
  GroupReader,
  KeyExplanation,
  KeyScanPage,
  KeySnapshot,
  KeysCoordinator,
  KeyspaceReader,
  KeyspaceScope,
  MultiKeyAccess,
  PlainReadOptions,
  PutRequest,
  QuorumOverrides,
  ReadOptions,
  ScanOptions,
  UpdateResult,
  WriteOptions,
} from '../operations/coordinator.ts';
import type { Quorum } from '../operations/quorum-policy.ts';
import { defaultPolicy } from '../operations/quorum-policy.ts';
import type { KeyWrite } from '../pipeline/requests/key-request.ts';
import { KeyRequest } from '../pipeline/requests/key-request.ts';
import type { RequestOrigin } from '../pipeline/requests/write-request.ts';
import type { SingleNodeReader } from './single-node-reader.ts';

const presumedSegments: VisibleValue = {
  bytes: Buffer.of(elementKinds.string),
  expireAtMs: 0,
  kind: siblingKind.collection,
};

export interface NodeCoordinatorDeps {
  readonly locator: KeyLocator;
  readonly locks: LockTable;
  readonly singleNode: KeyspaceReader & Pick<SingleNodeReader, 'isKnownWhole' | 'readWhole'>;
  readonly ring: KeyspaceReader & GroupReader;
  isSingleNode(): boolean;
  submit(request: KeyRequest): MaybePromise<UpdateResult>;
}

export class NodeCoordinator implements Coordinator, MultiKeyAccess {
  readonly multiKey: MultiKeyAccess = this;
  readonly #deps: NodeCoordinatorDeps;
  readonly #origin: RequestOrigin;

  constructor(deps: NodeCoordinatorDeps, origin: RequestOrigin) {
    this.#deps = deps;
    this.#origin = origin;
  }

  update(
    db: number,
    key: Buffer,
    update: Update,
    options?: WriteOptions,
  ): MaybePromise<UpdateResult> {
    return this.#write(db, key, { op: 'update', update, options }, options);
  }

  put(db: number, key: Buffer, request: PutRequest): MaybePromise<VersionVector> {
    return andThen(this.#write(db, key, { op: 'put', request }, request), ({ vv }) => vv);
  }

  #write(
    db: number,
    key: Buffer,
    write: KeyWrite,
    options: WriteOptions | undefined,
  ): MaybePromise<UpdateResult> {
    const deps = this.#deps;
    const request = new KeyRequest(this.#origin, deps.locator.locate(db, key), write, options?.w);
    request.policy = options?.policy ?? defaultPolicy;
    return deps.submit(request);
  }

  read(
    db: number,
    key: Buffer,
    options?: PlainReadOptions,
  ): MaybePromise<VisibleValue | undefined> {
    return this.#hasQueuedWrites()
      ? this.#readAfterWrites(db, key, options)
      : this.#reader().read(db, key, options);
  }

  /** In a ring, a connection's writes wait for its earlier reads, so there is no need to presume. */
  readString(
    db: number,
    key: Buffer,
    options?: PlainReadOptions,
  ): MaybePromise<VisibleValue | undefined> {
    const { isSingleNode, locks, ring, singleNode } = this.#deps;
    if (!isSingleNode()) return ring.read(db, key, options);
    if (!locks.isEmpty && this.#lockToAwait(key) !== undefined) return presumedSegments;
    const value = singleNode.read(db, key, options);
    if (!isPromise(value) || singleNode.isKnownWhole(db, key)) return value;
    value.then(noop, noop);
    return presumedSegments;
  }

  /** Separate from `read`, so that an uncontended read allocates no closure. */
  #readAfterWrites(
    db: number,
    key: Buffer,
    options: PlainReadOptions | undefined,
  ): MaybePromise<VisibleValue | undefined> {
    const reader = this.#reader();
    return this.#afterWrites(key, (owned) => reader.read(db, owned, options));
  }

  readRecord(db: number, key: Buffer, options?: ReadOptions): MaybePromise<Record | undefined> {
    const reader = this.#reader();
    if (!this.#hasQueuedWrites()) return reader.readRecord(db, key, options);
    return this.#afterWrites(key, (owned) => reader.readRecord(db, owned, options));
  }

  isAvailableGroup(db: number, keys: readonly Buffer[], quorums: QuorumOverrides): boolean {
    return this.#deps.ring.isAvailableGroup(db, keys, quorums);
  }

  areFenced(db: number, keys: readonly Buffer[], quorums: QuorumOverrides): boolean {
    return this.#deps.ring.areFenced(db, keys, quorums);
  }

  readGroup(
    db: number,
    keys: readonly Buffer[],
    r: number | undefined,
    strict?: boolean,
  ): MaybePromise<AtomicReadResult> {
    return this.#deps.ring.readGroup(db, keys, r, strict);
  }

  raceGroupRead<T>(
    db: number,
    keys: readonly Buffer[],
    r: number | undefined,
    strict: boolean | undefined,
    locked: Deferred<AtomicReadResult | T>,
  ): Deferred<AtomicReadResult | T> {
    return this.#deps.ring.raceGroupRead(db, keys, r, strict, locked);
  }

  openSnapshot(db: number, keys: readonly Buffer[], timers: Timers): MaybePromise<KeySnapshot> {
    const { locator, locks, singleNode } = this.#deps;
    const snapshot = new LockedSnapshot(
      { locator, locks, timers, read: (key) => singleNode.readWhole(db, key) },
      keys,
    );
    locks.acquire(snapshot);
    return snapshot.opened;
  }

  lock(key: Buffer): MaybePromise<() => void> {
    const { locator, locks } = this.#deps;
    return locks.lock([keyLockId(locator.hashOf(key))]);
  }

  /**
   * On a single node, a pipelined read starts before the writes ahead of it have replied, so it must
   * queue behind those that are still loading. In a ring it waits for their replies instead.
   */
  #hasQueuedWrites(): boolean {
    return !this.#deps.locks.isEmpty && this.#deps.isSingleNode();
  }

  #afterWrites<T>(key: Buffer, read: (key: Buffer) => MaybePromise<T>): MaybePromise<T> {
    const lockId = this.#lockToAwait(key);
    if (lockId === undefined) return read(key);
    const owned = pooledCopy(key);
    return this.#deps.locks.inTurn([lockId], () => read(owned));
  }

  /** Returns the key's lock if a write may hold it or be waiting for it. */
  #lockToAwait(key: Buffer): number | undefined {
    const { locator, locks } = this.#deps;
    const lockId = keyLockId(locator.hashOf(key));
    const holder = locks.holderOf(lockId);
    if (holder === undefined) return undefined;
    return holder instanceof LockedSnapshot && !locks.lastWaiterFor(lockId) ? undefined : lockId;
  }

  #afterAllWrites<T>(start: () => MaybePromise<T>): MaybePromise<T> {
    return this.#hasQueuedWrites() ? this.#deps.locks.afterAll(start) : start();
  }

  #reader(): KeyspaceReader {
    const deps = this.#deps;
    return deps.isSingleNode() ? deps.singleNode : deps.ring;
  }

  scan(
    db: number,
    cursor: bigint,
    count: number,
    options?: ScanOptions,
  ): MaybePromise<KeyScanPage> {
    return this.#afterAllWrites(() => this.#reader().scan(db, cursor, count, options));
  }

  randomKey(db: number): MaybePromise<Buffer | undefined> {
    return this.#afterAllWrites(() => this.#reader().randomKey(db));
  }

  counts(db: number, scope?: KeyspaceScope): MaybePromise<DatabaseCounts> {
    return this.#reader().counts(db, scope);
  }

  flush(dbs: readonly number[]): MaybePromise<void> {
    return this.#afterAllWrites(() => this.#reader().flush(dbs));
  }

  quorum(db: number): Quorum {
    return this.#reader().quorum(db);
  }

  coordinatorOf(db: number, keys: readonly Buffer[]): KeysCoordinator {
    return this.#reader().coordinatorOf(db, keys);
  }

  countReplicas(db: number, key: Buffer, w: number): MaybePromise<number> {
    return this.#reader().countReplicas(db, key, w);
  }

  countSlotReplicas(slots: readonly number[], w: number): MaybePromise<readonly number[]> {
    return this.#reader().countSlotReplicas(slots, w);
  }

  owners(db: number, key: Buffer): readonly string[] {
    return this.#reader().owners(db, key);
  }

  preferenceIndex(db: number, key: Buffer): number {
    return this.#reader().preferenceIndex(db, key);
  }

  explain(db: number, key: Buffer, element?: Element): MaybePromise<KeyExplanation> {
    return this.#reader().explain(db, key, element);
  }
}
