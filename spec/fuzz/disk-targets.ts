/** Fuzz targets for data read from disk. Rows are decoded only if their checksum is valid. */
import { StoreError } from '../../lib/base/errors.ts';
import {
  decodeIdentity,
  encodeIdentity,
  IdentityError,
} from '../../lib/cluster/membership/identity.ts';
import { decodeBatchRow, encodeBatchRow } from '../../lib/storage/engine/batch-row.ts';
import {
  agendaKey,
  batchKey,
  dataKey,
  hintKey,
  parseAgendaKey,
  parseDataKey,
  parseHintKey,
} from '../../lib/storage/engine/keys.ts';
import { isSound } from '../../lib/storage/engine/row.ts';
import { FlushStamps } from '../../lib/storage/records/flush-stamps.ts';
import {
  readStored,
  type StoredRecord,
  sealStored,
} from '../../lib/storage/records/stored-record.ts';
import { memberId } from '../model/ring/arbitraries.ts';
import { hashes, many, placeOf, records, ringKey } from './samples.ts';
import { codec, sealed, type Target } from './target.ts';

const { crc32 } = hashes;
const { storageKey } = placeOf(1);
const nodeId = Buffer.from(memberId(0), 'hex');
const keyErrors = [StoreError];

const stored = records.map(
  (record, index): StoredRecord => ({
    standing: 'live',
    agendaAtMs: 0,
    mine: { epoch: 5, actors: many(index % 3, (actor) => actor + 1) },
    record,
  }),
);

const batch = { number: 9, first: 2, count: -3, low: 4, high: 5, ceiling: 6 };

export const diskTargets: readonly Target[] = [
  sealed(
    'record row',
    stored.map((one) => sealStored(storageKey, one, crc32)),
    (row) => (isSound(storageKey, row, crc32) ? readStored(row) : undefined),
    [StoreError],
  ),
  sealed(
    'batch row',
    [0, 1, 40].map((count) => {
      const tallies = new Map(many(count, (index) => [index, index + 1]));
      return encodeBatchRow(batchKey(9), { ...batch, tallies }, crc32);
    }),
    (row) => decodeBatchRow(batchKey(9), row, crc32),
    [StoreError],
  ),
  codec('data key', {
    values: many(9, (index) => parseDataKey(placeOf(index).storageKey)),
    write: (key) => dataKey(key, key.key, key.element),
    read: parseDataKey,
    errors: keyErrors,
  }),
  codec('hint key', {
    values: [{ target: nodeId, dataKey: storageKey }],
    write: (key) => hintKey(key.target, key.dataKey),
    read: parseHintKey,
    errors: keyErrors,
  }),
  codec('agenda key', {
    values: [{ atMs: 2 ** 40, dataKey: storageKey }],
    write: (key) => agendaKey('expires', key.atMs, key.dataKey),
    read: parseAgendaKey,
    errors: keyErrors,
  }),
  codec('flush stamps', {
    values: [FlushStamps.none(16), new FlushStamps([1, 2 ** 52])],
    write: (stamps) => stamps.encode(),
    read: FlushStamps.decode,
    sized: (count) => new FlushStamps(many(count, (index) => index)),
  }),
  codec('identity', {
    values: ['', 'carts'].map((clusterName) => ({
      ...{ nodeId, ringKey, clusterName },
      ...{ partitions: 1024, databases: 16, n: 3 },
    })),
    write: encodeIdentity,
    read: decodeIdentity,
    errors: [IdentityError],
  }),
];
