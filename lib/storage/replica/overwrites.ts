/** Stages writes that replace a whole cached record, working on its bytes without decoding them. */

import { expiryTimeMs } from '../../base/runtime/expiry-time.ts';
import { overwriteTimestamp, peekExpiry, peekMaxTimestamp } from '../../model/causal/overwrite.ts';
import { plainSibling, putCoveringAll } from '../../model/causal/record.ts';
import type { VisibleValue } from '../../model/strings/update.ts';
import { statusAfterOverwrite } from '../records/cleanup-index.ts';
import { storedCollectionKind } from '../records/meta-row.ts';
import type { RecordKey } from '../records/record-key.ts';
import type { RecordStatus } from '../records/record-state.ts';
import { liveRecordStatus } from '../records/record-state.ts';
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
import type { RowStore } from './rows/row-store.ts';
import { nonEmpty } from './rows/row-store.ts';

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
   * Fast path for replication: a single-value record that supersedes the local one is stored
   * without decoding. `record` is encoded and may be borrowed. Returns undefined for any other
   * record, or if the local row is not in memory; use `merge` then.
   */
  successor(recordKey: RecordKey, record: Buffer): StagedRow | undefined {
    const found = this.#deps.prunedActors.has(recordKey)
      ? undefined
      : this.#rows.peekForUpdate(recordKey);
    if (found === undefined) return undefined;
    const existing = nonEmpty(found);
    const timestamp = overwriteTimestamp(
      record,
      existing,
      existing === undefined ? 0 : recordStart(existing),
    );
    if (timestamp <= this.#deps.flushed().of(recordKey.db)) return undefined;
    const expireAtMs = peekExpiry(record);
    if (this.#hasExpired(expireAtMs)) return undefined;
    if (!this.#deps.peerTimestamps.observeNewest(peekMaxTimestamp(record))) return undefined;
    const status = statusAfterOverwrite(
      existing && readRecordStatus(existing),
      liveRecordStatus(expireAtMs),
    );
    const row = rowFromEncodedRecord(
      recordKey.storageKey,
      record,
      status,
      existing,
      this.#deps.system.hashes.crc32,
    );
    return { recordKey, previous: existing, row, status };
  }

  #hasExpired(expireAtMs: number): boolean {
    return expireAtMs !== 0 && expireAtMs <= expiryTimeMs(this.#deps.system.clock);
  }
}
