/**
 * Removes the element rows of deleted collections in the background; the delete itself is a single
 * write. An element covered by its key's version vector cannot be resurrected while the key's
 * record exists. Each replica therefore removes such rows independently, and purges a dead key only
 * after all its elements.
 *
 * Expiry alone does not cover any elements. They remain until all owners agree to cover them
 * (replication/antientropy/reaper.ts). Otherwise a node that had removed them could recreate the
 * key and resurrect the elements still held by another owner. Until then, the cleaner can only stop
 * them from counting as data (records/expired-elements.ts).
 */

import { StoreError } from '../../base/errors.ts';
import { type MaybePromise, noop } from '../../base/maybe-promise.ts';
import { expiryTimeMs } from '../../base/runtime/expiry-time.ts';
import { forEachConcurrently } from '../../base/runtime/for-each-concurrently.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import { WeightedSemaphore } from '../../base/runtime/weighted-semaphore.ts';
import { type Timestamp, timestampToMs } from '../../model/causal/hybrid-clock.ts';
import {
  emptyVersionVector,
  joinVectors,
  type VersionVector,
} from '../../model/causal/version-vector.ts';
import { chunkRange, elementRange, isChunkKey, snapshotDotOf } from '../engine/element-keys.ts';
import { familyRange, keySuccessor, parseCleanupIndexKey } from '../engine/keys.ts';
import type { StorageEntry } from '../engine/storage.ts';
import type { Store } from '../engine/store.ts';
import { isChunkReferenced } from '../records/base-snapshots.ts';
import { statusUnderKey } from '../records/expired-elements.ts';
import {
  activePacksInRow,
  activeSnapshotsInRow,
  isSameGeneration,
  storedCollectionKind,
  supersedesElement,
} from '../records/meta-row.ts';
import { dotsOfPacks } from '../records/packed-elements.ts';
import {
  childRecordKey,
  copyRecordKey,
  parentRecordKey,
  parseRecordKey,
  type RecordKey,
} from '../records/record-key.ts';
import { withoutReleasedMarkers } from '../records/released-markers.ts';
import { isDeadRow, readRecordStatus, versionVectorIn } from '../records/stored-record.ts';
import { BulkCleanupQueue } from './bulk-cleanup-queue.ts';
import { forEachKeyPage } from './cleanup-index-reader.ts';
import { largeCollectionSize } from './collections/collection-discovery.ts';
import type { Replica } from './replica.ts';
import type { ScannedPageHandler } from './rows/element-name-cache.ts';
import { type RowPage, readPage, readRowPages } from './rows/row-pages.ts';
import { nonEmpty } from './rows/row-store.ts';

/** Number of rows of one key examined per tick. */
const pageRows = 250;
/** Number of rows examined at once across several keys. */
const groupRows = 750;
/** Assumed row count, for concurrency limiting, of a key whose element names are not cached. */
const unlistedRows = 50;
/** Bounds the size of a group if its keys turn out to be larger than the earlier ones. */
const minAssumedRows = 10;
/** A deleted key with this many tombstones is probably a queue, and will be emptied again. */
const minCostlyTombstones = 100;

/**
 * Interval between sweeps for orphaned chunks, and their minimum age. Writing a snapshot takes only
 * seconds.
 */
const orphanSweepMs = 3_600_000;

/** If more collections expire before they are discounted, the cleanup index is read instead. */
const maxExpiredKeys = 10_000;

/**
 * The rows that a cleanup has kept: none, only tombstones, or others too. Tombstones outlive their key
 * if they cancel counters or requeues.
 */
type Remainder = 'empty' | 'tombstones' | 'others';
/** `unfinished` means that not all rows were examined. */
type Outcome = Remainder | 'unfinished';

/** Called between pages. Returning false stops the cleanup. */
type ShouldContinue = () => MaybePromise<boolean>;

export class DeadElementCleaner {
  readonly #replica: Replica;
  readonly #store: Store;
  readonly #system: System;
  readonly #isSingleNode: () => boolean;
  readonly #bulkCleanups: BulkCleanupQueue;
  /** Limits concurrent work on keys being purged, which arrive by the thousand. */
  readonly #gate = new WeightedSemaphore(groupRows);
  /** Keys that still had elements after a bulk cleanup, or when they were due to be purged. */
  readonly #withSurvivors: RecordKey[] = [];
  /** Expired collections whose elements may still count as data. Undefined if any of them may. */
  #expired: RecordKey[] | undefined;
  /** By key ID, the latest read of a first page, until it ends or an element is written. */
  readonly #undisturbedScans = new Map<string, object>();
  /** A moving average of the rows on the first page of a scan. */
  #typicalRows = pageRows;
  #hasNewlyDeleted = false;
  #isWorkingOnBacklog = false;
  #lastPass: Promise<unknown> = Promise.resolve();
  /** Number of element rows removed since startup. */
  removed = 0;
  /** Called when `removeAll` has removed the last rows of a deleted or replaced collection. */
  onCleared: (meta: RecordKey) => MaybePromise<void> = noop;
  #lastOrphanSweepMs = 0;

  constructor(replica: Replica, store: Store, system: System, isSingleNode: () => boolean) {
    this.#isSingleNode = isSingleNode;
    this.#replica = replica;
    this.#store = store;
    this.#system = system;
    this.#bulkCleanups = new BulkCleanupQueue(
      system,
      replica.background,
      async (meta, shouldContinue) => {
        if ((await this.#removeWhile(meta, shouldContinue)) === 'others')
          this.#withSurvivors.push(meta);
      },
    );
    replica.onWrite((recordKey, previous, row) => {
      if (!recordKey.isElement && row !== undefined) this.#onKeyWritten(recordKey, previous, row);
      if (recordKey.isElement && this.#undisturbedScans.size > 0)
        this.#undisturbedScans.delete(parentRecordKey(recordKey).id);
    });
  }

  #onKeyWritten(meta: RecordKey, previous: Buffer | undefined, row: Buffer): void {
    const isExpired = storedCollectionKind(row) !== 0 && readRecordStatus(row).state === 'expired';
    if (previous !== undefined && storedCollectionKind(previous) !== 0) {
      const wasExpired = readRecordStatus(previous).state === 'expired';
      if (wasExpired && isExpired) return;
      if (wasExpired) this.#replica.elements.markCleared(meta);
      this.#hasNewlyDeleted ||= !isSameGeneration(previous, row);
    }
    if (isExpired && (this.#expired?.push(copyRecordKey(meta)) ?? 0) > maxExpiredKeys)
      this.#expired = undefined;
  }

  /** True if elements of deleted or expired collections may still count as data. */
  get hasBacklog(): boolean {
    const isWorking = this.#isWorkingOnBacklog || this.#bulkCleanups.isBusy;
    return isWorking || this.#hasNewlyDeleted || this.#expired?.length !== 0;
  }

  /** Returns a promise for the next step if a large collection is being cleaned up. */
  hurryBulkCleanup(): PromiseLike<void> | undefined {
    return this.#bulkCleanups.nextStep();
  }

  /** Stops the bulk cleanups. */
  stop(): Promise<void> {
    return this.#bulkCleanups.stop();
  }

  /**
   * Removes the element rows that have been superseded since the last call. Calls `onInconsistent`
   * for each deleted or string key that still has live elements, and for each collection that has
   * none.
   */
  removeAll(isStopped: () => boolean, onInconsistent: (meta: RecordKey) => void): Promise<void> {
    return this.#inTurn(() => this.#removeQueued(isStopped, onInconsistent));
  }

  /** Stops counting the elements of expired collections as data. A single node removes them. */
  discountExpired(isStopped: () => boolean): Promise<void> {
    const discount = (metas: readonly RecordKey[]): Promise<void> =>
      this.#inGroups(metas, isStopped, (meta) => this.#removeFirstPages(meta).then(noop));
    return this.#inTurn(async () => {
      const queued = this.#expired;
      this.#isWorkingOnBacklog = queued?.length !== 0;
      this.#expired = [];
      try {
        if (queued !== undefined) return await discount(queued);
        await this.#store.readable();
        await forEachKeyPage(this.#store, familyRange('expired'), async (keys) => {
          await discount(keys.map((key) => parseRecordKey(parseCleanupIndexKey(key).dataKey)));
          return !isStopped();
        });
      } catch (error) {
        this.#expired = undefined;
        throw error;
      }
    });
  }

  /** Runs one pass at a time, so that the end of a pass implies the end of all earlier ones. */
  #inTurn(pass: () => Promise<void>): Promise<void> {
    const done = this.#lastPass.then(async () => {
      try {
        await pass();
      } finally {
        this.#isWorkingOnBacklog = false;
      }
    });
    this.#lastPass = done.catch(noop);
    return done;
  }

  async #removeQueued(
    isStopped: () => boolean,
    onInconsistent: (meta: RecordKey) => void,
  ): Promise<void> {
    const { elements, rows } = this.#replica;
    const report = async (meta: RecordKey): Promise<void> => {
      // A busy key may have been created and deleted again. The next pass removes those rows.
      const isExplained = (): boolean => elements.isCollection(meta) || elements.isCleared(meta);
      if (isExplained()) return;
      await this.#loadHidden(meta);
      if (!isExplained()) onInconsistent(meta);
    };
    // Usually the key's row was merely not cached, and reading it is much cheaper than a scan.
    await this.#inGroups(elements.takeHidden(), isStopped, async (meta) => {
      const holdsElements = (row: Buffer | undefined): boolean =>
        row !== undefined && storedCollectionKind(row) !== 0;
      if (!(await rows.read(meta, holdsElements, 'read-ignoring-corrupt')))
        elements.markCleared(meta);
    });
    this.#isWorkingOnBacklog = this.#hasNewlyDeleted;
    this.#hasNewlyDeleted = false;
    await this.#inGroups(elements.takeCleared(), isStopped, async (meta) => {
      if (!rows.mayHoldElements(meta)) return;
      const outcome = await this.#removeFirstPages(meta);
      if (outcome === 'empty') await this.onCleared(meta);
      else if (outcome === 'others') await report(meta);
      else if (outcome === 'tombstones') await this.#cacheIfCostly(meta);
    });
    if (isStopped()) return;
    for (const meta of this.#withSurvivors.splice(0)) await report(meta);
    for (const meta of elements.takeEmpty()) onInconsistent(meta);
    await this.#inGroups(elements.takeTrimmed(), isStopped, async (meta) => {
      // A single node deletes element rows immediately, so it has nothing to clean up here.
      if (!this.#isSingleNode()) await this.#removeFirstPages(meta);
    });
    if (!isStopped()) await this.#removeOrphanedChunks();
  }

  /** A cached collection needs no scan when it is emptied again (element-tracker.ts). */
  async #cacheIfCostly(meta: RecordKey): Promise<void> {
    const { rows, elements } = this.#replica;
    if ((rows.elementNames.countOf(meta) ?? 0) < minCostlyTombstones) return;
    await rows.withKeys([meta], (find) => {
      const row = find(meta);
      elements.collections.loadInBackground(meta, row && nonEmpty(row));
    });
  }

  async #loadHidden(meta: RecordKey): Promise<void> {
    const { rows, elements } = this.#replica;
    const { done } = await rows.withKeys([meta], (find) => {
      const row = find(meta);
      return { done: elements.collections.loadHidden(meta, row && nonEmpty(row)) };
    });
    await done;
  }

  /**
   * Groups small keys so that they share a commit. One commit per key could not keep up with client
   * deletes.
   */
  async #inGroups(
    metas: readonly RecordKey[],
    isStopped: () => boolean,
    remove: (meta: RecordKey) => Promise<void>,
  ): Promise<void> {
    const { elementNames } = this.#replica.rows;
    const group: RecordKey[] = [];
    let rows = 0;
    for (const [at, meta] of metas.entries()) {
      group.push(meta);
      rows += 1 + (elementNames.countOf(meta) ?? Math.max(this.#typicalRows, minAssumedRows));
      if (rows < groupRows && at < metas.length - 1) continue;
      if (isStopped()) return;
      await forEachConcurrently(group.splice(0), groupRows, remove);
      rows = 0;
    }
  }

  /**
   * Removes old snapshot chunks that were never referenced. All owners do this on the hour, because
   * anti-entropy would otherwise copy the chunks back.
   */
  async #removeOrphanedChunks(): Promise<void> {
    const nowMs = this.#system.clock.wallMs();
    const hourAtMs = nowMs - (nowMs % orphanSweepMs);
    if (hourAtMs === this.#lastOrphanSweepMs) return;
    this.#lastOrphanSweepMs = hourAtMs;
    for (const meta of this.#replica.elements.takeStagedChunks())
      await this.#removeOrphanedChunksOf(meta);
  }

  async #removeOrphanedChunksOf(meta: RecordKey): Promise<void> {
    const untilMs = this.#lastOrphanSweepMs - orphanSweepMs;
    const range = { ...chunkRange(meta.storageKey), keysOnly: true };
    for await (const { rows } of readRowPages(this.#store, range, pageRows)) {
      const recordKeys = rows.map(({ key }) => parseRecordKey(key));
      const { done } = await this.#replica.maintenance.removeElements(meta, recordKeys, (find) => {
        const row = find(meta);
        const snapshots = row === undefined ? emptyVersionVector : activeSnapshotsInRow(row);
        const unreferenced = recordKeys.filter(
          ({ storageKey }) => !isChunkReferenced(snapshots, storageKey),
        );
        const orphaned = unreferenced.filter(
          ({ storageKey }) => timestampToMs(snapshotDotOf(storageKey).timestamp) < untilMs,
        );
        if (orphaned.length < unreferenced.length) this.#replica.elements.markStagedChunks(meta);
        return orphaned;
      });
      await done;
    }
  }

  /**
   * Removes a key's dead elements. Returns false if other elements remain or the work was deferred
   * to a bulk cleanup.
   */
  async cleanKey(meta: RecordKey): Promise<boolean> {
    return this.#withLimit(meta, async () => {
      if (this.#bulkCleanups.has(meta)) return false;
      const outcome = await this.#removeFirstPages(meta);
      // Reconcile a dead key that still has live rows. Otherwise the reaper could never purge it.
      if (outcome === 'others') this.#withSurvivors.push(copyRecordKey(meta));
      return outcome === 'empty';
    });
  }

  #withLimit<T>(meta: RecordKey, work: () => Promise<T>): Promise<T> {
    const { rows } = this.#replica;
    const mayHoldAny = !meta.isElement && rows.mayHoldElements(meta);
    const count = mayHoldAny ? (rows.elementNames.countOf(meta) ?? unlistedRows) : 0;
    return count === 0 ? work() : this.#gate.run(Math.min(count, pageRows), work);
  }

  /** Processes the first few pages and queues any remainder for bulk cleanup. */
  async #removeFirstPages(meta: RecordKey): Promise<Outcome> {
    let pages = 0;
    const outcome = await this.#removeWhile(meta, () => {
      pages += 1;
      return pages * pageRows < largeCollectionSize;
    });
    if (outcome === 'unfinished') this.#bulkCleanups.add(meta);
    return outcome;
  }

  async #removeWhile(meta: RecordKey, shouldContinue: ShouldContinue): Promise<Outcome> {
    if (meta.isElement || !this.#replica.rows.mayHoldElements(meta)) return 'empty';
    const listed = this.#replica.rows.elementNames.pagesOf(meta, pageRows);
    return listed === undefined
      ? this.#removeStored(meta, shouldContinue)
      : this.#removeListed(meta, listed, shouldContinue);
  }

  async #removeListed(
    meta: RecordKey,
    pages: Iterable<readonly RecordKey[]>,
    shouldContinue: ShouldContinue,
  ): Promise<Outcome> {
    let outcome: Remainder = 'empty';
    for (const recordKeys of pages) {
      outcome = joinRemainders(outcome, await this.#remove(meta, recordKeys));
      if (recordKeys.length === pageRows && !(await shouldContinue())) return 'unfinished';
    }
    return outcome;
  }

  async #removeStored(meta: RecordKey, shouldContinue: ShouldContinue): Promise<Outcome> {
    let outcome: Remainder = 'empty';
    for await (const { rows, isLast } of this.#pagesOf(meta)) {
      const mayBeDead = this.#createDeadRowFilter(meta);
      const recordKeys: RecordKey[] = [];
      for (const row of rows) {
        if (mayBeDead(row)) recordKeys.push(childRecordKey(meta, row.key));
        else outcome = joinRemainders(outcome, remainderOf(row.value));
      }
      if (recordKeys.length > 0)
        outcome = joinRemainders(outcome, await this.#remove(meta, recordKeys));
      if (!isLast && !(await shouldContinue())) return 'unfinished';
    }
    return outcome;
  }

  /** Yields a key's element rows from storage, and caches their names if they fit. */
  async *#pagesOf(meta: RecordKey): AsyncGenerator<RowPage, void, void> {
    const cacheNames = this.#replica.rows.elementNames.startScan(meta);
    const first = await this.#firstPage(meta, cacheNames);
    yield first;
    const last = first.rows.at(-1);
    if (first.isLast || last === undefined) return;
    const rest = { ...elementRange(meta.storageKey), from: keySuccessor(last.key) };
    for await (const page of readRowPages(this.#store, rest, pageRows)) {
      cacheNames(page.rows, page.isLast);
      yield page;
    }
  }

  /**
   * Caches the rows of a small collection, because removing them would otherwise read each one again.
   * Passes them to `onComplete` at a moment when they are all of its committed rows.
   */
  async #firstPage(
    meta: RecordKey,
    cacheNames: ScannedPageHandler,
    onComplete: (rows: readonly StorageEntry[]) => void = noop,
  ): Promise<RowPage> {
    const scans = this.#undisturbedScans;
    scans.set(meta.id, cacheNames);
    try {
      await this.#store.readable();
      const { from, to } = elementRange(meta.storageKey);
      const page = await readPage(this.#store, { from, to, precedesRemoval: true }, pageRows);
      cacheNames(page.rows, page.isLast);
      this.#typicalRows += (page.rows.length - this.#typicalRows) / 16;
      if (!page.isLast || scans.get(meta.id) !== cacheNames) return page;
      const intact = page.rows.filter(({ key, value }) => this.#store.verify(key, value));
      for (const { key, value } of intact)
        this.#replica.rows.cacheStored(childRecordKey(meta, key), value);
      if (intact.length === page.rows.length) onComplete(intact);
      return page;
    } finally {
      if (scans.get(meta.id) === cacheNames) scans.delete(meta.id);
    }
  }

  /** The filter rejects the rows that evidently must stay, so that they need not be read again. */
  #createDeadRowFilter(meta: RecordKey): (element: StorageEntry) => boolean {
    const row = this.#replica.rows.find(meta);
    if (row === undefined || row.length === 0 || isDeadRow(row, expiryTimeMs(this.#system.clock)))
      return () => true;
    const flushTimestamp = this.#replica.flushed.of(meta.db);
    return ({ key, value }) =>
      !this.#store.verify(key, value) ||
      supersedesElement(row, value, flushTimestamp) ||
      statusUnderKey(row, value) !== undefined ||
      withoutReleasedMarkers(row, value) !== undefined;
  }

  /**
   * Returns the joined version vector of a key's live and dead elements. Chunks are excluded
   * because they may be staged for the key's next generation.
   */
  elementVersionVector(meta: RecordKey): Promise<VersionVector> {
    return this.#withLimit(meta, () => this.#readSeen(meta));
  }

  /**
   * Returns the size of a key's element rows, or infinity if they exceed a page. It also loads a small
   * collection, so that deleting it and removing its rows needs no second scan.
   */
  async prepareDeletion(meta: RecordKey): Promise<number> {
    const { rows, elements } = this.#replica;
    const load = (found: readonly StorageEntry[]): void => {
      const row = rows.find(meta);
      if (row !== undefined && row.length > 0) elements.collections.loadFrom(meta, row, found);
    };
    if (rows.find(meta) === undefined) await rows.read(meta, noop, 'read-ignoring-corrupt');
    const cached = rows.peekElements(meta);
    if (cached !== undefined) {
      load(cached);
      return sizeOf(cached);
    }
    const page = await this.#firstPage(meta, rows.elementNames.startScan(meta), load);
    return page.isLast ? sizeOf(page.rows) : Number.POSITIVE_INFINITY;
  }

  async #readSeen(meta: RecordKey): Promise<VersionVector> {
    let seen = emptyVersionVector;
    const { rows } = this.#replica;
    if (!rows.mayHoldElements(meta)) return seen;
    const cached = rows.peekElements(meta);
    if (cached !== undefined) return joinVersionVectors(cached);
    for await (const page of this.#pagesOf(meta)) {
      const intact = page.rows.filter(({ key, value }) => this.#store.verify(key, value));
      seen = joinVectors(seen, joinVersionVectors(intact));
      if (page.rows.some(({ key }) => isChunkKey(key))) break;
    }
    return seen;
  }

  /** Deletes the dead rows among the given elements. */
  async #remove(meta: RecordKey, recordKeys: readonly RecordKey[]): Promise<Remainder> {
    const nowMs = expiryTimeMs(this.#system.clock);
    let remainder: Remainder = 'empty';
    let packDots = emptyVersionVector;
    try {
      const { gone, done } = await this.#replica.maintenance.removeElements(
        meta,
        recordKeys,
        (find) => {
          for (const recordKey of recordKeys)
            if (find(recordKey) === undefined) this.#unlist(recordKey);
          const row = find(meta);
          const endsAll = this.#isSingleNode() && row !== undefined && isDeadRow(row, nowMs);
          if (endsAll) packDots = dotsOfPacks(activePacksInRow(row));
          if (packDots.length > 0) return [];
          const conditions = { endsAll, flushTimestamp: this.#replica.flushed.of(meta.db) };
          return recordKeys.filter((recordKey) => {
            const element = find(recordKey);
            if (isObsolete(row, recordKey, element, conditions)) return true;
            remainder = joinRemainders(remainder, remainderOf(element));
            return false;
          });
        },
      );
      await done;
      this.removed += gone;
      if (packDots.length === 0) return remainder;
      // If the clock stepped back, the packed values would appear in place of the removed rows.
      await this.#replica.maintenance.cover(meta, packDots, (row) => isDeadRow(row, nowMs));
      return await this.#remove(meta, recordKeys);
    } catch (error) {
      if (!(error instanceof StoreError && error.code === 'corrupt')) throw error;
      return (await this.#dropCorrupt(meta, recordKeys))
        ? this.#remove(meta, recordKeys)
        : 'others';
    }
  }

  /** Drops a stale cached name. A scan can add a name after its row has been deleted. */
  #unlist(element: RecordKey): void {
    const { rows } = this.#replica;
    if (rows.pendingOf(element) === undefined) rows.elementNames.remove(element);
  }

  /**
   * On a single node, where no replica can repair them, deletes the corrupt element rows of a dead
   * key. Returns true if any were deleted.
   */
  async #dropCorrupt(meta: RecordKey, recordKeys: readonly RecordKey[]): Promise<boolean> {
    if (!this.#isSingleNode()) return false;
    const { rows, maintenance } = this.#replica;
    const isObsolete = await rows.change(meta, 'overwrite', (row, _, corrupt) => {
      const isGone = row === undefined || isDeadRow(row, expiryTimeMs(this.#system.clock));
      return { pending: undefined, result: isGone && corrupt === undefined };
    });
    if (!isObsolete) return false;
    const dropped = await Promise.all(
      recordKeys.map((recordKey) => maintenance.dropCorrupt(recordKey)),
    );
    return dropped.includes(true);
  }
}

function remainderOf(element: Buffer | undefined): Remainder {
  if (element === undefined) return 'empty';
  return readRecordStatus(element).state === 'deleted' ? 'tombstones' : 'others';
}

function joinRemainders(a: Remainder, b: Remainder): Remainder {
  return a === 'others' || b === 'empty' ? a : b;
}

function sizeOf(rows: readonly StorageEntry[]): number {
  return rows.reduce((bytes, { key, value }) => bytes + key.length + value.length, 0);
}

function joinVersionVectors(rows: readonly StorageEntry[]): VersionVector {
  const elements = rows.filter(({ key }) => !isChunkKey(key));
  return elements.reduce(
    (seen, { value }) => joinVectors(seen, versionVectorIn(value)),
    emptyVersionVector,
  );
}

/**
 * True if the metadata row supersedes the element's row, so that it can be deleted. `endsAll` means
 * that the key is dead and no other node holds its elements.
 */
function isObsolete(
  meta: Buffer | undefined,
  { storageKey }: RecordKey,
  element: Buffer | undefined,
  { endsAll, flushTimestamp }: { readonly endsAll: boolean; readonly flushTimestamp: Timestamp },
): boolean {
  if (element === undefined || meta === undefined) return element === undefined;
  const isStagedChunk =
    isChunkKey(storageKey) && !isChunkReferenced(activeSnapshotsInRow(meta), storageKey);
  if (!isStagedChunk && endsAll && storedCollectionKind(meta) !== 0) return true;
  return supersedesElement(meta, element, flushTimestamp);
}
