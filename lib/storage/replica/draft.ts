/**
 * One key in a unit of work: the stored record, and the changes of the unit so far. Valid for one
 * turn, in which the unit decides and gives all changes to `Drafts.commit`.
 */
import { assert } from '../../base/assert.ts';
import { emptyRecord, type Record, type Sibling, siblingKind } from '../../model/causal/record.ts';
import type { Stamp } from '../../model/causal/stamp-clock.ts';
import { type Dot, nothingSeen, type VersionVector } from '../../model/causal/version-vector.ts';
import { holdsCollection, visible } from '../../model/causal/visible.ts';
import { type Mine, noActors } from '../records/actor-rule.ts';
import type { Current } from '../records/current.ts';
import { collectionIn } from '../records/head-row.ts';
import type { Place } from '../records/place.ts';
import { Collection } from './collections/collection.ts';

/** A stored record, and the source of dots for its key (`CurrentRow`). */
export interface StoredKey extends Current {
  readonly mine: Mine;
  /** What can be told without decoding the record, if anything: see `CurrentRow`. */
  readonly collectionShown?: number;
  readonly soleDot?: Dot | undefined;
  issueFor(held: Pick<Current, 'vv' | 'record'>, context: VersionVector): Dot;
}

/**
 * Takes up a key. undefined: its row has to be loaded first. `flushedBy`: the stamp of a flush that
 * the unit has made itself.
 */
export type OpenDraft = (place: Place, flushedBy?: Stamp) => Draft | undefined;

/** Where the elements of keys are (collections.ts). */
interface FindCollection {
  find(place: Place, row: Buffer | undefined): Collection | undefined;
}

export class Draft implements Current {
  readonly place: Place;
  readonly stored: StoredKey;
  /** The sealed row that is replaced: a view; undefined: none. */
  readonly row: Buffer | undefined;
  /** The records of other replicas, merged with the one stored here. */
  #known: Record | undefined;
  #isHeld = true;
  #written: Record | undefined;
  #collection: Collection | undefined;
  /** See `shown`: of this record. */
  #shownOf: Record | undefined;
  #shown: Sibling | undefined;
  /** See `collectionShown`: by the row alone. */
  #collectionStored: number | undefined;
  /** It is an empty stand-in for a collection, whose elements may be looked up as a guess. */
  mayLookUp = false;
  readonly #collections: FindCollection | undefined;
  readonly #atFirst: Collection | undefined;

  /**
   * `atFirst`: the collection, if it is in memory now. It is right for this turn, and may have to
   * make room for those of other keys of the unit.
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

  /** The elements of the key; asserts that they are in memory, as they are with its row. */
  get collection(): Collection {
    const collection = this.collectionAtHand;
    assert(collection !== undefined, 'the elements of a key come with its row');
    return collection;
  }

  /** As `collection`; undefined: the unit looks elements up, and they are not in memory yet. */
  get collectionAtHand(): Collection | undefined {
    this.#collection ??= this.#collections?.find(this.place, this.row) ?? this.#atFirst;
    return this.#collection;
  }

  /** As `collection`, if the unit has looked at the elements. */
  get knownCollection(): Collection | undefined {
    return this.#collection;
  }

  /** The element whose commit is the last that a reader of the collection waits for. */
  get latestElement(): Place | undefined {
    return this.#collection?.latest;
  }

  get elements(): VersionVector {
    const isPlain = this.#collection === undefined && !this.#holdsCollection();
    return isPlain ? nothingSeen : this.collection.seen;
  }

  /** A plain write asks this of every key, so the usual row is not decoded. */
  #holdsCollection(): boolean {
    const { row } = this;
    if (this.#isStored() && (row === undefined || collectionIn(row) === 0)) return false;
    return holdsCollection(this.record);
  }

  /** Neither the unit nor other replicas have added anything. */
  #isStored(): boolean {
    return this.#written === undefined && this.#known === undefined;
  }

  /** The code of the collection that a reader would see now; 0: something else, or nothing. */
  get collectionShown(): number {
    if (this.#isStored()) {
      this.#collectionStored ??= this.stored.collectionShown ?? 0;
      if (this.#collectionStored !== 0) return this.#collectionStored;
    }
    const { shown } = this;
    return shown?.kind === siblingKind.collection ? (shown.bytes[0] ?? 0) : 0;
  }

  /** Those of its siblings. */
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

  /** What a reader would see now. */
  get shown(): Sibling | undefined {
    const { record } = this;
    if (record !== this.#shownOf) {
      this.#shownOf = record;
      this.#shown = visible(record, this.nowMs);
    }
    return this.#shown;
  }

  /** Whether the unit has written the key. */
  get isChanged(): boolean {
    return this.#written !== undefined;
  }

  issue(context: VersionVector): Dot {
    return this.stored.issueFor(this, context);
  }

  /**
   * Call it before the unit reads or writes the key. `isHeld`: whether R nodes would show any
   * reader what this one does.
   */
  learn(merged: Record, isHeld: boolean): void {
    this.#known = merged;
    this.#isHeld = isHeld;
  }

  /** The unit was shown a write that is still on its way to other replicas. */
  get showsUnheld(): boolean {
    return !this.#isHeld && !this.isChanged;
  }

  change(record: Record): void {
    this.#written = record;
  }

  /** Restores an earlier state of the unit's changes; undefined: none. */
  restore(written: Record | undefined): void {
    this.#written = written;
  }
}

const noElements: FindCollection = { find: () => new Collection(0) };

/** Stands in for a key whose row is not in memory, in a run that will not be stored. */
export function standIn(place: Place, nowMs: number, record: Record = emptyRecord): Draft {
  const issue = (): Dot => ({ actor: 1, stamp: 1 });
  const held = { ...record, nowMs, record, elements: nothingSeen };
  const stored = { ...held, mine: noActors, issue };
  return new Draft(place, undefined, { ...stored, issueFor: issue }, noElements);
}
