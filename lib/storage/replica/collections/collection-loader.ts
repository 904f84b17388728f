/**
 * Loads a collection from its index, or else from all its rows, without blocking writes. Concurrent
 * changes are buffered and applied at the end.
 */

import { ownedCopy } from '../../../base/bytes.ts';
import { notLoaded } from '../../../base/errors.ts';
import { hashableKey } from '../../../base/hashable.ts';
import { Deferred, type MaybePromise, noop } from '../../../base/maybe-promise.ts';
import type { Dot } from '../../../model/causal/version-vector.ts';
import { chunkRange, elementRange, isChunkKey } from '../../engine/element-keys.ts';
import type { KeyRange, StorageEntry } from '../../engine/storage.ts';
import type { Store } from '../../engine/store.ts';
import { isChunkReferenced } from '../../records/base-snapshots.ts';
import { childRecordKey, type RecordKey } from '../../records/record-key.ts';
import type { IndexManager } from '../indexes/index-manager.ts';
import type { PendingWrite } from '../rows/overlay.ts';
import type { Collection } from './collection.ts';
import { largeCollectionSize } from './collection-discovery.ts';
import { recoverIndex } from './index-recovery.ts';

export interface CollectionLoaderDeps {
  /** The memory budget for cached collections and index pages. It also limits each load's sort buffer. */
  readonly maxBytes: number;
  /** Runs all steps, yielding to the event loop between time slices. */
  runInSlices(steps: Iterable<void>): Promise<void>;
  yieldToOthers(): PromiseLike<void>;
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
  /** True if no other node can repair a corrupt row. */
  isOnlyDataHolder(): boolean;
  /** Returns an element's latest row, an empty buffer if it is absent, or undefined on failure. */
  readRow(element: RecordKey): Buffer | undefined;
}

interface Change {
  readonly storageKey: Buffer;
  /** The new row, or undefined if it was deleted. */
  readonly row: Buffer | 'long' | undefined;
}

/** A longer row is read again instead of being kept until the end of the load. */
const maxBufferedRowBytes = 512;
const pageRows = 1000;
const longLoadBytes = 4 * 1024 * 1024;
const chunksPerPage = 4;
const maxCorruptRows = 1000;
/** Buffered changes up to this number are applied in a single tick. */
const maxFinalChanges = 1000;

export class CollectionLoader {
  /** Resolves when the load has finished. */
  readonly done = new Deferred<void>();
  /** Resolves if the load turns out to take long. */
  readonly isLong = new Deferred<void>();
  rowsRead = 0;
  bytesRead = 0;
  readonly #indexes: IndexManager;
  readonly #store: Store;
  readonly #deps: CollectionLoaderDeps;
  readonly #meta: RecordKey;
  #collection: Collection;
  /** Changes made during the load, by element ID. */
  #changes = new Map<string, Change>();
  /**
   * Element rows whose deletion was uncommitted when the load began. They are skipped, but snapshot
   * chunks still apply to those elements.
   */
  readonly #pendingDeletes = new Set<string>();
  readonly #chunkCommits: PromiseLike<void>[] = [];
  readonly #corruptKeys: Buffer[] = [];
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
    indexes: IndexManager,
  ) {
    this.#indexes = indexes;
    this.#store = store;
    this.#deps = deps;
    this.#meta = meta;
    this.#collection = collection;
  }

  /** Must be called at once, with the collection's uncommitted element rows. */
  begin(pending: readonly PendingWrite[]): void {
    const metaKeyBytes = this.#meta.storageKey.length;
    for (const write of pending) {
      const { recordKey, row } = write;
      if (row.length === 0) this.#pendingDeletes.add(recordKey.id);
      else if (isChunkKey(recordKey.storageKey, metaKeyBytes))
        this.#chunkCommits.push(write.afterCommit(undefined));
      else this.#bufferChange(recordKey, row);
    }
  }

  /** Returns the up-to-date collection, or undefined if it must be loaded again. */
  async read(): Promise<Collection | undefined> {
    try {
      return await this.#read();
    } catch (error) {
      if (error !== notLoaded) throw error;
      await this.#store.available();
      return undefined;
    }
  }

  async #read(): Promise<Collection | undefined> {
    // Chunks are loaded first and only from storage, so wait for them to commit.
    if (this.#chunkCommits.length > 0) await Promise.all(this.#chunkCommits);
    const indexed = this.#indexes.directory.get(this.#meta) && (await this.#recoverIndex());
    if (indexed === undefined) await this.#readAll();
    else this.#collection = indexed;
    // Catch up in time slices while the backlog shrinks. Then apply the rest at once, even if that
    // blocks clients.
    for (let before = Number.POSITIVE_INFINITY; this.#changes.size < before;) {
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

  #recoverIndex(): Promise<Collection | undefined> {
    const pause = async (): Promise<void> => {
      await this.#deps.yieldToOthers();
      await this.#indexes.throttle();
    };
    const deps = { store: this.#store, indexes: this.#indexes, pause };
    return recoverIndex(deps, this.#meta, this.#collection);
  }

  /** Applies the buffered changes, yielding after each one. */
  *#applyChanges(): Generator<void> {
    const changes = this.#changes;
    this.#changes = new Map();
    const metaKeyBytes = this.#meta.storageKey.length;
    for (const { storageKey, row } of changes.values()) {
      const latest =
        row === 'long' ? this.#deps.readRow(childRecordKey(this.#meta, storageKey)) : row;
      if (latest === undefined && row !== undefined) throw notLoaded;
      // A row that has been deleted since is in the next round of changes.
      if (latest?.length !== 0) this.#collection.applyRow(storageKey, metaKeyBytes, latest);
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
    const isLong = row !== undefined && row.length > maxBufferedRowBytes;
    this.#changes.set(id, { storageKey: ownedCopy(storageKey), row: isLong ? 'long' : row });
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
      await this.#readRows(chunkRange(storageKey, snapshot), chunksPerPage, async (rows) => {
        await runInSlices(loadChunks(collection, snapshot, rows));
        if (collection.buffered?.isFull === true) await this.#flushBuffered();
      });
    }
    if (collection.buffered !== undefined) await this.#flushBuffered();
    if (collection.snapshots.length === 0) {
      collection.unpack();
      collection.bufferRows(this.#deps.maxBytes);
    }
    let count = 0;
    const loadRows = (rows: readonly StorageEntry[]): MaybePromise<void> => {
      const wasLarge = count >= largeCollectionSize;
      count += rows.length;
      if (count >= largeCollectionSize && !wasLarge) onLargeLoad(this.done);
      for (const { key, value } of rows) {
        const isBeingDeleted =
          this.#pendingDeletes.size > 0 && this.#pendingDeletes.has(hashableKey(key));
        if (!isBeingDeleted) collection.loadRow(key, storageKey.length, value);
      }
      return collection.buffered?.isFull === true ? this.#flushBuffered() : undefined;
    };
    const all = elementRange(storageKey);
    const isChunk = ({ key }: StorageEntry): boolean => isChunkKey(key, storageKey.length);
    if (await this.#readRows(all, pageRows, loadRows, isChunk))
      await this.#readRows({ ...all, from: chunkRange(storageKey).to }, pageRows, loadRows);
    if (collection.hasBufferedRows) await this.#flushBuffered();
    if (collection.snapshots.length > 0) collection.unpack();
    await runInSlices(collection.finishLoad());
    // The row may have removed or changed an element of a snapshot or pack, which must not return.
    if (this.#deps.isOnlyDataHolder())
      for (const key of this.#corruptKeys) collection.discardElement(key, storageKey.length);
  }

  /** Inserts the buffered elements into the index. Waits for a checkpoint if too many pages are dirty. */
  async #flushBuffered(): Promise<void> {
    this.#attachPages();
    const steps = this.#collection.buffered?.flush();
    let isDone = false;
    let pause: PromiseLike<void> | undefined;
    const untilPause = function* (this: CollectionLoader): Generator<void> {
      do {
        isDone = this.#isInvalid || steps?.next().done !== false;
        pause = this.#indexes.whenWritten();
        yield;
      } while (!isDone && pause === undefined);
    };
    while (!isDone) {
      await this.#deps.runInSlices(untilPause.call(this));
      await pause;
    }
  }

  /** Passes the intact rows of a range to `take`, one page at a time. Returns true if `isEnd` stopped it. */
  async #readRows(
    range: KeyRange,
    count: number,
    take: (rows: readonly StorageEntry[]) => MaybePromise<void>,
    isEnd?: (row: StorageEntry) => boolean,
  ): Promise<boolean> {
    if (this.#isInvalid) return false;
    const cursor = this.#store.cursor(range);
    // Fetch the next page while the current one is being processed.
    let page = cursor.next(count);
    try {
      for (;;) {
        const fetched = await page;
        if (fetched.length === 0) return false;
        const end = isEnd === undefined ? -1 : fetched.findIndex(isEnd);
        const rows = end < 0 ? fetched : fetched.slice(0, end);
        if (end < 0) page = cursor.next(count);
        const intact = rows.filter(({ key, value }) => this.#store.verify(key, value));
        if (intact.length < rows.length)
          this.#skipCorrupt(rows.filter((row) => !intact.includes(row)));
        await take(intact);
        this.rowsRead += rows.length;
        for (const { value } of rows) this.bytesRead += value.length;
        if (this.#isInvalid) return false;
        if (this.bytesRead > longLoadBytes) this.isLong.resolve();
        if (this.#attachPages()) await this.#indexes.throttle();
        if (end >= 0) return true;
      }
    } finally {
      await page.then(noop, noop);
      await cursor.close();
    }
  }

  /** Returns true if the collection is in pages. */
  #attachPages(): boolean {
    const owner = this.#collection;
    let isPaged = false;
    owner.forEachPaged((kind, elements) => {
      this.#indexes.attach({ meta: this.#meta, kind, elements, owner });
      isPaged = true;
    });
    return isPaged;
  }

  #skipCorrupt(corrupt: readonly StorageEntry[]): void {
    const recordKeys = corrupt.map(({ key }) => childRecordKey(this.#meta, ownedCopy(key)));
    for (const { storageKey } of recordKeys) this.#corruptKeys.push(storageKey);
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
