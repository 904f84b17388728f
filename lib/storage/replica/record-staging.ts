/**
 * Multi-key access for transactions. Loads the keys' rows and elements, exposes them all within one
 * tick, and commits the changes atomically.
 */

import { fastFlatMap, mapDefined } from '../../base/arrays.ts';
import { assert } from '../../base/assert.ts';
import { emptyBytes, mapKey, maxBorrowedBytes } from '../../base/bytes.ts';
import {
  andThen,
  awaitAll,
  Deferred,
  type MaybePromise,
  noop,
  runWithCallbacks,
} from '../../base/maybe-promise.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import type { Record } from '../../model/causal/record.ts';
import { holdsCollection, withoutFlushed } from '../../model/causal/visibility.ts';
import { elementKinds, parseElementKey } from '../engine/element-keys.ts';
import { CurrentRow } from '../records/current-record.ts';
import type { FlushTimestamps } from '../records/flush-timestamps.ts';
import { mergeIncoming } from '../records/incoming.ts';
import { parentRecordKey, type RecordKey } from '../records/record-key.ts';
import { readRecord } from '../records/stored-record.ts';
import { Collection } from './collections/collection.ts';
import type { ElementTracker } from './collections/element-tracker.ts';
import {
  type DiskCapacity,
  hasSpaceFor,
  requireSpace,
  requireSpaceForResult,
  valueBytes,
} from './growth.ts';
import type { PeerTimestamps } from './peer-timestamps.ts';
import type { LoadOptions } from './point-lookup.ts';
import type { PrunedActors } from './pruned-actors.ts';
import type { RecordWriter } from './record-writer.ts';
import { RowBatch, type RowSink } from './rows/row-batch.ts';
import { type FindRow, nonEmpty, type RowStore } from './rows/row-store.ts';
import { createPlaceholderRecord, type OpenStagedRecord, StagedRecord } from './staged-record.ts';

export interface RecordStagingDeps {
  readonly system: System;
  readonly space: DiskCapacity;
  readonly peerTimestamps: PeerTimestamps;
  readonly prunedActors: PrunedActors;
  flushed(): FlushTimestamps;
  /** See `FlushManager.committed`. */
  flushesCommitted(): MaybePromise<void>;
}

/**
 * Maximum number of concurrent collection loads. Thousands at once would stall the node for
 * seconds.
 */
const maxLoads = 100;

export class RecordStaging {
  readonly #rows: RowStore;
  readonly #writer: RecordWriter;
  readonly #elements: ElementTracker;
  readonly #deps: RecordStagingDeps;

  constructor(
    rows: RowStore,
    writer: RecordWriter,
    elements: ElementTracker,
    deps: RecordStagingDeps,
  ) {
    this.#rows = rows;
    this.#writer = writer;
    this.#elements = elements;
    this.#deps = deps;
  }

  /**
   * Runs `body` in a single tick once the rows and elements of these keys are in memory. `open`
   * also works for any other key that is in memory. See point-lookup.ts for `options`.
   */
  withKeys<T>(
    recordKeys: readonly RecordKey[],
    nowMs: number,
    body: (open: OpenStagedRecord) => T,
    options: LoadOptions = {},
  ): MaybePromise<T> {
    const { collections } = this.#elements;
    const { canSkipLoad, usesSummaries = false, isRerun = false } = options;
    const needsLoad = (recordKey: RecordKey, found: Buffer | undefined): boolean =>
      found !== undefined &&
      this.#lacksElements(recordKey, found) &&
      !(usesSummaries && collections.findSummarized(recordKey)) &&
      canSkipLoad?.(this.stage(recordKey, found, nowMs)) !== true;
    const run = (find: FindRow): MaybePromise<T> => {
      const missing = recordKeys.filter((recordKey) => needsLoad(recordKey, find(recordKey)));
      if (missing.length === 0) {
        if (canSkipLoad !== undefined) this.#loadInBackground(recordKeys, find);
        return body((recordKey, flushedBy) => {
          const found = find(recordKey);
          return found && !needsLoad(recordKey, found)
            ? this.stage(recordKey, found, nowMs, flushedBy, usesSummaries)
            : undefined;
        });
      }
      const unpin = collections.pin(recordKeys);
      return this.#loadAll(missing, find, usesSummaries && missing.length > 1)
        .then(() =>
          recordKeys.every((recordKey) => find(recordKey) !== undefined)
            ? run(find)
            : this.withKeys(recordKeys, nowMs, body, options),
        )
        .finally(unpin);
    };
    // Keys stay locked while their elements load, so that later commands cannot overtake this one.
    const isReady = (find: FindRow): boolean =>
      !recordKeys.some((recordKey) => needsLoad(recordKey, find(recordKey)));
    // A transaction requests element keys only after a first run, so it keeps its queue position.
    const isContinuation = isRerun || recordKeys.some(({ isElement }) => isElement);
    return this.#rows.withKeys(recordKeys, run, { isReady, isContinuation }) as MaybePromise<T>;
  }

  #loadInBackground(recordKeys: readonly RecordKey[], find: FindRow): void {
    for (const recordKey of recordKeys.slice(0, maxLoads)) {
      const found = find(recordKey);
      if (found === undefined || !this.#lacksElements(recordKey, found)) continue;
      this.#elements.collections.loadInBackground(recordKey, nonEmpty(found));
    }
  }

  /**
   * Loads the collections. With `mayShrink`, those that do not fit in the cache are reduced to
   * summaries.
   */
  async #loadAll(metas: readonly RecordKey[], find: FindRow, mayShrink: boolean): Promise<void> {
    const { collections } = this.#elements;
    const load = (meta: RecordKey): MaybePromise<void> => {
      const found = find(meta);
      const loaded = found && collections.load(meta, nonEmpty(found));
      return mayShrink ? andThen(loaded, () => collections.shrinkPinned(meta)) : loaded;
    };
    for (let at = 0; at < metas.length; at += maxLoads) {
      await Promise.all(metas.slice(at, at + maxLoads).map(load));
    }
  }

  /**
   * True if the element is visible on this replica, whether it is stored in its own row or in a
   * snapshot chunk.
   */
  hasElement(element: RecordKey): MaybePromise<boolean> {
    const meta = parentRecordKey(element);
    const { kind, name } = parseElementKey(element.storageKey);
    return this.withKeys([meta], this.#deps.system.clock.wallMs(), (open) => {
      const elements = open(meta)?.collection.of(elementKinds[kind]);
      return elements?.has(mapKey(name)) === true;
    });
  }

  /** Schedules another check that a key's metadata is consistent with its local elements. */
  recheck(meta: RecordKey): void {
    this.#elements.markCleared(meta);
    const nowMs = this.#deps.system.clock.wallMs();
    runWithCallbacks(() => this.withKeys([meta], nowMs, (open) => open(meta)), noop, noop);
  }

  /**
   * Opens one key synchronously. Returns undefined if its row or elements are not immediately
   * available.
   */
  open(recordKey: RecordKey, nowMs: number, flushedBy?: Timestamp): StagedRecord | undefined {
    const found = recordKey.isNew ? emptyBytes : this.#rows.find(recordKey);
    const isLong = found !== undefined && found.length > maxBorrowedBytes;
    if (isLong && this.#rows.isBusy(recordKey)) return undefined;
    if (found === undefined || this.#lacksElements(recordKey, found)) return undefined;
    return this.stage(recordKey, found, nowMs, flushedBy);
  }

  /**
   * Returns a best-effort record for a speculative run, which only discovers the keys that a script
   * needs. Without plausible values the script would fail early and reveal just one key per run.
   */
  openSpeculative(recordKey: RecordKey, nowMs: number): StagedRecord {
    const found = recordKey.isElement ? undefined : this.#rows.readUnordered(recordKey);
    const row = found && nonEmpty(found);
    const record = row && withoutFlushed(readRecord(row), this.#deps.flushed().of(recordKey.db));
    const hasElements = record !== undefined && holdsCollection(record);
    const staged = createPlaceholderRecord(recordKey, nowMs, hasElements ? undefined : record);
    staged.mayLookUp = hasElements;
    return staged;
  }

  /**
   * Creates a staged record from `found`, the key's latest row. An empty buffer means that the key
   * is absent.
   */
  stage(
    recordKey: RecordKey,
    found: Buffer,
    nowMs: number,
    flushedBy = 0,
    usesSummary = false,
  ): StagedRecord {
    const row = nonEmpty(found);
    const flushed = this.#deps.flushed().of(recordKey.db);
    const dotSource = this.#writer.dotSourceFor(recordKey);
    if (flushedBy <= flushed) {
      const current = new CurrentRow(row, flushed, nowMs, dotSource);
      const { collections } = this.#elements;
      let cached = recordKey.isElement ? undefined : collections.peek(recordKey);
      if (usesSummary && !recordKey.isElement) cached ??= collections.findSummarized(recordKey);
      const staged = new StagedRecord(recordKey, row, current, collections, cached);
      // The last element may have been removed while the collection was not cached.
      const kind = cached?.size === 0 && row !== undefined ? staged.visibleCollectionKind : 0;
      if (kind !== 0 && kind !== elementKinds.stream) this.#elements.markEmpty(recordKey);
      return staged;
    }
    // The transaction has flushed this database, so it must see no elements.
    const none = { find: () => new Collection(flushedBy) };
    return new StagedRecord(recordKey, row, new CurrentRow(row, flushedBy, nowMs, dotSource), none);
  }

  #lacksElements(recordKey: RecordKey, found: Buffer): boolean {
    return !recordKey.isElement && this.#elements.collections.needsLoad(recordKey, nonEmpty(found));
  }

  /** Throws `full` if these changes add much data, and the disk has no space for it. */
  requireSpaceFor(changed: readonly StagedRecord[]): void {
    let bytes = 0;
    for (const { record, row } of changed) bytes += valueBytes(record) - (row?.length ?? 0);
    requireSpaceForResult(this.#deps.space, bytes);
  }

  /**
   * Commits a transaction's changes atomically. Call in the tick in which it executed. Any
   * uncommitted writes that it read commit no later than this.
   */
  commit(
    changed: readonly StagedRecord[],
    isSingleNode: () => boolean = () => false,
  ): MaybePromise<void> {
    const stored = this.#writeAll(changed, isSingleNode);
    // Commits never succeed synchronously, so the write was rejected. Invalidate the loads that
    // already recorded it.
    if (stored instanceof Deferred && !stored.pending) {
      for (const { recordKey } of changed) this.#elements.collections.invalidateLoad(recordKey);
    }
    return stored;
  }

  #writeAll(changed: readonly StagedRecord[], isSingleNode: () => boolean): MaybePromise<void> {
    const [first] = changed;
    if (first === undefined) return undefined;
    if (changed.length === 1)
      return this.#write(this.#rows, first, isSingleNode)?.afterCommit(undefined);
    const batch = new RowBatch();
    for (const staged of changed) {
      this.#rows.heartbeat();
      this.#write(batch, staged, isSingleNode);
    }
    return this.#rows.writeAll(batch);
  }

  #write<T>(sink: RowSink<T>, staged: StagedRecord, isSingleNode: () => boolean): T | undefined {
    const { recordKey, row, stored, record } = staged;
    // On a single node no replica can resurrect an element, so no tombstone is needed.
    const isGone = recordKey.isElement && record.siblings.length === 0 && isSingleNode();
    if (!isGone) return this.#writer.replace(sink, recordKey, row, stored, record);
    return row === undefined ? undefined : this.#writer.write(sink, recordKey, row, undefined);
  }

  /**
   * Merges the records of a transaction from peer `from` and stores them in one batch. `onApplied`
   * is called in the tick in which they take effect locally. With `ifFits`, fails with `full` if
   * they add more data than the disk has space for.
   */
  merge(
    incoming: readonly { readonly recordKey: RecordKey; readonly record: Record }[],
    onApplied: () => void,
    from: string,
    ifFits = false,
  ): MaybePromise<void> {
    const { flushed, prunedActors, peerTimestamps, space, system } = this.#deps;
    const bytes = ifFits ? incoming.reduce((sum, { record }) => sum + valueBytes(record), 0) : 0;
    const checksSpace = !hasSpaceFor(space, bytes);
    for (const { record } of incoming) peerTimestamps.observe(record.vv);
    const nowMs = system.clock.wallMs();
    const recordKeys = incoming.map(({ recordKey }) => recordKey);
    const stored = this.#rows.withKeys(recordKeys, (find) => {
      let growthBytes = 0;
      const read = incoming.map(({ recordKey, record }) => {
        this.#rows.heartbeat();
        const found = find(recordKey);
        assert(found !== undefined, 'the rows of all locked keys must be in memory');
        const staged = this.stage(recordKey, found, nowMs);
        const unflushed = withoutFlushed(record, flushed().of(recordKey.db));
        const merged = mergeIncoming(staged, prunedActors.strip(recordKey, unflushed));
        if (checksSpace && merged !== undefined) {
          growthBytes += valueBytes(merged) - valueBytes(staged.record);
        }
        if (merged !== undefined) staged.change(merged);
        return staged;
      });
      requireSpace(space, growthBytes);
      const changed = read.filter(({ isChanged }) => isChanged);
      const store = (): MaybePromise<void> => this.commit(changed);
      const done =
        changed.length > 0
          ? this.#elements.asRemoteWrite(from, store)
          : this.#awaitSuperseding(read);
      onApplied();
      return { done };
    });
    return andThen(stored, ({ done }) => done);
  }

  /** Waits for the commit of the local rows or flush that made the incoming records redundant. */
  #awaitSuperseding(read: readonly StagedRecord[]): MaybePromise<void> {
    const [rows, flushes] = [this.committed(read), this.#deps.flushesCommitted()];
    return flushes === undefined ? rows : Promise.all([rows, flushes]).then(noop);
  }

  /** Waits until all earlier writes to the collection's elements have committed or failed. */
  elementsCommitted(meta: RecordKey): MaybePromise<void> {
    if (this.#rows.isCommitted) return undefined;
    const listed = this.#rows.elementNames.recordKeysOf(meta);
    return this.settled(
      listed ?? this.#rows.pendingElementsOf(meta).map(({ recordKey }) => recordKey),
    );
  }

  /** Waits until the latest rows of these keys have committed or failed. */
  settled(recordKeys: readonly RecordKey[]): MaybePromise<void> {
    const open = mapDefined(recordKeys, (recordKey) => this.#rows.pendingOf(recordKey));
    if (open.length === 0) return undefined;
    return Promise.allSettled(open.map((pending) => pending.afterCommit(undefined))).then(noop);
  }

  /** Waits until the rows that were read are committed. Rejects if any of those commits fails. */
  committed(read: readonly StagedRecord[]): MaybePromise<void> {
    if (this.#rows.isCommitted) return undefined;
    const recordKeys = fastFlatMap(read, ({ recordKey, latestElement: element }) =>
      element === undefined ? [recordKey] : [recordKey, element],
    );
    const open = mapDefined(recordKeys, (recordKey) => this.#rows.pendingOf(recordKey));
    if (open.length === 0) return undefined;
    // Resolve in the tick of the commit, so that the reader's reply precedes later writes.
    return awaitAll(open, (pending) => pending.afterCommit(undefined));
  }
}
