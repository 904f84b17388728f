/** Fuzz targets for the messages between regions, and for the ledger that their members share. */

import { CodecError } from '../../lib/base/byte-reader.ts';
import { StoreError } from '../../lib/base/errors.ts';
import {
  decodeHeartbeat,
  decodeJoin,
  decodeOrigin,
  decodeTable,
  encodeHeartbeat,
  encodeJoin,
  encodeOrigin,
  encodeTable,
} from '../../lib/cluster/regions/link-messages.ts';
import {
  decodeMemberStatus,
  encodeMemberStatus,
} from '../../lib/cluster/regions/member-messages.ts';
import { decodeLedger, encodeLedger, type Ledger } from '../../lib/cluster/regions/region-codec.ts';
import type { RegionTable } from '../../lib/cluster/regions/table-core.ts';
import { encodeRecord } from '../../lib/model/causal/record-codec.ts';
import {
  decodeRelayedStep,
  encodeRelayedStep,
} from '../../lib/replication/regions/reaper-relay.ts';
import {
  decodeBatch,
  decodeRangeHash,
  decodeSlotSummaries,
  encodeBatch,
  encodeRangeHash,
  encodeSlotSummaries,
} from '../../lib/replication/regions/record-messages.ts';
import {
  decodeRegionMessage,
  encodeRegionMessage,
  type RegionMessage,
} from '../../lib/replication/regions/region-channels.ts';
import { generateArray, sampleRecordKey, sampleVersionVector } from './samples.ts';
import { codecTarget, type FuzzTarget } from './target.ts';

const address = { host: 'one.example', port: 26_379 };
const ringTag = Buffer.alloc(8, 7);
const hash = { low: -5, high: 9 };

function tableOf(count: number): RegionTable {
  return generateArray(count, (at) => ({
    ...{ id: at, name: `region-${at}`, number: at % 4, admittedAtMs: 1000 * at },
    ...{ isRemoved: at === 1, addresses: [address], addressesAtMs: 5 },
  }));
}

function ledgerOf(count: number): Ledger {
  const marks = generateArray(count, (id) => ({
    id,
    deliveredUpToMs: 1,
    receivedUpToMs: 2,
    contactAtMs: 3,
  }));
  return { table: tableOf(count), isFilled: true, purgedUpToMs: 4, marks, leadMs: count };
}

function batchOf(count: number): Buffer {
  const bytes = encodeRecord({ vv: sampleVersionVector(2), siblings: [] });
  const records = generateArray(count, (at) => ({ recordKey: sampleRecordKey(at), bytes }));
  return encodeBatch({ metadata: records.slice(1), records }, { of: () => 0 });
}

export const regionTargets: readonly FuzzTarget[] = [
  codecTarget('region ledger', {
    values: [0, 3].map(ledgerOf),
    write: encodeLedger,
    read: decodeLedger,
    sized: ledgerOf,
  }),
  codecTarget('region table', {
    values: [0, 3].map(tableOf),
    write: encodeTable,
    read: decodeTable,
    sized: tableOf,
  }),
  codecTarget<ReturnType<typeof decodeOrigin>>('region description', {
    values: [{ ringKey: Buffer.alloc(32, 1), databases: 16, colocatedPrefixes: 'bull:*:' }],
    write: encodeOrigin,
    read: decodeOrigin,
  }),
  codecTarget<ReturnType<typeof decodeJoin>>('region join', {
    values: [{ ringTag, id: 2 ** 40, name: 'west', addresses: [address, address] }],
    write: encodeJoin,
    read: decodeJoin,
  }),
  codecTarget<ReturnType<typeof decodeHeartbeat>>('region heartbeat', {
    values: [0, 3000].map((leadMs) => ({
      ...{ ringTag, from: 0, to: 2, table: tableOf(3), nowMs: 9, startedAtMs: 1, isFilled: true },
      ...{ deliveredUpToMs: 8, contactAtMs: 7, completeUpToMs: 6, purgedUpToMs: 5 },
      ...{ reapToken: 77, obstacle: 'member n1 is down', flushed: [0, 99], leadMs },
    })),
    write: encodeHeartbeat,
    read: decodeHeartbeat,
  }),
  codecTarget<ReturnType<typeof decodeMemberStatus>>('region status', {
    values: [
      {
        ...{ name: 'west', address, startedAtMs: 1, ledger: ledgerOf(2) },
        links: [{ id: 1, gapAtMs: 1, streamedUpToMs: 4, repairedAtMs: 3, unsettledAtMs: 2 }],
      },
    ],
    write: encodeMemberStatus,
    read: decodeMemberStatus,
  }),
  {
    name: 'region records',
    corpus: [1, 4].map(batchOf),
    errors: [CodecError, StoreError],
    read: decodeBatch,
    sized: batchOf,
  },
  codecTarget<ReturnType<typeof decodeSlotSummaries>>('region slots', {
    values: [[{ slot: 16_383, hashes: [hash, hash] }]],
    write: encodeSlotSummaries,
    read: (body) => decodeSlotSummaries(body, 2),
  }),
  {
    name: 'region range',
    corpus: [encodeRangeHash({ from: sampleRecordKey(1).storageKey, to: Buffer.from('e'), hash })],
    errors: [CodecError, StoreError],
    read: decodeRangeHash,
  },
  codecTarget<ReturnType<typeof decodeRelayedStep>>('relayed reaper step', {
    values: [{ kind: 33, tableVersion: 2, token: 77, body: Buffer.from('step') }],
    write: encodeRelayedStep,
    read: decodeRelayedStep,
  }),
  codecTarget<RegionMessage>('region publication', {
    values: [{ kind: 'shard', channel: Buffer.from('news'), message: Buffer.from('text') }],
    write: encodeRegionMessage,
    read: decodeRegionMessage,
  }),
];
