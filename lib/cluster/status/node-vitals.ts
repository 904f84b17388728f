/**
 * The encoding of the state that a member reports about itself.
 *
 *   vitals = u8 format 1 | u8 flags | version, notReadyReason, storageState (varint length, UTF-8)
 *            | u48 storageBytes | u48 records
 *            | varints ringVersion, unreachableMembers, hints, pendingPartitions
 *            | optional: u48 elections | u48 incompleteLoads | varint term
 *            | optional: varint count | worker*
 *            | optional: varint count | (key prefix | u48 transactions)*
 *   worker = name | u8 state | u48 rounds | u48 1 + age of the last round in ms, or 0 | lastError
 *   flags  = 1 isChanging | 2 hasLayoutConflict | 4 isDiskFull | 8 servesReplicas
 *
 * Readers ignore other flags and trailing bytes, so that later versions can add fields.
 */

import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import type { NodeVitals, SharedPrefix, WorkerReport } from './ring-report.ts';

const vitalsFormat = 1;
const workerStates = ['idle', 'scheduled', 'running'] as const;

export function encodeVitals(vitals: NodeVitals): Buffer {
  const flags =
    (vitals.isChanging ? 1 : 0) |
    (vitals.hasLayoutConflict ? 2 : 0) |
    (vitals.isDiskFull ? 4 : 0) |
    (vitals.servesReplicas ? 8 : 0);
  const writer = new ByteWriter(1024)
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
    .varint(vitals.workers.length);
  for (const { name, state, rounds, lastRoundAgeMs, lastError } of vitals.workers) {
    writer.lengthPrefixed(Buffer.from(name)).byte(workerStates.indexOf(state)).u48(rounds);
    writer.u48((lastRoundAgeMs ?? -1) + 1).lengthPrefixed(Buffer.from(lastError));
  }
  writer.varint(vitals.crossGroupPrefixes.length);
  for (const { prefix, transactions } of vitals.crossGroupPrefixes)
    writer.lengthPrefixed(Buffer.from(prefix)).u48(transactions);
  return writer.finish();
}

/** Throws a `CodecError` if the input is malformed. */
export function decodeVitals(bytes: Buffer): NodeVitals {
  const reader = new ByteReader('a status reply', bytes);
  const format = reader.byte();
  if (format !== vitalsFormat) throw reader.error(`has unsupported format ${format}`);
  const flags = reader.byte();
  return {
    version: readText(reader),
    notReadyReason: readText(reader),
    storageState: readText(reader),
    storageBytes: reader.u48(),
    records: reader.u48(),
    ringVersion: reader.varint(),
    unreachableMembers: reader.varint(),
    hints: reader.varint(),
    pendingPartitions: reader.varint(),
    elections: reader.isAtEnd ? 0 : reader.u48(),
    incompleteLoads: reader.isAtEnd ? 0 : reader.u48(),
    term: reader.isAtEnd ? 0 : reader.varint(),
    workers: readWorkers(reader),
    crossGroupPrefixes: readPrefixes(reader),
    isChanging: (flags & 1) !== 0,
    hasLayoutConflict: (flags & 2) !== 0,
    isDiskFull: (flags & 4) !== 0,
    servesReplicas: (flags & 8) !== 0,
  };
}

function readWorkers(reader: ByteReader): readonly WorkerReport[] {
  const workers: WorkerReport[] = [];
  for (let left = reader.isAtEnd ? 0 : reader.varint(); left > 0; left -= 1) {
    const name = readText(reader);
    const state = workerStates[reader.byte()];
    if (state === undefined) throw reader.error('has an unknown worker state');
    const rounds = reader.u48();
    const age = reader.u48();
    workers.push({
      name,
      state,
      rounds,
      lastRoundAgeMs: age === 0 ? null : age - 1,
      lastError: readText(reader),
    });
  }
  return workers;
}

function readPrefixes(reader: ByteReader): readonly SharedPrefix[] {
  const prefixes: SharedPrefix[] = [];
  for (let left = reader.isAtEnd ? 0 : reader.varint(); left > 0; left -= 1)
    prefixes.push({ prefix: readText(reader), transactions: reader.u48() });
  return prefixes;
}

function readText(reader: ByteReader): string {
  return reader.bytes(reader.varint()).toString();
}
