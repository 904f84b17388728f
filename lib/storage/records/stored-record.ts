/**
 * Encodes the row of a record or hint. Its header holds node-local metadata that is never
 * replicated:
 *
 *   local actors  The epoch and actors under which this node writes the key (actor-allocator.ts).
 *                 They are stored with the record so that losing the record retires them.
 *   status        The record state (record-state.ts) and cleanup time, so that the row alone
 *                 determines its contribution to the counters and the cleanup index.
 *
 *   body = state u8 | cleanup time u48 | epoch u48 | actors n u8 | n times u48
 *        | record (causal/record-codec)
 */

import { assert } from '../../base/assert.ts';
import { copyInto, readU48, view, writeU48 } from '../../base/bytes.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import {
  findActorIndex,
  overwriteBytes,
  type PlainWrite,
  peekSingleExpiringDot,
  writeOverwrite,
} from '../../model/causal/overwrite.ts';
import type { Record } from '../../model/causal/record.ts';
import {
  counterRecordFormat,
  decodeRecord,
  decodeVersionVector,
  packedRecordFormat,
  recordBytes,
  writeRecord,
} from '../../model/causal/record-codec.ts';
import type { VersionVector } from '../../model/causal/version-vector.ts';
import { isExpired } from '../../model/causal/visibility.ts';
import {
  allocateRow,
  type Crc32,
  rowBodyEnd,
  rowBodyStart,
  writeRowChecksum,
} from '../engine/row.ts';
import { deriveActorId, type LocalActors } from './actor-allocator.ts';
import {
  computeRecordStatus,
  isDeadState,
  liveRecordStatus,
  type RecordState,
  type RecordStatus,
  recordStateCodes,
} from './record-state.ts';

const states = Object.keys(recordStateCodes) as readonly RecordState[];
const live = liveRecordStatus(0);

interface LocalMetadata extends RecordStatus {
  readonly localActors: LocalActors;
}

export interface StoredRecord extends LocalMetadata {
  readonly record: Record;
}

const epochAt = 7;
const actorCountAt = 13;
const headerBytes = 14;
const actorBytes = 6;

function storedBytes({ localActors, record }: StoredRecord): number {
  return headerBytes + localActors.actors.length * actorBytes + recordBytes(record);
}

function writeStored(target: Buffer, offset: number, stored: StoredRecord): number {
  const { state, dueAtMs, localActors } = stored;
  target[offset] = recordStateCodes[state];
  writeU48(target, dueAtMs, offset + 1);
  writeU48(target, localActors.epoch, offset + epochAt);
  target[offset + actorCountAt] = localActors.actors.length;
  let at = offset + headerBytes;
  for (const actor of localActors.actors) at = writeU48(target, actor, at);
  return writeRecord(target, at, stored.record);
}

/** Encodes a record and its local metadata as a checksummed row. */
export function encodeRecordRow(key: Buffer, stored: StoredRecord, crc32: Crc32): Buffer {
  const row = allocateRow(storedBytes(stored));
  writeStored(row, rowBodyStart, stored);
  writeRowChecksum(key, row, crc32);
  return row;
}

/**
 * Builds a row from an already encoded record, keeping the epoch and actors of the previous row.
 */
export function rowFromEncodedRecord(
  key: Buffer,
  record: Buffer,
  status: RecordStatus,
  previous: Buffer | undefined,
  crc32: Crc32,
): Buffer {
  const before = previous ?? emptyHeader;
  const recordAt = recordStart(before);
  const row = allocateRow(recordAt - rowBodyStart + record.length);
  writeHeader(row, status, before, recordAt);
  copyInto(row, recordAt, record);
  writeRowChecksum(key, row, crc32);
  return row;
}

/**
 * Returns the version vector index of this node's first actor for the key (see `findActorIndex`), or
 * -1 if there is none or the record must be decoded.
 */
export function localActorIndex(row: Buffer, last: Timestamp): number {
  if (row[rowBodyStart + actorCountAt] === 0) return -1;
  const actor = readU48(row, rowBodyStart + headerBytes);
  return findActorIndex(row, recordStart(row), actor, last);
}

export function epochOf(row: Buffer): number {
  return readU48(row, rowBodyStart + epochAt);
}

/** Builds the row for a plain write that replaces `previous`, keeping its epoch and actors. */
export function encodeOverwriteRow(
  key: Buffer,
  previous: Buffer,
  write: PlainWrite,
  status: RecordStatus,
  crc32: Crc32,
): Buffer {
  const recordAt = recordStart(previous);
  const row = allocateRow(recordAt - rowBodyStart + overwriteBytes(previous, recordAt, write));
  writeHeader(row, status, previous, recordAt);
  writeOverwrite(row, recordAt, previous, recordAt, write);
  writeRowChecksum(key, row, crc32);
  return row;
}

/** Writes everything before the record; epoch and actors are copied from `previous`. */
function writeHeader(row: Buffer, status: RecordStatus, previous: Buffer, recordAt: number): void {
  row[rowBodyStart] = recordStateCodes[status.state];
  writeU48(row, status.dueAtMs, rowBodyStart + 1);
  for (let at = rowBodyStart + epochAt; at < recordAt; at += 1) row[at] = previous[at] as number;
}

/** A row header with no epoch and no actors. */
const emptyHeader: Buffer = Buffer.alloc(rowBodyStart + headerBytes);

/** Decodes a stored row. The record's values share memory with `row`. */
export function decodeRecordRow(row: Buffer): StoredRecord {
  const { state, dueAtMs } = readRecordStatus(row);
  return { state, dueAtMs, localActors: readLocalActors(row), record: readRecord(row) };
}

export function readRecord(row: Buffer): Record {
  return decodeRecord(row, recordStart(row), rowBodyEnd(row));
}

export function versionVectorIn(row: Buffer): VersionVector {
  return decodeVersionVector(row, recordStart(row));
}

/** Returns the highest timestamp in the row's version vector. */
export function maxTimestampInRow(row: Buffer): Timestamp {
  let newest = 0;
  for (const { timestamp } of versionVectorIn(row)) newest = Math.max(newest, timestamp);
  return newest;
}

export function readLocalActors(row: Buffer): LocalActors {
  const epoch = epochOf(row);
  const first = rowBodyStart + headerBytes;
  // Most records have one actor, and a literal avoids the spare capacity that `push` allocates.
  if (row[rowBodyStart + actorCountAt] === 1) return { epoch, actors: [readU48(row, first)] };
  const actors: number[] = [];
  const recordAt = recordStart(row);
  for (let at = first; at < recordAt; at += actorBytes) actors.push(readU48(row, at));
  return { epoch, actors };
}

export function readRecordStatus(row: Buffer): RecordStatus {
  const code = row[rowBodyStart] as number;
  if (code === recordStateCodes.live) return live;
  const state = states[code];
  assert(state !== undefined, 'a verified row must have a known record state');
  return { state, dueAtMs: readU48(row, rowBodyStart + 1) };
}

/** Returns the encoded record within a row, without copying. */
export function encodedRecordInRow(row: Buffer): Buffer {
  return view(row, recordStart(row), rowBodyEnd(row));
}

export function isCounterRow(row: Buffer): boolean {
  return row[recordStart(row)] === counterRecordFormat;
}

/** True if the row is a collection's metadata with packs, even dead ones (packed-elements.ts). */
export function isPackedRow(row: Buffer): boolean {
  return row[recordStart(row)] === packedRecordFormat;
}

/** The offset at which the record itself begins. */
export function recordStart(row: Buffer): number {
  return rowBodyStart + headerBytes + (row[rowBodyStart + actorCountAt] ?? 0) * actorBytes;
}

/**
 * True if the record's entire history is a single write with a TTL, made by this node under an
 * actor created for that write.
 */
export function isSoleExpiringWrite(row: Buffer): boolean {
  const dot = peekSingleExpiringDot(encodedRecordInRow(row));
  return dot !== undefined && dot.actor === deriveActorId(dot.timestamp, epochOf(row));
}

/** True if the element's row exists and is not marked as deleted or expired. */
export function isLiveRow(row: Buffer | undefined): boolean {
  return row !== undefined && !isDeadState(readRecordStatus(row).state);
}

/** True if the row has no live value at `nowMs`. */
export function isDeadRow(row: Buffer, nowMs: number): boolean {
  const { state, dueAtMs } = readRecordStatus(row);
  if (state === 'deleted') return true;
  // An expired value becomes visible again if the clock steps back.
  if (!isExpired(dueAtMs, nowMs)) return false;
  if (state === 'expired') return true;
  return isDeadState(computeRecordStatus(readRecord(row), nowMs).state);
}

/** True if the row has a provisional sibling (provisional-mark.ts), even a flushed one. */
export function isProvisionalRow(row: Buffer): boolean {
  return row[rowBodyStart] === recordStateCodes.provisional;
}
