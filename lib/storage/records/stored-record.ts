/**
 * Encodes the row of a record or hint. Its header holds node-local metadata that is never
 * replicated:
 *
 *   local actors  The epoch and actors under which this node writes the key (actor-rule.ts).
 *                 They are stored with the record so that losing the record retires them.
 *   status        The record state (standing.ts) and cleanup time, so that the row alone
 *                 determines its contribution to the counters and the cleanup index.
 *
 *   body = state u8 | cleanup time u48 | epoch u48 | actors n u8 | n times u48
 *        | record (causal/record-codec)
 */
import { assert } from '../../base/assert.ts';
import { copyInto, readU48, view, writeU48 } from '../../base/bytes.ts';
import type { Record } from '../../model/causal/record.ts';
import {
  decodeRecord,
  decodeVersionVector,
  recordBytes,
  writeRecord,
} from '../../model/causal/record-codec.ts';
import type { Timestamp } from '../../model/causal/stamp-clock.ts';
import {
  findActorIndex,
  overwriteBytes,
  type PlainWrite,
  peekSingleExpiringDot,
  writeOverwrite,
} from '../../model/causal/successor.ts';
import type { VersionVector } from '../../model/causal/version-vector.ts';
import { isExpired } from '../../model/causal/visible.ts';
import { bodyEnd, bodyStart, type Crc32, newRow, seal } from '../engine/row.ts';
import { actorFor, type Mine } from './actor-rule.ts';
import {
  isOver,
  liveUntil,
  type Noted,
  type Standing,
  standingCodes,
  standingOf,
} from './standing.ts';

const standings = Object.keys(standingCodes) as readonly Standing[];
const live = liveUntil(0);

interface Bookkeeping extends Noted {
  readonly mine: Mine;
}

export interface StoredRecord extends Bookkeeping {
  readonly record: Record;
}

const epochAt = 7;
const actorCountAt = 13;
const headBytes = 14;
const actorBytes = 6;

function storedBytes({ mine, record }: StoredRecord): number {
  return headBytes + mine.actors.length * actorBytes + recordBytes(record);
}

function writeStored(target: Buffer, offset: number, stored: StoredRecord): number {
  const { standing, agendaAtMs, mine } = stored;
  target[offset] = standingCodes[standing];
  writeU48(target, agendaAtMs, offset + 1);
  writeU48(target, mine.epoch, offset + epochAt);
  target[offset + actorCountAt] = mine.actors.length;
  let at = offset + headBytes;
  for (const actor of mine.actors) at = writeU48(target, actor, at);
  return writeRecord(target, at, stored.record);
}

/** Encodes a record and its local metadata as a checksummed row. */
export function sealStored(key: Buffer, stored: StoredRecord, crc32: Crc32): Buffer {
  const row = newRow(storedBytes(stored));
  writeStored(row, bodyStart, stored);
  seal(key, row, crc32);
  return row;
}

/**
 * Builds a row from an already encoded record, keeping the epoch and actors of the previous row.
 */
export function sealEncoded(
  key: Buffer,
  record: Buffer,
  noted: Noted,
  previous: Buffer | undefined,
  crc32: Crc32,
): Buffer {
  const before = previous ?? noBookkeeping;
  const recordAt = recordStart(before);
  const row = newRow(recordAt - bodyStart + record.length);
  startRow(row, noted, before, recordAt);
  copyInto(row, recordAt, record);
  seal(key, row, crc32);
  return row;
}

/**
 * Returns the version vector index of this node's first actor for the key (see `findActorIndex`), or
 * -1 if there is none or the record must be decoded.
 */
export function placeOfWriter(row: Buffer, last: Timestamp): number {
  if (row[bodyStart + actorCountAt] === 0) return -1;
  const actor = readU48(row, bodyStart + headBytes);
  return findActorIndex(row, recordStart(row), actor, last);
}

export function epochOf(row: Buffer): number {
  return readU48(row, bodyStart + epochAt);
}

/** Builds the row for a plain write that replaces `previous`, keeping its epoch and actors. */
export function sealSuccessor(
  key: Buffer,
  previous: Buffer,
  write: PlainWrite,
  noted: Noted,
  crc32: Crc32,
): Buffer {
  const recordAt = recordStart(previous);
  const row = newRow(recordAt - bodyStart + overwriteBytes(previous, recordAt, write));
  startRow(row, noted, previous, recordAt);
  writeOverwrite(row, recordAt, previous, recordAt, write);
  seal(key, row, crc32);
  return row;
}

/** Writes everything before the record; epoch and actors are copied from `previous`. */
function startRow(row: Buffer, noted: Noted, previous: Buffer, recordAt: number): void {
  row[bodyStart] = standingCodes[noted.standing];
  writeU48(row, noted.agendaAtMs, bodyStart + 1);
  for (let at = bodyStart + epochAt; at < recordAt; at += 1) row[at] = previous[at] as number;
}

/** A row header with no epoch and no actors. */
const noBookkeeping: Buffer = Buffer.alloc(bodyStart + headBytes);

/** Decodes a stored row. The record's values share memory with `row`. */
export function readStored(row: Buffer): StoredRecord {
  const { standing, agendaAtMs } = readStanding(row);
  return { standing, agendaAtMs, mine: readMine(row), record: readRecord(row) };
}

export function readRecord(row: Buffer): Record {
  return decodeRecord(row, recordStart(row), bodyEnd(row));
}

export function versionVectorIn(row: Buffer): VersionVector {
  return decodeVersionVector(row, recordStart(row));
}

/** Returns the highest timestamp in the row's version vector. */
export function newestStampIn(row: Buffer): Timestamp {
  let newest = 0;
  for (const { stamp } of versionVectorIn(row)) newest = Math.max(newest, stamp);
  return newest;
}

export function readMine(row: Buffer): Mine {
  const epoch = epochOf(row);
  const first = bodyStart + headBytes;
  // Most records have one actor, and a literal avoids the spare capacity that `push` allocates.
  if (row[bodyStart + actorCountAt] === 1) return { epoch, actors: [readU48(row, first)] };
  const actors: number[] = [];
  const recordAt = recordStart(row);
  for (let at = first; at < recordAt; at += actorBytes) actors.push(readU48(row, at));
  return { epoch, actors };
}

export function readStanding(row: Buffer): Noted {
  const code = row[bodyStart] as number;
  if (code === standingCodes.live) return live;
  const standing = standings[code];
  assert(standing !== undefined, 'a verified row must have a known record state');
  return { standing, agendaAtMs: readU48(row, bodyStart + 1) };
}

/** Returns the encoded record within a row, without copying. */
export function recordIn(row: Buffer): Buffer {
  return view(row, recordStart(row), bodyEnd(row));
}

/** The offset at which the record itself begins. */
export function recordStart(row: Buffer): number {
  return bodyStart + headBytes + (row[bodyStart + actorCountAt] ?? 0) * actorBytes;
}

/**
 * True if the record's entire history is a single write with a TTL, made by this node under an
 * actor created for that write.
 */
export function isOnlyWrite(row: Buffer): boolean {
  const dot = peekSingleExpiringDot(recordIn(row));
  return dot !== undefined && dot.actor === actorFor(dot.stamp, epochOf(row));
}

/** True if the element's row exists and is not marked as deleted or expired. */
export function isAlive(row: Buffer | undefined): boolean {
  return row !== undefined && !isOver(readStanding(row).standing);
}

/** True if the row has no live value at `nowMs`. */
export function isDead(row: Buffer, nowMs: number): boolean {
  const { standing, agendaAtMs } = readStanding(row);
  if (standing === 'deleted') return true;
  // An expired value becomes visible again if the clock steps back.
  if (!isExpired(agendaAtMs, nowMs)) return false;
  if (standing === 'expired') return true;
  return isOver(standingOf(readRecord(row), nowMs).standing);
}
