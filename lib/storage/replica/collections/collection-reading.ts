/**
 * Reads the elements of a key from the storage. Clients go on writing meanwhile: what they change
 * is noted, and taken over at the end.
 */

import { own } from '../../../base/bytes.ts';
import { hashableKey } from '../../../base/hashable.ts';
import { Deferred, isLater, type Later, nothing } from '../../../base/later.ts';
import type { Dot } from '../../../model/causal/version-vector.ts';
import { crateRange, elementRange, isCrate } from '../../engine/element-keys.ts';
import type { Put, Range } from '../../engine/storage.ts';
import type { Store } from '../../engine/store.ts';
import { isNamed } from '../../records/fills.ts';
import { type Place, placeBehind } from '../../records/place.ts';
import type { Pending } from '../rows/overlay.ts';
import type { Collection } from './collection.ts';
import { largeMin } from './found-keys.ts';
import type { LoadBudget } from './load-budget.ts';

export interface ReadingPorts {
  /** Does all steps, and lets others have their turns between them. */
  inTurns(steps: Iterable<void>): Promise<void>;
  /** A large collection is being read, until this settles: other long work can wait. */
  readsLarge(reading: PromiseLike<void>): void;
  /**
   * A row could not be read: what this node remembers of its writes has a hole, and so may what it
   * has heard from other owners. A new epoch begins.
   */
  damaged(): void;
}

interface Change {
  readonly storageKey: Buffer;
  /** Undefined: deleted. */
  readonly row: Buffer | undefined;
}

const pageRows = 1000;
const cratePage = 4;
const holesMax = 1000;
/** So many changes are taken over in the last turn. */
const fewChanges = 1000;

export class CollectionReading {
  /** For those that wait for the collection. */
  readonly done = new Deferred<void>();
  /** The load is abandoned above this size. Unlimited once a command waits for it. */
  bytesMax = Number.POSITIVE_INFINITY;
  /** The size at which it was abandoned; 0 if it was not. */
  abandonedAtBytes = 0;
  readonly #budget: LoadBudget | undefined;
  readonly #store: Store;
  readonly #ports: ReadingPorts;
  readonly #head: Place;
  readonly #collection: Collection;
  /** By the ids of the elements. */
  #changes = new Map<string, Change>();
  /**
   * Rows of elements that the storage was about to delete when this began. What a crate says of the
   * same elements still holds.
   */
  readonly #leaving = new Set<string>();
  /** The newest row of the key, if that has changed. */
  #headRow: Buffer | undefined;
  /** The key is gone, crates have come, or a change could not be followed. */
  #isVoid = false;

  /** `collection`: without elements, under the newest row of the key. */
  constructor(
    store: Store,
    ports: ReadingPorts,
    head: Place,
    collection: Collection,
    budget?: LoadBudget,
  ) {
    this.#budget = budget;
    this.#store = store;
    this.#ports = ports;
    this.#head = head;
    this.#collection = collection;
  }

  /**
   * Answers with the collection as it is by the end; undefined: it would have to be read again.
   * `pending`: the rows of its elements that are not committed yet.
   */
  async read(pending: readonly Pending[]): Promise<Collection | undefined> {
    const headEnd = this.#head.storageKey.length;
    const crates: PromiseLike<void>[] = [];
    for (const one of pending) {
      const { place, row } = one;
      if (row.length === 0) this.#leaving.add(place.id);
      else if (isCrate(place.storageKey, headEnd)) crates.push(one.answer(undefined));
      else this.#note(place, row);
    }
    // These are read from the storage, before all else.
    if (crates.length > 0) await Promise.all(crates);
    const admitted = this.#budget?.start(this);
    if (isLater(admitted)) await admitted;
    try {
      await this.#readAll();
    } finally {
      this.#budget?.finish(this);
    }
    if (this.abandonedAtBytes > 0) return undefined;
    // More come meanwhile. Where they are no fewer, clients have to wait for the rest.
    for (let before = Number.POSITIVE_INFINITY; this.#changes.size < before; ) {
      before = this.#changes.size;
      if (before <= fewChanges) break;
      await this.#ports.inTurns(this.#takeChanges());
    }
    for (const _ of this.#takeChanges());
    const collection = this.#collection;
    // What other owners were asked meanwhile, they were asked without knowing of the holes.
    if (collection.holes.length > 0) this.#ports.damaged();
    const isWhole = this.#headRow === undefined || collection.followRow(this.#headRow);
    return isWhole && !this.#isVoid ? collection : undefined;
  }

  /** Takes over the changes so far, in short steps. */
  *#takeChanges(): Generator<void> {
    const changes = this.#changes;
    this.#changes = new Map();
    const headEnd = this.#head.storageKey.length;
    for (const { storageKey, row } of changes.values()) {
      this.#collection.take(storageKey, headEnd, row);
      yield;
    }
  }

  /** A new row of an element; undefined: the `previous` one was deleted. */
  elementChanged(place: Place, row: Buffer | undefined, previous: Buffer | undefined): void {
    const collection = this.#collection;
    const headEnd = this.#head.storageKey.length;
    if (isCrate(place.storageKey, headEnd)) {
      if (isNamed(collection.fills, place.storageKey, headEnd)) this.#isVoid = true;
    } else if (!collection.isNoChange(row, previous)) this.#note(place, row);
  }

  #note({ id, storageKey }: Place, row: Buffer | undefined): void {
    this.#changes.set(id, { storageKey: own(storageKey), row });
  }

  /** A new row of the key; undefined: it is gone. */
  headChanged(row: Buffer | undefined): void {
    if (row === undefined) this.#isVoid = true;
    else this.#headRow = own(row);
  }

  /** Something has changed that cannot be followed. */
  spoil(): void {
    this.#isVoid = true;
  }

  async #readAll(): Promise<void> {
    const { inTurns, readsLarge } = this.#ports;
    const collection = this.#collection;
    const { storageKey } = this.#head;
    for (const fill of collection.fills) {
      await this.#readRows(crateRange(storageKey, fill), cratePage, (rows) =>
        inTurns(openAll(collection, fill, rows)),
      );
    }
    const others = { ...elementRange(storageKey), to: crateRange(storageKey).from };
    let count = 0;
    await this.#readRows(others, pageRows, (rows) => {
      const wasLarge = count >= largeMin;
      count += rows.length;
      if (count >= largeMin && !wasLarge) readsLarge(this.done);
      for (const { key, value } of rows) {
        const isLeaving = this.#leaving.size > 0 && this.#leaving.has(hashableKey(key));
        if (!isLeaving) collection.read(key, storageKey.length, value);
      }
    });
    if (this.abandonedAtBytes === 0) await inTurns(collection.end());
  }

  /** Passes the sound rows of a range on, page by page. */
  async #readRows(
    range: Range,
    count: number,
    take: (rows: readonly Put[]) => Later<void>,
  ): Promise<void> {
    if (this.abandonedAtBytes > 0) return;
    const cursor = this.#store.cursor(range);
    // The next page is read while this one is taken over.
    let page = cursor.next(count);
    try {
      for (;;) {
        const rows = await page;
        if (rows.length === 0) break;
        page = cursor.next(count);
        const sound = rows.filter(({ key, value }) => this.#store.sound(key, value));
        if (sound.length < rows.length) this.#passOver(rows.filter((row) => !sound.includes(row)));
        await take(sound);
        const { bytes } = this.#collection;
        if (bytes > this.bytesMax) {
          this.abandonedAtBytes = bytes;
          break;
        }
        const resumed = this.#budget?.grow(this, bytes);
        if (isLater(resumed)) await resumed;
      }
    } finally {
      await page.then(nothing, nothing);
      await cursor.close();
    }
  }

  #passOver(corrupt: readonly Put[]): void {
    const places = corrupt.map(({ key }) => placeBehind(this.#head, own(key)));
    this.#collection.holes = [...this.#collection.holes, ...places].slice(0, holesMax);
    this.#ports.damaged();
  }
}

function* openAll(collection: Collection, fill: Dot, rows: readonly Put[]): Generator<void> {
  for (const { value } of rows) yield* collection.open(fill, value);
}
