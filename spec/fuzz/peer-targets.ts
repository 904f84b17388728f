/** Fuzz targets for peer messages about keys and records. */

import { CodecError } from '../../lib/base/byte-reader.ts';
import { ByteWriter } from '../../lib/base/byte-writer.ts';
import { emptyBytes } from '../../lib/base/bytes.ts';
import { RedisError, StoreError } from '../../lib/base/errors.ts';
import { Pings } from '../../lib/cluster/leadership/pings.ts';
import { RingClock } from '../../lib/cluster/membership/ring-clock.ts';
import { type Frame, FrameReader, FrameWriter } from '../../lib/cluster/transport/peer-frames.ts';
import { decodeBatch, encodeBatch } from '../../lib/commands/forwarding/delegated.ts';
import { decodeRecord, recordBytes, writeRecord } from '../../lib/model/causal/record-codec.ts';
import { encodeEndpoint } from '../../lib/model/ring/client-endpoint.ts';
import { SlotSet } from '../../lib/model/ring/slot-set.ts';
import { decodeUpdate, updateBytes, writeUpdate } from '../../lib/model/strings/update-codec.ts';
import {
  ErrorReply,
  MapReply,
  type Reply,
  SetReply,
  SimpleString,
} from '../../lib/redis/resp/reply.ts';
import { decodeReply, encodeReply } from '../../lib/redis/resp/reply-codec.ts';
import {
  decodeLeafHashes,
  decodePurgeEntries,
  encodeLeafHashes,
  encodePurgeEntries,
  purgeActions,
} from '../../lib/replication/antientropy/reaping-messages.ts';
import {
  decodeDifferingPartitions,
  decodeLeafRequest,
  decodeLeafSegment,
  decodeLeafSegmentRequest,
  decodeLeafSummaries,
  decodeTreeHashRequest,
  encodeDifferingPartitions,
  encodeLeafRequest,
  encodeLeafSegment,
  encodeLeafSegmentRequest,
  encodeTreeHashRequest,
  type RecordSummary,
  writeLargeLeafMarker,
  writeLeafSummary,
} from '../../lib/replication/antientropy/sync-messages.ts';
import type { UpdateResult } from '../../lib/replication/coordinator/common/coordinator.ts';
import {
  decodeHint,
  decodeReplicate,
  decodeReplicateAll,
  decodeReplicateResponse,
  encodeHint,
  encodeReplicate,
  encodeReplicateResponse,
  type ReplicateRequest,
  writeReplicateRequest,
} from '../../lib/replication/coordinator/common/replicate-messages.ts';
import {
  type DigestComparison,
  decodeComparisons,
  decodeReadRequest,
  decodeReadResponse,
  encodeReadRequest,
  encodeReadResponse,
  type ReadResponse,
  writeComparison,
} from '../../lib/replication/coordinator/reads/read-messages.ts';
import { decodeFlush, encodeFlush } from '../../lib/replication/coordinator/ring-flush.ts';
import {
  decodeScan,
  decodeScanPage,
  encodeScan,
  encodeScanPage,
} from '../../lib/replication/coordinator/ring-scan.ts';
import {
  decodeForward,
  decodeUpdateResult,
  decodeVersionVector,
  encodeForward,
  encodeUpdateResult,
  encodeVersionVector,
  type ForwardedWrite,
} from '../../lib/replication/coordinator/writes/forward-messages.ts';
import {
  decodeTransferPage,
  decodeTransferRequest,
  encodeTransferPage,
  encodeTransferRequest,
} from '../../lib/replication/handoff/transfer-messages.ts';
import { FlushTimestamps } from '../../lib/storage/records/flush-stamps.ts';
import type { Replica } from '../../lib/storage/replica/replica.ts';
import { clock, many, placeOf, recordOf, records, updates, vectorOf, vectors } from './samples.ts';
import { codec, type Streamed, streamOf, type Target } from './target.ts';

const frameBytesMax = 1024 * 1024;
/** Errors allowed for messages that contain a storage key, which may also be corrupt. */
const keyed = [CodecError, StoreError];
const head = { recordKey: placeOf(7), layout: 3, flushStamp: 77 };
const hash = { low: -5, high: 2 ** 30 };

function readFrames(pieces: readonly Buffer[]): Streamed {
  const reader = new FrameReader(frameBytesMax);
  const frames: Frame[] = [];
  for (const piece of pieces) {
    reader.push(piece);
    for (let frame = reader.next(); frame !== undefined; frame = reader.next()) frames.push(frame);
    if (reader.error !== undefined) break;
  }
  return { items: frames, fault: reader.error };
}

function framesOf(count: number, bodyBytes = 1): Buffer {
  const writer = new FrameWriter();
  for (let id = 0; id < count; id += 1) writer.write(7, id, 2 ** 40, Buffer.alloc(bodyBytes, id));
  return Buffer.concat(writer.take());
}

const forwarded: readonly ForwardedWrite[] = [
  ...updates.map((update) => ({ op: 'update', update, context: vectors[1] }) as const),
  { op: 'update', update: { kind: 'delete' }, context: undefined },
  { op: 'put', request: { context: vectorOf(2), value: Buffer.from('v'), expireAtMs: 9, w: 2 } },
  { op: 'put', request: { context: vectorOf(1), value: undefined, expireAtMs: 0, w: 2 } },
];

const answers: readonly ReadResponse[] = [
  { kind: 'nothing' },
  { kind: 'same' },
  { kind: 'version', version: Buffer.from('version') },
  { kind: 'large', version: Buffer.from('version'), recordBytes: 123_456_789 },
  ...records.map((record) => ({ kind: 'record', record }) as const),
];

const replies: readonly Reply[] = [
  [null, 1, -2n, 'text', Buffer.from('bytes'), [[], [[1]]]],
  new MapReply([['key', new SetReply([1.5])]]),
  new SimpleString('OK'),
  new ErrorReply('ERR'),
];

function batchOf(commands: number) {
  return {
    ...{ db: 1, r: 2, w: undefined },
    watched: [{ db: 0, key: Buffer.from('key'), version: 'version' }],
    commands: many(commands, () => [Buffer.from('GET'), Buffer.from('a')]),
    mayStop: commands > 1,
    isCounted: commands > 0,
    rules: commands > 1 ? 'on ~a -@all +get' : undefined,
  };
}

function hashedOf(count: number, each: number) {
  return many(count, (at) => ({ at, hashes: many(each, () => hash) }));
}

function offerOf(count: number): readonly RecordSummary[] {
  const marks = { isFresh: true, isDead: false, isCorrupt: false };
  return many(count, (index) => ({ ...hash, ...marks, recordKey: placeOf(index) }));
}

function pageOf(count: number) {
  const rows = many(count, (index) => ({ recordKey: placeOf(index), record: recordOf(1) }));
  return { flushStamps: [0, 5], next: placeOf(1).storageKey, records: rows };
}

function scannedOf(count: number) {
  const facts = { position: 2 ** 40, order: 5, stamp: 6, visible: true };
  return { next: 7, entries: many(count, (index) => ({ ...facts, key: Buffer.from(`${index}`) })) };
}

/** A stub replica, so that decoding a ping has no side effects. */
const replica = { flushed: FlushTimestamps.none(16), observeFlush: () => undefined };
const pings = new Pings(replica as unknown as Replica, new RingClock(clock), {
  bootNonce: 5,
  databases: { current: 16, raiseTo: () => undefined },
  endpoint: () =>
    encodeEndpoint({
      hostname: 'a.example',
      host: '127.0.0.2',
      ipv4: '',
      ipv6: '::1',
      port: 6379,
      tlsPort: 6380,
      busPort: 0,
    }),
  trackers: () => ({ adopted: 8, complete: 7, reading: 7, oldest: 7 }),
  disk: () => ({ opened: 2 ** 40, synced: 7, isWiped: false }),
  onProgress: () => undefined,
  onAnnouncement: () => undefined,
  term: () => 1,
  common: () => 1,
  isDamaged: () => false,
  nearestMs: () => 3,
});

function comparisonsOf(count: number): readonly DigestComparison[] {
  return many(count, (index) => ({
    layout: index,
    recordKey: placeOf(index),
    version: Buffer.from('version'),
  }));
}

/** The record bytes can be arbitrary, because the request decoder does not parse them. */
function replicateRequest(): ReplicateRequest {
  return { ...head, flags: 1, bytes: Buffer.from('a record') };
}

function bundleOf(requests: readonly ReplicateRequest[]): Buffer {
  const body = new ByteWriter(100);
  for (const request of requests)
    writeReplicateRequest(body, request, request.flags, request.bytes);
  return body.finish();
}

export const peerTargets: readonly Target[] = [
  {
    name: 'ping',
    corpus: [pings.body()],
    errors: [CodecError],
    read: (bytes) => pings.receive(1, bytes, 0),
  },
  streamOf('frames', [framesOf(0), framesOf(40), framesOf(2, 2500)], readFrames, framesOf),
  codec('record', {
    values: [...records, recordOf(20)],
    write: (record) => written(recordBytes(record), (to) => writeRecord(to, 0, record)),
    read: (bytes) => decodeRecord(bytes),
    canonical: true,
    sized: recordOf,
  }),
  codec('update', {
    values: updates,
    write: (update) => written(updateBytes(update), (to) => writeUpdate(to, 0, update)),
    read: (bytes) => decodeUpdate(bytes),
    canonical: true,
  }),
  codec('reply', {
    values: replies,
    write: encodeReply,
    read: decodeReply,
    sized: (count) => many(count, () => []),
  }),
  codec('replicate', {
    values: records.map((record) => ({ ...head, flags: 3, record })),
    write: (said) => encodeReplicate(said, said.flags, said.record),
    read: (body) => {
      const { bytes, ...said } = decodeReplicate(body);
      return { ...said, record: decodeRecord(bytes) };
    },
    errors: keyed,
  }),
  codec('replicateAll', {
    values: [[], many(2, replicateRequest)],
    write: bundleOf,
    read: decodeReplicateAll,
    sized: (count) => many(count, replicateRequest),
    errors: keyed,
  }),
  codec('replicated', {
    values: [undefined, ...records],
    write: encodeReplicateResponse,
    read: decodeReplicateResponse,
  }),
  codec('hint', {
    values: records.map((record) => ({ ...head, target: Buffer.alloc(20, 3), record })),
    write: (said) => encodeHint(said, said.target, said.record),
    read: decodeHint,
    errors: keyed,
  }),
  codec('read', {
    values: (['record', 'compare'] as const).map((mode) => ({
      ...{ ...head, mode, version: Buffer.from('version') },
    })),
    write: (said) => encodeReadRequest(said, said.mode, said.version),
    read: decodeReadRequest,
    errors: keyed,
  }),
  codec('compare', {
    values: [comparisonsOf(0), comparisonsOf(3)],
    write: (all) => {
      const body = new ByteWriter(100);
      for (const { layout, recordKey, version } of all)
        writeComparison(body, layout, recordKey, version);
      return body.finish();
    },
    read: decodeComparisons,
    errors: keyed,
    sized: comparisonsOf,
  }),
  codec('answer to read', { values: answers, write: encodeReadResponse, read: decodeReadResponse }),
  codec('forward', {
    values: forwarded.map((write) => ({
      ...{ ...head, options: { timeoutMs: 450, w: 2, r: 3 }, write },
    })),
    write: (said) => encodeForward(said, said.options, said.write),
    read: decodeForward,
    errors: keyed,
  }),
  codec('result of an update', {
    values: [undefined, { expireAtMs: 5, bytes: Buffer.from('value') }].map(
      (before): UpdateResult => ({
        ...{ applied: true, before, after: before, vv: vectorOf(2) },
      }),
    ),
    write: encodeUpdateResult,
    read: decodeUpdateResult,
  }),
  codec('version vector', {
    values: vectors,
    write: encodeVersionVector,
    read: decodeVersionVector,
    sized: vectorOf,
  }),
  codec<ReturnType<typeof decodeBatch>>('batch', {
    values: [batchOf(1), batchOf(20), { ...batchOf(2), reportsReads: true }],
    write: encodeBatch,
    read: decodeBatch,
    errors: [RedisError],
    sized: batchOf,
  }),
  codec('flush', {
    values: [{ stamp: 77, dbs: [0, 15] }],
    write: encodeFlush,
    read: decodeFlush,
    sized: (count) => ({ stamp: 77, dbs: many(count, () => 1) }),
  }),
  codec('scan', {
    values: [undefined, SlotSet.of([{ start: 5, end: 900 }])].map((slots) => ({
      ...{ db: 1, from: 2 ** 40, count: 10, ...(slots && { slots }) },
    })),
    write: encodeScan,
    read: decodeScan,
  }),
  codec('page of a scan', {
    values: [scannedOf(0), scannedOf(9)],
    write: encodeScanPage,
    read: decodeScanPage,
    sized: scannedOf,
  }),
  codec('transfer', {
    values: [
      { version: 1, slots: { from: 4, to: 6 }, resumeAfter: undefined, hashes: [hash, hash] },
      { version: 1, slots: { from: 0, to: 16384 }, resumeAfter: placeOf(1).storageKey, hashes: [] },
    ],
    write: encodeTransferRequest,
    read: decodeTransferRequest,
    errors: keyed,
  }),
  codec('page of a transfer', {
    values: [pageOf(0), pageOf(9)],
    write: encodeTransferPage,
    read: decodeTransferPage,
    errors: keyed,
    sized: pageOf,
  }),
  codec('hashes', {
    values: [1, 64].map((count) => ({ version: 3, items: hashedOf(count, 16) })),
    write: encodeTreeHashRequest,
    read: (bytes) => decodeTreeHashRequest(bytes, 16, 64),
  }),
  codec('differing hashes', {
    values: [hashedOf(2, 16)],
    write: encodeDifferingPartitions,
    read: (bytes) => decodeDifferingPartitions(bytes, 16),
    sized: (count) => hashedOf(count, 16),
  }),
  codec<{ version: number; leaves: readonly number[] }>('leaves', {
    values: [{ version: 3, leaves: [5, 70_000] }],
    write: ({ version, leaves }) => encodeLeafRequest(version, leaves),
    read: (bytes) => decodeLeafRequest(bytes, 32),
  }),
  codec('records of leaves', {
    values: [[], [offerOf(0), offerOf(3)], [offerOf(20), undefined, offerOf(1)]],
    write: (offers) => {
      const writer = new ByteWriter(64);
      for (const offer of offers) {
        if (offer === undefined) writeLargeLeafMarker(writer);
        else writeLeafSummary(writer, offer);
      }
      return writer.finish();
    },
    read: decodeLeafSummaries,
    errors: keyed,
    sized: (count) => [offerOf(count)],
  }),
  codec('the request for a part of a leaf', {
    values: [{ version: 3, from: placeOf(1).storageKey, to: placeOf(2).storageKey, hash }],
    write: encodeLeafSegmentRequest,
    read: decodeLeafSegmentRequest,
  }),
  codec<{ end: Buffer; summary: readonly RecordSummary[] } | undefined>('a part of a leaf', {
    values: [undefined, { end: placeOf(1).storageKey, summary: offerOf(3) }],
    write: (part) => (part === undefined ? emptyBytes : encodeLeafSegment(part.end, part.summary)),
    read: decodeLeafSegment,
    errors: keyed,
    sized: (count) => ({ end: placeOf(1).storageKey, summary: offerOf(count) }),
  }),
  codec('records to forget', {
    values: purgeActions.map((action, index) => ({
      version: 3,
      entries: many(index * 9, (at) => ({
        ...{ ...hash, action, recordKey: placeOf(at) },
        seen: action === 'leave' ? [{ actor: at, stamp: 7 }] : undefined,
      })),
    })),
    write: ({ version, entries }) => encodePurgeEntries(version, entries),
    read: decodePurgeEntries,
    errors: keyed,
  }),
  codec('leaves to give up', {
    values: [0, 1, 9].map((count) => ({
      version: 3,
      entries: many(count, (at) => ({ ...hash, leaf: at * 20_000 })),
    })),
    write: ({ version, entries }) => encodeLeafHashes(version, entries),
    read: decodeLeafHashes,
  }),
];

function written(length: number, write: (target: Buffer) => void): Buffer {
  const bytes = Buffer.alloc(length);
  write(bytes);
  return bytes;
}
