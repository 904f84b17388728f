/**
 * Observes every write to collection elements and their keys. It keeps cached collections up to
 * date, wakes blocked commands, and queues keys for background cleanup (dead-element-cleaner.ts).
 */

import { readLatin1, sameBytes } from '../../../base/bytes.ts';
import { noop } from '../../../base/maybe-promise.ts';
import type { Random } from '../../../base/runtime/interfaces.ts';
import {
  compareVersions,
  coversDot,
  type Dot,
  type VersionVector,
} from '../../../model/causal/version-vector.ts';
import { elementKinds, isChunkKey } from '../../engine/element-keys.ts';
import type { Store } from '../../engine/store.ts';
import { isChunkReferenced } from '../../records/base-snapshots.ts';
import {
  activeSnapshotsInRow,
  hasSiblings,
  isSameGeneration,
  storedCollectionKind,
  supersedesElement,
  supersedesMoreWrites,
} from '../../records/meta-row.ts';
import { copyRecordKey, parentRecordKey, type RecordKey } from '../../records/record-key.ts';
import {
  isLiveRow,
  isPackedRow,
  readRecordStatus,
  versionVectorIn,
} from '../../records/stored-record.ts';
import { largeCollectionSize } from './collection-discovery.ts';
import { CollectionManager, type CollectionManagerOptions } from './collection-manager.ts';
import { ElementChangeLog } from './element-change-log.ts';

/**
 * Maximum number of keys per cleanup queue. Keys that do not fit are cleaned up when they are
 * purged or next read.
 */
const maxQueuedKeys = 100_000;

export interface ElementTrackerOptions extends CollectionManagerOptions {
  /**
   * Returns the key's latest committed row if it is in memory. An empty buffer means that the key
   * is absent.
   */
  peek(meta: RecordKey): Buffer | undefined;
}

export class ElementTracker {
  readonly collections: CollectionManager;
  readonly changeLog: ElementChangeLog;
  /** Called synchronously when an element is added, changed or removed, before the commit. */
  onElement: (element: RecordKey, exists: boolean) => void = noop;
  /** Called before the commit when a key's new row has packs, which `previous` may have had too. */
  onPacks: (meta: RecordKey, previous: Buffer | undefined, row: Buffer) => void = noop;
  /** Called before the commit when a key gets a new base snapshot. */
  onSnapshot: (meta: RecordKey) => void = noop;
  /**
   * Called before the commit when a whole collection is deleted or replaced. `kind` is its former
   * type.
   */
  onCollectionDeleted: (meta: RecordKey, kind: number) => void = noop;
  /** Called before the commit when a key gets a string, a tombstone or a new collection. */
  onKeyReplaced: (meta: RecordKey, row: Buffer) => void = noop;
  /** Called before the commit when a database is flushed. */
  onFlush: () => void = noop;
  /** Called before the commit when peers have added many elements to a key. */
  onLarge: (meta: RecordKey) => void = noop;
  readonly #options: ElementTrackerOptions;
  readonly #arrivals = { hashes: new Uint32Array(64), counts: new Uint32Array(64) };
  /** Collections that were deleted or replaced and have left dead element rows. */
  readonly #cleared = new Map<string, RecordKey>();
  /** Live collections whose version vector covers some of their element rows. */
  readonly #trimmed = new Map<string, RecordKey>();
  /** Keys that received an element from a peer while not known to be collections. */
  readonly #hidden = new Map<string, RecordKey>();
  /** Collections found to have no elements, for example after a peer removed the last one. */
  readonly #empty = new Map<string, RecordKey>();
  /**
   * Collections with concurrent metadata writes. One side may have deleted the key while the other
   * set a TTL.
   */
  readonly #conflicted = new Map<string, RecordKey>();
  /** Keys with snapshot chunks that may not be referenced yet. */
  readonly #stagedChunks = new Map<string, RecordKey>();
  /** Collections whose snapshot may be mostly dead. */
  readonly #draining = new Map<string, RecordKey>();
  /** The coordinator whose write is currently being stored. */
  #source: string | undefined;
  /** True while storing a write that was executed on another node. */
  #isRemoteWrite = false;
  /** The last key of that write, if it is a collection. Its elements usually follow. */
  #arrivedMeta: { readonly key: Buffer; readonly row: Buffer } | undefined;

  constructor(store: Store, random: Random, options: ElementTrackerOptions) {
    this.#options = options;
    this.changeLog = new ElementChangeLog(random);
    this.collections = new CollectionManager(store, options);
    this.collections.onDraining = (meta) => enqueue(this.#draining, meta);
  }

  /**
   * Runs `store` and treats its writes as remote. `from` is the coordinator, if it sent them
   * directly.
   */
  asRemoteWrite<T>(from: string | undefined, store: () => T): T {
    const before = { source: this.#source, isRemoteWrite: this.#isRemoteWrite };
    this.#source = from ?? before.source;
    this.#isRemoteWrite = true;
    try {
      return store();
    } finally {
      this.#isRemoteWrite = before.isRemoteWrite;
      this.#source = before.source;
      this.#arrivedMeta = undefined;
    }
  }

  /** Drains the queue of keys that have leftover element rows. */
  takeCleared(): readonly RecordKey[] {
    const cleared = [...this.#cleared.values()];
    this.#cleared.clear();
    return cleared;
  }

  /** Drains the queue of keys that have received elements and are still not known to be collections. */
  takeHidden(): readonly RecordKey[] {
    const hidden = [...this.#hidden.values()].filter((meta) => !this.isCollection(meta));
    this.#hidden.clear();
    return hidden;
  }

  /** Drains the queue of live collections that have superseded element rows. */
  takeTrimmed(): readonly RecordKey[] {
    const trimmed = [...this.#trimmed.values()];
    this.#trimmed.clear();
    return trimmed;
  }

  /**
   * Drains the queue of collections that may exist without any elements: those emptied by
   * concurrent removals on different nodes, and those with conflicting metadata and no cached
   * elements. Streams are allowed to be empty.
   */
  takeEmpty(): readonly RecordKey[] {
    const empty = [
      ...[...this.#empty.values()].filter((meta) => this.#isEmptyCollection(meta) !== false),
      ...[...this.#conflicted.values()].filter((meta) => this.collections.countOf(meta) === 0),
    ];
    this.#empty.clear();
    this.#conflicted.clear();
    return empty;
  }

  /** Removes the first key from the queue of collections whose snapshot may be mostly dead. */
  takeDraining(): RecordKey | undefined {
    const [meta] = this.#draining.values();
    if (meta !== undefined) this.#draining.delete(meta.id);
    return meta;
  }

  /** Queues a key whose metadata may be inconsistent with its elements. */
  markInconsistent(meta: RecordKey): void {
    this.markCleared(meta);
    this.markEmpty(meta);
  }

  /** Queues a key whose dead element rows are still on disk. */
  markCleared(meta: RecordKey): void {
    enqueue(this.#cleared, meta);
  }

  /** True if the key is queued for the removal of its dead element rows. */
  isCleared({ id }: RecordKey): boolean {
    return this.#cleared.has(id);
  }

  /** Queues a collection that still exists but has no elements. */
  markEmpty(meta: RecordKey): void {
    enqueue(this.#empty, meta);
  }

  /** True if the collection exists but has no elements. Returns undefined if only a load can tell. */
  #isEmptyCollection(meta: RecordKey): boolean | undefined {
    const row = this.#collectionRow(meta);
    if (row === undefined || storedCollectionKind(row) === elementKinds.stream) return false;
    // Expired keys are left to the reaper, which removes their elements and then purges them.
    if (readRecordStatus(row).state === 'expired') return false;
    // Do not populate the cache from `row`: it is the last committed version, and a newer one may be
    // in flight.
    const collection = this.collections.peek(meta);
    if (collection === undefined)
      return isPackedRow(row) || this.#options.mayHoldElements(meta) ? undefined : true;
    // If an uncommitted transaction has emptied the collection, it also deletes the key.
    if (collection.hasUnwrittenChanges) return false;
    return collection.of(storedCollectionKind(row)).size === 0;
  }

  /** Queues a key whose snapshot chunks may never be referenced. */
  markStagedChunks(meta: RecordKey): void {
    enqueue(this.#stagedChunks, meta);
  }

  /** Drains the keys queued by `markStagedChunks`. */
  takeStagedChunks(): readonly RecordKey[] {
    const keys = [...this.#stagedChunks.values()];
    this.#stagedChunks.clear();
    return keys;
  }

  /** True if the chunk belongs to a snapshot that its metadata record references. */
  #isReferenced(chunk: RecordKey): boolean {
    const row = this.#options.peek(parentRecordKey(chunk));
    return (
      row !== undefined &&
      row.length > 0 &&
      isChunkReferenced(activeSnapshotsInRow(row), chunk.storageKey)
    );
  }

  /** True if the key holds a collection, even an expired one. False if its row is not in memory. */
  isCollection(meta: RecordKey): boolean {
    return this.#collectionRow(meta) !== undefined;
  }

  /**
   * True if this is an element and its collection's committed version vector covers all of `vv`.
   * False if the metadata row is not in memory.
   */
  isCovered(recordKey: RecordKey, vv: VersionVector): boolean {
    const row = recordKey.isElement ? this.#options.peek(parentRecordKey(recordKey)) : undefined;
    if (row === undefined || row.length === 0) return false;
    const seen = versionVectorIn(row);
    return vv.every((dot) => coversDot(seen, dot));
  }

  #collectionRow(meta: RecordKey): Buffer | undefined {
    const row = this.#options.peek(meta);
    return row !== undefined && row.length > 0 && storedCollectionKind(row) !== 0 ? row : undefined;
  }

  /** Queues the key for cleanup if a new element from a peer is hidden or already superseded. */
  #onElementAdded(element: RecordKey, row: Buffer): void {
    if (!this.#isRemoteWrite) return;
    const meta = parentRecordKey(element);
    this.#countArrival(meta);
    const arrived = this.#arrivedMeta;
    const hasArrived = arrived !== undefined && sameBytes(arrived.key, meta.storageKey);
    const metaRow = hasArrived ? arrived.row : this.#collectionRow(meta);
    if (metaRow === undefined) enqueue(this.#hidden, meta);
    else if (supersedesElement(metaRow, row)) enqueue(this.#trimmed, meta);
  }

  /** A peer that is behind may send tombstones that this node has already purged. */
  #onTombstoneAdded(element: RecordKey, row: Buffer): void {
    if (!this.#isRemoteWrite) return;
    const meta = parentRecordKey(element);
    const metaRow = this.#options.peek(meta);
    if (metaRow?.length && supersedesElement(metaRow, row)) enqueue(this.#trimmed, meta);
  }

  /**
   * Returns the number of new elements received from peers for this key. Keys share a small table of
   * counters, so a collision resets the count to zero.
   */
  arrivalsOf({ hash32, slot }: RecordKey): number {
    const { counts, hashes } = this.#arrivals;
    const at = slot % counts.length;
    return hashes[at] === hash32 ? (counts[at] as number) : 0;
  }

  /** Detects a collection that arrives in bulk, as in a partition transfer. */
  #countArrival(meta: RecordKey): void {
    const arrivals = this.#arrivals;
    const at = meta.slot % arrivals.counts.length;
    const count = this.arrivalsOf(meta) + 1;
    arrivals.hashes[at] = meta.hash32;
    arrivals.counts[at] = count;
    if (count === largeCollectionSize) this.onLarge(meta);
  }

  #logChange(element: RecordKey): void {
    const { id, storageKey } = parentRecordKey(element);
    const name = readLatin1(element.storageKey, storageKey.length, element.storageKey.length);
    this.changeLog.changed(id, this.#source, name);
  }

  /** Must be called in the tick in which `row` replaces `previous`. */
  observe(recordKey: RecordKey, previous: Buffer | undefined, row: Buffer | undefined): void {
    if (recordKey.isElement) this.#observeElement(recordKey, previous, row);
    else this.#observeKey(recordKey, previous, row);
  }

  /**
   * Must be called if storage rejects a row that has been observed. A single node undoes its
   * transaction, and so keeps the cached collection. Nothing undoes the write of a peer.
   */
  onRejected(recordKey: RecordKey): void {
    if (this.#options.isOnlyDataHolder()) this.collections.invalidateLoad(recordKey);
    else this.collections.invalidate(recordKey);
  }

  #observeElement(
    recordKey: RecordKey,
    previous: Buffer | undefined,
    row: Buffer | undefined,
  ): void {
    // A local transaction that removes the last element deletes the key by itself.
    const isFromTransaction = recordKey.appliedTo !== undefined;
    this.collections.indexes.elementChanged(recordKey, row, previous);
    if (!this.collections.isIdle) this.collections.elementChanged(recordKey, row, previous);
    // Other nodes need not hear about purged rows. Chunks are logged even if they are not
    // referenced yet.
    if (row !== undefined && !this.changeLog.isIdle) this.#logChange(recordKey);
    // A live previous row does not prove that the element existed: it may be from an earlier
    // generation of the key.
    const exists = isLiveRow(row);
    const existed = isLiveRow(previous);
    if (isChunkKey(recordKey.storageKey)) {
      if (exists && !this.#isReferenced(recordKey)) {
        this.markStagedChunks(parentRecordKey(recordKey));
        return;
      }
    } else if (exists || existed) this.onElement(recordKey, exists);
    // If an ordered batch adds an element and pops it, only the tombstone is stored. The client that
    // popped it may have been woken for a different element, so wake another client for that one.
    else if (row !== undefined && !this.#isRemoteWrite) this.onElement(recordKey, true);
    if (exists && !existed) this.#onElementAdded(recordKey, row as Buffer);
    else if (row !== undefined && previous === undefined) this.#onTombstoneAdded(recordKey, row);
    if (exists || isFromTransaction || (!existed && row === undefined)) return;
    const meta = parentRecordKey(recordKey);
    const mayBeGone = existed || (this.collections.peek(meta)?.packs.length ?? 0) > 0;
    if (mayBeGone && this.#isEmptyCollection(meta)) this.markEmpty(meta);
  }

  #observeKey(recordKey: RecordKey, previous: Buffer | undefined, row: Buffer | undefined): void {
    const kind = previous === undefined ? 0 : storedCollectionKind(previous);
    const hadElements = kind !== 0;
    const sameGeneration = hadElements && isSameGeneration(previous as Buffer, row);
    if (sameGeneration && supersedesMoreWrites(previous as Buffer, row as Buffer))
      enqueue(this.#trimmed, recordKey);
    if (hadElements && !sameGeneration) {
      this.onCollectionDeleted(recordKey, kind);
      if (!this.#keepsAllRows(recordKey, previous as Buffer, row))
        enqueue(this.#cleared, recordKey);
    }
    const { directory } = this.collections.indexes;
    if (directory.size > 0 && (row === undefined || (hadElements && !sameGeneration)))
      directory.discard(recordKey);
    if (!sameGeneration && row !== undefined) this.onKeyReplaced(recordKey, row);
    const hasElements = row !== undefined && storedCollectionKind(row) !== 0;
    if (this.#isRemoteWrite)
      this.#arrivedMeta = hasElements ? { key: recordKey.storageKey, row } : undefined;
    if (hasElements && isPackedRow(row)) this.onPacks(recordKey, previous, row);
    if (hasElements && hasNewSnapshot(previous, row)) this.onSnapshot(recordKey);
    if (hasElements && this.#isRemoteWrite && hasSiblings(row))
      enqueue(this.#conflicted, recordKey);
    // Log string writes too, since one may replace a collection that this node never received.
    if (!this.changeLog.isIdle) this.changeLog.changed(recordKey.id, this.#source);
    if (this.collections.isIdle) return;
    // A string or tombstone can supersede cached elements even if this node never received their
    // collection's metadata.
    if (hadElements || row !== undefined) this.collections.metaChanged(recordKey, row);
  }

  /**
   * True if the end of a collection neither supersedes a row nor hides an element. A queue that keeps
   * its tombstones ends whenever it is empty, and scanning them each time would take quadratic time.
   */
  #keepsAllRows(meta: RecordKey, previous: Buffer, row: Buffer | undefined): boolean {
    const collection = row && this.collections.peek(meta);
    if (row === undefined || collection === undefined) return false;
    if (collection.size > 0 && storedCollectionKind(row) === 0) return false;
    const [before, after] = [versionVectorIn(previous), versionVectorIn(row)];
    const { seen } = collection;
    const supersedesMore = (dot: Dot): boolean =>
      !coversDot(before, dot) && seen.some(({ actor }) => actor === dot.actor);
    return !after.some(supersedesMore) && seen.some((dot) => !coversDot(after, dot));
  }
}

function enqueue(keys: Map<string, RecordKey>, meta: RecordKey): void {
  if (keys.size >= maxQueuedKeys || keys.has(meta.id)) return;
  keys.set(meta.id, copyRecordKey(meta));
}

function hasNewSnapshot(previous: Buffer | undefined, row: Buffer): boolean {
  const snapshots = activeSnapshotsInRow(row);
  if (snapshots.length === 0) return false;
  return (
    previous === undefined || compareVersions(activeSnapshotsInRow(previous), snapshots) !== 'equal'
  );
}
