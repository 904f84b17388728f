/** Fuzz targets for data read from disk. Rows are decoded only if their checksum is valid. */

import { CodecError } from '../../lib/base/byte-reader.ts';
import { StoreError } from '../../lib/base/errors.ts';
import {
  decodeIdentity,
  encodeIdentity,
  type Identity,
  IdentityError,
} from '../../lib/cluster/membership/identity.ts';
import { decodeBatchRow, encodeBatchRow } from '../../lib/storage/engine/batch-row.ts';
import {
  batchKey,
  cleanupIndexKey,
  dataKey,
  hintKey,
  parseCleanupIndexKey,
  parseDataKey,
  parseHintKey,
} from '../../lib/storage/engine/keys.ts';
import { isRowIntact } from '../../lib/storage/engine/row.ts';
import { encodeCollectionMeta } from '../../lib/storage/records/base-snapshots.ts';
import { FlushTimestamps } from '../../lib/storage/records/flush-timestamps.ts';
import { createPack, type Pack, PackCursor, readPacks } from '../../lib/storage/records/packs.ts';
import {
  decodeRecordRow,
  encodeRecordRow,
  type StoredRecord,
} from '../../lib/storage/records/stored-record.ts';
import { memberId } from '../model/ring/arbitraries.ts';
import { generateArray, hashes, records, ringKey, sampleRecordKey } from './samples.ts';
import { codecTarget, type FuzzTarget, tamperProofTarget } from './target.ts';

const { crc32 } = hashes;
const { storageKey } = sampleRecordKey(1);
const nodeId = Buffer.from(memberId(0), 'hex');
const keyErrors = [StoreError];

const stored = records.map(
  (record, index): StoredRecord => ({
    state: 'live',
    dueAtMs: 0,
    localActors: { epoch: 5, actors: generateArray(index % 3, (actor) => actor + 1) },
    record,
  }),
);

function samplePack(index: number): Pack {
  const elements = generateArray(3, (at) => ({ name: `f${at}`, value: 'x'.repeat(70 * at) }));
  return createPack({ actor: index + 1, timestamp: 1000 }, 1, elements);
}

const batch = { number: 9, first: 2, count: -3, low: 4, high: 5, ceiling: 6 };

export const diskTargets: readonly FuzzTarget[] = [
  tamperProofTarget(
    'record row',
    stored.map((one) => encodeRecordRow(storageKey, one, crc32)),
    (row) => (isRowIntact(storageKey, row, crc32) ? decodeRecordRow(row) : undefined),
    [StoreError],
  ),
  tamperProofTarget(
    'batch row',
    [0, 1, 40].map((count) => {
      const counters = new Map(generateArray(count, (index) => [index, index + 1]));
      return encodeBatchRow(batchKey(9), { ...batch, counters }, crc32);
    }),
    (row) => decodeBatchRow(batchKey(9), row, crc32),
    [StoreError],
  ),
  codecTarget<readonly Pack[]>('packs', {
    values: generateArray(3, (count) => generateArray(count, samplePack)),
    write: (packs) => encodeCollectionMeta(1, [], packs),
    read: (value): readonly Pack[] => {
      const packs = readPacks(value);
      for (const pack of packs) new PackCursor(pack).seek('missing');
      return packs;
    },
    sized: (count) => generateArray(count, samplePack),
  }),
  codecTarget('data key', {
    values: generateArray(9, (index) => parseDataKey(sampleRecordKey(index).storageKey)),
    write: (key) => dataKey(key, key.key, key.element),
    read: parseDataKey,
    errors: keyErrors,
  }),
  codecTarget('hint key', {
    values: [{ target: nodeId, dataKey: storageKey }],
    write: (key) => hintKey(key.target, key.dataKey),
    read: parseHintKey,
    errors: keyErrors,
  }),
  codecTarget('agenda key', {
    values: [{ atMs: 2 ** 40, dataKey: storageKey }],
    write: (key) => cleanupIndexKey('expires', key.atMs, key.dataKey),
    read: parseCleanupIndexKey,
    errors: keyErrors,
  }),
  codecTarget('flush stamps', {
    values: [FlushTimestamps.none(16), new FlushTimestamps([1, 2 ** 52])],
    write: (timestamps) => timestamps.encode(),
    read: FlushTimestamps.decode,
    sized: (count) => new FlushTimestamps(generateArray(count, (index) => index)),
  }),
  codecTarget<Identity>('identity', {
    values: ['', 'carts'].map((clusterName) => ({
      ...{ nodeId, ringKey, clusterName, colocatedPrefixes: clusterName && 'bull:*:' },
      ...{ partitions: 1024, databases: 16, n: 3 },
    })),
    write: encodeIdentity,
    read: decodeIdentity,
    errors: [CodecError, IdentityError],
  }),
];
