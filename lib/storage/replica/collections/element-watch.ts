/**
 * Follows the rows of elements and of their keys, whatever writes them: keeps the collections in
 * memory equal to them, wakes the commands that wait for an element, and notes which keys need
 * attention behind the clients (dead-elements.ts).
 */
import { textIn } from '../../../base/bytes.ts';
import { nothing } from '../../../base/later.ts';
import type { Random } from '../../../base/runtime/ports.ts';
import {
  compareVersions,
  covered,
  type VersionVector,
} from '../../../model/causal/version-vector.ts';
import { elementKinds, isCrate } from '../../engine/element-keys.ts';
import type { Store } from '../../engine/store.ts';
import { isNamed } from '../../records/fills.ts';
import {
  collectionIn,
  covers,
  coversMore,
  fillsOf,
  hasSiblings,
  isSameLife,
} from '../../records/head-row.ts';
import { headPlaceOf, lastingPlace, type Place } from '../../records/place.ts';
import { isAlive, readStanding, versionVectorIn } from '../../records/stored-record.ts';
import { Collections, type CollectionsOptions } from './collections.ts';
import { ElementNews } from './element-news.ts';

/** Keys noted at once; of others the rows go when the key is forgotten, or is read next. */
const notedMax = 100_000;

export interface ElementWatchOptions extends CollectionsOptions {
  /** The newest row of a key if it is in memory; empty: there is none. */
  glance(head: Place): Buffer | undefined;
}

export class ElementWatch {
  readonly collections: Collections;
  readonly news: ElementNews;
  /** Called in the turn in which an element has come, changed or gone, before it is committed. */
  onElement: (element: Place, isThere: boolean) => void = nothing;
  /** The same for a key that has got many at once. */
  onFill: (head: Place) => void = nothing;
  /** The same for a key that has lost all of them at once; `kind`: of what they were. */
  onEnd: (head: Place, kind: number) => void = nothing;
  /** The same for a database that has lost all its keys. */
  onFlush: () => void = nothing;
  readonly #options: ElementWatchOptions;
  /** Keys that were deleted or replaced, and have lost elements. */
  readonly #emptied = new Map<string, Place>();
  /** Keys that cover some of their elements and show others. */
  readonly #thinned = new Map<string, Place>();
  /** Keys of which a peer has sent an element. */
  readonly #hidden = new Map<string, Place>();
  /** Keys of which a peer has removed the last element that was known here, or found so. */
  readonly #hollow = new Map<string, Place>();
  /** Keys that two sides have written: one may have deleted what the other has given an expiry. */
  readonly #contested = new Map<string, Place>();
  /** Keys with crates that were written ahead. */
  readonly #ahead = new Map<string, Place>();
  /** The member whose decision is being stored. */
  #source: string | undefined;
  /** What is being stored was decided elsewhere. */
  #isAbsorbing = false;

  constructor(store: Store, random: Random, options: ElementWatchOptions) {
    this.#options = options;
    this.news = new ElementNews(random);
    this.collections = new Collections(store, options);
  }

  /** `store` stores what another node has decided. `from`: that member, if it sent it itself. */
  absorbing<T>(from: string | undefined, store: () => T): T {
    const before = { source: this.#source, isAbsorbing: this.#isAbsorbing };
    this.#source = from ?? before.source;
    this.#isAbsorbing = true;
    try {
      return store();
    } finally {
      this.#isAbsorbing = before.isAbsorbing;
      this.#source = before.source;
    }
  }

  /** Keys that have lost elements whose rows are still there, or have some without showing them. */
  takeEmptied(): readonly Place[] {
    const hidden = [...this.#hidden.values()].filter((head) => !this.shows(head));
    const emptied = [
      ...new Map([...this.#emptied, ...hidden.map((head) => [head.id, head] as const)]),
    ];
    this.#emptied.clear();
    this.#hidden.clear();
    return emptied.map(([, head]) => head);
  }

  /** Keys that have come to cover rows of elements since the last time, and still show others. */
  takeThinned(): readonly Place[] {
    const thinned = [...this.#thinned.values()];
    this.#thinned.clear();
    return thinned;
  }

  /**
   * Keys that are there without any element, because two sides have removed different ones; and
   * those that two sides have written, unless some are in memory. A stream may be empty.
   */
  takeHollow(): readonly Place[] {
    const hollow = [
      ...[...this.#hollow.values()].filter((head) => this.#isHollow(head) !== false),
      ...[...this.#contested.values()].filter((head) => this.collections.countOf(head) === 0),
    ];
    this.#hollow.clear();
    this.#contested.clear();
    return hollow;
  }

  /** Notes a key that may not agree with its elements. */
  noteDoubtful(head: Place): void {
    this.noteEmptied(head);
    this.noteHollow(head);
  }

  /** Notes a key that has lost elements whose rows are still there. */
  noteEmptied(head: Place): void {
    note(this.#emptied, head);
  }

  /** Notes a key that is there without any element. */
  noteHollow(head: Place): void {
    note(this.#hollow, head);
  }

  /** undefined: its elements are not in memory. */
  #isHollow(head: Place): boolean | undefined {
    const row = this.#shownRow(head);
    if (row === undefined || collectionIn(row) === elementKinds.stream) return false;
    // The reaper removes the elements of an expired key, and then forgets it.
    if (readStanding(row).standing === 'expired') return false;
    const collection = this.collections.find(head, row);
    return collection && collection.of(collectionIn(row)).size === 0;
  }

  /** Notes a key with crates, some of which may never come to count. */
  noteAhead(head: Place): void {
    note(this.#ahead, head);
  }

  /** Returns and forgets the keys noted by `noteAhead`. */
  takeAhead(): readonly Place[] {
    const ahead = [...this.#ahead.values()];
    this.#ahead.clear();
    return ahead;
  }

  /** Whether the crate at this place is of a fill that its key names. */
  #counts(crate: Place): boolean {
    const row = this.#options.glance(headPlaceOf(crate));
    return row !== undefined && row.length > 0 && isNamed(fillsOf(row), crate.storageKey);
  }

  /** Whether the key has a collection, expired or not; false if that is not in memory. */
  shows(head: Place): boolean {
    return this.#shownRow(head) !== undefined;
  }

  /**
   * Whether this is an element whose key, as it is committed, has seen all of these writes. False
   * if the key is not in memory.
   */
  isCovered(place: Place, vv: VersionVector): boolean {
    const row = place.isElement ? this.#options.glance(headPlaceOf(place)) : undefined;
    if (row === undefined || row.length === 0) return false;
    const seen = versionVectorIn(row);
    return vv.every((dot) => covered(seen, dot));
  }

  #shownRow(head: Place): Buffer | undefined {
    const row = this.#options.glance(head);
    return row !== undefined && row.length > 0 && collectionIn(row) !== 0 ? row : undefined;
  }

  /** An element has come from a peer: a key that does not show it needs attention. */
  #came(element: Place, row: Buffer): void {
    if (!this.#isAbsorbing) return;
    const head = headPlaceOf(element);
    const shown = this.#shownRow(head);
    if (shown === undefined) note(this.#hidden, head);
    else if (covers(shown, row)) note(this.#thinned, head);
  }

  #tellOf(element: Place): void {
    const { id, storageKey } = headPlaceOf(element);
    const name = textIn(element.storageKey, storageKey.length, element.storageKey.length);
    this.news.changed(id, this.#source, name);
  }

  /** `row` takes the place of `previous`, in this turn. */
  follow(place: Place, previous: Buffer | undefined, row: Buffer | undefined): void {
    if (place.isElement) this.#followElement(place, previous, row);
    else this.#followKey(place, previous, row);
  }

  #followElement(place: Place, previous: Buffer | undefined, row: Buffer | undefined): void {
    // A unit of this node deletes the key itself, with its last element.
    const isOfUnit = place.changedIn !== undefined;
    if (!this.collections.isIdle) this.collections.elementChanged(place, row, previous);
    // What is only forgotten is news to no member. Crates are, though they may not count yet.
    if (row !== undefined && !this.news.isIdle) this.#tellOf(place);
    // The row before one that is alive may be alive too, and from an earlier life of the key.
    const isThere = isAlive(row);
    const wasThere = isAlive(previous);
    if (isCrate(place.storageKey)) {
      if (isThere && !this.#counts(place)) {
        this.noteAhead(headPlaceOf(place));
        return;
      }
    } else if (isThere || wasThere) this.onElement(place, isThere);
    if (isThere && !wasThere) this.#came(place, row as Buffer);
    const isGone = wasThere && !isThere && !isOfUnit;
    if (isGone && this.#isHollow(headPlaceOf(place))) this.noteHollow(headPlaceOf(place));
  }

  #followKey(place: Place, previous: Buffer | undefined, row: Buffer | undefined): void {
    const kind = previous === undefined ? 0 : collectionIn(previous);
    const hadElements = kind !== 0;
    const goesOn = hadElements && isSameLife(previous as Buffer, row);
    if (goesOn && coversMore(previous as Buffer, row as Buffer)) note(this.#thinned, place);
    if (hadElements && !goesOn) {
      this.onEnd(place, kind);
      note(this.#emptied, place);
    }
    const hasElements = row !== undefined && collectionIn(row) !== 0;
    if (hasElements && hasNewFill(previous, row)) this.onFill(place);
    if (hasElements && this.#isAbsorbing && hasSiblings(row)) note(this.#contested, place);
    // A string too: it may be written over a collection that this node has missed.
    if (!this.news.isIdle) this.news.changed(place.id, this.#source);
    if (this.collections.isIdle) return;
    // A delete of a later life, which was over before this node heard of it, ends its elements too.
    if (hadElements || hasElements || isDeleted(row)) this.collections.headChanged(place, row);
  }
}

function note(keys: Map<string, Place>, head: Place): void {
  if (keys.size >= notedMax || keys.has(head.id)) return;
  keys.set(head.id, lastingPlace(head));
}

function hasNewFill(previous: Buffer | undefined, row: Buffer): boolean {
  const fills = fillsOf(row);
  if (fills.length === 0) return false;
  return previous === undefined || compareVersions(fillsOf(previous), fills) !== 'equal';
}

function isDeleted(row: Buffer | undefined): boolean {
  return row !== undefined && readStanding(row).standing === 'deleted';
}
