/**
 * Multi-key access for transactions. Loads the keys' rows and elements, exposes them all within one
 * tick, and commits the changes atomically.
 */

import { appendItem, fastFlatMap, mapDefined } from '../../base/arrays.ts';
import { assert } from '../../base/assert.ts';
import { emptyBytes, mapKey, maxBorrowedBytes, sameBytes } from '../../base/bytes.ts';
import { notLoaded } from '../../base/errors.ts';
import { heartbeatMinItems } from '../../base/heartbeat-thresholds.ts';
import {
  andThen,
  awaitAll,
  Deferred,
  type MaybePromise,
  noop,
  runWithCallbacks,
} from '../../base/maybe-promise.ts';
import { expiryTimeMs, toWallMs } from '../../base/runtime/expiry-time.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import { isRemoval, type Record } from '../../model/causal/record.ts';
import { coversDot, type VersionVector } from '../../model/causal/version-vector.ts';
import { holdsCollection, withoutFlushed } from '../../model/causal/visibility.ts';
import type { VisibleValue } from '../../model/strings/update.ts';
import { elementKinds, parseElementKey } from '../engine/element-keys.ts';
import type { CommitWaiter } from '../engine/write-batch.ts';
import type { LocalActors } from '../records/actor-allocator.ts';
import { statusAfterOverwrite } from '../records/cleanup-index.ts';
import { CurrentRow } from '../records/current-record.ts';
import type { FlushTimestamps } from '../records/flush-timestamps.ts';
import { mergeIncoming } from '../records/incoming.ts';
import { isSameGeneration, storedCollectionKind } from '../records/meta-row.ts';
import { activePacks } from '../records/packed-elements.ts';
import {
  distinctKeys,
  parentRecordKey,
  parseRecordKey,
  type RecordKey,
} from '../records/record-key.ts';
import { computeRecordStatus } from '../records/record-state.ts';
import {
  decodeRecordRow,
  encodeRecordRow,
  isPackedRow,
  readLocalActors,
  readRecord,
  readRecordStatus,
  versionVectorIn,
} from '../records/stored-record.ts';
import { Collection } from './collections/collection.ts';
import type { ElementTracker } from './collections/element-tracker.ts';
import { hasSpaceFor, requireSpace, requireSpaceForResult, valueBytes } from './growth.ts';
import type { OverwriteDeps } from './overwrites.ts';
import { Overwrites } from './overwrites.ts';
import type { LoadOptions } from './point-lookup.ts';
import type { ReplicaStore, StagedRow } from './record-store.ts';
import { notifyWhenSettled } from './record-store.ts';
import type { RecordWriter } from './record-writer.ts';
import type { PendingWrite } from './rows/overlay.ts';
import { type FindRow, nonEmpty, type RowStore } from './rows/row-store.ts';
import type { StoredKey } from './staged-record.ts';
import { createPlaceholderRecord, type OpenStagedRecord, StagedRecord } from './staged-record.ts';

export interface RecordStagingDeps extends OverwriteDeps {
  dropCorrupt(recordKey: RecordKey): MaybePromise<unknown>;
  /** See `FlushManager.committed`. */
  flushesCommitted(): MaybePromise<void>;
}

/**
 * Maximum number of concurrent collection loads. Thousands at once would stall the node for
 * seconds.
 */
const maxLoads = 100;
const noKeys: readonly RecordKey[] = [];

export class RecordStaging implements ReplicaStore {
  readonly #overwrites: Overwrites;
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
    this.#overwrites = new Overwrites(rows, writer, deps);
  }

  /**
   * Runs `body` in a single tick once the rows and elements of these keys are in memory. `open`
   * also works for any other key that is in memory. See point-lookup.ts for `options`.
   */
  load<T>(
    recordKeys: readonly RecordKey[],
    nowMs: number,
    body: (open: OpenStagedRecord) => T,
    options: LoadOptions = {},
  ): MaybePromise<T> {
    const { collections } = this.#elements;
    const { canSkipLoad } = options;
    const needsLoad = (recordKey: RecordKey, found: Buffer | undefined): boolean =>
      found !== undefined &&
      this.#lacksElements(recordKey, found) &&
      canSkipLoad?.(this.#recordOf(recordKey, found, nowMs)) !== true;
    const run = (find: FindRow): MaybePromise<T> => {
      const missing = recordKeys.filter((recordKey) => needsLoad(recordKey, find(recordKey)));
      if (missing.length === 0) {
        if (canSkipLoad !== undefined) this.#loadInBackground(recordKeys, find);
        return body((recordKey, flushedBy) => {
          const found = find(recordKey);
          return found && !needsLoad(recordKey, found)
            ? this.#recordOf(recordKey, found, nowMs, flushedBy)
            : undefined;
        });
      }
      const unpin = collections.pin(recordKeys);
      return this.#loadAll(missing, find)
        .then(() =>
          recordKeys.every((recordKey) => find(recordKey) !== undefined)
            ? run(find)
            : this.load(recordKeys, nowMs, body, options),
        )
        .finally(unpin);
    };
    // Keys stay locked while their elements load, so that later commands cannot overtake this one.
    const isReady = (find: FindRow): boolean =>
      !recordKeys.some((recordKey) => needsLoad(recordKey, find(recordKey)));
    return this.#rows.withKeys(recordKeys, run, { isReady }) as MaybePromise<T>;
  }

  #loadInBackground(recordKeys: readonly RecordKey[], find: FindRow): void {
    for (const recordKey of recordKeys.slice(0, maxLoads)) {
      const found = find(recordKey);
      if (found === undefined || !this.#lacksElements(recordKey, found)) continue;
      this.#elements.collections.loadInBackground(recordKey, nonEmpty(found));
    }
  }

  async #loadAll(metas: readonly RecordKey[], find: FindRow): Promise<void> {
    const load = (meta: RecordKey): MaybePromise<void> => {
      const found = find(meta);
      return found && this.#elements.collections.load(meta, nonEmpty(found));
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
    const found = this.load([meta], expiryTimeMs(this.#deps.system.clock), (open) => {
      try {
        return open(meta)?.collection.of(elementKinds[kind]).has(mapKey(name)) === true;
      } catch (error) {
        if (error !== notLoaded) throw error;
        return undefined;
      }
    });
    return andThen(found, (isVisible) => isVisible ?? this.hasElement(element));
  }

  /** Schedules another check that a key's metadata is consistent with its local elements. */
  recheck(meta: RecordKey): void {
    this.#elements.markCleared(meta);
    const nowMs = expiryTimeMs(this.#deps.system.clock);
    runWithCallbacks(() => this.load([meta], nowMs, (open) => open(meta)), noop, noop);
  }

  /**
   * Opens one key synchronously. Returns undefined if its row or elements are not immediately
   * available.
   */
  open(recordKey: RecordKey, nowMs: number, flushedBy?: Timestamp): StagedRecord | undefined {
    const found = recordKey.isNew ? emptyBytes : this.#rows.find(recordKey);
    const isLong = found !== undefined && found.length > maxBorrowedBytes;
    if (isLong && this.#rows.isBusy(recordKey)) return undefined;
    return found && this.openRow(recordKey, found, nowMs, flushedBy);
  }

  /** Like `open`, with `found` as the key's latest row. */
  openRow(
    recordKey: RecordKey,
    found: Buffer,
    nowMs: number,
    flushedBy: Timestamp | undefined,
  ): StagedRecord | undefined {
    if (this.#lacksElements(recordKey, found)) return undefined;
    return this.#recordOf(recordKey, found, nowMs, flushedBy);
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
    if (hasElements) staged.collection.packs = activePacks(record);
    return staged;
  }

  /**
   * Creates a staged record from `found`, the key's latest row. An empty buffer means that the key
   * is absent.
   */
  #recordOf(recordKey: RecordKey, found: Buffer, nowMs: number, flushedBy = 0): StagedRecord {
    const row = nonEmpty(found);
    const flushed = this.#deps.flushed().of(recordKey.db);
    const dotSource = this.#writer.dotSourceFor(recordKey);
    if (flushedBy <= flushed) {
      const current = new CurrentRow(row, flushed, nowMs, dotSource);
      const { collections } = this.#elements;
      const cached = recordKey.isElement ? undefined : collections.peek(recordKey);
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

  stage(changed: readonly StagedRecord[], isOnlyCopy: boolean): readonly StagedRow[] {
    let bytes = 0;
    for (const { record, row } of changed) bytes += valueBytes(record) - (row?.length ?? 0);
    requireSpaceForResult(this.#deps.space, bytes);
    return this.#encodeAll(changed, isOnlyCopy);
  }

  #encodeAll(changed: readonly StagedRecord[], isOnlyCopy: boolean): readonly StagedRow[] {
    const writesElements = isOnlyCopy && changed.some(({ recordKey }) => recordKey.isElement);
    return mapDefined(
      changed,
      ({ accessedCollection, isPacked, recordKey, row, stored, record }) => {
        if (changed.length >= heartbeatMinItems) this.#rows.heartbeat();
        const isGone =
          isOnlyCopy &&
          (recordKey.isElement
            ? record.siblings.length === 0 && !isPacked
            : !writesElements && isRemoval(record) && this.#isOnlyRow(recordKey, row));
        if (!isGone)
          return withCollection(this.encode(recordKey, row, stored, record), accessedCollection);
        // An element that was added and removed again is never written.
        if (row === undefined && recordKey.appliedTo instanceof Collection)
          recordKey.appliedTo.hasUnwrittenChanges = false;
        return row && { recordKey, previous: row, row: emptyBytes, status: undefined };
      },
    );
  }

  /** True if the row is a whole collection, so that a tombstone would have no element row to hide. */
  #isOnlyRow(meta: RecordKey, row: Buffer | undefined): boolean {
    return row !== undefined && isPackedRow(row) && !this.#rows.mayHoldElements(meta);
  }

  /** Encodes `record` as the row that replaces `previous`, with its new state and cleanup time. */
  encode(
    recordKey: RecordKey,
    previous: Buffer | undefined,
    { localActors, nowMs }: Pick<StoredKey, 'localActors' | 'nowMs'>,
    record: Record,
  ): StagedRow {
    const { system } = this.#deps;
    const before = previous && readRecordStatus(previous);
    const status = statusAfterOverwrite(
      before,
      computeRecordStatus(record, nowMs, toWallMs(this.#deps.system.clock, nowMs)),
    );
    const stored = { state: status.state, dueAtMs: status.dueAtMs, localActors, record };
    const row = encodeRecordRow(recordKey.storageKey, stored, system.hashes.crc32);
    return { recordKey, previous, row, status };
  }

  stageOverwrite(recordKey: RecordKey, value: VisibleValue): StagedRow | undefined {
    return this.#overwrites.overwrite(recordKey, value);
  }

  stageSuccessors(
    incoming: readonly { readonly recordKey: RecordKey; readonly bytes: Buffer }[],
  ): readonly StagedRow[] | undefined {
    const peek = this.#rows.peekerForBatch(incoming.length);
    let rows: StagedRow[] = [];
    let totalBytes = 0;
    for (const { recordKey, bytes } of incoming) {
      if (incoming.length >= heartbeatMinItems) this.#rows.heartbeat();
      totalBytes += bytes.length;
      if (!hasSpaceFor(this.#deps.space, totalBytes)) return undefined;
      const staged = this.#overwrites.successor(recordKey, bytes, peek);
      if (staged === undefined) return undefined;
      rows = appendItem(rows, staged);
    }
    return rows;
  }

  write(rows: readonly StagedRow[], waiter: CommitWaiter): void {
    const only = rows.length === 1 ? rows[0] : undefined;
    if (only !== undefined) {
      const pending = this.writeOne(only);
      if (pending.hasFailed) this.#onRejected(rows);
      pending.listen(waiter);
      return;
    }
    const batch = this.#rows.newBatch();
    const corruptRows = fastFlatMap(rows, (staged) => this.#corruptRowsDeletedBy(staged));
    for (const { recordKey, previous, row, status } of rows) {
      this.#rows.heartbeat();
      this.#writer.store(batch, recordKey, previous, nonEmpty(row), status);
    }
    const stored = this.#rows.writeAll(batch);
    // Commits never succeed synchronously.
    if (stored instanceof Deferred && !stored.pending) this.#onRejected(rows);
    this.#dropCorrupt(corruptRows);
    notifyWhenSettled(stored, waiter);
  }

  /**
   * Writes rows that were staged in an earlier tick, and whose `previous` rows are copies. They are
   * merged instead if a record has changed or a database has been flushed since.
   */
  writeDeferred(rows: readonly StagedRow[], flushed: FlushTimestamps): MaybePromise<void> {
    const done = new Deferred<void>();
    const peek = this.#rows.peekerForBatch(rows.length);
    if (this.#writeIfCurrent(rows, flushed, peek, done)) return done;
    const isWritten = this.#rows.withKeys(
      rows.map(({ recordKey }) => recordKey),
      (find) => this.#writeIfCurrent(rows, flushed, find, done),
    );
    return andThen(isWritten, (isDone) => {
      if (isDone) return done;
      for (const { recordKey } of rows) this.#elements.collections.invalidate(recordKey);
      const incoming = rows.map(({ recordKey, row }) => ({
        recordKey: parseRecordKey(recordKey.storageKey),
        record: readRecord(row),
      }));
      return this.merge(incoming, noop, undefined);
    });
  }

  #writeIfCurrent(
    rows: readonly StagedRow[],
    flushed: FlushTimestamps,
    find: FindRow,
    waiter: CommitWaiter,
  ): boolean {
    if (flushed !== this.#deps.flushed()) return false;
    let rebased: StagedRow[] | undefined;
    for (let at = 0; at < rows.length; at += 1) {
      const staged = rows[at] as StagedRow;
      const { recordKey, previous = emptyBytes } = staged;
      const found = find(recordKey);
      if (found === undefined) return false;
      if (sameBytes(found, previous)) continue;
      if (found.length > 0 || !this.#isDeadElement(recordKey, previous)) return false;
      rebased ??= [...rows];
      rebased[at] = { ...staged, previous: undefined };
    }
    this.write(rebased ?? rows, waiter);
    return true;
  }

  /** True for a removed or superseded element. Purging its row does not invalidate a staged write. */
  #isDeadElement(recordKey: RecordKey, row: Buffer): boolean {
    if (!recordKey.isElement) return false;
    const isRemoved = readRecordStatus(row).state === 'deleted';
    return isRemoved || this.#elements.isCovered(recordKey, versionVectorIn(row));
  }

  /**
   * Checks that rows which this node staged, and another node committed, have been merged here. If
   * so, it also stores their local actors, so that later writes do not each add an actor.
   */
  adopt(rows: readonly StagedRow[]): MaybePromise<boolean> {
    const recordKeys = rows.map(({ recordKey }) => recordKey);
    const parents = recordKeys.filter(({ isElement }) => isElement).map(parentRecordKey);
    return this.#rows.withKeys([...recordKeys, ...distinctKeys(parents)], (find) => {
      const covers = (recordKey: RecordKey, written: VersionVector): boolean => {
        const stored = nonEmpty(find(recordKey) ?? emptyBytes);
        const vv = stored === undefined ? [] : versionVectorIn(stored);
        return written.every((dot) => coversDot(vv, dot));
      };
      // The row of a removed element is dropped once its key's version vector covers it.
      const hasArrived = ({ recordKey, row }: StagedRow): boolean => {
        this.#rows.heartbeat();
        const vv = versionVectorIn(row);
        return (
          covers(recordKey, vv) || (recordKey.isElement && covers(parentRecordKey(recordKey), vv))
        );
      };
      if (!rows.every(hasArrived)) return false;
      for (const { recordKey, row } of rows)
        if (!recordKey.isElement)
          this.#storeActors(recordKey, find(recordKey), readLocalActors(row));
      return true;
    });
  }

  #storeActors(recordKey: RecordKey, found: Buffer | undefined, localActors: LocalActors): void {
    const previous = found && nonEmpty(found);
    if (previous === undefined) return;
    const stored = decodeRecordRow(previous);
    const { actors, epoch } = stored.localActors;
    if (epoch === localActors.epoch && localActors.actors.every((actor) => actors.includes(actor)))
      return;
    const { crc32 } = this.#deps.system.hashes;
    const row = encodeRecordRow(recordKey.storageKey, { ...stored, localActors }, crc32);
    this.writeOne({ recordKey, previous, row, status: stored });
  }

  writeOne(staged: StagedRow): PendingWrite {
    const { recordKey, previous, row, status } = staged;
    const corruptRows = this.#corruptRowsDeletedBy(staged);
    const pending = this.#writer.store(this.#rows, recordKey, previous, nonEmpty(row), status);
    if (corruptRows.length > 0) this.#dropCorrupt(corruptRows);
    return pending;
  }

  #onRejected(rows: readonly StagedRow[]): void {
    for (const { recordKey } of rows) this.#elements.onRejected(recordKey);
  }

  /** A replaced collection takes its corrupt rows along, so that those elements can be written again. */
  #corruptRowsDeletedBy({ recordKey, previous, row }: StagedRow): readonly RecordKey[] {
    if (recordKey.isElement || previous === undefined) return noKeys;
    const isReplaced =
      storedCollectionKind(previous) !== 0 && !isSameGeneration(previous, nonEmpty(row));
    return isReplaced ? this.#elements.collections.takeCorruptRows(recordKey) : noKeys;
  }

  #dropCorrupt(recordKeys: readonly RecordKey[]): void {
    for (const key of recordKeys) runWithCallbacks(() => this.#deps.dropCorrupt(key), noop, noop);
  }

  merge(
    incoming: readonly { readonly recordKey: RecordKey; readonly record: Record }[],
    onMerged: (merged: readonly StagedRecord[]) => void,
    from: string | undefined,
    ifFits = false,
  ): MaybePromise<void> {
    const { flushed, prunedActors, peerTimestamps, space, system } = this.#deps;
    const bytes = ifFits ? incoming.reduce((sum, { record }) => sum + valueBytes(record), 0) : 0;
    const checksSpace = !hasSpaceFor(space, bytes);
    for (const { record } of incoming) peerTimestamps.observe(record.vv);
    const nowMs = expiryTimeMs(system.clock);
    const recordKeys = incoming.map(({ recordKey }) => recordKey);
    const stored = this.#rows.withKeys(recordKeys, (find) => {
      let growthBytes = 0;
      const read = incoming.map(({ recordKey, record }) => {
        this.#rows.heartbeat();
        const found = find(recordKey);
        assert(found !== undefined, 'the rows of all locked keys must be in memory');
        const staged = this.#recordOf(recordKey, found, nowMs);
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
      onMerged(read);
      if (changed.length === 0) return { done: this.#awaitSuperseding(read) };
      const done = new Deferred<void>();
      this.#elements.asRemoteWrite(from, () => this.write(this.#encodeAll(changed, false), done));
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

function withCollection(staged: StagedRow, appliedTo: Collection | undefined): StagedRow {
  if (appliedTo === undefined) return staged;
  const { recordKey, previous, row, status } = staged;
  return { recordKey, previous, row, status, appliedTo };
}
