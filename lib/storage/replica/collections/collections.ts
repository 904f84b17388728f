/**
 * Loads collections into memory on first use. A cached collection tracks every write to its
 * elements, committed or not and from any source, until it is evicted (held-collections.ts).
 */
import { ownedCopy } from '../../../base/bytes.ts';
import { StoreError } from '../../../base/errors.ts';
import { type MaybePromise, noop, runWithCallbacks } from '../../../base/later.ts';
import { LinkedMap } from '../../../base/linked-map.ts';
import type { Timestamp } from '../../../model/causal/stamp-clock.ts';
import { isCrate } from '../../engine/element-keys.ts';
import type { Store } from '../../engine/store.ts';
import { isNamed } from '../../records/fills.ts';
import type { FlushStamps } from '../../records/flush-stamps.ts';
import { collectionIn, fillsOf } from '../../records/head-row.ts';
import { headPlaceOf, keyIdOf, type Place } from '../../records/place.ts';
import { readStanding, versionVectorIn } from '../../records/stored-record.ts';
import type { Pending } from '../rows/overlay.ts';
import { Collection } from './collection.ts';
import { CollectionReading, type ReadingPorts } from './collection-reading.ts';
import { type HeldCollection, HeldCollections } from './held-collections.ts';
import { LoadBudget } from './load-budget.ts';
import { LoadPace } from './load-pace.ts';

export interface CollectionsOptions extends ReadingPorts {
  readonly bytesMax: number;
  flushed(): FlushStamps;
  /** Returns the uncommitted element rows of a collection. */
  pendingElementsOf(head: Place): readonly Pending[];
  /** Returns false only if storage definitely has no elements for the key. */
  mayHoldElements(head: Place): boolean;
}

/** Lower bound of the limits on loads, which keeps them useful with a tiny cache. */
const loadBytesMin = 2 * 1024 * 1024;
/** Number of keys that are remembered as too large to prefetch. */
const abandonedMax = 10_000;
/** Loading this many bytes costs about as much as loading one more row. */
const rowCostBytes = 1024;

export class Collections {
  readonly #store: Store;
  readonly #options: CollectionsOptions;
  readonly #held: HeldCollections;
  readonly #pace = new LoadPace();
  readonly #budget: LoadBudget;
  /** The sizes at which prefetches were abandoned, by key id. */
  readonly #abandoned = new LinkedMap<string, number>();
  /** Loads in progress, by key ID. */
  readonly #readings = new Map<string, CollectionReading>();

  constructor(store: Store, options: CollectionsOptions) {
    this.#store = store;
    this.#options = options;
    this.#held = new HeldCollections(options.bytesMax);
    this.#budget = new LoadBudget(Math.max(options.bytesMax / 2, loadBytesMin));
  }

  get bytes(): number {
    return this.#held.bytes;
  }

  /** True if less than half of the collection cache is in use. */
  get isRoomy(): boolean {
    return this.#held.bytes < this.#options.bytesMax / 2;
  }

  /** How many elements of a key are in memory. */
  countOf({ id }: Place): number {
    const collection = this.#held.get(id)?.collection;
    return collection === undefined || collection.summary !== undefined ? 0 : collection.size;
  }

  /** Returns the corrupt rows found while loading the collection, or none if it is not cached. */
  holesOf({ id }: Place): readonly Place[] {
    return this.#held.get(id)?.collection.holes ?? [];
  }

  isBeingRead({ id }: Place): boolean {
    return this.#readings.has(id);
  }

  /** True if no collection is cached or loading. */
  get isIdle(): boolean {
    return this.#held.count + this.#readings.size === 0;
  }

  /** Returns the cached collection, if any, without marking it as recently used. */
  glance(head: Place): Collection | undefined {
    const collection = this.#held.count === 0 ? undefined : this.#valid(head)?.collection;
    return collection?.summary === undefined ? collection : undefined;
  }

  /**
   * Returns the collection if only its summary is cached, and marks it as used. `peek`, `find` and
   * `needsLoad` treat such a key as not cached.
   */
  findSummarized(head: Place): Collection | undefined {
    const held = this.#held.count === 0 ? undefined : this.#valid(head);
    if (held?.collection.summary === undefined) return undefined;
    held.wasUsed = true;
    return held.collection;
  }

  /**
   * Like `peek`, but marks the collection as used. If the key definitely has no elements, creates
   * an empty collection, which may evict others. `row` is the key's latest row.
   */
  find(head: Place, row: Buffer | undefined): Collection | undefined {
    const held = this.#valid(head);
    if (held !== undefined && held.collection.summary === undefined) {
      held.wasUsed = true;
      return held.collection;
    }
    const flushStamp = this.#options.flushed().of(head.db);
    const mayHoldElements = this.#options.mayHoldElements(head);
    const isString = row !== undefined && holdsString(row);
    if (mayHoldElements && !isString) return undefined;
    const collection = collectionUnder(head, row, flushStamp);
    // A string may hide concurrently written elements. Skip caching in that case so that they can
    // be loaded later.
    if (!mayHoldElements) this.#held.keep(head.id, collection);
    return collection;
  }

  /**
   * True if the key's elements must be loaded before a command can use it. Strings have no visible
   * elements and never need a load, which saves a disk search after startup, when any key might
   * have elements.
   */
  isMissing(head: Place, row: Buffer | undefined): boolean {
    if (row !== undefined && holdsString(row)) return false;
    return this.glance(head) === undefined && this.#options.mayHoldElements(head);
  }

  /**
   * Loads a collection so that `find` returns it, unless the key is deleted in the meantime. `row`
   * is the key's latest row.
   */
  load(head: Place, row: Buffer | undefined): MaybePromise<void> {
    if (this.find(head, row) !== undefined) return undefined;
    return this.#demand(head, row);
  }

  /** Loads elements hidden by a concurrently written string, which ordinary commands never load. */
  loadBelow(head: Place, row: Buffer | undefined): MaybePromise<void> {
    if (row === undefined || !holdsString(row) || this.glance(head) !== undefined) return undefined;
    return this.#demand(head, row);
  }

  #demand(head: Place, row: Buffer | undefined): MaybePromise<void> {
    const reading = this.#readings.get(head.id) ?? this.#begin(head, row && ownedCopy(row));
    reading.bytesMax = Number.POSITIVE_INFINITY;
    return reading.done;
  }

  /** Loads a collection that no command waits for, if it fits into the free part of the budget. */
  loadAhead(head: Place, row: Buffer | undefined): MaybePromise<void> {
    return this.#prefetch(head, row, this.#options.bytesMax - this.#held.bytes);
  }

  /** True if the last prefetch of this key exceeded its limit. */
  isTooLarge({ id }: Place): boolean {
    return this.#abandoned.has(id);
  }

  #prefetch(head: Place, row: Buffer | undefined, roomBytes: number): MaybePromise<void> {
    if (this.find(head, row) !== undefined) return undefined;
    const running = this.#readings.get(head.id);
    if (running !== undefined) return running.done;
    const bytesMax = Math.max(roomBytes, loadBytesMin);
    // Retry only if much more memory is available than last time.
    if (bytesMax < 1.5 * (this.#abandoned.get(head.id) ?? 0)) return undefined;
    const reading = this.#begin(head, row && ownedCopy(row));
    reading.bytesMax = bytesMax;
    return reading.done;
  }

  /**
   * Called after a point lookup of an element. May start loading its collection in the background.
   */
  loadBehind(head: Place, row: Buffer | undefined): void {
    if (this.isBeingRead(head)) return;
    // Loads in flight may already have claimed the free space.
    const isRoomy = this.isRoomy && !this.#budget.isContended;
    if (!isRoomy && !this.#pace.admits()) return;
    const ended = isRoomy ? noop : () => this.#pace.loaded(this.#costInRows(head));
    runWithCallbacks(() => this.#prefetch(head, row, this.#options.bytesMax), ended, ended);
  }

  /** The cost of the last load of a key. Large rows count as several. */
  #costInRows(head: Place): number {
    const bytes = this.#abandoned.get(head.id) ?? this.#held.get(head.id)?.bytes ?? 0;
    return Math.max(this.countOf(head), Math.floor(bytes / rowCostBytes));
  }

  /** See `CollectionCache.shrinkPinned`. */
  shrinkPinned({ id }: Place): void {
    this.#held.shrinkPinned(id);
  }

  /** Protects these collections from eviction until the returned function is called. */
  need(heads: readonly Place[]): () => void {
    return this.#held.need(heads);
  }

  /**
   * Applies an element write to the cache and to any running load. `row` is undefined if `previous`
   * was deleted.
   */
  elementChanged(place: Place, row: Buffer | undefined, previous?: Buffer): void {
    const head = headPlaceOf(place);
    const headEnd = head.storageKey.length;
    this.#readings.get(head.id)?.elementChanged(place, row, previous);
    const held = this.#held.get(head.id);
    if (held === undefined) return;
    const { collection } = held;
    if (isCrate(place.storageKey, headEnd)) {
      // A chunk that arrives after its snapshot took effect forces a reload. Local chunks are
      // always written first.
      const counts = isNamed(collection.fills, place.storageKey, headEnd);
      if (counts && !place.isNew) collection.isDoubtful = true;
      return;
    }
    if (place.changedIn !== collection && !collection.isNoChange(row, previous)) {
      if (collection.summary === undefined) collection.take(place.storageKey, headEnd, row);
      else collection.isDoubtful = true;
    }
    place.changedIn = undefined;
    collection.latest = place;
    this.#held.weigh(held);
  }

  /** Growth is checked against the budget here, because no transaction is half applied. */
  elementCommitted(place: Place): void {
    const collection = this.#held.get(headPlaceOf(place).id)?.collection;
    // Drop the reference, because the key would pin a pooled buffer shared with many others.
    if (collection?.latest === place) collection.latest = undefined;
    this.#held.trim();
  }

  /** Applies a new row for a key that is or was a collection. */
  headChanged({ id, db }: Place, row: Buffer | undefined): void {
    this.#readings.get(id)?.headChanged(row);
    if (row === undefined || collectionIn(row) === 0) this.#abandoned.delete(id);
    const held = this.#held.get(id);
    if (held === undefined) return;
    const { collection } = held;
    const next =
      row === undefined
        ? collection.flushedBy(this.#options.flushed().of(db), true)
        : collection.followRow(row) && collection;
    if (!next) this.#held.drop(id);
    else {
      held.collection = next;
      this.#held.weigh(held);
    }
  }

  /** Evicts a collection after a write that was already applied in memory has been rejected. */
  forgetKey(place: Place): void {
    this.spoilReading(place);
    this.#held.drop(keyIdOf(place));
  }

  /**
   * Invalidates only a running load. Used when a transaction rolls back the cached collection
   * itself.
   */
  spoilReading(place: Place): void {
    this.#readings.get(keyIdOf(place))?.spoil();
  }

  /**
   * Drops all cached collections and invalidates running loads. Call when memory may no longer
   * match storage.
   */
  forget(): void {
    this.#held.clear();
    for (const reading of this.#readings.values()) reading.spoil();
  }

  /**
   * Returns the key's cache entry after applying any new flush, or undefined if it is absent or
   * stale.
   */
  #valid({ id, db }: Place): HeldCollection | undefined {
    const held = this.#held.get(id);
    if (held === undefined || held.collection.isDoubtful) return undefined;
    const flushStamp = this.#options.flushed().of(db);
    if (held.collection.flushStamp === flushStamp) return held;
    const left = held.collection.flushedBy(flushStamp);
    if (left === undefined) return undefined;
    held.collection = left;
    this.#held.weigh(held);
    return held;
  }

  #begin(head: Place, row: Buffer | undefined): CollectionReading {
    const { id } = head;
    const collection = collectionUnder(head, row, this.#options.flushed().of(head.db));
    const reading = new CollectionReading(
      this.#store,
      this.#options,
      head,
      collection,
      this.#budget,
    );
    this.#readings.set(id, reading);
    reading.read(this.#options.pendingElementsOf(head)).then(
      (read) => {
        this.#readings.delete(id);
        this.#noteAbandoned(id, reading.abandonedAtBytes);
        if (read !== undefined) {
          // Readers must still wait for the commit of an element that was added to the summary.
          read.latest = this.#held.get(id)?.collection.latest;
          this.#held.keep(id, read);
        }
        reading.done.resolve();
      },
      (error: unknown) => {
        this.#readings.delete(id);
        // An unreadable block cannot be attributed to a row, so only a full scan can count the
        // damage.
        const isCorrupt = error instanceof StoreError && error.code === 'corrupt';
        if (isCorrupt && this.#store.state === 'ok') this.#store.recount();
        reading.done.fail(error);
      },
    );
    return reading;
  }

  #noteAbandoned(id: string, bytes: number): void {
    if (bytes === 0) this.#abandoned.delete(id);
    else this.#abandoned.set(id, bytes);
    const { size, oldest } = this.#abandoned;
    if (size > abandonedMax && oldest !== undefined) this.#abandoned.delete(oldest.key);
  }
}

/** Creates an empty collection from the key's metadata row. */
function collectionUnder(
  { hash32 }: Place,
  row: Buffer | undefined,
  flushStamp: Timestamp,
): Collection {
  const vv = row && versionVectorIn(row);
  return new Collection(flushStamp, hash32, vv, row && fillsOf(row));
}

function holdsString(row: Buffer): boolean {
  return collectionIn(row) === 0 && readStanding(row).standing !== 'deleted';
}
