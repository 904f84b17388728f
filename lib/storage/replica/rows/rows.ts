/**
 * Finds the newest row of a key, in the overlay, the cache or the storage, and replaces it. Each
 * use of a row is one step in the key's order, within one turn.
 *
 * A step on a long row waits until that is committed. Else a hundred small requests that each write
 * it anew would hold a hundred copies, and all other writes would wait for the disk behind those.
 */
import { borrowedBytesMax, emptyBytes, unborrowed } from '../../../base/bytes.ts';
import type { Hash64 } from '../../../base/keyed-hash.ts';
import { after, Deferred, isLater, type Later, nothing } from '../../../base/later.ts';
import { longMin } from '../../../base/long-turns.ts';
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
 * The row is a view for this turn. `pending`: its commit, if that is under way. `corrupt`: the
 * corrupt row that is there and counts as none; empty if the engine itself cannot read it.
 */
export type Use<T> = (
  row: Buffer | undefined,
  pending: Pending | undefined,
  corrupt: Buffer | undefined,
) => T;

/** The result of a decision, and the row whose commit the result waits for. */
export interface Step<T> {
  readonly pending: Pending | undefined;
  readonly result: T;
}

export interface RowsOptions {
  readonly filter: KeyFilter;
  readonly cacheBytes: number;
  readonly follower?: RecordFollower | undefined;
  /** Set if the node shows itself as a Redis Cluster. */
  readonly slotCounts?: SlotCounts | undefined;
}

/**
 * Finds the newest row of a key, committed or not. Empty: there is none; undefined: it is not in
 * memory.
 */
export type FindRow = (place: Place) => Buffer | undefined;

/** The memory of the lists of elements, beside that of the cache. */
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
  onElementCommitted: (element: Place) => void = nothing;
  /** Called with each row of several that are stored, because many may take long. */
  goesOn: () => void = nothing;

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

  /** Whether the filter should be made anew, by a census. */
  get isFilterWorn(): boolean {
    return this.#filter.isWorn(this.#store.records);
  }

  /** Calls back once no step waits for the disk to read its row. */
  onIdle(run: () => void): void {
    this.#queue.onIdle(run);
  }

  /** Settles once every change that has begun is committed, as firmly as `sync` makes it. */
  settled(): Later<void> {
    return after(this.#queue.settled(), () => this.#store.sync());
  }

  /** Reads the rows with these hashes ahead. */
  prefetch(hashes: Uint32Array): void {
    this.#cache.prefetch(hashes);
  }

  /**
   * The newest committed row if it is in memory, as a view for this turn; empty if there is none,
   * undefined if `read` must be asked, as where an earlier step holds the key. Does not wait for a
   * row that is being written.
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
   * As `glance`, for the rows of all elements of a key, in the order of the storage. undefined if
   * the key has no short list, or one of them is not in memory.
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

  /** As `glance`, for a client's key without a place, and only from the cache. */
  cached(hash32: number, db: number, key: Buffer): Buffer | undefined {
    if (!this.#queue.idle) return undefined;
    if (!this.#overlay.isEmpty && this.#overlay.hasHash(hash32)) return undefined;
    return this.#cache.getOf(hash32, db, key);
  }

  /**
   * The newest row, committed or not, for a change in this turn; empty if there is none. undefined
   * if it is not in memory or earlier steps wait for the key; then use `change`.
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

  /** No earlier step waits for its row. */
  #isFree(place: Place): boolean {
    return this.#queue.idle || !this.#queue.isHeld(place.id);
  }

  /** Whether a step would wait for the commit of a long row. */
  isBusy(place: Place): boolean {
    return isLong(this.pendingOf(place));
  }

  /** As `together` does for its keys, if this one is in memory or an element. */
  readonly find: FindRow = (place) => {
    if (!this.#isFree(place)) return undefined;
    return this.#inMemory(place) ?? (place.isElement ? readNow(this.#store, place) : undefined);
  };

  /** Some recent row of a key, out of turn and as a copy; see `readNow`. */
  peek(place: Place): Buffer | undefined {
    const row = this.#inMemory(place);
    return row === undefined ? readNow(this.#store, place) : unborrowed(row);
  }

  /**
   * Runs `body` in one turn, once the rows of these keys are in memory and no earlier step on them
   * waits for the disk. What it returns is not waited for. `find` answers for other keys too, if
   * their rows happen to be in memory, and for elements. `isReady`: false if `body` is going to
   * wait, for which it needs the turns of the keys. `goesOn`: as in `KeyQueue.run`.
   */
  together<T>(
    places: readonly Place[],
    body: (find: FindRow) => T,
    {
      isReady = () => true,
      goesOn = false,
    }: { readonly isReady?: (find: FindRow) => boolean; readonly goesOn?: boolean } = {},
  ): Later<T> {
    const { find } = this;
    const known: FindRow = (place) =>
      this.#isFree(place) && !this.isBusy(place) ? this.#inMemory(place) : undefined;
    if (places.every((place) => known(place) !== undefined) && isReady(known)) return body(find);
    // Always in one order, so that two units never wait for each other.
    const unique = new Map(places.map((place) => [place.id, place]));
    const sorted = [...unique.values()].sort((a, b) => (a.id < b.id ? -1 : 1));
    const run = (held: ReadonlyMap<string, Buffer>): T =>
      body((place) => {
        const copy = held.get(place.id);
        return copy === undefined ? find(place) : (this.#inMemory(place) ?? copy);
      });
    return this.#hold(sorted, new Map(), run, goesOn);
  }

  /** Takes the turns of the keys one after the other, and keeps a copy of each row. */
  #hold<T>(
    places: readonly Place[],
    held: Map<string, Buffer>,
    body: (held: ReadonlyMap<string, Buffer>) => T,
    goesOn: boolean,
  ): Later<T> {
    const place = places[held.size];
    if (place === undefined) return body(held);
    // A Later that `use` returns keeps the key until it has settled, and is its own answer.
    const take = (row: Buffer | undefined): Later<T> => {
      if (held.size >= longMin) this.goesOn();
      held.set(place.id, row === undefined ? emptyBytes : unborrowed(row));
      const next = (): Later<T> => this.#hold(places, held, body, goesOn);
      // Each key in memory goes deeper into the stack.
      return held.size % depthMax === 0 ? Promise.resolve().then(next) : next();
    };
    return this.#use(place, 'read', take, goesOn) as Later<T>;
  }

  /** Nothing waits for its commit. */
  get isCommitted(): boolean {
    return this.#overlay.isEmpty;
  }

  /** The rows of the elements of a key that are not committed yet. */
  pendingElementsOf(head: Place): readonly Pending[] {
    return this.#overlay.elementsOf(head);
  }

  /** See `KeyFilter`. */
  get mayHoldAnyElements(): boolean {
    return this.#filter.mayHoldAnyElements;
  }

  /** False if the storage certainly holds no element of the key. */
  mayHoldElements(head: Place): boolean {
    return this.#filter.mayHoldElements(head) && this.lists.countOf(head) !== 0;
  }

  /** The commit that the newest row of a key waits for, if it is under way. */
  pendingOf(place: Place): Pending | undefined {
    return this.#overlay.isEmpty ? undefined : this.#overlay.get(place);
  }

  /** `look` sees the newest row; its answer comes once that row is committed. */
  read<T>(
    place: Place,
    look: (row: Buffer | undefined) => T,
    access: 'read' | 'read-past' = 'read',
  ): Later<T> {
    let waitFor: Pending | undefined;
    const seen = this.#use(place, access, (row, pending) => {
      waitFor = pending;
      return look(row);
    });
    if (!isLater(seen) && waitFor === undefined) return seen;
    return after(seen, (value) => {
      if (waitFor === undefined) return value;
      // If the commit fails, read again: the row never existed.
      return waitFor.answer(value).then(undefined, () => this.read(place, look, access));
    });
  }

  /**
   * Runs `decide` with the newest row, now or in its turn, and never twice. The result comes once
   * the row that it names is committed.
   */
  change<T>(place: Place, access: 'change' | 'overwrite', decide: Use<Later<Step<T>>>): Later<T> {
    return after(this.#use(place, access, decide) as Later<Step<T>>, resultOf);
  }

  #use<T>(place: Place, access: Access, use: Use<T>, goesOn = false): Later<T> {
    if (!this.#queue.idle) {
      return this.#queue.run(place.id, () => this.#fetch(place, access, use), goesOn);
    }
    const fetched = this.#fetch(place, access, use);
    return isLater(fetched) ? this.#queue.run(place.id, () => fetched) : fetched;
  }

  /**
   * Makes `row` (empty: none) the newest of its key, with all changes in the same batch. `isNew`:
   * the key had no row. The previous row is invalid from now on. `change`: the follower's change
   * for this row.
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

  /** The same for several keys: all of them are committed, or none. */
  writeAll({ writes, changes, tallies }: RowBatch): Later<void> {
    if (writes.length === 0) return undefined;
    const goesOn = writes.length < longMin ? nothing : this.goesOn;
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
        pending.settle();
      }
      done.confirm();
    };
    this.#store.writeFor({ settle: settled, fail: failed }, changes, tallies);
    // Only now: the rows that are replaced may lie where the cache puts the new ones.
    for (const pending of done.pending ? pendings : []) {
      goesOn();
      this.#makeNewest(pending);
    }
    return done;
  }

  /** See `Store`. */
  asOne<T>(write: () => T): T {
    return this.#store.asOne(write);
  }

  /** The first row of a key or an element is about to be handed to the storage. */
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

  /** A commit failed: drops all uncommitted rows. */
  takeBack(): void {
    this.lists.clear();
    for (const { place } of this.#overlay.clear()) {
      this.#cache.remove(place.memoryHash, place.storageKey);
    }
  }

  /** The row is corrupt on the disk, which a sound one in the cache would hide from its repair. */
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

  #fetch<T>(place: Place, access: Access, use: Use<T>): Later<T> {
    const pending = this.pendingOf(place);
    if (pending !== undefined) {
      if (!isLong(pending)) return use(nonEmpty(pending.row), pending, undefined);
      const again = (): Later<T> => this.#fetch(place, access, use);
      return pending.answer(undefined).then(again, again);
    }
    const cached = this.#cache.get(place.memoryHash, place.storageKey);
    if (cached !== undefined) return use(nonEmpty(cached), undefined, undefined);
    if (!this.#filter.mayHold(place)) return use(undefined, undefined, undefined);
    return after(load(this.#store, place, access), (row) => {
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

/** Keys that are taken in one go. */
const depthMax = 100;

const noChange: Hash64 = { low: 0, high: 0 };

function isLong(pending: Pending | undefined): boolean {
  return pending !== undefined && pending.row.length > borrowedBytesMax;
}

function resultOf<T>({ pending, result }: Step<T>): Later<T> {
  return pending === undefined ? result : pending.answer(result);
}

/** The row, or undefined if it is empty. */
export function nonEmpty(row: Buffer): Buffer | undefined {
  return row.length === 0 ? undefined : row;
}
