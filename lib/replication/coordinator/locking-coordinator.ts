/**
 * Wraps a coordinator with slot locks to implement `exclusive`. While the body runs, all other
 * operations on the same slots wait. The locks are held until the body's operations have executed,
 * which takes one tick if their records are cached and includes the reads otherwise.
 */
import { ownedCopy } from '../../base/bytes.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { Record } from '../../model/causal/record.ts';
import type { VersionVector } from '../../model/causal/version-vector.ts';
import { slotOf } from '../../model/ring/slots.ts';
import type { Update, VisibleValue } from '../../model/strings/update.ts';
import type { Element } from '../../storage/engine/element-keys.ts';
import { copyPutRequest, copyUpdate } from './common/borrowed.ts';
import type {
  Coordinator,
  DatabaseCounts,
  KeyExplanation,
  KeyScanPage,
  KeysCoordinator,
  KeyspaceScope,
  PlainReadOptions,
  PutRequest,
  ReadOptions,
  UpdateResult,
  WriteOptions,
} from './common/coordinator.ts';
import type { SlotLocks } from './common/slot-locks.ts';

export interface CoordinatorBackend {
  readonly inner: Coordinator;
  /** The coordinator that `exclusive` passes to its body. */
  readonly batched: Coordinator;
  /** Resolves once every started operation on these keys has read its record. */
  settled(db: number, keys: readonly Buffer[]): MaybePromise<void>;
}

export class LockingCoordinator implements Coordinator {
  readonly #locks: SlotLocks;
  #backend: CoordinatorBackend;
  #inner: Coordinator;

  /** Operations forwarded by peers must use the same `locks`. */
  constructor(locks: SlotLocks, backend: CoordinatorBackend) {
    this.#locks = locks;
    this.#backend = backend;
    this.#inner = backend.inner;
  }

  /** Replaces the underlying coordinator for subsequent operations. */
  switchTo(backend: CoordinatorBackend): void {
    this.#backend = backend;
    this.#inner = backend.inner;
  }

  exclusive<T>(
    db: number,
    keys: readonly Buffer[],
    body: (inner: Coordinator) => MaybePromise<T>,
  ): MaybePromise<T> {
    return this.#locks.withLocks(keys.map(slotOf), async () => {
      const { batched, settled } = this.#backend;
      await settled(db, keys);
      const outcome = await body(batched);
      await settled(db, keys);
      return outcome;
    });
  }

  quorum(db: number): { readonly n: number; readonly r: number; readonly w: number } {
    return this.#inner.quorum(db);
  }

  read(
    db: number,
    key: Buffer,
    options?: PlainReadOptions,
  ): MaybePromise<VisibleValue | undefined> {
    if (this.#locks.noneLocked) return this.#inner.read(db, key, options);
    const ownedKey = ownedCopy(key);
    return this.#locks.whenUnlocked(slotOf(ownedKey), () =>
      this.#inner.read(db, ownedKey, options),
    );
  }

  readRecord(db: number, key: Buffer, options?: ReadOptions): MaybePromise<Record | undefined> {
    if (this.#locks.noneLocked) return this.#inner.readRecord(db, key, options);
    const ownedKey = ownedCopy(key);
    return this.#locks.whenUnlocked(slotOf(ownedKey), () =>
      this.#inner.readRecord(db, ownedKey, options),
    );
  }

  update(
    db: number,
    key: Buffer,
    update: Update,
    options?: WriteOptions,
  ): MaybePromise<UpdateResult> {
    if (this.#locks.noneLocked) return this.#inner.update(db, key, update, options);
    const ownedKey = ownedCopy(key);
    const ownedUpdate = copyUpdate(update);
    return this.#locks.whenUnlocked(slotOf(ownedKey), () =>
      this.#inner.update(db, ownedKey, ownedUpdate, options),
    );
  }

  put(db: number, key: Buffer, request: PutRequest): MaybePromise<VersionVector> {
    if (this.#locks.noneLocked) return this.#inner.put(db, key, request);
    const ownedKey = ownedCopy(key);
    const ownedRequest = copyPutRequest(request);
    return this.#locks.whenUnlocked(slotOf(ownedKey), () =>
      this.#inner.put(db, ownedKey, ownedRequest),
    );
  }

  scan(
    db: number,
    cursor: bigint,
    count: number,
    scope?: KeyspaceScope,
  ): MaybePromise<KeyScanPage> {
    return this.#locks.whenAllUnlocked(() => this.#inner.scan(db, cursor, count, scope));
  }

  randomKey(db: number): MaybePromise<Buffer | undefined> {
    return this.#locks.whenAllUnlocked(() => this.#inner.randomKey(db));
  }

  counts(db: number, scope?: KeyspaceScope): MaybePromise<DatabaseCounts> {
    return this.#inner.counts(db, scope);
  }

  flush(dbs: readonly number[]): MaybePromise<void> {
    return this.#locks.whenAllUnlocked(() => this.#inner.flush(dbs));
  }

  coordinatorOf(db: number, keys: readonly Buffer[]): KeysCoordinator {
    return this.#inner.coordinatorOf(db, keys);
  }

  countReplicas(db: number, key: Buffer, w: number): MaybePromise<number> {
    return this.#inner.countReplicas(db, key, w);
  }

  countSlotReplicas(slots: readonly number[], w: number): MaybePromise<readonly number[]> {
    return this.#inner.countSlotReplicas(slots, w);
  }

  owners(db: number, key: Buffer): readonly string[] {
    return this.#inner.owners(db, key);
  }

  preferenceIndex(db: number, key: Buffer): number {
    return this.#inner.preferenceIndex(db, key);
  }

  explain(db: number, key: Buffer, element?: Element): MaybePromise<KeyExplanation> {
    return this.#inner.explain(db, key, element);
  }
}
