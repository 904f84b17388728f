/**
 * A transaction's read-write view of one collection. Changes are applied in memory as they execute,
 * so later commands in the same tick see them, and are undone if the transaction does not commit.
 *
 * Names and values are binary strings (`mapKey`). Adding the first element creates the key.
 * Removing the last one deletes the key and its expiry.
 */

import { assert } from '../../base/assert.ts';
import { fromMapKeyPooled } from '../../base/bytes.ts';
import { RedisError, wrongType } from '../../base/errors.ts';
import { heartbeatMinItems } from '../../base/heartbeat-thresholds.ts';
import { noop } from '../../base/maybe-promise.ts';
import type { Random } from '../../base/runtime/interfaces.ts';
import {
  asExpiryChange,
  asFolded,
  asIncrement,
  asOverwrite,
  type CounterContext,
  counterTombstone,
} from '../../model/causal/counter-writes.ts';
import { type Timestamp, timestampFromMs } from '../../model/causal/hybrid-clock.ts';
import { keyTimeOf, withKeyTime } from '../../model/causal/key-times.ts';
import {
  emptyRecord,
  plainSibling,
  putCoveringAll,
  type Record,
  type Sibling,
  siblingKind,
} from '../../model/causal/record.ts';
import {
  compareVersions,
  coversDot,
  type Dot,
  emptyVersionVector,
  joinVectors,
  type VersionVector,
  withDot,
} from '../../model/causal/version-vector.ts';
import { holdsCollection, visibleSibling } from '../../model/causal/visibility.ts';
import { ChunkWriter } from '../../model/collections/chunks.ts';
import { Elements } from '../../model/collections/elements.ts';
import { type CopyDestination, ElementsCopy } from '../../model/collections/elements-copy.ts';
import { fieldExpiryOf } from '../../model/collections/hash-fields.ts';
import type { Element, ElementOrder, RankIndex } from '../../model/collections/pages/ordering.ts';
import {
  NameSelection,
  type Selection,
  unselectedBatches,
} from '../../model/collections/selection.ts';
import { type CounterType, parseAmount } from '../../model/counters/amounts.ts';
import type { Fold } from '../../model/counters/folding.ts';
import { chunkKey, type ElementKind, elementKinds } from '../../storage/engine/element-keys.ts';
import { encodeCollectionMeta, snapshotActor } from '../../storage/records/base-snapshots.ts';
import {
  concurrentElementValues,
  visibleElementValue,
  withFieldHeader,
  withoutFieldHeader,
} from '../../storage/records/element-values.ts';
import { coversPacks, packedRecord, withPacked } from '../../storage/records/packed-elements.ts';
import { readMark } from '../../storage/records/provisional-mark.ts';
import { encodeMetaAfterExpiry } from '../../storage/records/provisional-metadata.ts';
import {
  chunkRecordKey,
  copyRecordKey,
  elementRecordKey,
  parseRecordKey,
  type RecordKey,
} from '../../storage/records/record-key.ts';
import type { Collection } from '../../storage/replica/collections/collection.ts';
import {
  advanceWatermark,
  noWatermark,
  type PurgeWatermark,
} from '../../storage/replica/collections/watermark.ts';
import type { IndexSnapshot, SnapshotRange } from '../../storage/replica/indexes/index-snapshot.ts';
import type { StagedRecord } from '../../storage/replica/staged-record.ts';
import { counterTypeOf, previousElementSibling } from './element-counters.ts';
import {
  createKeyTombstone,
  createOwnElementsTombstone,
  type KeyOwnersView,
  maxIndividualRemovals,
  mayBeRequeuedElsewhere,
  maySupersedeAllElements,
} from './emptied-keys.ts';
import type { PackDraft } from './pack-draft.ts';
import {
  createPopTombstone,
  findPopTombstone,
  mayRequeueWithoutTombstone,
  type PopTombstone,
  undoPop,
} from './pop-tombstones.ts';
import { dropEmptyWinningCollection } from './reconcile.ts';
import { overrideSnapshotElement } from './snapshot-overrides.ts';

/** Elements that a transaction has popped from one key for its client. */
export interface PoppedElements {
  readonly recordKey: RecordKey;
  readonly kind: ElementKind;
  readonly elements: readonly { readonly name: string; readonly value: string }[];
  /** The key's expiry. Known only to the process that popped the elements. */
  readonly expireAtMs?: number;
}

/** The operations that the enclosing transaction provides (transaction-view.ts). */
export interface TransactionChanges {
  /** True if the transaction runs without a read quorum. */
  readonly isSloppy: boolean;
  openElement(recordKey: RecordKey): StagedRecord;
  /** Like `openElement`, but aborts the run if any record that it needs is not loaded yet. */
  needElement(recordKey: RecordKey): StagedRecord;
  change(staged: StagedRecord, record: Record, undo?: () => void): void;
  deleteKey(db: number, key: Buffer): void;
  /** Starts to pack the elements of a new generation, if that is possible. */
  beginDraft(meta: StagedRecord, kind: number): void;
  draftOf(meta: StagedRecord): PackDraft | undefined;
  heartbeat(): void;
  counterContext(recordKey: RecordKey): CounterContext;
  /** Returns undefined on a single node. */
  ringOwners(): KeyOwnersView | undefined;
  /** Records a pop. `remove` must do nothing except remove these elements. */
  recordPop(popped: PoppedElements, remove: () => void): void;
}

/** A key opened by a transaction, with its staged record. */
export interface OpenKey {
  readonly db: number;
  readonly key: Buffer;
  readonly staged: StagedRecord;
}

/** A copy of a collection's elements, and their version vector when copying started. */
export interface CollectionCopy {
  readonly seen: VersionVector;
  readonly elements: ElementsCopy;
}

/** What a value derives from: an increment of this type, a sibling that it keeps, or nothing. */
type WriteBasis = CounterType | Sibling | undefined;

const unconfirmedExpiryMessage =
  'CLUSTERDOWN the key has expired, unless the unreachable owners have extended it; nothing was written';
const noElements = new Elements();
/** The two lengths that precede a short element in a chunk. */
const entryOverheadBytes = 2;
const noSnapshot: Dot = { actor: 0, timestamp: 1 };

export class KeyElements {
  readonly #key: OpenKey;
  readonly #meta: StagedRecord;
  readonly kind: ElementKind;
  readonly #changes: TransactionChanges;
  /**
   * Undefined if the collection is not in memory. Elements are then read and written individually
   * (point-lookup.ts).
   */
  readonly #known: Collection | undefined;
  #isNew = false;
  #isCreationReported = false;
  #isPopping = false;

  /** Throws WRONGTYPE if the key holds another type. */
  constructor(key: OpenKey, kind: ElementKind, changes: TransactionChanges) {
    const meta = key.staged;
    this.#key = key;
    this.#meta = meta;
    this.kind = kind;
    this.#changes = changes;
    const isOther = meta.visibleCollectionKind !== elementKinds[kind];
    if (isOther && meta.visibleSibling !== undefined) throw new RedisError(wrongType);
    this.#known = meta.cachedCollection;
  }

  /** The key's expiry as a wall-clock time, or 0 if it has none. */
  get expireAtMs(): number {
    return this.#meta.visibleSibling?.expireAtMs ?? 0;
  }

  /** True if the key was created by adding an element through this object. */
  get isNew(): boolean {
    return this.#isNew;
  }

  /** True if any command of this transaction created the current generation of the key. */
  get isNewGeneration(): boolean {
    const { isChanged, visibleSibling: shown, stored, nowMs } = this.#meta;
    return isChanged && shown?.order !== visibleSibling(stored.record, nowMs)?.order;
  }

  /** Returns `isNew` on the first call, and false afterwards. */
  consumeCreated(): boolean {
    const isNews = this.#isNew && !this.#isCreationReported;
    this.#isCreationReported = true;
    return isNews;
  }

  /** False during a point lookup of an uncached collection, which has no `seen` or `size`. */
  get isCached(): boolean {
    return this.#known !== undefined;
  }

  /** The version vector of all element writes seen so far. It changes whenever an element does. */
  get seen(): VersionVector {
    return this.#collection().seen;
  }

  /** See `Collection.pinSeen`. A rollback restores the same object. */
  pinSeen(): VersionVector {
    return this.#collection().pinSeen();
  }

  get size(): number {
    return this.#elements()?.size ?? 0;
  }

  /** Total length of the names and values. */
  get textBytes(): number {
    return this.#elements()?.textBytes ?? 0;
  }

  /** See `Elements.expiring`. */
  get expiring(): RankIndex | undefined {
    return this.#elements()?.expiring;
  }

  get isPaged(): boolean {
    return this.#elements()?.paged !== undefined;
  }

  /** True if this transaction, or an earlier one in its batch, has changes that are not stored yet. */
  get hasUnwrittenChanges(): boolean {
    return this.#collection().hasUnwrittenChanges;
  }

  /** Requires `isPaged`, and no unwritten changes. */
  snapshot(range: SnapshotRange): IndexSnapshot {
    const { indexes, recordKey: meta } = this.#meta;
    const [owner, kind] = [this.#collection(), elementKinds[this.kind]];
    assert(indexes !== undefined, 'a paged collection must belong to a replica');
    return indexes.snapshot({ meta, kind, elements: owner.of(kind), owner }, range);
  }

  /** Differs whenever the elements do, even after the collection has been evicted and loaded again. */
  get version(): string {
    return JSON.stringify([this.size, this.seen, this.#meta.vv]);
  }

  /** Collects the names of changed elements until the returned function is called. */
  watch(changed: Set<string>): () => void {
    const elements = this.#all();
    elements.watch(changed);
    return () => elements.unwatch(changed);
  }

  /** True if the collection has at least one element. */
  get exists(): boolean {
    return this.#known === undefined ? this.#isLive() : this.size > 0;
  }

  #isLive(): boolean {
    return this.#meta.visibleCollectionKind !== 0;
  }

  has(name: string): boolean {
    return this.#known === undefined
      ? this.get(name) !== undefined
      : this.#elements()?.has(name) === true;
  }

  get(name: string): string | undefined {
    if (this.#changes.isSloppy && this.#hasExpiredHere(name)) return undefined;
    if (this.#known === undefined) return this.#read(name);
    return this.#elements()?.get(name) ?? (this.#meta.mayLookUp ? this.#guess(name) : undefined);
  }

  /**
   * True if the element is older than an expiry that a sloppy write has found, but could not confirm.
   * It stays in the collection until the resolution, and must not be built on meanwhile.
   */
  #hasExpiredHere(name: string): boolean {
    const shown = this.#meta.visibleSibling;
    if (shown === undefined || !readMark(shown)?.expiredAtMs) return false;
    if (this.#known?.of(elementKinds[this.kind]).has(name) === false) return false;
    const { siblings } = this.#open(name).record;
    const isKept = this.#known !== undefined || siblings.length > 0;
    return isKept && siblings.every(({ dot }) => dot.timestamp < shown.order);
  }

  /**
   * Looks up a single row. Only hash fields and sorted set scores are meaningful without the other
   * elements.
   */
  #guess(name: string): string | undefined {
    return this.kind === 'hash' || this.kind === 'sortedSet' ? this.#read(name) : undefined;
  }

  #read(name: string): string | undefined {
    if (this.#isExpired()) return undefined;
    return visibleElementValue(this.#meta.vv, this.#open(name).record);
  }

  /** Returns the concurrent values of an element, starting with the value that `get` returns. */
  siblings(name: string): readonly string[] {
    const shown = this.get(name);
    if (shown === undefined) return [];
    const { record } = this.#open(name);
    const own = concurrentElementValues(this.#meta.vv, record);
    // If the visible value is not in the element's own record, it comes from a chunk.
    return own[0] === shown ? own : [shown, ...own];
  }

  /**
   * Returns the previous value, or undefined if the element is new. With `increment`, the difference
   * from the previous value adds to concurrent increments instead of replacing them.
   */
  set(name: string, value: string, increment?: CounterType): string | undefined {
    return this.#known === undefined
      ? this.#write(name, value, increment)
      : this.#put(name, value, false, increment);
  }

  #write(name: string, value: string, basis: WriteBasis): string | undefined {
    assert(this.#isLive(), 'an element can only be written by name if its key is live');
    const staged = this.#open(name);
    const before = visibleElementValue(this.#meta.vv, staged.record);
    const sibling = this.#newSibling(staged, staged.issue(staged.vv), name, value, basis);
    this.#changes.change(staged, putCoveringAll(staged, sibling));
    return before;
  }

  #newSibling(
    staged: StagedRecord,
    dot: Dot,
    name: string,
    value: string,
    basis: WriteBasis,
  ): Sibling {
    const next = plainSibling(dot, fromMapKeyPooled(value));
    if (typeof basis === 'object') return asExpiryChange({ ...basis, dot, bytes: next.bytes });
    const type = basis ?? counterTypeOf(this.kind);
    if (type === undefined) return next;
    const context = this.#changes.counterContext(staged.recordKey);
    const isIncrement = basis !== undefined;
    const restarts = isIncrement && this.#changes.isSloppy && this.#restartsCounter(name);
    const needsPrevious = staged.mayHaveCounter || (isIncrement && context.isEnabled());
    const previous = needsPrevious && !restarts ? this.#previous(staged, name) : undefined;
    const write = isIncrement ? asIncrement : asOverwrite;
    const before = previous && withoutFieldHeader(previous);
    return withFieldHeader(write(withoutFieldHeader(next), before, type, staged.nowMs, context));
  }

  /** Throws if the old total may still be valid, because an increment from 0 would replace it. */
  #restartsCounter(name: string): boolean {
    if (!this.#hasExpiredHere(name)) return false;
    if (readMark(this.#meta.visibleSibling as Sibling)?.isInherited === true)
      throw new RedisError(unconfirmedExpiryMessage);
    return true;
  }

  /**
   * Stores an existing element again, for example with another expiry. This is not a new value, so a
   * concurrent write or removal takes precedence.
   */
  keep(name: string, value: string): void {
    const original = this.#originalOf(name);
    if (this.#known === undefined) this.#write(name, value, original);
    else this.#put(name, value, false, original);
  }

  /** Returns undefined if there are no concurrent writes to merge with. */
  #originalOf(name: string): Sibling | undefined {
    if (!this.#changes.counterContext(this.#meta.recordKey).isEnabled()) return undefined;
    return this.#previous(this.#open(name), name);
  }

  #previous({ record }: StagedRecord, name: string): Sibling | undefined {
    const versions = this.#known ?? { snapshots: emptyVersionVector, cleared: this.#meta.vv };
    const shown = versions.snapshots.length === 0 ? undefined : this.get(name);
    return previousElementSibling(record, versions, shown);
  }

  /** Rewrites a counter in less space, without changing its value. */
  foldCounter(name: string, fold: Fold): void {
    if (!this.has(name)) return;
    const staged = this.#open(name);
    const parts = staged.record.siblings.filter(({ kind }) => kind !== siblingKind.chunkOverride);
    const previous = this.#previous(staged, name);
    const folded = previous && asFolded(previous, parts.length, fold);
    if (folded === undefined) return;
    const collection = this.#collection();
    const record = overrideSnapshotElement(staged, collection, true, (dot) => ({ ...folded, dot }));
    const overwriteDot = collection.snapshots.length === 0 ? record.siblings[0]?.dot : undefined;
    this.#change(staged, record, overwriteDot, noop);
  }

  /** Like `set`, for a newly generated name, which needs no lookup. */
  add(name: string, value: string): void {
    this.#put(name, value, true);
  }

  #put(name: string, value: string, isNew: boolean, basis?: WriteBasis): string | undefined {
    const isPlain = basis === undefined && (this.kind !== 'hash' || fieldExpiryOf(value) === 0);
    if (!this.#isLive() || this.#isLiveButEmpty()) {
      this.#startGeneration();
      if (isPlain && this.kind !== 'stream' && this.kind !== 'string')
        this.#changes.beginDraft(this.#meta, elementKinds[this.kind]);
    }
    const draft = isPlain ? this.#changes.draftOf(this.#meta) : undefined;
    if (draft?.hasRoomFor(name, value)) return draft.set(name, value);
    const collection = this.#collection();
    const staged = this.#open(name, isNew);
    const dot = collection.snapshots.length === 0 ? staged.issue(staged.vv) : undefined;
    const record =
      dot === undefined
        ? overrideSnapshotElement(staged, collection, !isNew && this.has(name), (issued) =>
            this.#newSibling(staged, issued, name, value, basis),
          )
        : putCoveringAll(staged, this.#newSibling(staged, dot, name, value, basis));
    const elements = collection.of(elementKinds[this.kind]);
    const before = isNew ? undefined : elements.set(name, value);
    if (isNew) elements.put(name, value);
    this.#change(staged, record, before === undefined ? undefined : dot, () =>
      elements.restore(name, before),
    );
    return before;
  }

  /** Returns the removed value, or undefined if the element did not exist. */
  delete(name: string): string | undefined {
    const elements = this.#elements();
    if (elements?.has(name) !== true) return undefined;
    const staged = this.#open(name);
    const collection = this.#collection();
    // The owners that are down may have rewritten the element in a bulk removal or changed its expiry.
    const mayBeKept = this.#mayMissWrites();
    const mayBeChunked = mayBeKept && elements.size > maxIndividualRemovals && !this.#isLinked();
    const dot =
      collection.snapshots.length > 0 || mayBeChunked ? undefined : staged.issue(staged.vv);
    const isContended = mayBeKept || this.#mayMissIncrements();
    const needsTombstone = isContended || staged.mayHaveCounter;
    const previous = needsTombstone ? this.#previous(staged, name) : undefined;
    const removed = mayBeKept || this.#isCountable(previous) ? previous : undefined;
    const keepsTombstones = isContended || removed !== undefined;
    if (elements.size === 1 && !keepsTombstones && this.#isCoveredOnceEmptied(staged)) {
      const value = elements.get(name);
      this.clear();
      return value;
    }
    staged.isPacked ||=
      packedRecord(collection.packs, elementKinds[this.kind], name) !== emptyRecord;
    const tombstone = removed && ((issued: Dot): Sibling => this.#tombstoneOf(issued, removed));
    const record =
      dot === undefined
        ? overrideSnapshotElement(staged, collection, true, tombstone, mayBeChunked || undefined)
        : { vv: withDot(staged.vv, dot), siblings: tombstone ? [tombstone(dot)] : [] };
    const before = elements.take(name) as Element;
    const { deadUpTo } = collection.watermark;
    if (collection.snapshots.length > 0) this.#meta.countSnapshotRemoval();
    this.#change(staged, record, dot, () => elements.restore(name, before.value, before.serial));
    if (elements.size === 0) this.#endEmptied(keepsTombstones);
    else if (!isContended && collection.watermark.deadUpTo > deadUpTo)
      this.#coverGone(collection.watermark);
    return before.value;
  }

  #tombstoneOf(dot: Dot, removed: Sibling): Sibling {
    const region = this.#isPopping ? this.#changes.ringOwners()?.ownRegion() : undefined;
    if (region === undefined) return counterTombstone(dot, removed);
    // COPY and RENAME write the chunks first and then delete the old value. With the timestamp of its
    // chunk, a requeued element would appear to precede that DEL.
    const isInChunk = coversDot(this.#collection().snapshots, removed.dot);
    const installedAt = isInChunk ? this.#meta.visibleSibling?.order : undefined;
    return createPopTombstone(dot, removed, region, installedAt);
  }

  /**
   * True if the last element needs no tombstone besides that of its key. A single node deletes the
   * element's row instead, if it has one, which saves a cleanup.
   */
  #isCoveredOnceEmptied({ isChanged, row }: StagedRecord): boolean {
    const owners = this.#changes.ringOwners();
    if (owners === undefined) return row === undefined && !isChanged;
    return !this.#changes.isSloppy && maySupersedeAllElements(this.#meta, owners, 1);
  }

  /** True if the owners that are down could accept writes, and tombstones can record a value. */
  #mayMissWrites(): boolean {
    const { recordKey } = this.#meta;
    const context = this.#changes.counterContext(recordKey);
    if (!context.mayHaveUnseenWriters() || !context.isEnabled()) return false;
    const owners = this.#changes.ringOwners();
    if (!this.#isLinked()) return owners?.mayMissWrites(recordKey) === true;
    // No region removes elements in bulk, so only a field's expiry or a requeue rewrites one.
    return this.kind === 'hash' || mayBeRequeuedElsewhere(elementKinds[this.kind], owners);
  }

  #isLinked(): boolean {
    return this.#changes.ringOwners()?.isLinked() === true;
  }

  /** True if an unreachable owner may be incrementing the elements. */
  #mayMissIncrements(): boolean {
    if (counterTypeOf(this.kind) === undefined) return false;
    const { recordKey } = this.#meta;
    const context = this.#changes.counterContext(recordKey);
    if (!context.mayHaveUnseenWriters() || !context.isEnabled()) return false;
    return this.#changes.ringOwners()?.areAllUp(recordKey) === false;
  }

  /** True for a counter, or a number that could become one. */
  #isCountable(sibling: Sibling | undefined): boolean {
    const type = counterTypeOf(this.kind);
    if (type === undefined || sibling === undefined) return false;
    return (sibling.counter ?? parseAmount(type, withoutFieldHeader(sibling).bytes)) !== undefined;
  }

  /**
   * Runs `deleteKey`, which must supersede all elements. If an unreachable owner may be incrementing
   * them, they then get tombstones, so that only the concurrent increments survive.
   */
  cancelCountersAfter<T>(deleteKey: () => T): T {
    if (!this.#mayMissIncrements() || this.size > maxIndividualRemovals) return deleteKey();
    const type = counterTypeOf(this.kind) as CounterType;
    const removals = [...this]
      .filter(
        ({ value }) =>
          fieldExpiryOf(value) !== 0 || parseAmount(type, fromMapKeyPooled(value)) !== undefined,
      )
      .map(({ name }) => {
        const staged = this.#open(name);
        return { staged, removed: this.#previous(staged, name) };
      });
    const result = deleteKey();
    if (this.#isLive()) return result;
    for (const { staged, removed } of removals) {
      const tombstone = removed && counterTombstone(staged.issue(staged.vv), removed);
      if (tombstone) this.#change(staged, putCoveringAll(staged, tombstone), undefined, noop);
    }
    return result;
  }

  /** With `keepsTombstones`, the key's tombstone does not cover those of its counters. */
  #endEmptied(keepsTombstones: boolean): void {
    const owners = this.#changes.ringOwners();
    const { size, snapshots } = this.#collection();
    if (keepsTombstones && owners !== undefined && size + snapshots.length === 0) {
      this.#changes.change(this.#meta, createKeyTombstone(this.#meta, emptyVersionVector));
      return;
    }
    if (owners === undefined || maySupersedeAllElements(this.#meta, owners, 1)) {
      this.clear();
      return;
    }
    const otherType =
      this.#collection().size > 0 ? dropEmptyWinningCollection(this.#meta) : undefined;
    const record = otherType ?? createOwnElementsTombstone(this.#meta, owners);
    if (record === undefined) owners.reconcile(this.#meta.recordKey);
    else this.#changes.change(this.#meta, record);
  }

  /** Returns a new dot to identify a snapshot whose chunks this node will write. */
  newSnapshotId(): Dot {
    const recordKey = chunkRecordKey(this.#meta.recordKey, noSnapshot, 0);
    const { actor, timestamp } = this.#changes.openElement(recordKey).issue(emptyVersionVector);
    return { actor: snapshotActor(actor), timestamp };
  }

  /**
   * Installs a snapshot, whose chunks are already stored, in an empty collection. Returns false if
   * the key has since been overwritten, emptied or flushed, which invalidates the chunks.
   */
  fill(snapshotId: Dot, elements: Elements, expireAtMs = 0): boolean {
    const collection = this.#collection();
    if (elements.paged?.pager.isClosed === true) return false;
    if (coversDot(this.#meta.vv, snapshotId) || collection.flushTimestamp >= snapshotId.timestamp)
      return false;
    if (this.#wasEmptiedSince(snapshotId)) return false;
    if (this.#changes.ringOwners() === undefined && !this.#hasChunksOf(snapshotId)) return false;
    this.#startGeneration(expireAtMs, [snapshotId]);
    collection.installSnapshot(elementKinds[this.kind], elements, snapshotId);
    return true;
  }

  /**
   * True if the key's tombstone does not cover the removals that preceded it. If they are later than
   * the snapshot, their markers would apply to it (rule: kept elements).
   */
  #wasEmptiedSince(snapshotId: Dot): boolean {
    const { siblings } = this.#meta.record;
    const vv = this.#supersededByNewGeneration();
    const endedAt = Math.max(0, ...siblings.map(({ dot }) => dot.timestamp));
    return this.#collection().seen.some(
      (dot) =>
        dot.timestamp > snapshotId.timestamp && dot.timestamp < endedAt && !coversDot(vv, dot),
    );
  }

  /**
   * Checks that the chunks still exist. A single node purges tombstones quickly, so the key may no
   * longer show that they were superseded.
   */
  #hasChunksOf(snapshotId: Dot): boolean {
    return this.#hasChunk(snapshotId, 0);
  }

  #hasChunk(snapshotId: Dot, index: number): boolean {
    const chunk = parseRecordKey(chunkKey(this.#meta.recordKey.storageKey, snapshotId, index));
    return this.#changes.needElement(chunk).record.siblings.length > 0;
  }

  /**
   * True if at least half of the snapshot is dead. That is certain if it has twice the chunks that the
   * elements need, and likely once a queue that is being refilled has turned over.
   */
  isSnapshotMostlyDead(chunkBytes: number, minRemovals: number): boolean {
    const { removalsSinceSnapshot, snapshots } = this.#collection();
    const { size, textBytes } = this;
    if (snapshots.length === 0 || size === 0) return false;
    if (removalsSinceSnapshot >= Math.max(size, minRemovals)) return true;
    const needed = Math.min(size, Math.ceil((textBytes + entryOverheadBytes * size) / chunkBytes));
    return snapshots.some((snapshot) => this.#hasChunk(snapshot, 2 * needed));
  }

  /** Returns a builder for the elements of a snapshot; see `installSnapshot`. */
  newDestination(chunkBytes: number): CopyDestination {
    const kind = elementKinds[this.kind];
    const { indexes, recordKey } = this.#meta;
    const into = this.#collection().newSnapshotElements(kind, recordKey.hash32);
    const target = { meta: copyRecordKey(recordKey), kind, elements: into, owner: undefined };
    return {
      into,
      chunks: new ChunkWriter(kind, chunkBytes),
      attach: () => indexes?.attach(target),
      whenReadable: () => indexes?.whenReadable(),
      whenWritten: () => indexes?.whenWritten(),
    };
  }

  /** Starts an incremental copy of the elements for `target`, which may be this collection. */
  copyFor(target: KeyElements, chunkBytes: number, skipped?: Selection): CollectionCopy {
    const elements = new ElementsCopy(this.#all(), target.newDestination(chunkBytes), skipped);
    return { seen: this.seen, elements };
  }

  /**
   * Installs a copy of `source` and replays the changes made since copying started. Returns false
   * if the copy is no longer usable.
   */
  installCopy(copy: CollectionCopy, snapshotId: Dot, source: KeyElements): boolean {
    const changed = source.#changedSince(copy);
    if (changed === undefined || !this.fill(snapshotId, copy.elements.destination.into))
      return false;
    for (const name of changed) this.#overwrite(name, source.get(name));
    return true;
  }

  /**
   * Replaces the collection with a copy of itself that lacks the `removed` elements, and preserves its
   * expiry. The copy may be wrong about `reselected` names. If this returns false, the caller must
   * roll the transaction back.
   */
  installRemainder(
    copy: CollectionCopy,
    snapshotId: Dot,
    removed: Selection,
    reselected: readonly string[],
  ): boolean {
    const changed = this.#changedSince(copy);
    if (changed === undefined) return false;
    const corrections = [...changed, ...reselected].map((name) => {
      const value = this.get(name);
      return {
        name,
        value: value === undefined || removed.has({ name, value }) ? undefined : value,
      };
    });
    const { expireAtMs, isNew } = this;
    this.clear();
    const isFilled = this.fill(snapshotId, copy.elements.destination.into, expireAtMs);
    this.#isNew = isNew;
    if (!isFilled) return false;
    // Removals come last, because the key would be deleted if it were empty for a moment.
    for (const { name, value } of corrections)
      if (value !== undefined) this.#overwrite(name, value);
    for (const { name, value } of corrections) if (value === undefined) this.delete(name);
    return true;
  }

  /** Returns a selection of distinct elements. */
  select(elements: readonly Pick<Element, 'name'>[]): Selection {
    return new NameSelection(elements, () => this.#changes.heartbeat());
  }

  /** See `Selection.differences`. */
  differences(a: Selection, b: Selection, limit: number): readonly string[] | undefined {
    return a.differences(b, this.#all(), limit);
  }

  /** Returns the names that have changed since a copy began, or undefined if that is unknown. */
  #changedSince({ seen, elements }: CollectionCopy): readonly string[] | undefined {
    const changed = elements.changedNames(this.#all());
    if (changed !== undefined) return [...changed];
    // The source may have been evicted and reloaded without changing.
    return compareVersions(seen, this.seen) === 'equal' ? [] : undefined;
  }

  #overwrite(name: string, value: string | undefined): void {
    if (value === undefined) this.delete(name);
    else if (this.get(name) !== value) this.set(name, value);
  }

  #all(): Elements {
    return this.#collection().of(elementKinds[this.kind]);
  }

  /** Records that `elements` are being popped for the client. `remove` performs the removal. */
  pop(elements: readonly Element[], remove: () => void): void {
    const { kind, expireAtMs } = this;
    this.#isPopping = true;
    try {
      this.#changes.recordPop(
        { recordKey: this.#meta.recordKey, kind, elements, expireAtMs },
        remove,
      );
    } finally {
      this.#isPopping = false;
    }
  }

  /** Puts back an element that was popped at this time. Returns true if that makes it visible. */
  requeue(name: string, value: string, poppedAt: Timestamp): boolean {
    if (this.has(name)) return false;
    const owners = this.#changes.ringOwners();
    const region = owners?.ownRegion();
    if (owners !== undefined && region !== undefined && !this.#isExpired()) {
      const staged = this.#open(name);
      const tombstone = findPopTombstone(staged.record, region, this.#meta);
      if (tombstone !== undefined) return this.#undoPop(staged, name, value, tombstone);
      if (!mayRequeueWithoutTombstone(staged.record, this.#meta, poppedAt, owners.linkedSince()))
        return false;
    }
    if (keyTimeOf(this.#meta, 'deleted') > poppedAt) return false;
    this.set(name, value);
    return true;
  }

  #undoPop(staged: StagedRecord, name: string, value: string, tombstone: PopTombstone): boolean {
    const restored = undoPop(staged.record, this.#meta, tombstone, fromMapKeyPooled(value));
    if (restored === undefined) return false;
    const { vv, siblings } = restored;
    const shown = visibleElementValue(this.#meta.vv, { vv, siblings });
    // Give the recreated key the value's original timestamp, so that a concurrent SET still wins.
    if (shown !== undefined && (!this.#isLive() || this.#isLiveButEmpty()))
      this.#startGeneration(0, [], tombstone.timestamp);
    const record = { vv: withDot(vv, staged.issue(vv)), siblings };
    const elements = this.#all();
    if (shown !== undefined) elements.set(name, shown);
    this.#change(staged, record, undefined, () => elements.restore(name, undefined));
    // The watermark would take the value for one that it has counted.
    this.#collection().watermark = noWatermark;
    return shown !== undefined;
  }

  /**
   * Advances the key's version vector to the watermark, so that owners can drop the rows of removed
   * elements.
   */
  #coverGone({ actor, deadUpTo }: PurgeWatermark): void {
    const { vv, siblings } = this.#meta.record;
    const covering = joinVectors(vv, [{ actor, timestamp: deadUpTo }]);
    this.#changes.change(this.#meta, { vv: covering, siblings });
  }

  /**
   * Stages the record of an element that was changed in memory; `undo` reverts that change.
   * `overwriteDot` is the write's dot if it replaced or removed an existing element.
   */
  #change(
    staged: StagedRecord,
    record: Record,
    overwriteDot: Dot | undefined,
    undo: () => void,
  ): void {
    const collection = this.#collection();
    const { recordKey } = staged;
    const { hasUnwrittenChanges, seen, watermark } = collection;
    const { appliedTo } = recordKey;
    collection.hasUnwrittenChanges = true;
    collection.markSeen(record.vv);
    const isRemoved = record.siblings[0]?.kind !== siblingKind.value;
    // There is nothing to purge before the first removal, so tracking starts there.
    if (overwriteDot !== undefined && (isRemoved || watermark !== noWatermark)) {
      const { dots } = staged;
      collection.watermark = advanceWatermark(
        watermark,
        overwriteDot,
        dots,
        isRemoved,
        collection.size,
      );
    }
    recordKey.appliedTo = collection;
    this.#changes.change(staged, record, () => {
      collection.hasUnwrittenChanges = hasUnwrittenChanges;
      collection.seen = seen;
      collection.watermark = watermark;
      recordKey.appliedTo = appliedTo;
      undo();
    });
  }

  /** Deletes the key, and with it all elements, in a single write. */
  clear(): void {
    this.#changes.deleteKey(this.#key.db, this.#key.key);
  }

  /**
   * Deletes elements that are known to exist. If they outnumber the survivors by more than `spare`,
   * clears the key with one write and rewrites the survivors. This is avoided during a network
   * partition, where it would resurrect elements that the other side removed.
   */
  deleteAll(removed: readonly Pick<Element, 'name'>[], spare: number): void {
    const { length } = removed;
    const keptCount = this.size - length;
    const owners = this.#changes.ringOwners();
    const areAll = keptCount === 0 && length > 1;
    const areMost = length > keptCount + spare && owners?.areAllUp(this.#meta.recordKey) !== false;
    if (!(areAll || areMost) || !this.#maySupersedeAll(length)) {
      for (const { name } of removed) this.delete(name);
    } else if (areAll) this.clear();
    else this.keepAllBut(this.select(removed));
  }

  /** True if `count` elements may be removed by clearing the key and writing the others again. */
  mayRewrite(count: number): boolean {
    const owners = this.#changes.ringOwners();
    const areAllUp = count === this.size || owners?.areAllUp(this.#meta.recordKey) !== false;
    return areAllUp && this.#maySupersedeAll(count);
  }

  /** In a linked ring, a pop can be undone only through the tombstones of its elements. */
  #maySupersedeAll(count: number): boolean {
    const owners = this.#changes.ringOwners();
    if (this.#isPopping && mayBeRequeuedElsewhere(elementKinds[this.kind], owners)) return false;
    return maySupersedeAllElements(this.#meta, owners, count);
  }

  /** Recreates the collection without the `removed` elements, preserving its expiry. */
  keepAllBut(removed: Selection): void {
    const kept: Element[] = [];
    for (const batch of removed.count === this.size
      ? []
      : unselectedBatches(this.#all(), removed)) {
      this.#changes.heartbeat();
      kept.push(...batch);
    }
    const originals = kept.map(({ name }) => this.#originalOf(name));
    const { expireAtMs, isNew } = this;
    this.clear();
    if (kept.length > 0) this.#startGeneration(expireAtMs);
    for (const [at, { name, value }] of kept.entries())
      this.#put(name, value, false, originals[at]);
    this.#isNew = isNew;
  }

  /** Returns the elements sorted by `order`, with rank access. Valid until the next change. */
  ranked(order: ElementOrder): RankIndex {
    return (this.#elements() ?? noElements).ranked(order);
  }

  /** Returns up to `count` distinct elements, chosen uniformly at random. */
  sample(count: number, random: Random): readonly Element[] {
    const draw = (limit: number): number => {
      this.#changes.heartbeat();
      return random.below(limit);
    };
    return this.#elements()?.sample(count, draw) ?? [];
  }

  /** Iterates in insertion order, where that is known. */
  [Symbol.iterator](): IterableIterator<Element> {
    const elements = this.#elements() ?? noElements;
    return elements.size < heartbeatMinItems ? elements[Symbol.iterator]() : this.#paced(elements);
  }

  /** Like `RankIndex.range`, but sends heartbeats during a long iteration. */
  range(order: ElementOrder, from: number, to: number, reverse = false): IterableIterator<Element> {
    const elements = this.ranked(order).range(from, to, reverse);
    return to - from < heartbeatMinItems ? elements : this.#paced(elements);
  }

  /** Like `RankIndex.previews`, but sends heartbeats during a long iteration. */
  previews(order: ElementOrder, from: number, to: number): IterableIterator<Element> {
    return this.#paced(this.ranked(order).previews(from, to));
  }

  *#paced(elements: Iterable<Element>): IterableIterator<Element> {
    for (const element of elements) {
      this.#changes.heartbeat();
      yield element;
    }
  }

  /** Returns one page of a cursor scan; see `Elements`. */
  page(from: number, count: number): ReturnType<Elements['page']> {
    return (this.#elements() ?? noElements).page(from, count);
  }

  /** Recreates a deleted key if it has elements that were added concurrently with the delete. */
  revive(): void {
    if (this.size > 0 && !this.#isLive()) this.#startGeneration();
  }

  #collection(): Collection {
    return this.#known ?? this.#meta.collection;
  }

  /** Returns undefined if the key, and therefore its elements, has expired. */
  #elements(): Elements | undefined {
    return this.#isExpired() ? undefined : this.#collection().of(elementKinds[this.kind]);
  }

  /**
   * True if the key is live but has no elements. This happens if two sides of a network partition
   * removed them all between them, or if the clocks were set back after it expired. New elements
   * must not inherit its expiry. Keys with snapshots are excluded: their chunks may still be in
   * flight, and a new generation would discard them.
   */
  #isLiveButEmpty(): boolean {
    const known = this.#known;
    return (
      !this.#isNew && this.kind !== 'stream' && known?.size === 0 && known.snapshots.length === 0
    );
  }

  #isExpired(): boolean {
    return !this.#isLive() && holdsCollection(this.#meta.record);
  }

  /** Opens an element's record, merged with its values in the key's packs. */
  #open(name: string, isNew = false): StagedRecord {
    const meta = this.#meta;
    const draft = this.#changes.draftOf(meta);
    draft?.seal();
    const staged = this.#changes.openElement(
      elementRecordKey(meta.recordKey, this.kind, name, isNew),
    );
    // The pack of a draft may have been rolled back since the record was last opened.
    if (staged.isPacked && !staged.isChanged) staged.applyPacked(undefined);
    const { packs } = meta;
    if (isNew || packs.length === 0 || coversPacks(staged.vv, packs)) return staged;
    const merged = withPacked(staged.record, packs, elementKinds[this.kind], name);
    if (merged === staged.record) return staged;
    staged.isPacked = true;
    if (staged.isChanged) this.#changes.change(staged, merged);
    else staged.applyPacked(merged);
    return staged;
  }

  /**
   * Starts a new generation of the key. It supersedes the elements of an expired one, unless the
   * transaction is sloppy (rule: provisional metadata).
   */
  #startGeneration(expireAtMs = 0, fills: readonly Dot[] = [], order?: Timestamp): void {
    this.#isNew = true;
    const type = elementKinds[this.kind];
    const isUnconfirmed = this.#isExpired() && this.#changes.isSloppy;
    if (isUnconfirmed && this.#changes.ringOwners()?.areUpgraded() !== true)
      throw new RedisError(unconfirmedExpiryMessage);
    const vv = this.#supersededByNewGeneration();
    const dot = this.#meta.issue(vv);
    const bytes = isUnconfirmed
      ? encodeMetaAfterExpiry(type, this.#meta.record)
      : encodeCollectionMeta(type, fills);
    const kind = siblingKind.collection;
    const sibling = { dot, order: order ?? dot.timestamp, kind, expireAtMs, bytes };
    this.#changes.change(this.#meta, putCoveringAll({ vv }, sibling));
  }

  #supersededByNewGeneration(): VersionVector {
    return this.#isExpired() && !this.#changes.isSloppy ? this.#coverExpired() : this.#meta.vv;
  }

  /** Returns a version vector that supersedes the expired elements, including any still in hints. */
  #coverExpired(): VersionVector {
    const { elements, expireAtMs, record, recordKey } = this.#meta;
    const mayMiss = this.#changes.ringOwners()?.mayMissSloppyWrites(recordKey) === true;
    const expiredUpTo = mayMiss ? timestampFromMs(expireAtMs) - 1 : 0;
    const { vv } = expiredUpTo > 0 ? withKeyTime(record, 'superseded', expiredUpTo) : record;
    return joinVectors(vv, elements);
  }
}
