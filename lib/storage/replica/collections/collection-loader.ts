/**
 * Loads a collection's elements from storage without blocking writes. Concurrent changes are
 * buffered and applied at the end.
 */

import { ownedCopy } from '../../../base/bytes.ts';
import { hashableKey } from '../../../base/hashable.ts';
import { Deferred, isPromise, type MaybePromise, noop } from '../../../base/maybe-promise.ts';
import type { Dot } from '../../../model/causal/version-vector.ts';
import { chunkRange, elementRange, isChunkKey } from '../../engine/element-keys.ts';
import type { KeyRange, StorageEntry } from '../../engine/storage.ts';
import type { Store } from '../../engine/store.ts';
import { isChunkReferenced } from '../../records/base-snapshots.ts';
import { childRecordKey, type RecordKey } from '../../records/record-key.ts';
import type { PendingWrite } from '../rows/overlay.ts';
import type { Collection } from './collection.ts';
import { largeCollectionSize } from './collection-discovery.ts';
import type { LoadBudget } from './load-budget.ts';

export interface CollectionLoaderDeps {
  /** Runs all steps, yielding to the event loop between time slices. */
  runInSlices(steps: Iterable<void>): Promise<void>;
  /**
   * Signals that a large collection is loading until the promise settles, so that other background
   * work can wait.
   */
  onLargeLoad(load: PromiseLike<void>): void;
  /**
   * Called when a row is corrupt. The node may have lost its own writes or those of other replicas,
   * so it must start a new epoch.
   */
  onCorruption(): void;
}

interface Change {
  readonly storageKey: Buffer;
  /** The new row, or undefined if it was deleted. */
  readonly row: Buffer | undefined;
}

const pageRows = 1000;
const chunksPerPage = 4;
const maxCorruptRows = 1000;
/** Buffered changes up to this number are applied in a single tick. */
const maxFinalChanges = 1000;

export class CollectionLoader {
  /** Resolves when the load has finished. */
  readonly done = new Deferred<void>();
  /** The load is abandoned above this size. Unlimited once a command waits for it. */
  maxBytes = Number.POSITIVE_INFINITY;
  /** The size at which it was abandoned; 0 if it was not. */
  abandonedAtBytes = 0;
  readonly #budget: LoadBudget | undefined;
  readonly #store: Store;
  readonly #deps: CollectionLoaderDeps;
  readonly #meta: RecordKey;
  readonly #collection: Collection;
  /** Changes made during the load, by element ID. */
  #changes = new Map<string, Change>();
  /**
   * Element rows whose deletion was uncommitted when the load began. They are skipped, but snapshot
   * chunks still apply to those elements.
   */
  readonly #pendingDeletes = new Set<string>();
  /** The latest metadata row, if it changed during the load. */
  #metaRow: Buffer | undefined;
  /**
   * True if the result must be discarded because the key was removed, snapshot chunks arrived, or a
   * change could not be tracked.
   */
  #isInvalid = false;

  /** `collection` must be empty and initialized from the key's latest metadata row. */
  constructor(
    store: Store,
    deps: CollectionLoaderDeps,
    meta: RecordKey,
    collection: Collection,
    budget?: LoadBudget,
  ) {
    this.#budget = budget;
    this.#store = store;
    this.#deps = deps;
    this.#meta = meta;
    this.#collection = collection;
  }

  /**
   * Returns the up-to-date collection, or undefined if it must be loaded again. `pending` lists its
   * uncommitted element rows.
   */
  async read(pending: readonly PendingWrite[]): Promise<Collection | undefined> {
    const metaKeyBytes = this.#meta.storageKey.length;
    const chunkCommits: PromiseLike<void>[] = [];
    for (const write of pending) {
      const { recordKey, row } = write;
      if (row.length === 0) this.#pendingDeletes.add(recordKey.id);
      else if (isChunkKey(recordKey.storageKey, metaKeyBytes))
        chunkCommits.push(write.afterCommit(undefined));
      else this.#bufferChange(recordKey, row);
    }
    // Chunks are loaded first and only from storage, so wait for them to commit.
    if (chunkCommits.length > 0) await Promise.all(chunkCommits);
    const admitted = this.#budget?.start(this);
    if (isPromise(admitted)) await admitted;
    try {
      await this.#readAll();
    } finally {
      this.#budget?.finish(this);
    }
    if (this.abandonedAtBytes > 0) return undefined;
    // Catch up in time slices while the backlog shrinks. Then apply the rest at once, even if that
    // blocks clients.
    for (let before = Number.POSITIVE_INFINITY; this.#changes.size < before; ) {
      before = this.#changes.size;
      if (before <= maxFinalChanges) break;
      await this.#deps.runInSlices(this.#applyChanges());
    }
    for (const _ of this.#applyChanges());
    const collection = this.#collection;
    // Report the corruption again, because any sync with other replicas during the load did not
    // account for it.
    if (collection.corruptRows.length > 0) this.#deps.onCorruption();
    const isCurrent = this.#metaRow === undefined || collection.applyMetaRow(this.#metaRow);
    return isCurrent && !this.#isInvalid ? collection : undefined;
  }

  /** Applies the buffered changes, yielding after each one. */
  *#applyChanges(): Generator<void> {
    const changes = this.#changes;
    this.#changes = new Map();
    const metaKeyBytes = this.#meta.storageKey.length;
    for (const { storageKey, row } of changes.values()) {
      this.#collection.applyRow(storageKey, metaKeyBytes, row);
      yield;
    }
  }

  /** Records a concurrent element write. `row` is undefined if `previous` was deleted. */
  elementChanged(
    recordKey: RecordKey,
    row: Buffer | undefined,
    previous: Buffer | undefined,
  ): void {
    const collection = this.#collection;
    const metaKeyBytes = this.#meta.storageKey.length;
    if (isChunkKey(recordKey.storageKey, metaKeyBytes)) {
      if (isChunkReferenced(collection.snapshots, recordKey.storageKey, metaKeyBytes))
        this.#isInvalid = true;
    } else if (!collection.isNoChange(row, previous)) this.#bufferChange(recordKey, row);
  }

  #bufferChange({ id, storageKey }: RecordKey, row: Buffer | undefined): void {
    this.#changes.set(id, { storageKey: ownedCopy(storageKey), row });
  }

  /** Records a concurrent write to the metadata row. `row` is undefined if it was removed. */
  metaChanged(row: Buffer | undefined): void {
    if (row === undefined) this.#isInvalid = true;
    else this.#metaRow = ownedCopy(row);
  }

  /** Discards the result of this load after a change that cannot be tracked. */
  invalidate(): void {
    this.#isInvalid = true;
  }

  async #readAll(): Promise<void> {
    const { runInSlices, onLargeLoad } = this.#deps;
    const collection = this.#collection;
    const { storageKey } = this.#meta;
    for (const snapshot of collection.snapshots) {
      await this.#readRows(chunkRange(storageKey, snapshot), chunksPerPage, (rows) =>
        runInSlices(loadChunks(collection, snapshot, rows)),
      );
    }
    const elementRows = { ...elementRange(storageKey), to: chunkRange(storageKey).from };
    let count = 0;
    await this.#readRows(elementRows, pageRows, (rows) => {
      const wasLarge = count >= largeCollectionSize;
      count += rows.length;
      if (count >= largeCollectionSize && !wasLarge) onLargeLoad(this.done);
      for (const { key, value } of rows) {
        const isBeingDeleted =
          this.#pendingDeletes.size > 0 && this.#pendingDeletes.has(hashableKey(key));
        if (!isBeingDeleted) collection.loadRow(key, storageKey.length, value);
      }
    });
    if (this.abandonedAtBytes === 0) await runInSlices(collection.finishLoad());
  }

  /** Passes the intact rows of a range to `take`, one page at a time. */
  async #readRows(
    range: KeyRange,
    count: number,
    take: (rows: readonly StorageEntry[]) => MaybePromise<void>,
  ): Promise<void> {
    if (this.abandonedAtBytes > 0) return;
    const cursor = this.#store.cursor(range);
    // Fetch the next page while the current one is being processed.
    let page = cursor.next(count);
    try {
      for (;;) {
        const rows = await page;
        if (rows.length === 0) break;
        page = cursor.next(count);
        const intact = rows.filter(({ key, value }) => this.#store.verify(key, value));
        if (intact.length < rows.length)
          this.#skipCorrupt(rows.filter((row) => !intact.includes(row)));
        await take(intact);
        const { bytes } = this.#collection;
        if (bytes > this.maxBytes) {
          this.abandonedAtBytes = bytes;
          break;
        }
        const resumed = this.#budget?.grow(this, bytes);
        if (isPromise(resumed)) await resumed;
      }
    } finally {
      await page.then(noop, noop);
      await cursor.close();
    }
  }

  #skipCorrupt(corrupt: readonly StorageEntry[]): void {
    const recordKeys = corrupt.map(({ key }) => childRecordKey(this.#meta, ownedCopy(key)));
    this.#collection.corruptRows = [...this.#collection.corruptRows, ...recordKeys].slice(
      0,
      maxCorruptRows,
    );
    this.#deps.onCorruption();
  }
}

function* loadChunks(
  collection: Collection,
  snapshot: Dot,
  rows: readonly StorageEntry[],
): Generator<void> {
  for (const { value } of rows) yield* collection.loadChunk(snapshot, value);
}
