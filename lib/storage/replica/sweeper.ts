/**
 * Performs active expiry and background cleanup in bounded steps: it removes expired keys from the
 * key counts and deletes flushed records. Due records are found through the time-ordered cleanup
 * indexes. Reads never depend on the sweeper, because they check expiry against the clock.
 *
 * A single node purges dead records immediately, since no replica can resurrect them. With several
 * owners, purging requires their agreement (replication/antientropy/reaper.ts).
 */

import { StoreError } from '../../base/errors.ts';
import { noop } from '../../base/maybe-promise.ts';
import { expiryTimeMs } from '../../base/runtime/expiry-time.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import { Worker } from '../../base/runtime/worker.ts';
import { type CleanupIndexKind, cleanupIndexRange, parseCleanupIndexKey } from '../engine/keys.ts';
import { encodeNodeMetadata } from '../engine/node-metadata.ts';
import type { Store } from '../engine/store.ts';
import { FlushTimestamps, reclaimedMetaName } from '../records/flush-timestamps.ts';
import { parseRecordKey, type RecordKey } from '../records/record-key.ts';
import { computeRecordStatus, isDeadState } from '../records/record-state.ts';
import { isDeadRow, readRecordStatus, type StoredRecord } from '../records/stored-record.ts';
import { processCleanupEntry } from './cleanup-entry.ts';
import { CleanupIndexReader, forEachKeyPage } from './cleanup-index-reader.ts';
import { DeadElementCleaner } from './dead-element-cleaner.ts';
import { FieldSweeper } from './field-sweeper.ts';
import { removeFlushedRecords } from './flushed-records.ts';
import type { MaintenanceAction } from './record-maintenance.ts';
import type { Replica } from './replica.ts';
import type { PendingWrite } from './rows/overlay.ts';

const periodMs = 100;
/** Number of records processed before yielding to clients. */
const stepRecords = 250;
/**
 * How long a single node keeps a tombstone, unless `#purgeCleared` applies. The delay keeps the reads
 * needed for purging infrequent.
 */
const tombstoneRetentionMs = 3000;
/** Delay before a skipped cleanup index entry is examined again. */
const rescanMs = 20_000;
/** While no key is about to expire, the index is read at this interval instead of every period. */
const lookAheadMs = 5000;

export interface SweeperOptions {
  readonly databases: number;
  /** True if no other node holds, or could send, a copy of this node's data. */
  isSingleNode(): boolean;
}

export class Sweeper {
  readonly #replica: Replica;
  readonly #store: Store;
  readonly #system: System;
  readonly #options: SweeperOptions;
  readonly #due: { readonly [Name in CleanupIndexKind]: CleanupIndexReader };
  readonly deadElements: DeadElementCleaner;
  readonly fields: FieldSweeper;
  #reclaimed: FlushTimestamps;
  /** Expiry runs on its own, because clients wait for its notifications while a cleanup can take minutes. */
  readonly #expiry: Worker;
  readonly #cleanup: Worker;
  readonly #reclamation: Worker;
  #purgedAtMs = Number.NEGATIVE_INFINITY;
  #revivedAtMs = Number.NEGATIVE_INFINITY;
  /** Called on every owner for each key that expires. */
  onExpired: (recordKey: RecordKey) => void = noop;
  /**
   * Called for a key that is inconsistent with its elements: a deleted or string key with live
   * elements, or a collection with none.
   */
  onInconsistent: (meta: RecordKey) => void = noop;
  /** Called on each scan for a collection whose type or expiry is unresolved after sloppy writes. */
  onProvisional: (meta: RecordKey) => void = noop;
  /** Frees the dead part of a collection's snapshot. Resolves with false if it must be tried again. */
  compactSnapshot: (meta: RecordKey) => Promise<boolean> = async () => true;
  #isCompacting = false;
  /** Number of keys expired since startup or CONFIG RESETSTAT. */
  expiredKeys = 0;
  /** Number of dead records purged in single-node mode since startup. */
  purgedRecords = 0;

  constructor(replica: Replica, store: Store, system: System, options: SweeperOptions) {
    this.#replica = replica;
    this.#store = store;
    this.#system = system;
    this.#options = options;
    this.deadElements = new DeadElementCleaner(replica, store, system, options.isSingleNode);
    this.deadElements.onCleared = (meta) => this.#purgeCleared(meta);
    this.fields = new FieldSweeper(replica, store, system);
    this.#due = {
      expires: new CleanupIndexReader(store, 'expires', rescanMs, lookAheadMs),
      expired: new CleanupIndexReader(store, 'expired', rescanMs),
      deleted: new CleanupIndexReader(store, 'deleted', rescanMs),
    };
    store.onExpiryIndexed = (atMs) => this.#due.expires.onAdded(atMs);
    this.#reclaimed = FlushTimestamps.none(options.databases);
    this.#expiry = this.#createWorker('key-expiry', () => this.#expire());
    this.#cleanup = this.#createWorker('dead-record-cleanup', () => this.#clean());
    this.#reclamation = this.#createWorker('flush-reclamation', () =>
      replica.flushed.isAheadOf(this.#reclaimed) ? this.#reclaim() : undefined,
    );
  }

  /** Starts sweeping. `reclaimed` holds the flushes whose records have already been deleted. */
  start(reclaimed: FlushTimestamps): void {
    this.#reclaimed = reclaimed;
    this.fields.start();
    for (const worker of [this.#expiry, this.#cleanup, this.#reclamation])
      worker.runEvery(periodMs);
  }

  async stop(): Promise<void> {
    const parts = [this.#expiry, this.#cleanup, this.#reclamation, this.deadElements, this.fields];
    await Promise.all(parts.map((part) => part.stop()));
  }

  #createWorker(name: string, round: () => Promise<void> | undefined): Worker {
    const worker: Worker = new Worker(this.#system, name, () =>
      round()?.catch((error: unknown) => this.#postpone(worker, error)),
    );
    return worker;
  }

  /** Only logs a storage error. The index entries remain, so the work is retried later. */
  #postpone(worker: Worker, error: unknown): void {
    if (!(error instanceof StoreError)) throw error;
    worker.reportFailure(error.message);
    this.#system.log.debug('sweep postponed', { reason: error.message });
  }

  async #expire(): Promise<void> {
    const nowMs = expiryTimeMs(this.#system.clock);
    // Wait for pending writes so that the scan does not skip entries that are already due.
    await this.#store.readable();
    await this.#processDue('expires', nowMs);
  }

  /**
   * Stops counting the elements of the collections that are dead by now as data. Large ones are only
   * queued for bulk cleanup.
   */
  async releaseDeadElements(isStopped: () => boolean): Promise<void> {
    try {
      await this.#removeDeadElements();
      await this.deadElements.discountExpired(isStopped);
    } catch (error) {
      this.#postpone(this.#cleanup, error);
    }
  }

  #removeDeadElements(): Promise<void> {
    return this.deadElements.removeAll(
      () => this.#cleanup.isStopped,
      (meta) => this.onInconsistent(meta),
    );
  }

  async #clean(): Promise<void> {
    if (!this.#isCompacting) void this.#compactSnapshots();
    await this.#removeDeadElements();
    await this.#purgeDead();
    await this.#revive();
    const needsRebuild = !this.#reclamation.isRunning && this.#replica.rows.filterNeedsRebuild;
    // Do not scan during a compaction, because the snapshot would pin the replaced tables on disk.
    if (needsRebuild && this.#store.state === 'ok' && !this.#store.isCompacting)
      this.#store.recount();
  }

  /** A copy can take many seconds, so neither the cleanup nor a shutdown waits for this. */
  async #compactSnapshots(): Promise<void> {
    const { elements } = this.#replica;
    const postponed: RecordKey[] = [];
    this.#isCompacting = true;
    while (!this.#cleanup.isStopped) {
      const meta = elements.takeDraining();
      if (meta === undefined) break;
      if (!(await this.compactSnapshot(meta))) postponed.push(meta);
    }
    for (const meta of postponed) elements.collections.onDraining(meta);
    this.#isCompacting = false;
  }

  /** Deletes flushed records. If interrupted by a restart, it starts over. */
  async #reclaim(): Promise<void> {
    const { flushed } = this.#replica;
    const isSingleNode = this.#options.isSingleNode();
    const isDone = await removeFlushedRecords(
      this.#replica,
      this.#store,
      isSingleNode,
      () => this.#cleanup.isStopped,
    );
    if (!isDone) return;
    this.#reclaimed = flushed;
    const { crc32 } = this.#system.hashes;
    await this.#store.write([encodeNodeMetadata(reclaimedMetaName, flushed.encode(), crc32)]);
  }

  /**
   * On a single node, purges tombstones and records that were only marked as expired, for example
   * while they had other owners.
   */
  async #purgeDead(): Promise<void> {
    const { clock } = this.#system;
    if (
      !this.#options.isSingleNode() ||
      clock.monotonicMs() < this.#purgedAtMs + tombstoneRetentionMs
    )
      return;
    this.#purgedAtMs = clock.monotonicMs();
    await this.#processDue('expired', expiryTimeMs(clock));
    await this.#processDue('deleted', clock.wallMs() - tombstoneRetentionMs);
  }

  /**
   * On a single node, purges the tombstone of a collection while the caches still show that it has no
   * elements. Proving that later would take a scan.
   */
  async #purgeCleared(meta: RecordKey): Promise<void> {
    if (!this.#options.isSingleNode()) return;
    const { rows, maintenance } = this.#replica;
    // Check again after the read: a peer may have joined, or an element may have been written.
    const isPurgeable = (row: Buffer): boolean =>
      this.#options.isSingleNode() &&
      readRecordStatus(row).state === 'deleted' &&
      !rows.mayHoldElements(meta);
    if (await maintenance.drop(meta, isPurgeable)) this.purgedRecords += 1;
  }

  /** Restores records that were wrongly marked as expired while the clock was running ahead. */
  async #revive(): Promise<void> {
    const { clock } = this.#system;
    if (clock.monotonicMs() < this.#revivedAtMs + rescanMs) return;
    this.#revivedAtMs = clock.monotonicMs();
    const early = cleanupIndexRange('expired', Number.MAX_SAFE_INTEGER, clock.wallMs() + 1);
    await forEachKeyPage(this.#store, early, (keys) => this.#processPage('expired', keys));
  }

  async #processDue(indexKind: CleanupIndexKind, untilMs: number): Promise<void> {
    await this.#due[indexKind].forEachDue(untilMs, (keys) => this.#processPage(indexKind, keys));
  }

  /**
   * Processes index entries in batches. Returns false if interrupted by shutdown or a storage
   * failure.
   */
  async #processPage(indexKind: CleanupIndexKind, keys: readonly Buffer[]): Promise<boolean> {
    for (let at = 0; at < keys.length; at += stepRecords) {
      if (this.#cleanup.isStopped || this.#store.state === 'fenced') return false;
      await this.#processBatch(indexKind, keys.slice(at, at + stepRecords));
    }
    return true;
  }

  /** Processes one batch of index entries and waits for the changes to commit. */
  async #processBatch(indexKind: CleanupIndexKind, keys: readonly Buffer[]): Promise<void> {
    const purge = this.#options.isSingleNode();
    const others: Promise<void>[] = [];
    let last: PendingWrite | undefined;
    const recordKeys = keys.map((key) => parseRecordKey(parseCleanupIndexKey(key).dataKey));
    this.#replica.prefetch(Uint32Array.from(recordKeys, ({ memoryHash }) => memoryHash));
    for (const [index, key] of keys.entries()) {
      const expired = this.#replica.maintenance.expire(
        recordKeys[index] as RecordKey,
        parseCleanupIndexKey(key).atMs,
        purge,
      );
      if (expired === undefined)
        others.push(this.#processEntry(indexKind, key, recordKeys[index] as RecordKey));
      else {
        this.#expired(recordKeys[index] as RecordKey);
        if (purge) this.purgedRecords += 1;
        last = expired;
      }
    }
    await Promise.all([last?.afterCommit(undefined), ...others]);
  }

  /**
   * Removes the elements of a dead key. Returns false if some remain, so the key cannot be purged
   * yet.
   */
  async #clearElements(recordKey: RecordKey): Promise<boolean> {
    const row = this.#replica.rows.peek(recordKey);
    const mayBeDead =
      row === undefined || row.length === 0 || isDeadRow(row, expiryTimeMs(this.#system.clock));
    return !mayBeDead || this.deadElements.cleanKey(recordKey);
  }

  #expired(recordKey: RecordKey): void {
    this.expiredKeys += 1;
    this.onExpired(recordKey);
  }

  /** Processes one index entry. A dead key is purged only after its elements. */
  async #processEntry(
    indexKind: CleanupIndexKind,
    indexKey: Buffer,
    recordKey: RecordKey,
  ): Promise<void> {
    const mustBeEmpty =
      indexKind !== 'expires' && !recordKey.isElement && this.#options.isSingleNode();
    const hasElements = mustBeEmpty && this.#replica.rows.mayHoldElements(recordKey);
    if (hasElements && !(await this.#clearElements(recordKey))) return;
    const mayPurge = indexKind === 'deleted' && recordKey.isElement;
    if (mayPurge && (await this.#replica.maintenance.pinIfPacked(recordKey))) return;
    await processCleanupEntry(this.#replica, this.#store, indexKey, (stored, isFlushed) =>
      this.#chooseAction(recordKey, stored, isFlushed),
    );
  }

  /**
   * Chooses the action for a due record. Flushed records are deleted without consulting other
   * owners.
   */
  #chooseAction(recordKey: RecordKey, stored: StoredRecord, isFlushed: boolean): MaintenanceAction {
    const isSingleNode = this.#options.isSingleNode();
    const hasElements = !recordKey.isElement && this.#replica.rows.mayHoldElements(recordKey);
    // An expiring collection is only marked as dead for now, because removing its elements takes
    // time.
    const mustKeep = isSingleNode && hasElements && !isDeadState(stored.state);
    if (isFlushed) return mustKeep ? 'keep' : 'delete';
    if (stored.state === 'provisional') {
      this.onProvisional(recordKey);
      return 'keep';
    }
    const { state, dueAtMs } = computeRecordStatus(stored.record, expiryTimeMs(this.#system.clock));
    if (state === 'expired' && stored.state !== 'expired') this.#expired(recordKey);
    if (isDeadState(state) && isSingleNode && !mustKeep) {
      this.purgedRecords += 1;
      return 'delete';
    }
    // The state is unchanged if the clock has stepped back, or if the record has gained other
    // owners.
    const isSame = state === stored.state && (isDeadState(state) || dueAtMs === stored.dueAtMs);
    // The key is live again, but its elements may already have been removed.
    if (isDeadState(stored.state) && !isDeadState(state) && !recordKey.isElement)
      this.onInconsistent(recordKey);
    return isSame ? 'keep' : 'refresh';
  }
}
