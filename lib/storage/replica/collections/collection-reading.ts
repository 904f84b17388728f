/**
 * Loads a collection's elements from storage without blocking writes. Concurrent changes are
 * buffered and applied at the end.
 */

import { ownedCopy } from '../../../base/bytes.ts';
import { hashableKey } from '../../../base/hashable.ts';
import { Deferred, isPromise, type MaybePromise, noop } from '../../../base/later.ts';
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
  /** Runs all steps, yielding to the event loop between time slices. */
  inTurns(steps: Iterable<void>): Promise<void>;
  /**
   * Signals that a large collection is loading until the promise settles, so that other background
   * work can wait.
   */
  readsLarge(reading: PromiseLike<void>): void;
  /**
   * Called when a row is corrupt. The node may have lost its own writes or those of other replicas,
   * so it must start a new epoch.
   */
  damaged(): void;
}

interface Change {
  readonly storageKey: Buffer;
  /** The new row, or undefined if it was deleted. */
  readonly row: Buffer | undefined;
}

const pageRows = 1000;
const cratePage = 4;
const holesMax = 1000;
/** Buffered changes up to this number are applied in a single tick. */
const fewChanges = 1000;

export class CollectionReading {
  /** Resolves when the load has finished. */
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
  /** Changes made during the load, by element ID. */
  #changes = new Map<string, Change>();
  /**
   * Element rows whose deletion was uncommitted when the load began. They are skipped, but snapshot
   * chunks still apply to those elements.
   */
  readonly #leaving = new Set<string>();
  /** The latest metadata row, if it changed during the load. */
  #headRow: Buffer | undefined;
  /**
   * True if the result must be discarded because the key was removed, snapshot chunks arrived, or a
   * change could not be tracked.
   */
  #isVoid = false;

  /** `collection` must be empty and initialized from the key's latest metadata row. */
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
   * Returns the up-to-date collection, or undefined if it must be loaded again. `pending` lists its
   * uncommitted element rows.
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
    // Chunks are loaded first and only from storage, so wait for them to commit.
    if (crates.length > 0) await Promise.all(crates);
    const admitted = this.#budget?.start(this);
    if (isPromise(admitted)) await admitted;
    try {
      await this.#readAll();
    } finally {
      this.#budget?.finish(this);
    }
    if (this.abandonedAtBytes > 0) return undefined;
    // Catch up in time slices while the backlog shrinks. Then apply the rest at once, even if that
    // blocks clients.
    for (let before = Number.POSITIVE_INFINITY; this.#changes.size < before; ) {
      before = this.#changes.size;
      if (before <= fewChanges) break;
      await this.#ports.inTurns(this.#takeChanges());
    }
    for (const _ of this.#takeChanges());
    const collection = this.#collection;
    // Report the corruption again, because any sync with other replicas during the load did not
    // account for it.
    if (collection.holes.length > 0) this.#ports.damaged();
    const isWhole = this.#headRow === undefined || collection.followRow(this.#headRow);
    return isWhole && !this.#isVoid ? collection : undefined;
  }

  /** Applies the buffered changes, yielding after each one. */
  *#takeChanges(): Generator<void> {
    const changes = this.#changes;
    this.#changes = new Map();
    const headEnd = this.#head.storageKey.length;
    for (const { storageKey, row } of changes.values()) {
      this.#collection.take(storageKey, headEnd, row);
      yield;
    }
  }

  /** Records a concurrent element write. `row` is undefined if `previous` was deleted. */
  elementChanged(place: Place, row: Buffer | undefined, previous: Buffer | undefined): void {
    const collection = this.#collection;
    const headEnd = this.#head.storageKey.length;
    if (isCrate(place.storageKey, headEnd)) {
      if (isNamed(collection.fills, place.storageKey, headEnd)) this.#isVoid = true;
    } else if (!collection.isNoChange(row, previous)) this.#note(place, row);
  }

  #note({ id, storageKey }: Place, row: Buffer | undefined): void {
    this.#changes.set(id, { storageKey: ownedCopy(storageKey), row });
  }

  /** Records a concurrent write to the metadata row. `row` is undefined if it was removed. */
  headChanged(row: Buffer | undefined): void {
    if (row === undefined) this.#isVoid = true;
    else this.#headRow = ownedCopy(row);
  }

  /** Discards the result of this load after a change that cannot be tracked. */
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

  /** Passes the intact rows of a range to `take`, one page at a time. */
  async #readRows(
    range: Range,
    count: number,
    take: (rows: readonly Put[]) => MaybePromise<void>,
  ): Promise<void> {
    if (this.abandonedAtBytes > 0) return;
    const cursor = this.#store.cursor(range);
    // Fetch the next page while the current one is being processed.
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
        if (isPromise(resumed)) await resumed;
      }
    } finally {
      await page.then(noop, noop);
      await cursor.close();
    }
  }

  #passOver(corrupt: readonly Put[]): void {
    const places = corrupt.map(({ key }) => placeBehind(this.#head, ownedCopy(key)));
    this.#collection.holes = [...this.#collection.holes, ...places].slice(0, holesMax);
    this.#ports.damaged();
  }
}

function* openAll(collection: Collection, fill: Dot, rows: readonly Put[]): Generator<void> {
  for (const { value } of rows) yield* collection.open(fill, value);
}
