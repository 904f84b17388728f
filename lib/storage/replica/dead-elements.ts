/**
 * Removes the element rows of deleted collections in the background; the delete itself is a single
 * write. An element covered by its key's version vector cannot be resurrected while the key's
 * record exists. Each replica therefore removes such rows independently, and purges a dead key only
 * after all its elements.
 *
 * Expiry alone does not cover any elements. They remain until all owners agree to cover them
 * (replication/antientropy/reaper.ts). Otherwise a node that had removed them could recreate the
 * key and resurrect the elements still held by another owner.
 */
import { StoreError } from '../../base/errors.ts';
import type { MaybePromise } from '../../base/later.ts';
import type { System } from '../../base/runtime/ports.ts';
import { forEachConcurrently } from '../../base/runtime/side-by-side.ts';
import { WeightedSemaphore } from '../../base/runtime/weighted-gate.ts';
import { type Timestamp, timestampToMs } from '../../model/causal/stamp-clock.ts';
import {
  emptyVersionVector,
  joinVectors,
  type VersionVector,
} from '../../model/causal/version-vector.ts';
import { crateRange, elementRange, fillOf, isCrate } from '../engine/element-keys.ts';
import type { Put } from '../engine/storage.ts';
import type { Store } from '../engine/store.ts';
import { isNamed } from '../records/fills.ts';
import { collectionIn, covers, fillsOf } from '../records/head-row.ts';
import { type Place, placeOfStorageKey } from '../records/place.ts';
import { isDead, versionVectorIn } from '../records/stored-record.ts';
import { largeMin } from './collections/found-keys.ts';
import { LongRemovals } from './long-removals.ts';
import type { Replica } from './replica.ts';
import { pagesOf, type RowPage } from './rows/row-pages.ts';
import { nonEmpty } from './rows/rows.ts';

/** Number of rows of one key examined per tick. */
const pageRows = 250;
/** Number of rows examined at once across several keys. */
const groupRows = 750;
/** Assumed row count, for concurrency limiting, of a key whose element names are not cached. */
const unlistedRows = 50;

/**
 * Interval between sweeps for orphaned chunks, and their minimum age. Writing a snapshot takes only
 * seconds.
 */
const leftMs = 3_600_000;

/**
 * Result of a cleanup: no rows remain (`empty`), some were kept (`others`), or not all were
 * examined (`unfinished`).
 */
type Outcome = 'empty' | 'others' | 'unfinished';

/** Called between pages. Returning false stops the cleanup. */
type GoesOn = () => MaybePromise<boolean>;

export class DeadElements {
  readonly #replica: Replica;
  readonly #store: Store;
  readonly #system: System;
  readonly #isAlone: () => boolean;
  readonly #long: LongRemovals;
  /** Limits concurrent work on keys being purged, which arrive by the thousand. */
  readonly #gate = new WeightedSemaphore(groupRows);
  /** Keys that still had elements after a bulk cleanup. */
  readonly #withOthers: Place[] = [];
  /** Number of element rows removed since startup. */
  removed = 0;
  #leftAtMs = 0;

  constructor(replica: Replica, store: Store, system: System, isAlone: () => boolean) {
    this.#isAlone = isAlone;
    this.#replica = replica;
    this.#store = store;
    this.#system = system;
    this.#long = new LongRemovals(replica.background, async (head, goesOn) => {
      if ((await this.#removeWhile(head, goesOn)) === 'others') this.#withOthers.push(head);
    });
  }

  /** Stops the bulk cleanups. */
  stop(): Promise<void> {
    return this.#long.stop();
  }

  /**
   * Removes the element rows that have been superseded since the last call. Calls `onInconsistent`
   * for each deleted or string key that still has live elements, and for each collection that has
   * none.
   */
  async removeAll(isStopped: () => boolean, found: (head: Place) => void): Promise<void> {
    const { elements } = this.#replica;
    const tell = async (head: Place): Promise<void> => {
      if (elements.shows(head)) return;
      await this.#loadBelow(head);
      found(head);
    };
    await this.#inGroups(elements.takeEmptied(), isStopped, async (head) => {
      if ((await this.#removeFirst(head)) === 'others') await tell(head);
    });
    if (isStopped()) return;
    for (const head of this.#withOthers.splice(0)) await tell(head);
    for (const head of elements.takeHollow()) found(head);
    await this.#inGroups(elements.takeThinned(), isStopped, async (head) => {
      // A single node deletes element rows immediately, so it has nothing to clean up here.
      if (!this.#isAlone()) await this.#removeFirst(head);
    });
    if (!isStopped()) await this.#removeLeft();
  }

  async #loadBelow(head: Place): Promise<void> {
    const { rows, elements } = this.#replica;
    const { done } = await rows.together([head], (find) => {
      const row = find(head);
      return { done: elements.collections.loadBelow(head, row && nonEmpty(row)) };
    });
    await done;
  }

  /**
   * Groups small keys so that they share a commit. One commit per key could not keep up with client
   * deletes.
   */
  async #inGroups(
    heads: readonly Place[],
    isStopped: () => boolean,
    remove: (head: Place) => Promise<void>,
  ): Promise<void> {
    const { lists } = this.#replica.rows;
    const group: Place[] = [];
    let rows = 0;
    for (const [at, head] of heads.entries()) {
      group.push(head);
      rows += 1 + (lists.countOf(head) ?? pageRows);
      if (rows < groupRows && at < heads.length - 1) continue;
      if (isStopped()) return;
      await forEachConcurrently(group.splice(0), groupRows, remove);
      rows = 0;
    }
  }

  /**
   * Removes old snapshot chunks that were never referenced. All owners do this on the hour, because
   * anti-entropy would otherwise copy the chunks back.
   */
  async #removeLeft(): Promise<void> {
    const nowMs = this.#system.clock.wallMs();
    const hourAtMs = nowMs - (nowMs % leftMs);
    if (hourAtMs === this.#leftAtMs) return;
    this.#leftAtMs = hourAtMs;
    for (const head of this.#replica.elements.takeAhead()) await this.#removeLeftOf(head);
  }

  async #removeLeftOf(head: Place): Promise<void> {
    const untilMs = this.#leftAtMs - leftMs;
    const range = { ...crateRange(head.storageKey), keysOnly: true };
    for await (const { rows } of pagesOf(this.#store, range, pageRows)) {
      const places = rows.map(({ key }) => placeOfStorageKey(key));
      const { done } = await this.#replica.upkeep.removeRows([head, ...places], (find) => {
        const row = find(head);
        const fills = row === undefined ? emptyVersionVector : fillsOf(row);
        const ahead = places.filter(({ storageKey }) => !isNamed(fills, storageKey));
        const left = ahead.filter(
          ({ storageKey }) => timestampToMs(fillOf(storageKey).stamp) < untilMs,
        );
        if (left.length < ahead.length) this.#replica.elements.noteAhead(head);
        return left;
      });
      await done;
    }
  }

  /**
   * Removes a key's dead elements. Returns false if other elements remain or the work was deferred
   * to a bulk cleanup.
   */
  async removeOf(head: Place): Promise<boolean> {
    const remove = async (): Promise<boolean> =>
      !this.#long.has(head) && (await this.#removeFirst(head)) === 'empty';
    return this.#inTurn(head, remove);
  }

  #inTurn<T>(head: Place, work: () => Promise<T>): Promise<T> {
    const { rows } = this.#replica;
    const mayHoldAny = !head.isElement && rows.mayHoldElements(head);
    const count = mayHoldAny ? (rows.lists.countOf(head) ?? unlistedRows) : 0;
    return count === 0 ? work() : this.#gate.run(Math.min(count, pageRows), work);
  }

  /** Processes the first few pages and queues any remainder for bulk cleanup. */
  async #removeFirst(head: Place): Promise<Outcome> {
    let pages = 0;
    const outcome = await this.#removeWhile(head, () => {
      pages += 1;
      return pages * pageRows < largeMin;
    });
    if (outcome === 'unfinished') this.#long.add(head);
    return outcome;
  }

  async #removeWhile(head: Place, goesOn: GoesOn): Promise<Outcome> {
    if (head.isElement || !this.#replica.rows.mayHoldElements(head)) return 'empty';
    const listed = this.#replica.rows.lists.pagesOf(head, pageRows);
    return listed === undefined
      ? this.#removeStored(head, goesOn)
      : this.#removeListed(head, listed, goesOn);
  }

  async #removeListed(
    head: Place,
    pages: Iterable<readonly Place[]>,
    goesOn: GoesOn,
  ): Promise<Outcome> {
    let outcome: Outcome = 'empty';
    for (const places of pages) {
      if ((await this.#remove(head, places)) < places.length) outcome = 'others';
      if (places.length === pageRows && !(await goesOn())) return 'unfinished';
    }
    return outcome;
  }

  async #removeStored(head: Place, goesOn: GoesOn): Promise<Outcome> {
    let outcome: Outcome = 'empty';
    for await (const { rows, isLast } of this.#pagesOf(head)) {
      const places = this.#mayBeOver(head, rows).map(({ key }) => placeOfStorageKey(key));
      const gone = places.length === 0 ? 0 : await this.#remove(head, places);
      if (gone < rows.length) outcome = 'others';
      if (!isLast && !(await goesOn())) return 'unfinished';
    }
    return outcome;
  }

  /** Yields a key's element rows from storage, and caches their names if they fit. */
  async *#pagesOf(head: Place): AsyncGenerator<RowPage, void, void> {
    const learnt = this.#replica.rows.lists.learn(head);
    await this.#store.readable();
    for await (const page of pagesOf(this.#store, elementRange(head.storageKey), pageRows)) {
      learnt(page.rows, page.isLast);
      yield page;
    }
  }

  /** Filters out the rows that are evidently still live, so that they need not be read again. */
  #mayBeOver(head: Place, page: readonly Put[]): readonly Put[] {
    const row = this.#replica.rows.find(head);
    if (row === undefined || row.length === 0) return page;
    if (isDead(row, this.#system.clock.wallMs())) return page;
    const flushStamp = this.#replica.flushed.of(head.db);
    return page.filter(
      ({ key, value }) => !this.#store.sound(key, value) || covers(row, value, flushStamp),
    );
  }

  /**
   * Returns the joined version vector of a key's live and dead elements. Chunks are excluded
   * because they may be staged for the key's next generation.
   */
  seenBelow(head: Place): Promise<VersionVector> {
    return this.#inTurn(head, () => this.#readSeen(head));
  }

  async #readSeen(head: Place): Promise<VersionVector> {
    let seen = emptyVersionVector;
    const { rows } = this.#replica;
    if (!rows.mayHoldElements(head)) return seen;
    const atHand = rows.glanceElements(head);
    if (atHand !== undefined) return seenIn(atHand);
    for await (const page of this.#pagesOf(head)) {
      const sound = page.rows.filter(({ key, value }) => this.#store.sound(key, value));
      seen = joinVectors(seen, seenIn(sound));
      if (page.rows.some(({ key }) => isCrate(key))) break;
    }
    return seen;
  }

  /** Deletes the dead rows among the given elements and returns how many are gone. */
  async #remove(head: Place, places: readonly Place[]): Promise<number> {
    const nowMs = this.#system.clock.wallMs();
    try {
      const { gone, done } = await this.#replica.upkeep.removeRows([head, ...places], (find) => {
        for (const place of places) if (find(place) === undefined) this.#unlist(place);
        const row = find(head);
        const endsAll = this.#isAlone() && row !== undefined && isDead(row, nowMs);
        const terms = { endsAll, flushStamp: this.#replica.flushed.of(head.db) };
        return places.filter((place) => isOver(row, place, find(place), terms));
      });
      await done;
      this.removed += gone;
      return gone;
    } catch (error) {
      if (!(error instanceof StoreError && error.code === 'corrupt')) throw error;
      return (await this.#dropCorrupt(head, places)) ? this.#remove(head, places) : 0;
    }
  }

  /** Drops a stale cached name. A scan can add a name after its row has been deleted. */
  #unlist(element: Place): void {
    const { rows } = this.#replica;
    if (rows.pendingOf(element) === undefined) rows.lists.remove(element);
  }

  /**
   * On a single node, where no replica can repair them, deletes the corrupt element rows of a dead
   * key. Returns true if any were deleted.
   */
  async #dropCorrupt(head: Place, places: readonly Place[]): Promise<boolean> {
    if (!this.#isAlone()) return false;
    const { rows, upkeep } = this.#replica;
    const isOver = await rows.change(head, 'overwrite', (row, _, corrupt) => {
      const isGone = row === undefined || isDead(row, this.#system.clock.wallMs());
      return { pending: undefined, result: isGone && corrupt === undefined };
    });
    if (!isOver) return false;
    const dropped = await Promise.all(places.map((place) => upkeep.dropCorrupt(place)));
    return dropped.includes(true);
  }
}

function seenIn(rows: readonly Put[]): VersionVector {
  const elements = rows.filter(({ key }) => !isCrate(key));
  return elements.reduce(
    (seen, { value }) => joinVectors(seen, versionVectorIn(value)),
    emptyVersionVector,
  );
}

/**
 * True if the metadata row supersedes the element's row, so that it can be deleted. `endsAll` means
 * that the key is dead and no other node holds its elements.
 */
function isOver(
  head: Buffer | undefined,
  { storageKey }: Place,
  element: Buffer | undefined,
  { endsAll, flushStamp }: { readonly endsAll: boolean; readonly flushStamp: Timestamp },
): boolean {
  if (element === undefined || head === undefined) return element === undefined;
  const isAhead = isCrate(storageKey) && !isNamed(fillsOf(head), storageKey);
  if (!isAhead && endsAll && collectionIn(head) !== 0) return true;
  return covers(head, element, flushStamp);
}
