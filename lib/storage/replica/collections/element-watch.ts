/**
 * Observes every write to collection elements and their keys. It keeps cached collections up to
 * date, wakes blocked commands, and queues keys for background cleanup (dead-elements.ts).
 */
import { readLatin1 } from '../../../base/bytes.ts';
import { noop } from '../../../base/later.ts';
import type { Random } from '../../../base/runtime/ports.ts';
import {
  compareVersions,
  coversDot,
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

/**
 * Maximum number of keys per cleanup queue. Keys that do not fit are cleaned up when they are
 * purged or next read.
 */
const notedMax = 100_000;

export interface ElementWatchOptions extends CollectionsOptions {
  /**
   * Returns the key's latest committed row if it is in memory. An empty buffer means that the key
   * is absent.
   */
  glance(head: Place): Buffer | undefined;
}

export class ElementWatch {
  readonly collections: Collections;
  readonly news: ElementNews;
  /** Called synchronously when an element is added, changed or removed, before the commit. */
  onElement: (element: Place, isThere: boolean) => void = noop;
  /** Called before the commit when a key gets a new base snapshot. */
  onFill: (head: Place) => void = noop;
  /**
   * Called before the commit when a whole collection is deleted or replaced. `kind` is its former
   * type.
   */
  onEnd: (head: Place, kind: number) => void = noop;
  /** Called before the commit when a database is flushed. */
  onFlush: () => void = noop;
  readonly #options: ElementWatchOptions;
  /** Collections that were deleted or replaced and have left dead element rows. */
  readonly #emptied = new Map<string, Place>();
  /** Live collections whose version vector covers some of their element rows. */
  readonly #thinned = new Map<string, Place>();
  /** Keys that received an element from a peer while not known to be collections. */
  readonly #hidden = new Map<string, Place>();
  /** Collections found to have no elements, for example after a peer removed the last one. */
  readonly #hollow = new Map<string, Place>();
  /**
   * Collections with concurrent metadata writes. One side may have deleted the key while the other
   * set a TTL.
   */
  readonly #contested = new Map<string, Place>();
  /** Keys with snapshot chunks that may not be referenced yet. */
  readonly #ahead = new Map<string, Place>();
  /** The coordinator whose write is currently being stored. */
  #source: string | undefined;
  /** True while storing a write that was executed on another node. */
  #isAbsorbing = false;

  constructor(store: Store, random: Random, options: ElementWatchOptions) {
    this.#options = options;
    this.news = new ElementNews(random);
    this.collections = new Collections(store, options);
  }

  /**
   * Runs `store` and treats its writes as remote. `from` is the coordinator, if it sent them
   * directly.
   */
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

  /** Drains the queue of keys that have leftover or hidden element rows. */
  takeEmptied(): readonly Place[] {
    const hidden = [...this.#hidden.values()].filter((head) => !this.shows(head));
    const emptied = [
      ...new Map([...this.#emptied, ...hidden.map((head) => [head.id, head] as const)]),
    ];
    this.#emptied.clear();
    this.#hidden.clear();
    return emptied.map(([, head]) => head);
  }

  /** Drains the queue of live collections that have superseded element rows. */
  takeThinned(): readonly Place[] {
    const thinned = [...this.#thinned.values()];
    this.#thinned.clear();
    return thinned;
  }

  /**
   * Drains the queue of collections that may exist without any elements: those emptied by
   * concurrent removals on different nodes, and those with conflicting metadata and no cached
   * elements. Streams are allowed to be empty.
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

  /** Queues a key whose metadata may be inconsistent with its elements. */
  noteDoubtful(head: Place): void {
    this.noteEmptied(head);
    this.noteHollow(head);
  }

  /** Queues a key whose dead element rows are still on disk. */
  noteEmptied(head: Place): void {
    note(this.#emptied, head);
  }

  /** Queues a collection that still exists but has no elements. */
  noteHollow(head: Place): void {
    note(this.#hollow, head);
  }

  /** True if the collection exists but has no elements. Returns undefined if it is not cached. */
  #isHollow(head: Place): boolean | undefined {
    const row = this.#shownRow(head);
    if (row === undefined || collectionIn(row) === elementKinds.stream) return false;
    // Expired keys are left to the reaper, which removes their elements and then purges them.
    if (readStanding(row).standing === 'expired') return false;
    const collection = this.collections.find(head, row);
    return collection && collection.of(collectionIn(row)).size === 0;
  }

  /** Queues a key whose snapshot chunks may never be referenced. */
  noteAhead(head: Place): void {
    note(this.#ahead, head);
  }

  /** Drains the keys queued by `markStagedChunks`. */
  takeAhead(): readonly Place[] {
    const ahead = [...this.#ahead.values()];
    this.#ahead.clear();
    return ahead;
  }

  /** True if the chunk belongs to a snapshot that its metadata record references. */
  #counts(crate: Place): boolean {
    const row = this.#options.glance(headPlaceOf(crate));
    return row !== undefined && row.length > 0 && isNamed(fillsOf(row), crate.storageKey);
  }

  /** True if the key holds a collection, even an expired one. False if its row is not in memory. */
  shows(head: Place): boolean {
    return this.#shownRow(head) !== undefined;
  }

  /**
   * True if this is an element and its collection's committed version vector covers all of `vv`.
   * False if the metadata row is not in memory.
   */
  isCovered(place: Place, vv: VersionVector): boolean {
    const row = place.isElement ? this.#options.glance(headPlaceOf(place)) : undefined;
    if (row === undefined || row.length === 0) return false;
    const seen = versionVectorIn(row);
    return vv.every((dot) => coversDot(seen, dot));
  }

  #shownRow(head: Place): Buffer | undefined {
    const row = this.#options.glance(head);
    return row !== undefined && row.length > 0 && collectionIn(row) !== 0 ? row : undefined;
  }

  /** Queues the key for cleanup if a new element from a peer is hidden or already superseded. */
  #came(element: Place, row: Buffer): void {
    if (!this.#isAbsorbing) return;
    const head = headPlaceOf(element);
    const shown = this.#shownRow(head);
    if (shown === undefined) note(this.#hidden, head);
    else if (covers(shown, row)) note(this.#thinned, head);
  }

  #tellOf(element: Place): void {
    const { id, storageKey } = headPlaceOf(element);
    const name = readLatin1(element.storageKey, storageKey.length, element.storageKey.length);
    this.news.changed(id, this.#source, name);
  }

  /** Must be called in the tick in which `row` replaces `previous`. */
  follow(place: Place, previous: Buffer | undefined, row: Buffer | undefined): void {
    if (place.isElement) this.#followElement(place, previous, row);
    else this.#followKey(place, previous, row);
  }

  #followElement(place: Place, previous: Buffer | undefined, row: Buffer | undefined): void {
    // A local transaction that removes the last element deletes the key by itself.
    const isOfUnit = place.changedIn !== undefined;
    if (!this.collections.isIdle) this.collections.elementChanged(place, row, previous);
    // Other nodes need not hear about purged rows. Chunks are logged even if they are not
    // referenced yet.
    if (row !== undefined && !this.news.isIdle) this.#tellOf(place);
    // A live previous row does not prove that the element existed: it may be from an earlier
    // generation of the key.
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
    // Log string writes too, since one may replace a collection that this node never received.
    if (!this.news.isIdle) this.news.changed(place.id, this.#source);
    if (this.collections.isIdle) return;
    // Deletes always apply: one may end a newer generation of the collection that this node never
    // saw created.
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
