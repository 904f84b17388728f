/** Fuzz targets for the messages of cross-group transactions. */
import { CodecError } from '../../lib/base/byte-reader.ts';
import { ByteWriter } from '../../lib/base/byte-writer.ts';
import { StoreError } from '../../lib/base/errors.ts';
import { decodePlainValue, encodePlainValue, type PlainValue } from '../../lib/base/plain-value.ts';
import { encodeRecord } from '../../lib/model/causal/record-codec.ts';
import {
  decodeLeaseExtension,
  encodeLeaseExtension,
} from '../../lib/replication/locks/lease-messages.ts';
import {
  decodeLogOutcomes,
  decodeShippedLogs,
  encodeLogOutcomes,
  encodeShippedLogs,
  type ShippedLogs,
} from '../../lib/replication/pipeline/participant/participant-messages.ts';
import type { LogOutcome } from '../../lib/replication/transactions/remote-logs.ts';
import { generateArray, sampleRecord, sampleRecordKey } from './samples.ts';
import { codecTarget, type FuzzTarget } from './target.ts';

const errors = [CodecError, StoreError];
const operation: PlainValue = ['step', null, true, 0.5, [Buffer.from('word')]];

function sampleShippedLogs(count: number): ShippedLogs {
  const operations = [encodePlainValue(operation)];
  const logs = generateArray(count, (at) => ({ recordKey: sampleRecordKey(at), operations }));
  return { leaseId: 7, transactionId: 9, nowMs: 1000, r: 2, isStrict: true, logs };
}

function sampleLogOutcomes(count: number): readonly LogOutcome[] {
  const result = {
    bytes: Buffer.of(0),
    isError: false,
    isWrite: true,
    change: [null, 5000],
  } as const;
  // Only the decoder builds rows without a store, so start from an outcome that has none.
  const empty = encodeLogOutcomes([{ results: [result], rows: [], popped: [], isExpired: false }]);
  const writer = new ByteWriter(64);
  for (let at = 0; at < count; at += 1) {
    writer.bytes(empty.subarray(0, -1)).varint(1).lengthPrefixed(sampleRecordKey(at).storageKey);
    writer.lengthPrefixed(encodeRecord(sampleRecord(1)));
  }
  return decodeLogOutcomes(writer.finish());
}

export const participantTargets: readonly FuzzTarget[] = [
  codecTarget<PlainValue>('plain value', {
    values: [null, 'text', operation],
    write: (value) => encodePlainValue(value),
    read: (bytes) => decodePlainValue(bytes),
    sized: (count) => generateArray(count, () => operation),
  }),
  codecTarget('operation logs', {
    values: [0, 1, 3].map(sampleShippedLogs),
    write: encodeShippedLogs,
    read: decodeShippedLogs,
    errors,
    sized: sampleShippedLogs,
  }),
  codecTarget('log outcomes', {
    values: [1, 3].map(sampleLogOutcomes),
    write: (outcomes) => encodeLogOutcomes(outcomes),
    read: (bytes) => decodeLogOutcomes(bytes),
    errors,
    sized: sampleLogOutcomes,
  }),
  codecTarget('lease extension', {
    values: [{ isHeld: true, leaseId: 7, recordKeys: generateArray(2, sampleRecordKey) }],
    write: ({ leaseId, recordKeys, isHeld }) => encodeLeaseExtension(leaseId, recordKeys, isHeld),
    read: decodeLeaseExtension,
    errors,
  }),
];
