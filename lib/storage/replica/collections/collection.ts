/**
 * This replica's view of one collection, cached while the key is in use. On disk each element is a
 * separate record, or part of a pack or a chunk. A small collection is loaded whole, and a large one has an index (../indexes).
 *
 * An element is dead once the key's version vector covers it. Deleting a collection of any size is
 * therefore one write, and elements added concurrently survive the delete (rule: collection merge).
 */

import { mapKey, readLatin1 } from '../../../base/bytes.ts';
import { consumePrefetched } from '../../../base/prefetch.ts';
import type { Timestamp } from '../../../model/causal/hybrid-clock.ts';
import { keyTimeOf } from '../../../model/causal/key-times.ts';
import { emptyRecord, type Record, siblingKind } from '../../../model/causal/record.ts';
import {
  decodeVersionVector,
  newWinnerView,
  peekWinner,
} from '../../../model/causal/record-codec.ts';
import type { Dot } from '../../../model/causal/version-vector.ts';
import {
  type Actor,
  compareVersions,
  coversDot,
  emptyVersionVector,
  joinVectors,
  type VersionVector,
} from '../../../model/causal/version-vector.ts';
import { withoutFlushed } from '../../../model/causal/visibility.ts';
import { Elements } from '../../../model/collections/elements.ts';
import { defaultPageLimits, type PageLimits } from '../../../model/collections/paged-store.ts';
import { visibleElementValue, winningElementSibling } from '../../records/element-values.ts';
import { activePacksInRow, activeSnapshotsInRow } from '../../records/meta-row.ts';
import {
  coversPacks,
  includesPack,
  packedRecord,
  uncoveredPacks,
  withPacked,
} from '../../records/packed-elements.ts';
import { noPacks, type Pack, PackCursor } from '../../records/packs.ts';
import type { RecordKey } from '../../records/record-key.ts';
import { readRecord, recordStart, versionVectorIn } from '../../records/stored-record.ts';
import type { IndexState } from '../indexes/index-rows.ts';
import type { IndexOwner } from '../indexes/open-index.ts';
import { layoutOf } from './element-layouts.ts';
import { RowBuffer } from './row-buffer.ts';
import { BaseSnapshotLoader, mergeElements } from './snapshot-loader.ts';
import { noWatermark, type PurgeWatermark } from './watermark.ts';

/** The elements of one kind, in a linked list that rarely has a second item. */
interface KindElements {
  readonly kind: number;
  readonly elements: Elements;
  readonly next: KindElements | undefined;
}

/** The state to restore if a transaction rolls back. */
export interface CollectionState {
  readonly seen: VersionVector;
  readonly cleared: VersionVector;
  readonly kinds: KindElements | undefined;
  readonly snapshots: VersionVector;
  readonly packs: readonly Pack[];
}

export class Collection implements IndexOwner {
  /**
   * Together these make up `seen`. The latest writer's entry is updated in place, because a new
   * vector per write would live long enough to be promoted to the old generation.
   */
  #earlierSeen: VersionVector;
  #latestActor: Actor = 0;
  #latestTimestamp: Timestamp = 0;
  /**
   * The most recently changed element, until it commits. Commits are ordered, so waiting for it
   * covers all earlier changes.
   */
  lastUncommitted: RecordKey | undefined;
  /** True if a change could not be applied incrementally, so the collection must be reloaded. */
  isStale = false;
  /** Keys of the corrupt rows skipped during loading, up to a limit. */
  corruptRows: readonly RecordKey[] = noRecordKeys;
  /**
   * Tracks which of this node's element writes are all obsolete, so that their rows can be purged.
   */
  watermark: PurgeWatermark = noWatermark;
  /**
   * Elements removed since the collection was loaded or its snapshot was set. Zero without a
   * snapshot.
   */
  removalsSinceSnapshot = 0;
  /** The snapshot is checked for dead elements when `removalsSinceSnapshot` exceeds this value. */
  nextSnapshotCheck = 0;
  /** True while it has changes whose rows have not been submitted. */
  hasUnwrittenChanges = false;
  /** The packs in the key's metadata that its version vector does not cover. */
  packs: readonly Pack[] = noPacks;
  /** The database's flush timestamp at the time the elements were loaded. */
  readonly flushTimestamp: Timestamp;
  readonly #seed: number;
  readonly #limits: PageLimits;
  /** The key's version vector. Elements that it covers are dead. */
  #cleared: VersionVector = emptyVersionVector;
  /**
   * Live elements by kind code. There are several kinds only if the sides of a network partition
   * wrote different types.
   */
  #kinds: KindElements | undefined;
  /** Dots of the base snapshots on which later element writes build (base-snapshots.ts). */
  #snapshots: VersionVector;
  /** Holds the elements of the base snapshots while the collection is loading. */
  #snapshotLoader: BaseSnapshotLoader | undefined;
  /** Buffers element rows for sorted insertion during a load. Unused if there are base snapshots. */
  #rowBuffer: RowBuffer | undefined;
  /** The packed elements whose rows were loaded before `unpack`, by kind and name. */
  #loadedPacked: Set<string> | undefined;

  /** `seed` is the key's hash, which is the same on all nodes. */
  constructor(
    flushTimestamp: Timestamp,
    seed = 0,
    cleared: VersionVector = emptyVersionVector,
    snapshots: VersionVector = emptyVersionVector,
    limits: PageLimits = defaultPageLimits,
  ) {
    this.#limits = limits;
    this.flushTimestamp = flushTimestamp;
    this.#seed = seed;
    this.#cleared = cleared;
    this.#snapshots = snapshots;
    this.#earlierSeen = snapshots;
  }

  /**
   * Version vector of all element writes that this replica has seen, including those since deleted.
   */
  get seen(): VersionVector {
    if (this.#latestTimestamp === 0) return this.#earlierSeen;
    const latest = [{ actor: this.#latestActor, timestamp: this.#latestTimestamp }];
    return this.#earlierSeen.length === 0 ? latest : joinVectors(this.#earlierSeen, latest);
  }

  set seen(vv: VersionVector) {
    this.#earlierSeen = vv;
    this.#latestTimestamp = 0;
  }

  /** Returns `seen`, which then stays the same object until the next write. */
  pinSeen(): VersionVector {
    const { seen } = this;
    this.seen = seen;
    return seen;
  }

  /** Loads what every command reads into the CPU cache, with one loop per level of indirection. */
  static prefetch(collections: readonly Collection[]): void {
    let sum = 0;
    for (const one of collections) sum += one.#latestActor + one.#latestTimestamp;
    for (const one of collections) sum += one.#kinds?.kind ?? 0;
    for (const one of collections) sum += one.#kinds?.elements.isWatched ? 1 : 0;
    for (const one of collections) sum += one.#kinds?.elements.size ?? 0;
    consumePrefetched(sum);
  }

  /** Joins `vv` into `seen`. */
  markSeen(vv: VersionVector): void {
    for (const dot of vv) {
      if (dot.actor === this.#latestActor) {
        this.#latestTimestamp = Math.max(this.#latestTimestamp, dot.timestamp);
      } else if (!coversDot(this.#earlierSeen, dot)) {
        this.#earlierSeen = this.seen;
        this.#latestActor = dot.actor;
        this.#latestTimestamp = dot.timestamp;
      }
    }
  }

  get bytes(): number {
    let bytes = this.#snapshotLoader?.bytes ?? 0;
    for (const { text } of this.packs) bytes += text.length;
    for (let item = this.#kinds; item !== undefined; item = item.next) bytes += item.elements.bytes;
    return bytes;
  }

  get size(): number {
    let size = 0;
    for (let item = this.#kinds; item !== undefined; item = item.next) size += item.elements.size;
    return size;
  }

  /** The code of any kind that has elements, or 0 if the collection is empty. */
  get anyKind(): number {
    let kind = 0;
    for (let item = this.#kinds; item !== undefined; item = item.next)
      if (item.elements.size > 0) kind = item.kind;
    return kind;
  }

  sizeOf(kind: number): number {
    return this.#find(kind)?.size ?? 0;
  }

  get isIndexable(): boolean {
    const isOneKind = this.sizeOf(this.anyKind) === this.size;
    return isOneKind && this.corruptRows.length === 0 && this.#cleared.length > 0;
  }

  /** True if elements have moved to pages that the page cache does not know yet. */
  get needsAttaching(): boolean {
    for (let item = this.#kinds; item !== undefined; item = item.next)
      if (item.elements.paged?.pager.isAttached === false) return true;
    return false;
  }

  holds(elements: Elements): boolean {
    let item = this.#kinds;
    while (item !== undefined && item.elements !== elements) item = item.next;
    return item !== undefined;
  }

  /** Calls `visit` for the elements of each kind or loading snapshot that are in pages. */
  forEachPaged(visit: (kind: number, elements: Elements) => void): void {
    for (let item = this.#kinds; item !== undefined; item = item.next)
      if (item.elements.paged !== undefined) visit(item.kind, item.elements);
    if (this.#snapshotLoader === undefined) return;
    for (const { kind, elements } of this.#snapshotLoader.snapshots)
      if (elements.paged !== undefined) visit(kind, elements);
  }

  /** Returns the same key's collection as it was at a checkpoint. */
  fromIndex(state: IndexState): Collection {
    const { cleared, flushTimestamp, kind, snapshots } = state;
    const collection = new Collection(flushTimestamp, this.#seed, cleared, snapshots, this.#limits);
    const hasRows = snapshots.length === 0;
    const elements = new Elements(layoutOf(kind), state.seed, this.#limits, hasRows, state);
    collection.#kinds = { kind, elements, next: undefined };
    collection.seen = state.seen;
    collection.packs = this.packs;
    return collection;
  }

  /** Returns empty elements for a base snapshot. They have no rows, so their pages omit no values. */
  newSnapshotElements(kind: number, seed: number = this.#seed): Elements {
    return new Elements(layoutOf(kind), seed, this.#limits);
  }

  /** Returns the elements with the given kind code (storage/engine/element-keys.ts). */
  of(kind: number): Elements {
    let elements = this.#find(kind);
    if (elements === undefined) {
      elements = new Elements(
        layoutOf(kind),
        this.#seed,
        this.#limits,
        this.#snapshots.length === 0,
      );
      this.#kinds = { kind, elements, next: this.#kinds };
    }
    return elements;
  }

  #find(kind: number): Elements | undefined {
    let item = this.#kinds;
    while (item !== undefined && item.kind !== kind) item = item.next;
    return item?.elements;
  }

  /** The version vector of the key. */
  get cleared(): VersionVector {
    return this.#cleared;
  }

  get snapshots(): VersionVector {
    return this.#snapshots;
  }

  /**
   * Loads one snapshot chunk, yielding periodically. All chunks must be loaded before the element
   * rows.
   */
  *loadChunk(snapshot: Dot, row: Buffer): Generator<void> {
    const { siblings } = withoutFlushed(readRecord(row), this.flushTimestamp);
    this.#snapshotLoader ??= new BaseSnapshotLoader((kind) => this.newSnapshotElements(kind));
    for (const { bytes } of siblings) yield* this.#snapshotLoader.loadChunk(snapshot, bytes);
  }

  /** Lets `loadRow` buffer about `maxBytes` of elements. The collection must have no snapshots. */
  bufferRows(maxBytes: number): void {
    this.#rowBuffer = new RowBuffer(Math.min(maxBytes, this.#limits.maxBulkBytes));
  }

  /** The elements that `loadChunk` or `loadRow` has buffered. Flush them before `finishLoad`. */
  get buffered(): Pick<RowBuffer, 'flush' | 'isFull'> | undefined {
    return this.#snapshotLoader ?? this.#rowBuffer;
  }

  get hasBufferedRows(): boolean {
    return (this.#rowBuffer?.bytes ?? 0) > 0;
  }

  /** Populates an empty collection with the elements of a base snapshot. */
  installSnapshot(kind: number, elements: Elements, snapshot: Dot): void {
    this.#kinds = { kind, elements, next: undefined };
    this.#snapshots = [snapshot];
    this.removalsSinceSnapshot = 0;
    this.nextSnapshotCheck = elements.size / 2;
    this.markSeen(this.#snapshots);
  }

  /** Like `applyRow`, for the initial load, when no earlier row of the element has been applied. */
  loadRow(storageKey: Buffer, metaKeyBytes: number, row: Buffer): void {
    const name = nameIn(storageKey, metaKeyBytes);
    const kind = storageKey[metaKeyBytes] as number;
    if (this.#snapshots.length === 0) {
      const value = this.#valueOf(kind, name, row);
      const buffer = this.#rowBuffer;
      if (value === undefined && this.packs.length === 0) return;
      if (buffer === undefined) this.#setValue(kind, name, value);
      else if (value === undefined) buffer.remove(this.of(kind), name);
      else buffer.add(this.of(kind), name, value);
      return;
    }
    if (packedRecord(this.packs, kind, name) !== emptyRecord) {
      this.#loadedPacked ??= new Set();
      this.#loadedPacked.add(String.fromCharCode(kind) + name);
    }
    this.#loadRecord(kind, name, this.#recordOf(kind, name, row));
  }

  #loadRecord(kind: number, name: string, record: Record): void {
    this.markSeen(record.vv);
    const visible = winningElementSibling(this.#cleared, record.siblings);
    if (this.#snapshotLoader?.applyRow(name, kind, record, visible, this.#cleared) !== true)
      this.#setValue(kind, name, visible && mapKey(visible.bytes));
  }

  /**
   * Loads the packed elements. Call this once: before the rows, which preserves the order of the
   * elements, or after them if there are snapshots.
   */
  unpack(): void {
    const isSimple = this.packs.length === 1 && this.#snapshots.length === 0;
    for (const pack of this.packs) {
      const { dot, kind } = pack;
      this.markSeen([dot]);
      for (const cursor = new PackCursor(pack); cursor.next();) {
        const { name } = cursor;
        if (isSimple) this.of(kind).put(name, cursor.value);
        else if (this.#loadedPacked?.has(String.fromCharCode(kind) + name) !== true)
          this.#loadRecord(kind, name, packedRecord(this.packs, kind, name));
      }
    }
    this.#loadedPacked = undefined;
  }

  /** Removes an element whose row is unreadable, along with its values in snapshots and packs. */
  discardElement(storageKey: Buffer, metaKeyBytes: number): void {
    this.#setValue(storageKey[metaKeyBytes] as number, nameIn(storageKey, metaKeyBytes), undefined);
  }

  #setValue(kind: number, name: string, value: string | undefined): void {
    if (value === undefined) this.#find(kind)?.remove(name);
    else this.of(kind).put(name, value);
  }

  #coversSnapshots(vv: VersionVector): boolean {
    return this.#snapshots.every((dot) => coversDot(vv, dot));
  }

  #releasesMarkers(vv: VersionVector): boolean {
    return keyTimeOf({ vv }, 'released') > keyTimeOf({ vv: this.#cleared }, 'released');
  }

  /** True if the change only deletes an element row that already had no visible value. */
  isNoChange(row: Buffer | undefined, previous: Buffer | undefined): boolean {
    return row === undefined && previous !== undefined && this.#valueIn(previous) === undefined;
  }

  /**
   * Applies an element's latest row, which is undefined if it has none. `metaKeyBytes`
   * is the length of the collection's prefix in `storageKey`.
   */
  applyRow(storageKey: Buffer, metaKeyBytes: number, row: Buffer | undefined): void {
    if (row !== undefined && this.#snapshots.length > 0) {
      const vv = versionVectorIn(row);
      if (!this.#coversSnapshots(vv)) {
        // The row is from an earlier generation of the key or from the other side of a network
        // partition.
        if (!vv.every((dot) => coversDot(this.#cleared, dot))) this.isStale = true;
        return;
      }
    }
    this.watermark = noWatermark;
    const name = nameIn(storageKey, metaKeyBytes);
    const kind = storageKey[metaKeyBytes] as number;
    this.#setValue(kind, name, this.#valueOf(kind, name, row));
  }

  /** Returns the element's visible value, or undefined if it has none. */
  #valueOf(kind: number, name: string, row: Buffer | undefined): string | undefined {
    if (this.packs.length === 0 || (row && coversPacks(versionVectorIn(row), this.packs)))
      return row && this.#valueIn(row);
    const record = this.#recordOf(kind, name, row);
    this.markSeen(record.vv);
    return visibleElementValue(this.#cleared, record);
  }

  #recordOf(kind: number, name: string, row: Buffer | undefined): Record {
    const own = row ? withoutFlushed(readRecord(row), this.flushTimestamp) : emptyRecord;
    return withPacked(own, this.packs, kind, name);
  }

  /** Returns the value that the row itself shows. */
  #valueIn(row: Buffer): string | undefined {
    const start = recordStart(row);
    const { siblings, kind, order, dotActor, dotTimestamp, valueStart, valueEnd } = peekWinner(
      row,
      start,
      winnerView,
    );
    // Avoid a full decode in the common case, since decoding dominates the load time.
    if (siblings > 1) return this.#decodedValueIn(row);
    const vv = decodeVersionVector(row, start);
    const newest = siblings === 1 ? order : (vv[0]?.timestamp ?? 0);
    if (newest <= this.flushTimestamp) return this.#decodedValueIn(row);
    this.markSeen(vv);
    if (siblings === 0 || kind !== siblingKind.value) return undefined;
    if (coversDot(this.#cleared, { actor: dotActor, timestamp: dotTimestamp })) return undefined;
    return readLatin1(row, valueStart, valueEnd);
  }

  #decodedValueIn(row: Buffer): string | undefined {
    const record = withoutFlushed(readRecord(row), this.flushTimestamp);
    this.markSeen(record.vv);
    return visibleElementValue(this.#cleared, record);
  }

  /**
   * Completes the load, yielding periodically. The collection must not change between steps.
   */
  *finishLoad(): Generator<void> {
    this.#rowBuffer = undefined;
    for (const { kind, elements } of this.#snapshotLoader?.snapshots ?? []) {
      const earlier = this.#find(kind);
      if (earlier === undefined) this.#kinds = { kind, elements, next: this.#kinds };
      else yield* mergeElements(earlier, elements);
    }
    this.#snapshotLoader = undefined;
  }

  /** Applies a new metadata row. Returns false if the elements must be reloaded. */
  applyMetaRow(row: Buffer): boolean {
    if (!this.applyVersionVector(versionVectorIn(row))) return false;
    const packs = activePacksInRow(row, this.flushTimestamp);
    if (packs.length !== this.packs.length) return false;
    if (!packs.every((pack) => includesPack(this.packs, pack))) return false;
    return compareVersions(this.#snapshots, activeSnapshotsInRow(row)) === 'equal';
  }

  /**
   * Applies the key's new version vector. Returns false if it deletes only some of the elements,
   * or may reveal some in a snapshot, which requires a reload.
   */
  applyVersionVector(vv: VersionVector): boolean {
    if (!this.#coversSnapshots(vv) && this.#releasesMarkers(vv)) return false;
    const { actor, deadUpTo } = this.watermark;
    let clears = false;
    let misses = false;
    for (const dot of this.seen) {
      const timestamp = timestampFor(vv, dot.actor);
      if (timestamp < dot.timestamp) misses = true;
      const none = dot.actor === actor ? deadUpTo : 0;
      if (timestamp > Math.max(timestampFor(this.#cleared, dot.actor), none)) clears = true;
    }
    if (clears && misses && this.size > 0) return false;
    if (clears) {
      this.#kinds = undefined;
      this.#snapshots = emptyVersionVector;
      this.watermark = noWatermark;
    }
    this.#cleared = vv;
    this.packs = uncoveredPacks(this.packs, vv);
    return true;
  }

  /**
   * Returns the empty collection that remains after a flush, or undefined if some elements may be
   * newer than the flush. `isGone` means that the metadata row has been removed too.
   */
  afterFlush(timestamp: Timestamp, isGone = false): Collection | undefined {
    const isOlder = timestamp < this.flushTimestamp;
    if (isOlder || this.isStale || this.seen.some((dot) => dot.timestamp > timestamp))
      return undefined;
    const cleared = isGone ? emptyVersionVector : this.#cleared;
    const snapshots = isGone ? emptyVersionVector : this.#snapshots;
    const emptied = new Collection(timestamp, this.#seed, cleared, snapshots, this.#limits);
    emptied.lastUncommitted = this.lastUncommitted;
    return emptied;
  }

  get state(): CollectionState {
    const { packs, seen } = this;
    return { seen, cleared: this.#cleared, kinds: this.#kinds, snapshots: this.#snapshots, packs };
  }

  restore({ seen, cleared, kinds, snapshots, packs }: CollectionState): void {
    this.packs = packs;
    this.seen = seen;
    this.#cleared = cleared;
    this.#kinds = kinds;
    this.#snapshots = snapshots;
  }
}

function nameIn(storageKey: Buffer, metaKeyBytes: number): string {
  return readLatin1(storageKey, metaKeyBytes + 1, storageKey.length);
}

function timestampFor(vv: VersionVector, actor: number): Timestamp {
  return vv.find((entry) => entry.actor === actor)?.timestamp ?? 0;
}

const noRecordKeys: readonly RecordKey[] = [];
const winnerView = newWinnerView();
