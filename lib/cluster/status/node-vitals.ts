/**
 * The encoding of the state that a member reports about itself.
 *
 *   vitals = u8 format 1 | u8 flags | version, notReadyReason, storageState (varint length, UTF-8)
 *            | u48 storageBytes | u48 records
 *            | varints ringVersion, unreachableMembers, hints, pendingPartitions
 *            | optional: u48 elections | u48 incompleteLoads | varint term
 *   flags  = 1 isChanging | 2 hasLayoutConflict | 4 isDiskFull | 8 servesReplicas
 *
 * Readers ignore other flags and trailing bytes, so that later versions can add fields.
 */

import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import type { NodeVitals } from './ring-report.ts';

const vitalsFormat = 1;

export function encodeVitals(vitals: NodeVitals): Buffer {
  const flags =
    (vitals.isChanging ? 1 : 0) |
    (vitals.hasLayoutConflict ? 2 : 0) |
    (vitals.isDiskFull ? 4 : 0) |
    (vitals.servesReplicas ? 8 : 0);
  return new ByteWriter(64)
    .byte(vitalsFormat)
    .byte(flags)
    .lengthPrefixed(Buffer.from(vitals.version))
    .lengthPrefixed(Buffer.from(vitals.notReadyReason))
    .lengthPrefixed(Buffer.from(vitals.storageState))
    .u48(vitals.storageBytes)
    .u48(vitals.records)
    .varint(vitals.ringVersion)
    .varint(vitals.unreachableMembers)
    .varint(vitals.hints)
    .varint(vitals.pendingPartitions)
    .u48(vitals.elections)
    .u48(vitals.incompleteLoads)
    .varint(vitals.term)
    .finish();
}

/** Throws a `CodecError` if the input is malformed. */
export function decodeVitals(bytes: Buffer): NodeVitals {
  const reader = new ByteReader('a status reply', bytes);
  const format = reader.byte();
  if (format !== vitalsFormat) throw reader.error(`has unsupported format ${format}`);
  const flags = reader.byte();
  const text = (): string => reader.bytes(reader.varint()).toString();
  return {
    version: text(),
    notReadyReason: text(),
    storageState: text(),
    storageBytes: reader.u48(),
    records: reader.u48(),
    ringVersion: reader.varint(),
    unreachableMembers: reader.varint(),
    hints: reader.varint(),
    pendingPartitions: reader.varint(),
    elections: reader.isAtEnd ? 0 : reader.u48(),
    incompleteLoads: reader.isAtEnd ? 0 : reader.u48(),
    term: reader.isAtEnd ? 0 : reader.varint(),
    isChanging: (flags & 1) !== 0,
    hasLayoutConflict: (flags & 2) !== 0,
    isDiskFull: (flags & 4) !== 0,
    servesReplicas: (flags & 8) !== 0,
  };
}
