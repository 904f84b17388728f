/**
 * A key within a transaction: its stored record plus the transaction's uncommitted changes. It is
 * valid for a single tick, in which the transaction executes and passes its changes to
 * `RecordStore.stage`.
 */

import { assert } from '../../base/assert.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import {
  emptyRecord,
  hasCounter,
  type Record,
  type Sibling,
  siblingKind,
} from '../../model/causal/record.ts';
import { newWinnerView, peekWinner } from '../../model/causal/record-codec.ts';
import {
  type Dot,
  emptyVersionVector,
  type VersionVector,
} from '../../model/causal/version-vector.ts';
import { holdsCollection, visibleSibling, winningSibling } from '../../model/causal/visibility.ts';
import { type LocalActors, noActors } from '../records/actor-allocator.ts';
import type { CurrentRecord } from '../records/current-record.ts';
import { storedCollectionKind } from '../records/meta-row.ts';
import { activePacks } from '../records/packed-elements.ts';
import type { Pack } from '../records/packs.ts';
import { hasProvisional } from '../records/provisional-mark.ts';
import type { RecordKey } from '../records/record-key.ts';
import { isCounterRow, isProvisionalRow, recordStart } from '../records/stored-record.ts';
import { Collection } from './collections/collection.ts';
import type { IndexManager } from './indexes/index-manager.ts';

/** A stored record that can allocate dots for its key. Implemented by `CurrentRow`. */
export interface StoredKey extends CurrentRecord {
  readonly localActors: LocalActors;
  /** Optional shortcuts that avoid decoding the record. See `CurrentRow`. */
  readonly visibleCollectionKind?: number;
  readonly soleDot?: Dot | undefined;
  readonly flushTimestamp?: Timestamp;
  retireActors?(): void;
  advanceClockTo?(timestamp: Timestamp): void;
  issueElementDot?(vv: VersionVector): Dot;
  issueFor(current: Pick<CurrentRecord, 'vv' | 'record'>, context: VersionVector): Dot;
}

/**
 * Opens a key for a transaction, or returns undefined if its row must be loaded first. `flushedBy`
 * is the timestamp of a flush made earlier in the same transaction.
 */
export type OpenStagedRecord = (
  recordKey: RecordKey,
  flushedBy?: Timestamp,
) => StagedRecord | undefined;

/** Looks up a key's cached collection (collection-manager.ts). */
interface FindCollection {
  readonly indexes?: IndexManager;
  onDraining?(meta: RecordKey): void;
  find(recordKey: RecordKey, row: Buffer | undefined): Collection | undefined;
}

const winnerView = newWinnerView();

export class StagedRecord implements CurrentRecord {
  readonly recordKey: RecordKey;
  readonly stored: StoredKey;
  /** A view of the stored row being replaced, or undefined if the key is absent. */
  readonly row: Buffer | undefined;
  /** The records of other replicas, merged with the one stored here. */
  #merged: Record | undefined;
  #isReplicated = true;
  #written: Record | undefined;
  #collection: Collection | undefined;
  /** The record for which `#visibleSibling` was computed. */
  #visibleFor: Record | undefined;
  #visibleSibling: Sibling | undefined;
  /** Cached `visibleCollectionKind` of the stored row. */
  #storedKind: number | undefined;
  /**
   * True for an empty placeholder of a collection whose elements may be looked up speculatively.
   */
  mayLookUp = false;
  /** True if the stored row is corrupt and is being treated as absent. */
  isCorrupt = false;
  /** True if a pack has this element, so that removing it always takes a tombstone. */
  isPacked = false;
  readonly #collections: FindCollection | undefined;
  readonly #initialCollection: Collection | undefined;

  /**
   * `initialCollection` is the currently cached collection, if any. It remains valid for this tick
   * even if the transaction's other keys evict it.
   */
  constructor(
    recordKey: RecordKey,
    row: Buffer | undefined,
    stored: StoredKey,
    collections?: FindCollection,
    initialCollection?: Collection,
  ) {
    this.recordKey = recordKey;
    this.row = row;
    this.stored = stored;
    this.#collections = collections;
    this.#initialCollection = initialCollection;
  }

  get nowMs(): number {
    return this.stored.nowMs;
  }

  /**
   * Counts a removed element, and periodically requests a check of whether the collection's
   * snapshot should be compacted. The count is an estimate, because it includes removals that are
   * rolled back.
   */
  countSnapshotRemoval(): void {
    const { collection } = this;
    collection.removalsSinceSnapshot += 1;
    if (collection.removalsSinceSnapshot <= collection.nextSnapshotCheck) return;
    collection.nextSnapshotCheck = collection.removalsSinceSnapshot + collection.size / 8;
    this.#collections?.onDraining?.(this.recordKey);
  }

  /** The key's collection. Asserts that it was loaded along with the row. */
  get collection(): Collection {
    const collection = this.cachedCollection;
    assert(collection !== undefined, 'a collection must be loaded together with its metadata row');
    return collection;
  }

  /**
   * Like `collection`, but undefined if the transaction uses point lookups and the collection is
   * not cached.
   */
  get cachedCollection(): Collection | undefined {
    this.#collection ??=
      this.#collections?.find(this.recordKey, this.row) ?? this.#initialCollection;
    return this.#collection;
  }

  /** Undefined for a placeholder. */
  get indexes(): IndexManager | undefined {
    return this.#collections?.indexes;
  }

  /** The collection, if the transaction has already accessed it. */
  get accessedCollection(): Collection | undefined {
    return this.#collection;
  }

  /** The packs of the key's collection. */
  get packs(): readonly Pack[] {
    return this.cachedCollection?.packs ?? activePacks(this.record, this.stored.flushTimestamp);
  }

  /** The last uncommitted element write. A reader of the collection must wait for it to commit. */
  get latestElement(): RecordKey | undefined {
    return this.#collection?.lastUncommitted;
  }

  get elements(): VersionVector {
    const isPlain = this.#collection === undefined && !this.holdsCollection();
    return isPlain ? this.stored.elements : this.collection.seen;
  }

  /** This runs for every plain write, so the common case avoids decoding the row. */
  holdsCollection(): boolean {
    const { row } = this;
    if (this.#matchesStored() && (row === undefined || storedCollectionKind(row) === 0))
      return false;
    return holdsCollection(this.record);
  }

  /** True if sloppy writes have left the collection's type or expiry unresolved. */
  get isProvisional(): boolean {
    const { row } = this;
    if (this.#matchesStored() && (row === undefined || !isProvisionalRow(row))) return false;
    return hasProvisional(this.record);
  }

  get mayHaveCounter(): boolean {
    const { row } = this;
    return row !== undefined && this.#matchesStored()
      ? isCounterRow(row)
      : hasCounter(this.record.siblings);
  }

  /** True if the record has neither staged changes nor data merged from other replicas. */
  #matchesStored(): boolean {
    return this.#written === undefined && this.#merged === undefined;
  }

  /** The kind code of the visible collection, or 0 if the key is absent or not a collection. */
  get visibleCollectionKind(): number {
    if (this.#matchesStored()) {
      this.#storedKind ??= this.stored.visibleCollectionKind ?? 0;
      if (this.#storedKind !== 0) return this.#storedKind;
    }
    const { visibleSibling } = this;
    return visibleSibling?.kind === siblingKind.collection ? (visibleSibling.bytes[0] ?? 0) : 0;
  }

  /** The expiry of the winning sibling, even if it has passed, or 0 if there is none. */
  get expireAtMs(): number {
    const { row } = this;
    if (!this.#matchesStored() || this.mayHaveCounter)
      return winningSibling(this.record.siblings)?.expireAtMs ?? 0;
    if (row === undefined) return 0;
    const { expireAtMs, siblings } = peekWinner(row, recordStart(row), winnerView);
    return siblings === 0 ? 0 : expireAtMs;
  }

  /** The dots of the record's siblings. */
  get dots(): readonly Dot[] {
    const sole = this.#matchesStored() ? this.stored.soleDot : undefined;
    return sole === undefined ? this.record.siblings.map(({ dot }) => dot) : [sole];
  }

  get vv(): VersionVector {
    return (this.#written ?? this.#merged ?? this.stored).vv;
  }

  get record(): Record {
    return this.#written ?? this.#merged ?? this.stored.record;
  }

  /** The sibling that a read would return now, if any. */
  get visibleSibling(): Sibling | undefined {
    const { record } = this;
    if (record !== this.#visibleFor) {
      this.#visibleFor = record;
      this.#visibleSibling = visibleSibling(record, this.nowMs);
    }
    return this.#visibleSibling;
  }

  /** True if the transaction has written this key. */
  get isChanged(): boolean {
    return this.#written !== undefined;
  }

  issue(context: VersionVector): Dot {
    return this.stored.issueFor(this, context);
  }

  get canPack(): boolean {
    return this.stored.issueElementDot !== undefined;
  }

  /** Allocates the dot for a packed element of this key. Requires `canPack`. */
  issueElementDot(): Dot {
    return this.stored.issueElementDot?.(this.vv) as Dot;
  }

  /** Supplies an unchanged element's state including its packed values, or undefined to forget it. */
  applyPacked(merged: Record | undefined): void {
    this.#merged = merged;
  }

  /**
   * Supplies the result of a quorum read. Call before the transaction accesses the key.
   * `isReplicated` is true if any other quorum read would return the same value.
   */
  applyQuorumRead(merged: Record, isReplicated: boolean): void {
    this.#merged = merged;
    this.#isReplicated = isReplicated;
  }

  /** True if the transaction only read this key and saw a write that is still being replicated. */
  get readUnreplicatedWrite(): boolean {
    return !this.#isReplicated && !this.isChanged;
  }

  change(record: Record): void {
    this.#written = record;
  }

  /** Rolls back to an earlier staged record, or to no changes if `written` is undefined. */
  restore(written: Record | undefined): void {
    this.#written = written;
  }
}

const noElements: FindCollection = { find: () => new Collection(0) };

/**
 * Creates a placeholder for a key that is not in memory, for use in a speculative run that is never
 * committed.
 */
export function createPlaceholderRecord(
  recordKey: RecordKey,
  nowMs: number,
  record: Record = emptyRecord,
): StagedRecord {
  const stored = {
    vv: record.vv,
    siblings: record.siblings,
    nowMs,
    record,
    elements: emptyVersionVector,
    localActors: noActors,
    issue: issuePlaceholderDot,
    issueFor: issuePlaceholderDot,
  };
  return new StagedRecord(recordKey, undefined, stored, noElements);
}

function issuePlaceholderDot(): Dot {
  return { actor: 1, timestamp: 1 };
}

/** Stages a record that has neither a readable row nor a cached collection. */
export function createDetachedRecord(recordKey: RecordKey, stored: StoredKey): StagedRecord {
  const collection = new Collection(0);
  collection.seen = stored.elements;
  return new StagedRecord(recordKey, undefined, stored, undefined, collection);
}
