/**
 * Reads and replaces the latest row of a key, checking the uncommitted overlay, the cache and
 * storage. Operations on a key are serialized, and each accesses the row within one tick.
 *
 * An operation on a large row waits for the previous version to commit. Otherwise a hundred small
 * updates would queue a hundred copies of the row and delay all other writes.
 */
import { copyIfBorrowed, emptyBytes, maxBorrowedBytes } from '../../../base/bytes.ts';
import type { Hash64 } from '../../../base/keyed-hash.ts';
import { andThen, Deferred, isPromise, type MaybePromise, noop } from '../../../base/later.ts';
import { heartbeatMinItems } from '../../../base/long-turns.ts';
import type { Change, TallyChange } from '../../engine/batch-row.ts';
import type { Put } from '../../engine/storage.ts';
import type { Store } from '../../engine/store.ts';
import { headPlaceOf, type Place } from '../../records/place.ts';
import { ElementLists } from './element-lists.ts';
import type { KeyFilter } from './key-filter.ts';
import { KeyQueue } from './key-queue.ts';
import { Overlay, Pending } from './overlay.ts';
import { RecordCache } from './record-cache.ts';
import type { RecordFollower } from './record-follower.ts';
import type { RowBatch, RowSink } from './row-batch.ts';
import { type Access, load, readNow } from './row-reads.ts';
import { clusterDatabase, type SlotCounts } from './slot-counts.ts';

/**
 * Receives a key's row as a view valid for this tick. `pending` is set if the row is uncommitted.
 * `corrupt` holds a corrupt row that is being treated as absent, and is empty if the engine could
 * not read it.
 */
export type Use<T> = (
  row: Buffer | undefined,
  pending: Pending | undefined,
  corrupt: Buffer | undefined,
) => T;

/** An operation's result, and the write that must commit before the result is returned. */
export interface Step<T> {
  readonly pending: Pending | undefined;
  readonly result: T;
}

export interface RowsOptions {
  readonly filter: KeyFilter;
  readonly cacheBytes: number;
  readonly follower?: RecordFollower | undefined;
  /** Set if the node emulates Redis Cluster. */
  readonly slotCounts?: SlotCounts | undefined;
}

/**
 * Returns a key's latest row, committed or not. Returns an empty buffer if the key is absent, or
 * undefined if the row is not in memory.
 */
export type FindRow = (place: Place) => Buffer | undefined;

/**
 * Memory for the element name cache, as a fraction of the record cache size and in addition to it.
 */
export const listsShare: number = 1 / 16;

export class Rows implements RowSink<Pending> {
  readonly lists: ElementLists;
  readonly #store: Store;
  readonly #cacheBytes: number;
  /** The cache of the newest rows; the overlay knows which of them are not committed yet. */
  #cache: RecordCache;
  readonly #queue = new KeyQueue();
  readonly #overlay = new Overlay();
  readonly #filter: KeyFilter;
  readonly #follower: RecordFollower | undefined;
  readonly #slotCounts: SlotCounts | undefined;
  /** Called when the newest row of an element is committed. */
  onElementCommitted: (element: Place) => void = noop;
  /** Called for each row of a large batch, so that the node can keep sending heartbeats. */
  goesOn: () => void = noop;

  constructor(store: Store, { filter, cacheBytes, follower, slotCounts }: RowsOptions) {
    this.#store = store;
    this.#filter = filter;
    this.#follower = follower;
    this.#slotCounts = slotCounts;
    this.#cacheBytes = cacheBytes;
    this.#cache = new RecordCache(cacheBytes);
    this.lists = new ElementLists(cacheBytes * listsShare);
  }

  get cacheBytes(): number {
    return this.#cache.bytes;
  }

  /** True if the Bloom filter should be rebuilt by a recount scan. */
  get isFilterWorn(): boolean {
    return this.#filter.isWorn(this.#store.records);
  }

  /** Calls `run` once no operation is waiting for a disk read. */
  onIdle(run: () => void): void {
    this.#queue.onIdle(run);
  }

  /** Resolves once all changes started so far are committed and synced. */
  settled(): MaybePromise<void> {
    return andThen(this.#queue.settled(), () => this.#store.sync());
  }

  /** Loads the cached rows with these hashes into the CPU cache. */
  prefetch(hashes: Uint32Array): void {
    this.#cache.prefetch(hashes);
  }

  /**
   * Returns the latest committed row if it is in memory, as a view valid for this tick. Returns an
   * empty buffer if the key is absent, or undefined if the caller must use `read`, for example
   * because the key is locked. Never waits for an in-flight write.
   */
  glance(place: Place): Buffer | undefined {
    if (!this.#queue.idle && this.#queue.isHeld(place.id)) return undefined;
    if (!this.#overlay.isEmpty && this.#overlay.get(place) !== undefined) {
      return this.#store.recent(place.storageKey);
    }
    const cached = this.#cache.get(place.memoryHash, place.storageKey);
    return cached ?? (this.#filter.mayHold(place) ? undefined : emptyBytes);
  }

  /**
   * Returns all committed element rows of a collection from memory, in storage order. Returns
   * undefined unless the collection is small and all its names and rows are cached.
   */
  glanceElements(head: Place): readonly Put[] | undefined {
    const places = this.lists.placesOf(head);
    const found: Put[] = [];
    for (const place of places ?? []) {
      const value = this.glance(place);
      if (value === undefined) return undefined;
      if (value.length > 0) found.push({ key: place.storageKey, value });
    }
    return places && found;
  }

  /**
   * Looks up a committed row by client key in the record cache only. Returns undefined on a miss,
   * or if an operation on the key may be pending.
   */
  cached(hash32: number, db: number, key: Buffer): Buffer | undefined {
    if (!this.#queue.idle) return undefined;
    if (!this.#overlay.isEmpty && this.#overlay.hasHash(hash32)) return undefined;
    return this.#cache.getOf(hash32, db, key);
  }

  /**
   * Returns the latest row, committed or not, for an update in this tick. Returns an empty buffer
   * if the key is absent. Returns undefined if the row is not in memory or operations are queued;
   * use `change` then.
   */
  atHand(place: Place): Buffer | undefined {
    return this.#queue.idle ? this.#inMemory(place) : undefined;
  }

  #inMemory(place: Place): Buffer | undefined {
    const row =
      this.#cache.get(place.memoryHash, place.storageKey) ??
      (this.#overlay.isEmpty ? undefined : this.#overlay.get(place)?.row);
    return row ?? (!place.isNew && this.#filter.mayHold(place) ? undefined : emptyBytes);
  }

  /** True if no earlier operation has locked the key. */
  #isFree(place: Place): boolean {
    return this.#queue.idle || !this.#queue.isHeld(place.id);
  }

  /** True if an operation on this key would have to wait for a large row to commit. */
  isBusy(place: Place): boolean {
    return isLong(this.pendingOf(place));
  }

  /**
   * Returns an unlocked key's latest row from memory. Element rows are read from disk synchronously
   * if needed.
   */
  readonly find: FindRow = (place) => {
    if (!this.#isFree(place)) return undefined;
    return this.#inMemory(place) ?? (place.isElement ? readNow(this.#store, place) : undefined);
  };

  /** Returns a copy of a recent row, bypassing the per-key queue. See `readRowSync`. */
  peek(place: Place): Buffer | undefined {
    const row = this.#inMemory(place);
    return row === undefined ? readNow(this.#store, place) : copyIfBorrowed(row);
  }

  /**
   * Runs `body` in a single tick once these keys are unlocked and their rows are in memory. `find`
   * also serves elements and any other key that is in memory. `isReady` must return false if `body`
   * will wait, because the keys must then be locked; otherwise its result is not awaited. See
   * `KeyQueue.run` for `isContinuation`.
   */
  together<T>(
    places: readonly Place[],
    body: (find: FindRow) => T,
    {
      isReady = () => true,
      goesOn = false,
    }: { readonly isReady?: (find: FindRow) => boolean; readonly goesOn?: boolean } = {},
  ): MaybePromise<T> {
    const { find } = this;
    const known: FindRow = (place) =>
      this.#isFree(place) && !this.isBusy(place) ? this.#inMemory(place) : undefined;
    if (places.every((place) => known(place) !== undefined) && isReady(known)) return body(find);
    // Lock keys in sorted order so that transactions cannot deadlock.
    const unique = new Map(places.map((place) => [place.id, place]));
    const sorted = [...unique.values()].sort((a, b) => (a.id < b.id ? -1 : 1));
    const run = (held: ReadonlyMap<string, Buffer>): T =>
      body((place) => {
        const copy = held.get(place.id);
        return copy === undefined ? find(place) : (this.#inMemory(place) ?? copy);
      });
    return this.#hold(sorted, new Map(), run, goesOn);
  }

  /** Locks the keys one at a time and saves a copy of each row. */
  #hold<T>(
    places: readonly Place[],
    held: Map<string, Buffer>,
    body: (held: ReadonlyMap<string, Buffer>) => T,
    goesOn: boolean,
  ): MaybePromise<T> {
    const place = places[held.size];
    if (place === undefined) return body(held);
    // If the callback returns a promise, the key stays locked until it settles, and its value
    // becomes the result.
    const take = (row: Buffer | undefined): MaybePromise<T> => {
      if (held.size >= heartbeatMinItems) this.goesOn();
      held.set(place.id, row === undefined ? emptyBytes : copyIfBorrowed(row));
      const next = (): MaybePromise<T> => this.#hold(places, held, body, goesOn);
      // Cached keys recurse synchronously, so unwind the stack periodically.
      return held.size % depthMax === 0 ? Promise.resolve().then(next) : next();
    };
    return this.#use(place, 'read', take, goesOn) as MaybePromise<T>;
  }

  /** True if there are no uncommitted rows. */
  get isCommitted(): boolean {
    return this.#overlay.isEmpty;
  }

  /** Returns the uncommitted element rows of a collection. */
  pendingElementsOf(head: Place): readonly Pending[] {
    return this.#overlay.elementsOf(head);
  }

  /** See `KeyBloomFilter`. */
  get mayHoldAnyElements(): boolean {
    return this.#filter.mayHoldAnyElements;
  }

  /** Returns false only if the key definitely has no stored elements. */
  mayHoldElements(head: Place): boolean {
    return this.#filter.mayHoldElements(head) && this.lists.countOf(head) !== 0;
  }

  /** Returns the key's latest uncommitted write, if any. */
  pendingOf(place: Place): Pending | undefined {
    return this.#overlay.isEmpty ? undefined : this.#overlay.get(place);
  }

  /** Calls `inspect` with the latest row, and returns its result once that row is committed. */
  read<T>(
    place: Place,
    look: (row: Buffer | undefined) => T,
    access: 'read' | 'read-past' = 'read',
  ): MaybePromise<T> {
    let waitFor: Pending | undefined;
    const seen = this.#use(place, access, (row, pending) => {
      waitFor = pending;
      return look(row);
    });
    if (!isPromise(seen) && waitFor === undefined) return seen;
    return andThen(seen, (value) => {
      if (waitFor === undefined) return value;
      // If the commit fails, read again: the row never existed.
      return waitFor.answer(value).then(undefined, () => this.read(place, look, access));
    });
  }

  /**
   * Runs `execute` exactly once with the latest row, as soon as the key is free. Returns its result
   * after the write that it refers to has committed.
   */
  change<T>(
    place: Place,
    access: 'change' | 'overwrite',
    decide: Use<MaybePromise<Step<T>>>,
  ): MaybePromise<T> {
    return andThen(this.#use(place, access, decide) as MaybePromise<Step<T>>, resultOf);
  }

  #use<T>(place: Place, access: Access, use: Use<T>, goesOn = false): MaybePromise<T> {
    if (!this.#queue.idle) {
      return this.#queue.run(place.id, () => this.#fetch(place, access, use), goesOn);
    }
    const fetched = this.#fetch(place, access, use);
    return isPromise(fetched) ? this.#queue.run(place.id, () => fetched) : fetched;
  }

  /**
   * Submits `row` (empty for a delete) and its related changes in one batch, invalidating any view
   * of the previous row. `isNew` means that the key had no row. `change` is the hash delta for the
   * observer.
   */
  write(
    place: Place,
    row: Buffer,
    isNew: boolean,
    changes: readonly Change[],
    tallies: readonly TallyChange[],
    change: Hash64 = noChange,
  ): Pending {
    const pending = new Pending(place, row, change, this.#committedWith(place, tallies));
    if (isNew) this.#comes(place, row);
    this.#store.writeFor(pending, changes, tallies);
    if (!pending.hasFailed) this.#makeNewest(pending);
    return pending;
  }

  /** Like `write`, but commits the rows of several keys atomically. */
  writeAll({ writes, changes, tallies }: RowBatch): MaybePromise<void> {
    if (writes.length === 0) return undefined;
    const goesOn = writes.length < heartbeatMinItems ? noop : this.goesOn;
    const pendings = writes.map(({ place, row, isNew, change, tallies: own }) => {
      goesOn();
      if (isNew) this.#comes(place, row);
      return new Pending(place, row, change, this.#committedWith(place, own));
    });
    const done = new Deferred<void>();
    done.expect(undefined);
    const failed = (error: unknown): void => {
      for (const pending of pendings) pending.fail(error);
      done.fail(error);
    };
    const settled = (): void => {
      for (const pending of pendings) {
        goesOn();
        pending.resolve();
      }
      done.confirm();
    };
    this.#store.writeFor({ resolve: settled, fail: failed }, changes, tallies);
    // Update the cache last, because it may overwrite the previous rows that the store has just
    // read.
    for (const pending of done.pending ? pendings : []) {
      goesOn();
      this.#makeNewest(pending);
    }
    return done;
  }

  /** See `Store.atomically`. */
  asOne<T>(write: () => T): T {
    return this.#store.asOne(write);
  }

  /**
   * Adds a new key or element to the Bloom filter and name cache before its first row is submitted.
   */
  #comes(place: Place, row: Buffer): void {
    if (place.isElement) {
      if (!this.#filter.mayHoldElements(place)) this.lists.begin(headPlaceOf(place));
      this.lists.add(place, row.length);
    }
    this.#remember(place);
  }

  #remember(place: Place): void {
    if (place.isElement) this.#filter.addElement(place);
    else this.#filter.add(place);
  }

  #makeNewest(pending: Pending): void {
    const { place, row } = pending;
    this.#overlay.add(pending);
    this.#cache.put(place.memoryHash, place.storageKey, row);
  }

  /** Drops all uncommitted rows after a failed commit. */
  takeBack(): void {
    this.lists.clear();
    for (const { place } of this.#overlay.clear()) {
      this.#cache.remove(place.memoryHash, place.storageKey);
    }
  }

  /**
   * Evicts a row that is corrupt on disk. An intact cached copy would otherwise prevent its repair.
   */
  uncache({ memoryHash, storageKey }: Place): void {
    this.#cache.remove(memoryHash, storageKey);
  }

  /** Empties the cache, because the storage may have changed. */
  forget(): void {
    this.#cache = new RecordCache(this.#cacheBytes);
    this.lists.clear();
  }

  readonly #committed = (pending: Pending): void => {
    const { place } = pending;
    this.#follower?.committed(place, pending);
    if (this.#filter.isInCensus) this.#remember(place);
    this.#overlay.remove(pending);
    if (!place.isElement || this.#overlay.get(place) !== undefined) return;
    if (pending.row.length === 0) this.lists.remove(place);
    this.onElementCommitted(place);
  };

  #committedWith(place: Place, tallies: readonly TallyChange[]): (pending: Pending) => void {
    const slotCounts = this.#slotCounts;
    if (slotCounts === undefined || tallies.length === 0 || place.db !== clusterDatabase) {
      return this.#committed;
    }
    return (pending) => {
      slotCounts.committed(place.slot, tallies);
      this.#committed(pending);
    };
  }

  #fetch<T>(place: Place, access: Access, use: Use<T>): MaybePromise<T> {
    const pending = this.pendingOf(place);
    if (pending !== undefined) {
      if (!isLong(pending)) return use(nonEmpty(pending.row), pending, undefined);
      const again = (): MaybePromise<T> => this.#fetch(place, access, use);
      return pending.answer(undefined).then(again, again);
    }
    const cached = this.#cache.get(place.memoryHash, place.storageKey);
    if (cached !== undefined) return use(nonEmpty(cached), undefined, undefined);
    if (!this.#filter.mayHold(place)) return use(undefined, undefined, undefined);
    return andThen(load(this.#store, place, access), (row) => {
      if (row === 'corrupt') {
        return use(undefined, undefined, this.#store.corruptRow(place.storageKey));
      }
      if (row !== undefined || access === 'read' || access === 'read-past') {
        this.#cache.put(place.memoryHash, place.storageKey, row ?? emptyBytes);
      }
      return use(row, undefined, undefined);
    });
  }
}

/** Maximum number of keys locked recursively before the stack is unwound. */
const depthMax = 100;

const noChange: Hash64 = { low: 0, high: 0 };

function isLong(pending: Pending | undefined): boolean {
  return pending !== undefined && pending.row.length > maxBorrowedBytes;
}

function resultOf<T>({ pending, result }: Step<T>): MaybePromise<T> {
  return pending === undefined ? result : pending.answer(result);
}

/** The row, or undefined if it is empty. */
export function nonEmpty(row: Buffer): Buffer | undefined {
  return row.length === 0 ? undefined : row;
}
