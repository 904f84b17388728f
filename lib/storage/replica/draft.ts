/**
 * A key within a transaction: its stored record plus the transaction's uncommitted changes. It is
 * valid for a single tick, in which the transaction executes and passes its changes to
 * `RecordStaging.commit`.
 */
import { assert } from '../../base/assert.ts';
import { emptyRecord, type Record, type Sibling, siblingKind } from '../../model/causal/record.ts';
import type { Timestamp } from '../../model/causal/stamp-clock.ts';
import {
  type Dot,
  emptyVersionVector,
  type VersionVector,
} from '../../model/causal/version-vector.ts';
import { holdsCollection, visibleSibling } from '../../model/causal/visible.ts';
import { type Mine, noActors } from '../records/actor-rule.ts';
import type { Current } from '../records/current.ts';
import { collectionIn } from '../records/head-row.ts';
import type { Place } from '../records/place.ts';
import { Collection } from './collections/collection.ts';

/** A stored record that can allocate dots for its key. Implemented by `CurrentRow`. */
export interface StoredKey extends Current {
  readonly mine: Mine;
  /** Optional shortcuts that avoid decoding the record. See `CurrentRow`. */
  readonly collectionShown?: number;
  readonly soleDot?: Dot | undefined;
  issueFor(held: Pick<Current, 'vv' | 'record'>, context: VersionVector): Dot;
}

/**
 * Opens a key for a transaction, or returns undefined if its row must be loaded first. `flushedBy`
 * is the timestamp of a flush made earlier in the same transaction.
 */
export type OpenDraft = (place: Place, flushedBy?: Timestamp) => Draft | undefined;

/** Looks up a key's cached collection (collections.ts). */
interface FindCollection {
  find(place: Place, row: Buffer | undefined): Collection | undefined;
}

export class Draft implements Current {
  readonly place: Place;
  readonly stored: StoredKey;
  /** A view of the stored row being replaced, or undefined if the key is absent. */
  readonly row: Buffer | undefined;
  /** The records of other replicas, merged with the one stored here. */
  #known: Record | undefined;
  #isHeld = true;
  #written: Record | undefined;
  #collection: Collection | undefined;
  /** The record for which `#visibleSibling` was computed. */
  #shownOf: Record | undefined;
  #shown: Sibling | undefined;
  /** Cached `visibleCollectionKind` of the stored row. */
  #collectionStored: number | undefined;
  /**
   * True for an empty placeholder of a collection whose elements may be looked up speculatively.
   */
  mayLookUp = false;
  readonly #collections: FindCollection | undefined;
  readonly #atFirst: Collection | undefined;

  /**
   * `initialCollection` is the currently cached collection, if any. It remains valid for this tick
   * even if the transaction's other keys evict it.
   */
  constructor(
    place: Place,
    row: Buffer | undefined,
    stored: StoredKey,
    collections?: FindCollection,
    atFirst?: Collection,
  ) {
    this.place = place;
    this.row = row;
    this.stored = stored;
    this.#collections = collections;
    this.#atFirst = atFirst;
  }

  get nowMs(): number {
    return this.stored.nowMs;
  }

  /** The key's collection. Asserts that it was loaded along with the row. */
  get collection(): Collection {
    const collection = this.collectionAtHand;
    assert(collection !== undefined, 'a collection must be loaded together with its metadata row');
    return collection;
  }

  /**
   * Like `collection`, but undefined if the transaction uses point lookups and the collection is
   * not cached.
   */
  get collectionAtHand(): Collection | undefined {
    this.#collection ??= this.#collections?.find(this.place, this.row) ?? this.#atFirst;
    return this.#collection;
  }

  /** The collection, if the transaction has already accessed it. */
  get knownCollection(): Collection | undefined {
    return this.#collection;
  }

  /** The last uncommitted element write. A reader of the collection must wait for it to commit. */
  get latestElement(): Place | undefined {
    return this.#collection?.latest;
  }

  get elements(): VersionVector {
    const isPlain = this.#collection === undefined && !this.#holdsCollection();
    return isPlain ? emptyVersionVector : this.collection.seen;
  }

  /** This runs for every plain write, so the common case avoids decoding the row. */
  #holdsCollection(): boolean {
    const { row } = this;
    if (this.#isStored() && (row === undefined || collectionIn(row) === 0)) return false;
    return holdsCollection(this.record);
  }

  /** True if the record has neither staged changes nor data merged from other replicas. */
  #isStored(): boolean {
    return this.#written === undefined && this.#known === undefined;
  }

  /** The kind code of the visible collection, or 0 if the key is absent or not a collection. */
  get collectionShown(): number {
    if (this.#isStored()) {
      this.#collectionStored ??= this.stored.collectionShown ?? 0;
      if (this.#collectionStored !== 0) return this.#collectionStored;
    }
    const { shown } = this;
    return shown?.kind === siblingKind.collection ? (shown.bytes[0] ?? 0) : 0;
  }

  /** The dots of the record's siblings. */
  get dots(): readonly Dot[] {
    const sole = this.#isStored() ? this.stored.soleDot : undefined;
    return sole === undefined ? this.record.siblings.map(({ dot }) => dot) : [sole];
  }

  get vv(): VersionVector {
    return (this.#written ?? this.#known ?? this.stored).vv;
  }

  get record(): Record {
    return this.#written ?? this.#known ?? this.stored.record;
  }

  /** The sibling that a read would return now, if any. */
  get shown(): Sibling | undefined {
    const { record } = this;
    if (record !== this.#shownOf) {
      this.#shownOf = record;
      this.#shown = visibleSibling(record, this.nowMs);
    }
    return this.#shown;
  }

  /** True if the transaction has written this key. */
  get isChanged(): boolean {
    return this.#written !== undefined;
  }

  issue(context: VersionVector): Dot {
    return this.stored.issueFor(this, context);
  }

  /**
   * Supplies the result of a quorum read. Call before the transaction accesses the key.
   * `isReplicated` is true if any other quorum read would return the same value.
   */
  learn(merged: Record, isHeld: boolean): void {
    this.#known = merged;
    this.#isHeld = isHeld;
  }

  /** True if the transaction only read this key and saw a write that is still being replicated. */
  get showsUnheld(): boolean {
    return !this.#isHeld && !this.isChanged;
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
export function standIn(place: Place, nowMs: number, record: Record = emptyRecord): Draft {
  const issue = (): Dot => ({ actor: 1, stamp: 1 });
  const held = { ...record, nowMs, record, elements: emptyVersionVector };
  const stored = { ...held, mine: noActors, issue };
  return new Draft(place, undefined, { ...stored, issueFor: issue }, noElements);
}
