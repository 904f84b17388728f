/** Stages writes that replace a whole cached record, reusing encoded bytes where it can. */

import { CodecError } from '../../base/byte-reader.ts';
import { expiryTimeMs, toWallMs } from '../../base/runtime/expiry-time.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import { overwriteTimestamp, peekExpiry, peekMaxTimestamp } from '../../model/causal/overwrite.ts';
import { plainSibling, putCoveringAll, type Record } from '../../model/causal/record.ts';
import { decodeRecord } from '../../model/causal/record-codec.ts';
import { withoutFlushed } from '../../model/causal/visibility.ts';
import type { VisibleValue } from '../../model/strings/update.ts';
import { statusAfterOverwrite } from '../records/cleanup-index.ts';
import { LazyRecord } from '../records/current-record.ts';
import { mergeIncoming } from '../records/incoming.ts';
import { storedCollectionKind } from '../records/meta-row.ts';
import type { RecordKey } from '../records/record-key.ts';
import type { RecordStatus } from '../records/record-state.ts';
import { computeRecordStatus, liveRecordStatus } from '../records/record-state.ts';
import {
  encodeOverwriteRow,
  encodeRecordRow,
  epochOf,
  isCounterRow,
  localActorIndex,
  readRecordStatus,
  recordStart,
  rowFromEncodedRecord,
} from '../records/stored-record.ts';
import type { DiskCapacity } from './growth.ts';
import type { PeerTimestamps } from './peer-timestamps.ts';
import type { PrunedActors } from './pruned-actors.ts';
import type { StagedRow } from './record-store.ts';
import type { RecordWriter, RecordWriterOptions } from './record-writer.ts';
import { type FindRow, nonEmpty, type RowStore } from './rows/row-store.ts';

export interface OverwriteDeps extends RecordWriterOptions {
  readonly space: DiskCapacity;
  readonly peerTimestamps: PeerTimestamps;
  readonly prunedActors: PrunedActors;
}

export class Overwrites {
  readonly #rows: RowStore;
  readonly #writer: RecordWriter;
  readonly #deps: OverwriteDeps;

  constructor(rows: RowStore, writer: RecordWriter, deps: OverwriteDeps) {
    this.#rows = rows;
    this.#writer = writer;
    this.#deps = deps;
  }

  /**
   * Fast path for an unconditional SET: replaces all siblings, usually without decoding them.
   * `value` may be borrowed. Returns undefined if the row is not in memory, the key is a collection
   * or a counter, or the value has already expired.
   */
  overwrite(recordKey: RecordKey, value: VisibleValue): StagedRow | undefined {
    const found = this.#hasExpired(value.expireAtMs)
      ? undefined
      : this.#rows.peekForUpdate(recordKey);
    if (found === undefined) return undefined;
    const existing = nonEmpty(found);
    if (existing !== undefined && (storedCollectionKind(existing) !== 0 || isCounterRow(existing)))
      return undefined;
    const status = statusAfterOverwrite(
      existing && readRecordStatus(existing),
      liveRecordStatus(value.expireAtMs),
    );
    const row =
      this.#encodeOverwriteFast(recordKey, existing, value, status) ??
      this.#encodeOverwrite(recordKey, existing, value, status);
    return { recordKey, previous: existing, row, status };
  }

  /**
   * Builds the new row directly from the old row's bytes. Returns undefined if the record must be
   * decoded.
   */
  #encodeOverwriteFast(
    recordKey: RecordKey,
    existing: Buffer | undefined,
    { bytes, expireAtMs }: VisibleValue,
    status: RecordStatus,
  ): Buffer | undefined {
    const { actors, clock } = this.#deps;
    const writer = existing === undefined ? -1 : localActorIndex(existing, clock.last);
    if (existing === undefined || writer < 0 || epochOf(existing) !== actors.epoch)
      return undefined;
    const timestamp = clock.tick(this.#deps.system.clock.wallMs());
    const write = { actorIndex: writer, timestamp, expireAtMs, bytes };
    return encodeOverwriteRow(
      recordKey.storageKey,
      existing,
      write,
      status,
      this.#deps.system.hashes.crc32,
    );
  }

  #encodeOverwrite(
    recordKey: RecordKey,
    existing: Buffer | undefined,
    { bytes, expireAtMs }: VisibleValue,
    status: RecordStatus,
  ): Buffer {
    const current = this.#writer.current(recordKey, existing);
    const dot = current.issue(current.vv);
    const record = putCoveringAll(current, plainSibling(dot, bytes, expireAtMs));
    const { state, dueAtMs } = status;
    const stored = { state, dueAtMs, localActors: current.localActors, record };
    return encodeRecordRow(recordKey.storageKey, stored, this.#deps.system.hashes.crc32);
  }

  /**
   * Fast path for replication: a record that supersedes the local one is stored as it was received.
   * `record` is encoded and may be borrowed. Returns undefined for any other record, or if `peek`
   * does not find the local row; use `merge` then.
   */
  successor(recordKey: RecordKey, record: Buffer, peek: FindRow): StagedRow | undefined {
    const found = this.#deps.prunedActors.has(recordKey) ? undefined : peek(recordKey);
    if (found === undefined) return undefined;
    const existing = nonEmpty(found);
    const flushTimestamp = this.#deps.flushed().of(recordKey.db);
    const next =
      this.#acceptValue(record, existing, flushTimestamp) ??
      this.#acceptRecord(record, existing, flushTimestamp);
    if (next === undefined) return undefined;
    const status = statusAfterOverwrite(existing && readRecordStatus(existing), next);
    const row = rowFromEncodedRecord(
      recordKey.storageKey,
      record,
      status,
      existing,
      this.#deps.system.hashes.crc32,
    );
    return { recordKey, previous: existing, row, status };
  }

  /** Returns the status of a single live value that supersedes `existing`, without decoding either. */
  #acceptValue(
    record: Buffer,
    existing: Buffer | undefined,
    flushTimestamp: Timestamp,
  ): RecordStatus | undefined {
    const start = existing === undefined ? 0 : recordStart(existing);
    if (overwriteTimestamp(record, existing, start) <= flushTimestamp) return undefined;
    const expireAtMs = peekExpiry(record);
    if (this.#hasExpired(expireAtMs)) return undefined;
    if (!this.#deps.peerTimestamps.observeNewest(peekMaxTimestamp(record))) return undefined;
    return liveRecordStatus(expireAtMs);
  }

  /** Like `acceptValue` for any other record, such as a tombstone or a collection's metadata. */
  #acceptRecord(
    bytes: Buffer,
    existing: Buffer | undefined,
    flushTimestamp: Timestamp,
  ): RecordStatus | undefined {
    const { peerTimestamps, system } = this.#deps;
    const record = decodeIfValid(bytes);
    if (record === undefined || withoutFlushed(record, flushTimestamp) !== record) return undefined;
    if (mergeIncoming(new LazyRecord(existing, flushTimestamp), record) !== record)
      return undefined;
    for (const { timestamp } of record.vv)
      if (!peerTimestamps.observeNewest(timestamp)) return undefined;
    const nowMs = expiryTimeMs(system.clock);
    return computeRecordStatus(record, nowMs, toWallMs(system.clock, nowMs));
  }

  #hasExpired(expireAtMs: number): boolean {
    return expireAtMs !== 0 && expireAtMs <= expiryTimeMs(this.#deps.system.clock);
  }
}

/** An invalid record is left to `merge`, which refuses its transaction. */
function decodeIfValid(bytes: Buffer): Record | undefined {
  try {
    return decodeRecord(bytes);
  } catch (error) {
    if (error instanceof CodecError) return undefined;
    throw error;
  }
}
