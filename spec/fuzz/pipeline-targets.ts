/** Fuzz targets for the messages of the write pipeline. */

import { ByteReader, CodecError } from '../../lib/base/byte-reader.ts';
import { ByteWriter } from '../../lib/base/byte-writer.ts';
import { emptyBytes } from '../../lib/base/bytes.ts';
import { StoreError } from '../../lib/base/errors.ts';
import { counterOf } from '../../lib/model/causal/counter-merge.ts';
import { emptyRecord, plainSibling, siblingKind } from '../../lib/model/causal/record.ts';
import {
  decodeLeaseRequest,
  encodeLeaseRequest,
} from '../../lib/replication/locks/lease-messages.ts';
import type { UpdateResult } from '../../lib/replication/operations/coordinator.ts';
import { quorumPolicy } from '../../lib/replication/operations/quorum-policy.ts';
import type {
  ForwardedKeyWrite,
  ForwardedRequest,
  ForwardedResult,
} from '../../lib/replication/pipeline/requests/forward-messages.ts';
import {
  decodeForwardedRequests,
  decodeUpdateResult,
  encodeUpdateResult,
  readForwardedResult,
  writeForwardedResult,
} from '../../lib/replication/pipeline/requests/forward-messages.ts';
import type { PopEntry, RelayedPopAcks } from '../../lib/replication/pops/pop-messages.ts';
import {
  decodePopReceipt,
  decodeRelayedPopAcks,
  encodePop,
  encodePopReceipt,
  encodeRelayedPopAcks,
  readPop,
} from '../../lib/replication/pops/pop-messages.ts';
import type { LeafQuery } from '../../lib/replication/reads/leaf-checks.ts';
import { decodeLeafQueries } from '../../lib/replication/reads/leaf-checks.ts';
import { decodeCommits, encodeCommit } from '../../lib/replication/replicator/commit-messages.ts';
import {
  createPopTombstone,
  findPopTombstone,
} from '../../lib/replication/transactions/pop-tombstones.ts';
import { readMark, withMark } from '../../lib/storage/records/provisional-mark.ts';
import { encodeForwardedRequests, rowOf } from '../replication/pipeline/pipeline-harness.ts';
import {
  generateArray,
  sampleRecord,
  sampleRecordKey,
  sampleVersionVector,
  updates,
} from './samples.ts';
import type { FuzzTarget } from './target.ts';
import { codecTarget } from './target.ts';

/** A storage key in a message may also be corrupt. */
const errors = [CodecError, StoreError];
const bytes = Buffer.from('value');
const context = sampleVersionVector(2);
const remove: ForwardedKeyWrite = {
  op: 'put',
  request: { context, value: undefined, expireAtMs: 0 },
};
const options = { context, returnsContext: true, detectsCreation: true };
const writes: readonly ForwardedKeyWrite[] = [
  ...updates.map((update) => ({ op: 'update', update, options: undefined }) as const),
  ...updates.map((update) => ({ op: 'update', update, options }) as const),
  { op: 'put', request: { context, value: bytes, expireAtMs: 9 } },
  remove,
];

const identity = { origin: 2 ** 40, sequence: 9, attempt: 1, layout: 3, ageMs: 200 };

function keyRequestOf(write: ForwardedKeyWrite, index: number): ForwardedRequest {
  const header = { recordKey: sampleRecordKey(index), layout: 3, flushTimestamp: 77 };
  return {
    ...header,
    write,
    timeoutMs: 450,
    policy: quorumPolicy(false, 'owner'),
    w: 2,
    r: 3,
    skipsLease: index % 2 === 0,
    identity: index % 3 === 0 ? undefined : { ...identity, followsBy: (index % 3) - 1 },
  };
}

const commands = {
  commands: bytes,
  timeoutMs: 450,
  policy: quorumPolicy(false, 'owner'),
  traits: { overwrites: true },
};

const poppedValue = plainSibling({ actor: 1000, timestamp: 5 }, Buffer.from('job'));

function popOf(count: number): PopEntry {
  const elements = generateArray(count, (index) => ({ name: `${index}`, value: 'job' }));
  return { number: 2 ** 40, popped: [{ recordKey: sampleRecordKey(1), kind: 'list', elements }] };
}

function relayedAcksOf(count: number): RelayedPopAcks {
  return {
    owner: Buffer.alloc(20, 7),
    numbers: Array.from({ length: count }, (_, at) => 2 ** 40 + at),
  };
}

function commitOf(count: number, pop?: PopEntry): Buffer {
  const rows = generateArray(count, (index) =>
    rowOf(sampleRecordKey(index), sampleRecord(1 + (index % 2))),
  );
  const header = { layout: 3, leaseId: count - 1, pop, reportsUnseen: pop === undefined };
  return encodeCommit(header, rows, { of: () => 77 });
}

function leafQueriesOf(count: number): readonly LeafQuery[] {
  return generateArray(count, (at) => ({
    layout: 1,
    db: at % 3,
    leaf: at % 999,
    low: -at | 0,
    high: at,
  }));
}

export const pipelineTargets: readonly FuzzTarget[] = [
  {
    name: 'forward',
    corpus: writes.map((write, at) => encodeForwardedRequests([keyRequestOf(write, at), commands])),
    errors,
    read: decodeForwardedRequests,
    sized: (count) =>
      encodeForwardedRequests(generateArray(count, (at) => keyRequestOf(remove, at))),
  },
  {
    name: 'provisional mark',
    corpus: [withMark(Buffer.of(1), { isInherited: true, expirySince: 77, expiredAtMs: 9 })],
    errors,
    read: (value) =>
      readMark({
        ...plainSibling({ actor: 1, timestamp: 1 }, value),
        kind: siblingKind.collection,
      }),
  },
  codecTarget<ForwardedResult>('forwarded result', {
    values: [
      { index: 0, isError: false, bytes: emptyBytes },
      { index: 300, isError: true, bytes },
    ],
    write: (result) => {
      const writer = new ByteWriter(16);
      writeForwardedResult(writer, result);
      return writer.finish();
    },
    read: (body) => readForwardedResult(new ByteReader('a result', body)),
  }),
  codecTarget<UpdateResult>('result of an update', {
    values: [undefined, { expireAtMs: 5, bytes }].map((before) => ({
      applied: true,
      before,
      after: before,
      vv: context,
    })),
    write: (result) => encodeUpdateResult(remove, result),
    read: decodeUpdateResult,
    sized: (count) => ({
      applied: true,
      before: undefined,
      after: undefined,
      vv: sampleVersionVector(count),
    }),
  }),
  codecTarget('leaf checks', {
    values: [1, 9].map(leafQueriesOf),
    write: (queries) => {
      const writer = new ByteWriter(64);
      for (const { layout, db, leaf, low, high } of queries)
        writer.varint(layout).byte(db).varint(leaf).int32(low).int32(high);
      return writer.finish();
    },
    read: decodeLeafQueries,
    sized: leafQueriesOf,
  }),
  {
    name: 'commits',
    corpus: [commitOf(1), commitOf(5), Buffer.concat([commitOf(2, popOf(2)), commitOf(1)])],
    errors,
    read: (body) => decodeCommits(body),
    sized: commitOf,
  },
  codecTarget('pop', {
    values: [0, 1, 9].map(popOf),
    write: (pop) => encodePop(pop),
    read: (body) => readPop(new ByteReader('a pop', body)),
    errors,
    sized: popOf,
  }),
  {
    name: 'pop tombstone',
    corpus: [undefined, counterOf(poppedValue)].map(
      (counter) =>
        createPopTombstone(poppedValue.dot, counter ? { ...poppedValue, counter } : poppedValue, 1)
          .bytes,
    ),
    errors: [CodecError, StoreError],
    read: (bytes) => {
      const siblings = [{ ...poppedValue, kind: siblingKind.tombstone, bytes }];
      return findPopTombstone({ vv: [poppedValue.dot], siblings }, 1, emptyRecord);
    },
  },
  codecTarget('pop receipt', {
    values: [0, 4000].map((delayMs) => ({ number: 7, recordKey: sampleRecordKey(1), delayMs })),
    write: encodePopReceipt,
    read: decodePopReceipt,
    errors,
  }),
  codecTarget('relayed pop acknowledgements', {
    values: [0, 3].map(relayedAcksOf),
    write: encodeRelayedPopAcks,
    read: decodeRelayedPopAcks,
    errors,
    sized: relayedAcksOf,
  }),
  codecTarget('lease request', {
    values: [0, 3].map((count) => ({
      leaseId: 7,
      recordKeys: generateArray(count, sampleRecordKey),
    })),
    write: ({ leaseId, recordKeys }) => encodeLeaseRequest(leaseId, recordKeys),
    read: decodeLeaseRequest,
    errors,
  }),
];
