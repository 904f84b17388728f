/**
 * Encodes a key's new record as a row and submits it together with the matching cleanup index,
 * counter and Merkle tree updates. In-memory observers are notified in the same tick.
 */

import { emptyBytes } from '../../base/bytes.ts';
import type { Hash64 } from '../../base/keyed-hash.ts';
import { noop } from '../../base/maybe-promise.ts';
import { expiryTimeMs } from '../../base/runtime/expiry-time.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import type { HybridClock } from '../../model/causal/hybrid-clock.ts';
import { newWinnerView } from '../../model/causal/record-codec.ts';
import { emptyVersionVector } from '../../model/causal/version-vector.ts';
import type { StoreChange } from '../engine/batch-row.ts';
import { type ActorAllocator, ElementActorAllocator } from '../records/actor-allocator.ts';
import { addCleanupIndexChanges } from '../records/cleanup-index.ts';
import {
  countedElementState,
  countedRecordState,
  counterChanges,
  liveBytesOf,
} from '../records/counters.ts';
import { CurrentRow, type DotSource } from '../records/current-record.ts';
import { addFieldIndexChanges } from '../records/field-expiry-index.ts';
import type { FlushTimestamps } from '../records/flush-timestamps.ts';
import { storedCollectionKind } from '../records/meta-row.ts';
import type { RecordKey } from '../records/record-key.ts';
import type { RecordStatus } from '../records/record-state.ts';
import {
  encodedRecordInRow,
  encodeRecordRow,
  maxTimestampInRow,
  readRecordStatus,
  rowFromEncodedRecord,
  type StoredRecord,
} from '../records/stored-record.ts';
import type { ElementTracker } from './collections/element-tracker.ts';
import type { KeyLists } from './indexes/key-lists.ts';
import type { VectorPruneCandidates } from './prune-candidates.ts';
import { PurgedKeyTimestamps } from './purged-key-timestamps.ts';
import type { RecordObserver } from './rows/record-observer.ts';
import type { RowSink } from './rows/row-batch.ts';

export interface RecordWriterOptions {
  readonly system: System;
  readonly clock: HybridClock;
  readonly actors: ActorAllocator;
  readonly pruneCandidates: VectorPruneCandidates;
  readonly observer: RecordObserver | undefined;
  readonly keyLists: KeyLists;
  flushed(): FlushTimestamps;
}

/**
 * Called in the tick in which `row` replaces `previous`, before the commit. `addedBytes` is the change
 * to `liveBytesCounter`.
 */
export type WriteListener = (
  recordKey: RecordKey,
  previous: Buffer | undefined,
  row: Buffer | undefined,
  addedBytes: number,
) => void;

export class RecordWriter {
  readonly listeners: WriteListener[] = [];
  readonly purgedKeys = new PurgedKeyTimestamps();
  /** Called with the time of each new entry in the index of hash fields. */
  onFieldExpiry: (atMs: number) => void = noop;
  readonly #options: RecordWriterOptions;
  readonly #elements: ElementTracker;
  readonly #dotSource: DotSource;
  readonly #elementDotSource: DotSource;
  readonly #winner = newWinnerView();
  readonly #hashDelta: Hash64 = { low: 0, high: 0 };

  constructor(options: RecordWriterOptions, elements: ElementTracker) {
    const { actors, clock } = options;
    this.#options = options;
    this.#elements = elements;
    const elementActors = new ElementActorAllocator(actors);
    this.#dotSource = { actors, elementActors, clock, wallClock: options.system.clock };
    this.#elementDotSource = { ...this.#dotSource, actors: elementActors };
  }

  /** Returns the dot source to use, which differs for top-level keys and elements. */
  dotSourceFor({ isElement }: RecordKey): DotSource {
    return isElement ? this.#elementDotSource : this.#dotSource;
  }

  /**
   * Builds the state that a write executes against. It includes the elements' version vector if the
   * collection is cached.
   */
  current(recordKey: RecordKey, row: Buffer | undefined): CurrentRow {
    const nowMs = expiryTimeMs(this.#options.system.clock);
    const current = new CurrentRow(
      row,
      this.#options.flushed().of(recordKey.db),
      nowMs,
      this.dotSourceFor(recordKey),
    );
    if (row !== undefined && storedCollectionKind(row) !== 0) {
      const collection = this.#elements.collections.find(recordKey, row);
      current.elements = collection?.seen ?? emptyVersionVector;
    }
    return current;
  }

  /**
   * Writes `next`, or deletes the row if it is undefined, and updates the cleanup index and
   * counters.
   */
  write<T>(
    sink: RowSink<T>,
    recordKey: RecordKey,
    previous: Buffer | undefined,
    next: StoredRecord | undefined,
  ): T {
    const { storageKey } = recordKey;
    const row = next && encodeRecordRow(storageKey, next, this.#options.system.hashes.crc32);
    return this.store(sink, recordKey, previous, row, next);
  }

  /** Like `write`, for a row that is already encoded. */
  store<T>(
    sink: RowSink<T>,
    recordKey: RecordKey,
    previous: Buffer | undefined,
    row: Buffer | undefined,
    next: RecordStatus | undefined,
  ): T {
    this.#elements.observe(recordKey, previous, row);
    return this.#submit(sink, recordKey, previous, row, next);
  }

  /** Changes only the status of an element's row, which does not concern its collection. */
  restate<T>(sink: RowSink<T>, element: RecordKey, previous: Buffer, status: RecordStatus): T {
    const { crc32 } = this.#options.system.hashes;
    const record = encodedRecordInRow(previous);
    const row = rowFromEncodedRecord(element.storageKey, record, status, previous, crc32);
    return this.#submit(sink, element, previous, row, status);
  }

  #submit<T>(
    sink: RowSink<T>,
    recordKey: RecordKey,
    previous: Buffer | undefined,
    row: Buffer | undefined,
    next: RecordStatus | undefined,
  ): T {
    const { storageKey } = recordKey;
    const changes: StoreChange[] = [{ key: storageKey, row, previous }];
    addCleanupIndexChanges(changes, storageKey, previous && readRecordStatus(previous), next);
    if (recordKey.isElement)
      this.onFieldExpiry(addFieldIndexChanges(changes, storageKey, previous, row));
    else
      this.#options.keyLists.onWrite(changes, recordKey, previous === undefined, row === undefined);
    const flushTimestamp = this.#options.flushed().of(recordKey.db);
    const before = previous && countedRecordState(previous, flushTimestamp, this.#winner);
    const after = row && countedRecordState(row, flushTimestamp, this.#winner);
    const bytes = liveBytesOf(storageKey, row, after) - liveBytesOf(storageKey, previous, before);
    const counters = recordKey.isElement
      ? counterChanges(recordKey.db, countedElementState(before), countedElementState(after), bytes)
      : counterChanges(recordKey.db, before, after, bytes);
    if (row === undefined && previous !== undefined && !recordKey.isElement) {
      this.purgedKeys.record(recordKey, maxTimestampInRow(previous));
    }
    if (row !== undefined) this.#options.pruneCandidates.consider(recordKey, row);
    for (const listener of this.listeners) listener(recordKey, previous, row, bytes);
    const isNew = previous === undefined;
    this.#options.observer?.computeDelta(
      this.#hashDelta,
      storageKey,
      previous,
      row,
      flushTimestamp,
    );
    return sink.write(recordKey, row ?? emptyBytes, isNew, changes, counters, this.#hashDelta);
  }
}
