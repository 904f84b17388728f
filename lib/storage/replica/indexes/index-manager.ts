/**
 * Manages the indexes of large collections (docs/internals/collections.md): it decides when they are
 * checkpointed, and closes those that no collection uses any more.
 */

import { emptyBytes, readLatin1 } from '../../../base/bytes.ts';
import { noop } from '../../../base/maybe-promise.ts';
import type { System } from '../../../base/runtime/interfaces.ts';
import { yieldToEventLoop } from '../../../base/runtime/time-slicing.ts';
import { Worker } from '../../../base/runtime/worker.ts';
import type { Elements } from '../../../model/collections/elements.ts';
import { defaultPageLimits, type PageLimits } from '../../../model/collections/paged-store.ts';
import { PageCache } from '../../../model/collections/pages/page-cache.ts';
import { parentRecordKey, type RecordKey } from '../../records/record-key.ts';
import { isLiveRow } from '../../records/stored-record.ts';
import { IndexDirectory } from './index-directory.ts';
import { IndexSnapshot, type SnapshotRange } from './index-snapshot.ts';
import { type IndexOwner, type IndexTarget, OpenIndex, type OpenIndexDeps } from './open-index.ts';
import { type PageFile, PageFiles } from './page-files.ts';

export interface IndexLimits extends PageLimits {
  /** Writes never cause a checkpoint more often than this, unless memory is short. */
  readonly minJournalLength: number;
  /** A new index of this size and age is stored even if memory suffices, to speed up recovery. */
  readonly eagerBytes: number;
  readonly eagerAfterMs: number;
}

export const defaultIndexLimits: IndexLimits = {
  ...defaultPageLimits,
  minJournalLength: 10_000,
  eagerBytes: 1024 * 1024,
  eagerAfterMs: 10_000,
};

export interface IndexManagerDeps extends Pick<OpenIndexDeps, 'readRow' | 'store'> {
  readonly system: System;
  readonly limits: IndexLimits;
  /** The memory that pages may use at the moment. */
  maxBytes(): number;
  /** Returns the key's collection if it is cached and current. */
  cached(meta: RecordKey): IndexOwner | undefined;
  isLoading(meta: RecordKey): boolean;
  /** Called after each maintenance round. */
  onMaintained(): void;
}

const maintenanceMs = 1000;
/** However small the cache, a bulk insert produces this many pages before it waits for the disk. */
const bulkWriteBytes = 4 * 1024 * 1024;
/** A copy or snapshot that is unused for this long has been abandoned. */
const abandonedMs = 60_000;
/**
 * A checkpoint waits for about this many writes per entry of the pages that it must store, up to a
 * limit that bounds the time to replay the journal.
 */
const writesPerEntry = 1 / 3;
const maxJournalLength = 400_000;

interface Tracked {
  readonly index: OpenIndex;
  readonly sinceMs: number;
  usedAtMs: number;
  /** True if a checkpoint is wanted as soon as the collection has no unwritten changes. */
  isDue: boolean;
}

export class IndexManager {
  readonly #worker: Worker;
  readonly cache: PageCache;
  readonly directory: IndexDirectory;
  /** Called when a collection should be loaded, so that its journal can be shortened. */
  onLongJournal: (meta: RecordKey) => void = noop;
  checkpoints = 0;
  /** Number of indexes that were discarded because they were damaged. */
  damaged = 0;
  readonly #deps: IndexManagerDeps;
  readonly #indexDeps: OpenIndexDeps;
  readonly #open = new Map<Elements, Tracked>();
  /** The indexes whose checkpoint waits for their collection's changes to be written. */
  readonly #postponed = new Map<IndexOwner, Tracked>();
  /** The time at which each snapshot was last read. */
  readonly #snapshots = new Map<IndexSnapshot, number>();
  #isScheduled = false;
  #isStopped = false;

  constructor(deps: IndexManagerDeps) {
    const { store, system } = deps;
    const files = new PageFiles(store, system);
    this.#deps = deps;
    this.#worker = new Worker(deps.system, 'index-maintenance', () => this.#maintain());
    this.cache = new PageCache({ maxBytes: deps.maxBytes, onPressure: () => this.#schedule() });
    this.directory = new IndexDirectory(store, system, files);
    const { cache, directory } = this;
    const onFailure = (index: OpenIndex, damage?: Error): void => this.#onFailure(index, damage);
    this.#indexDeps = { store, cache, directory, files, readRow: deps.readRow, onFailure };
  }

  /** Must finish before any element is written. */
  async start(): Promise<void> {
    const { store } = this.#deps;
    const discardIfLost = (): void => {
      if (store.lostRecords > 0) this.directory.discardAll();
    };
    await this.directory.load();
    discardIfLost();
    store.verified.listen(discardIfLost, noop);
    this.#indexDeps.files.deleteOrphans();
  }

  /** Stores the open indexes, so that the next start has no journal to replay. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    void this.#worker.stop();
    for (const snapshot of this.#snapshots.keys()) snapshot.close();
    await this.#settled();
    for (const tracked of this.#open.values()) {
      const owner = this.#liveOwner(tracked.index);
      if (owner && !tracked.index.isPublished && this.#mayPublish(tracked.index, owner))
        this.#checkpoint(tracked);
    }
    await this.#settled();
    await this.#indexDeps.files.stop();
  }

  /** Lets the pages of large elements go to disk. `file` is that of a stored index. */
  attach(target: IndexTarget, file?: PageFile): void {
    const { clock } = this.#deps.system;
    const pager = target.elements.paged?.pager;
    if (pager === undefined || pager.isAttached) return;
    const index = new OpenIndex(
      this.#indexDeps,
      target,
      file ?? this.#indexDeps.files.create(pager.nextId),
    );
    const nowMs = clock.monotonicMs();
    this.#open.set(target.elements, { index, sinceMs: nowMs, usedAtMs: nowMs, isDue: false });
    this.#worker.runEvery(maintenanceMs);
  }

  /** Returns a promise if pages cannot be read at the moment. It never rejects. */
  whenReadable(): Promise<void> | undefined {
    const { store } = this.#deps;
    return store.isAvailable ? undefined : store.available().catch(noop);
  }

  /** Like `throttle`, but may be called in a transaction. Returns undefined if there is no need to wait. */
  whenWritten(): PromiseLike<void> | undefined {
    if (this.cache.unwrittenBytes <= this.#deps.maxBytes() + bulkWriteBytes) return undefined;
    return yieldToEventLoop(this.#deps.system.timers).then(() => this.throttle());
  }

  /** Waits while there are too many unwritten pages. For tasks that fill collections. */
  async throttle(): Promise<void> {
    if (!this.cache.isUnderPressure) return;
    this.#maintain();
    await this.#settled();
  }

  /** Returns true if the collection can be reopened cheaply. Otherwise starts a checkpoint soon. */
  mayEvict(elements: Elements, owner: IndexOwner): boolean {
    const tracked = this.#open.get(elements);
    if (tracked === undefined || owner.isStale) return true;
    if (this.#isBeingCopied(tracked)) return false;
    if (tracked.index.isPublished || !this.#mayPublish(tracked.index, owner)) return true;
    // Maintenance ends with an eviction, so scheduling it each time would spin until the checkpoint is done.
    if (!tracked.isDue) this.#schedule();
    tracked.isDue = true;
    return false;
  }

  /** The collection must be large and have no unwritten changes. Close the snapshot when done. */
  snapshot(target: IndexTarget, range: SnapshotRange): IndexSnapshot {
    const { limits, system } = this.#deps;
    this.attach(target);
    const { index } = this.#open.get(target.elements) as Tracked;
    const snapshot = new IndexSnapshot(this.#indexDeps, index, range, limits.maxInlineBytes);
    this.#snapshots.set(snapshot, system.clock.monotonicMs());
    return snapshot;
  }

  /** Must be called before `row` replaces `previous`. `row` is undefined for a delete. */
  elementChanged(element: RecordKey, row: Buffer | undefined, previous: Buffer | undefined): void {
    if (this.directory.size + this.#snapshots.size === 0) return;
    if (row === undefined && previous !== undefined && !isLiveRow(previous)) return;
    const meta = parentRecordKey(element);
    const entry = this.directory.get(meta);
    if (entry === undefined && this.#snapshots.size === 0) return;
    const suffix = readLatin1(
      element.storageKey,
      meta.storageKey.length,
      element.storageKey.length,
    );
    for (const snapshot of this.#snapshots.keys()) {
      const { kind, meta: its } = snapshot.index;
      if (its.id === meta.id && suffix.charCodeAt(0) === kind)
        snapshot.beforeChange(suffix.slice(1), previous ?? emptyBytes);
    }
    if (entry === undefined) return;
    this.directory.journal(entry, suffix);
    if (entry.journalLength % this.#deps.limits.minJournalLength !== 0) return;
    if (this.#deps.cached(meta) === undefined) this.onLongJournal(meta);
    else this.#schedule();
  }

  /** Call when rows of the collection have committed, and no transaction is running. */
  afterCommit(owner: IndexOwner): void {
    const tracked = this.#postponed.size === 0 ? undefined : this.#postponed.get(owner);
    if (tracked !== undefined) this.#checkpoint(tracked);
  }

  /** Reports damage, and removes the key's index if it is in this file. */
  discardDamaged(meta: RecordKey, file: PageFile, { message }: Error): void {
    this.damaged += 1;
    this.#deps.system.log.warning('the index of a collection is damaged; rebuilding it', {
      db: meta.db,
      key: meta.key.toString('utf8', 0, 256),
      problem: message,
    });
    if (this.directory.get(meta)?.file === file) this.directory.discard(meta);
  }

  #onFailure(index: OpenIndex, damage: Error | undefined): void {
    const cached = this.#deps.cached(index.meta);
    const isCached = cached?.holds(index.elements) === true;
    // The pages of an outdated copy may rightly have been deleted.
    if (damage !== undefined && (isCached || this.#deps.isLoading(index.meta)))
      this.discardDamaged(index.meta, index.file, damage);
    if (cached !== undefined && isCached) cached.isStale = true;
    if (index.owner !== undefined) index.owner.isStale = true;
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#deps.system.timers.soon(() => {
      this.#isScheduled = false;
      this.#maintain();
    });
  }

  /** Must not run during a transaction, whose changes are not journaled yet. */
  #maintain(): void {
    if (this.#isStopped) return;
    const nowMs = this.#deps.system.clock.monotonicMs();
    this.#expireSnapshots(nowMs);
    for (const tracked of this.#open.values()) {
      const { index } = tracked;
      if (index.paged.pager.wasUsed) tracked.usedAtMs = nowMs;
      index.paged.pager.wasUsed = false;
      const owner = this.#liveOwner(index);
      if (owner === undefined) this.#closeIfUnused(tracked, nowMs);
      else if (this.#needsCheckpoint(tracked, owner, nowMs)) this.#checkpoint(tracked);
    }
    if (this.cache.isUnderPressure) this.#relievePressure();
    this.#deps.onMaintained();
    if (this.#open.size > 0) return;
    this.#worker.suspend();
  }

  #expireSnapshots(nowMs: number): void {
    for (const [snapshot, usedAtMs] of this.#snapshots) {
      if (snapshot.wasUsed) this.#snapshots.set(snapshot, nowMs);
      else if (nowMs - usedAtMs > abandonedMs) snapshot.close();
      snapshot.wasUsed = false;
      if (snapshot.isClosed) this.#snapshots.delete(snapshot);
    }
  }

  /** Returns the cached collection that uses the index. */
  #liveOwner(index: OpenIndex): IndexOwner | undefined {
    const cached = this.#deps.cached(index.meta);
    if (cached?.holds(index.elements) !== true) return undefined;
    index.owner = cached;
    return cached;
  }

  #closeIfUnused(tracked: Tracked, nowMs: number): void {
    const { index, usedAtMs } = tracked;
    const isPendingCopy = index.owner === undefined && nowMs - usedAtMs < abandonedMs;
    if (index.running !== undefined || index.snapshots > 0 || isPendingCopy) return;
    if (this.#isBeingCopied(tracked) || this.#deps.isLoading(index.meta)) return;
    this.#open.delete(index.elements);
    if (index.owner !== undefined && this.#postponed.get(index.owner) === tracked)
      this.#postponed.delete(index.owner);
    index.close();
  }

  #isBeingCopied({ index, usedAtMs }: Tracked): boolean {
    const idleMs = this.#deps.system.clock.monotonicMs() - usedAtMs;
    return index.elements.isWatched && idleMs < abandonedMs;
  }

  #needsCheckpoint({ index, isDue, sinceMs }: Tracked, owner: IndexOwner, nowMs: number): boolean {
    if (isDue) return true;
    const { eagerAfterMs, eagerBytes, maxPageEntries, minJournalLength } = this.#deps.limits;
    const { pager, textBytes } = index.paged;
    if (!index.isListed) {
      const isWorthStoring = textBytes >= eagerBytes && nowMs - sinceMs > eagerAfterMs;
      return isWorthStoring && this.#mayPublish(index, owner);
    }
    const wanted = Math.max(minJournalLength, pager.dirtyPages * maxPageEntries * writesPerEntry);
    const journalLength = this.directory.get(index.meta)?.journalLength ?? 0;
    return journalLength >= Math.min(wanted, maxJournalLength);
  }

  /** Checkpoints the indexes with the most unwritten pages, until half of the allowance is free. */
  #relievePressure(): void {
    const bytesOf = ({ index }: Tracked): number => index.paged.pager.unwrittenBytes;
    let excess = this.cache.unwrittenBytes - this.cache.maxUnwrittenBytes / 2;
    for (const tracked of [...this.#open.values()].sort((a, b) => bytesOf(b) - bytesOf(a))) {
      if (excess <= 0) return;
      excess -= bytesOf(tracked);
      this.#checkpoint(tracked);
    }
  }

  #checkpoint(tracked: Tracked): void {
    const { index } = tracked;
    if (index.running !== undefined || index.paged.pager.isClosed || !this.#mayWrite(index)) return;
    const owner = this.#liveOwner(index);
    // A page must not omit a value that no row has yet.
    const holder = owner ?? index.owner;
    if (holder?.hasUnwrittenChanges && !holder.isStale) {
      this.#postponed.set(holder, tracked);
      return;
    }
    if (holder !== undefined) this.#postponed.delete(holder);
    const publishes = owner !== undefined && this.#mayPublish(index, owner);
    if (owner !== undefined && !publishes) this.directory.discard(index.meta);
    tracked.isDue = false;
    this.checkpoints += 1;
    void index.checkpoint(publishes ? owner : undefined).then(() => this.#schedule());
  }

  /** A full disk has no space for a new index, which then stays in memory. */
  #mayWrite({ file }: OpenIndex): boolean {
    const { store } = this.#deps;
    return store.state !== 'fenced' && (file.hasRows || !store.space.isFull);
  }

  #mayPublish(index: OpenIndex, owner: IndexOwner): boolean {
    return owner.isIndexable && index.paged.size > 0 && this.#mayWrite(index);
  }

  #settled(): Promise<unknown> {
    return Promise.all([...this.#open.values()].map(({ index }) => index.running));
  }
}
