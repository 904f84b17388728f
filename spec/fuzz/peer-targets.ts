/** Fuzz targets for peer messages about keys and records. */

import { CodecError } from '../../lib/base/byte-reader.ts';
import { ByteWriter } from '../../lib/base/byte-writer.ts';
import { emptyBytes } from '../../lib/base/bytes.ts';
import { RedisError, StoreError } from '../../lib/base/errors.ts';
import { Pings } from '../../lib/cluster/leadership/pings.ts';
import { RingClock } from '../../lib/cluster/membership/ring-clock.ts';
import {
  FrameReader,
  FrameWriter,
  type PeerMessage,
} from '../../lib/cluster/transport/peer-frames.ts';
import { decodeBatch, encodeBatch } from '../../lib/commands/forwarding/forwarded-batch.ts';
import { decodeRecord, recordBytes, writeRecord } from '../../lib/model/causal/record-codec.ts';
import type { ShareReport } from '../../lib/model/counters/folding.ts';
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
  decodeShareReport,
  decodeSharesRequest,
  encodeLeafHashes,
  encodePurgeEntries,
  encodeShareReport,
  encodeSharesRequest,
  purgeActions,
  type ReaperRequest,
} from '../../lib/replication/antientropy/reaper-messages.ts';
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
import {
  decodeTransferPage,
  decodeTransferRequest,
  encodeTransferPage,
  encodeTransferRequest,
} from '../../lib/replication/handoff/transfer-messages.ts';
import {
  decodeHint,
  decodeReplicate,
  decodeReplicateResponse,
  encodeHint,
  encodeReplicate,
  encodeReplicateResponse,
} from '../../lib/replication/messaging/replicate-messages.ts';
import {
  type DigestComparison,
  decodeComparisons,
  decodeReadRequest,
  decodeReadResponse,
  encodeReadRequest,
  encodeReadResponse,
  type ReadResponse,
  writeComparison,
} from '../../lib/replication/reads/read-messages.ts';
import { decodeFlush, encodeFlush } from '../../lib/replication/replicator/ring-flush.ts';
import {
  decodeDisplacedKeys,
  encodeDisplacedKeys,
} from '../../lib/replication/scans/cluster-slots.ts';
import {
  decodeScan,
  decodeScanPage,
  encodeScan,
  encodeScanPage,
  type ScanRequest,
} from '../../lib/replication/scans/ring-scan.ts';
import { FlushTimestamps } from '../../lib/storage/records/flush-timestamps.ts';
import { KeyLocator, type RecordKey } from '../../lib/storage/records/record-key.ts';
import type { Replica } from '../../lib/storage/replica/replica.ts';
import { sampleCounterRecords, sampleCounters } from '../model/counters/samples.ts';
import {
  clock,
  generateArray,
  records,
  sampleRecord,
  sampleRecordKey,
  updates,
} from './samples.ts';
import { codecTarget, type DecodedStream, type FuzzTarget, streamTarget } from './target.ts';

const maxFrameBytes = 1024 * 1024;
/** Errors allowed for messages that contain a storage key, which may also be corrupt. */
const keyedMessageErrors = [CodecError, StoreError];
const header = { recordKey: sampleRecordKey(7), layout: 3, flushTimestamp: 77 };
const hash = { low: -5, high: 2 ** 30 };

function readFrames(pieces: readonly Buffer[]): DecodedStream {
  const reader = new FrameReader(maxFrameBytes);
  const frames: PeerMessage[] = [];
  for (const piece of pieces) {
    reader.push(piece);
    for (let frame = reader.next(); frame !== undefined; frame = reader.next()) frames.push(frame);
    if (reader.error !== undefined) break;
  }
  return { items: frames, error: reader.error };
}

function framesOf(count: number, bodyBytes = 1): Buffer {
  const writer = new FrameWriter();
  for (let id = 0; id < count; id += 1) {
    writer.write(7, id, 2 ** 40 + id, Buffer.alloc(bodyBytes, id));
    if (id % 3 === 1) writer.endFrame();
  }
  return Buffer.concat(writer.take());
}

const readReplies: readonly ReadResponse[] = [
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
    commands: generateArray(commands, () => [Buffer.from('GET'), Buffer.from('a')]),
    mayStop: commands > 1,
    isCounted: commands > 0,
    rules: commands > 1 ? 'on ~a -@all +get' : undefined,
  };
}

function hashedOf(count: number, each: number) {
  return generateArray(count, (at) => ({ at, hashes: generateArray(each, () => hash) }));
}

function offerOf(count: number): readonly RecordSummary[] {
  const marks = { isFresh: true, isDead: false, isCorrupt: false };
  return generateArray(count, (index) => ({
    ...hash,
    ...marks,
    recordKey: sampleRecordKey(index),
  }));
}

function pageOf(count: number) {
  const rows = generateArray(count, (index) => ({
    recordKey: sampleRecordKey(index),
    record: sampleRecord(1),
  }));
  return { flushTimestamps: [0, 5], next: sampleRecordKey(1).storageKey, records: rows };
}

function scannedOf(count: number) {
  const fields = { position: 2 ** 40, order: 5, timestamp: 6, visible: true };
  return {
    next: 7,
    entries: generateArray(count, (index) => ({ ...fields, key: Buffer.from(`${index}`) })),
  };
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
  return generateArray(count, (index) => ({
    layout: index,
    recordKey: sampleRecordKey(index),
    version: Buffer.from('version'),
  }));
}

export const peerTargets: readonly FuzzTarget[] = [
  {
    name: 'ping',
    corpus: [pings.body()],
    errors: [CodecError],
    read: (bytes) => pings.receive(1, bytes, 0),
  },
  streamTarget('frames', [framesOf(0), framesOf(40), framesOf(2, 2500)], readFrames, framesOf),
  codecTarget('record', {
    values: [...records, ...sampleCounterRecords, sampleRecord(20)],
    write: (record) => encodeWith(recordBytes(record), (to) => writeRecord(to, 0, record)),
    read: (bytes) => decodeRecord(bytes),
    canonical: true,
    sized: sampleRecord,
  }),
  codecTarget('update', {
    values: updates,
    write: (update) => encodeWith(updateBytes(update), (to) => writeUpdate(to, 0, update)),
    read: (bytes) => decodeUpdate(bytes),
    canonical: true,
  }),
  codecTarget('reply', {
    values: replies,
    write: encodeReply,
    read: decodeReply,
    sized: (count) => generateArray(count, () => []),
  }),
  codecTarget('replicate', {
    values: records.map((record) => ({ ...header, flags: 3, record })),
    write: (message) => encodeReplicate(message, message.flags, message.record),
    read: (body) => {
      const { bytes, ...message } = decodeReplicate(body);
      return { ...message, record: decodeRecord(bytes) };
    },
    errors: keyedMessageErrors,
  }),
  codecTarget('replicated', {
    values: [undefined, ...records],
    write: encodeReplicateResponse,
    read: decodeReplicateResponse,
  }),
  codecTarget('hint', {
    values: records.map((record) => ({ ...header, target: Buffer.alloc(20, 3), record })),
    write: (message) => encodeHint(message, message.target, message.record),
    read: decodeHint,
    errors: keyedMessageErrors,
  }),
  codecTarget('read', {
    values: (['record', 'compare'] as const).map((mode) => ({
      ...{ ...header, mode, skipsProposals: mode === 'record', version: Buffer.from('version') },
    })),
    write: (message) =>
      encodeReadRequest(message, message.mode, message.version, message.skipsProposals),
    read: decodeReadRequest,
    errors: keyedMessageErrors,
  }),
  codecTarget('compare', {
    values: [comparisonsOf(0), comparisonsOf(3)],
    write: (all) => {
      const body = new ByteWriter(100);
      for (const { layout, recordKey, version } of all)
        writeComparison(body, layout, recordKey, version);
      return body.finish();
    },
    read: decodeComparisons,
    errors: keyedMessageErrors,
    sized: comparisonsOf,
  }),
  codecTarget('answer to read', {
    values: readReplies,
    write: encodeReadResponse,
    read: decodeReadResponse,
  }),
  codecTarget<ReturnType<typeof decodeBatch>>('batch', {
    values: [batchOf(1), batchOf(20), { ...batchOf(2), reportsReads: true }],
    write: encodeBatch,
    read: decodeBatch,
    errors: [RedisError],
    sized: batchOf,
  }),
  codecTarget('flush', {
    values: [{ timestamp: 77, dbs: [0, 15] }],
    write: encodeFlush,
    read: decodeFlush,
    sized: (count) => ({ timestamp: 77, dbs: generateArray(count, () => 1) }),
  }),
  codecTarget<ScanRequest>('scan', {
    values: [undefined, SlotSet.of([{ start: 5, end: 900 }])].map((slots) => ({
      ...{ db: 1, from: 2 ** 40, count: 10, ...(slots && { slots }) },
    })),
    write: encodeScan,
    read: decodeScan,
  }),
  codecTarget<ScanRequest>('scan of live keys', {
    values: [undefined, SlotSet.of([{ start: 5, end: 900 }])].map((slots) => ({
      ...{ db: 1, from: 2 ** 40, count: 10, prefix: Buffer.from('user:'), ...(slots && { slots }) },
    })),
    write: encodeScan,
    read: (body) => decodeScan(body, true),
  }),
  codecTarget('page of a scan', {
    values: [scannedOf(0), scannedOf(9)],
    write: encodeScanPage,
    read: decodeScanPage,
    sized: scannedOf,
  }),
  codecTarget('displaced keys', {
    values: [[], [{ slot: 16_383, count: 300 }]],
    write: encodeDisplacedKeys,
    read: decodeDisplacedKeys,
  }),
  codecTarget('transfer', {
    values: [
      { version: 1, slots: { from: 4, to: 6 }, resumeAfter: undefined, hashes: [hash, hash] },
      {
        version: 1,
        slots: { from: 0, to: 16384 },
        resumeAfter: sampleRecordKey(1).storageKey,
        hashes: [],
      },
    ],
    write: encodeTransferRequest,
    read: decodeTransferRequest,
    errors: keyedMessageErrors,
  }),
  codecTarget('page of a transfer', {
    values: [pageOf(0), pageOf(9)],
    write: encodeTransferPage,
    read: decodeTransferPage,
    errors: keyedMessageErrors,
    sized: pageOf,
  }),
  codecTarget('hashes', {
    values: [1, 64].map((count) => ({ version: 3, items: hashedOf(count, 16) })),
    write: encodeTreeHashRequest,
    read: (bytes) => decodeTreeHashRequest(bytes, 16, 64),
  }),
  codecTarget('differing hashes', {
    values: [hashedOf(2, 16)],
    write: encodeDifferingPartitions,
    read: (bytes) => decodeDifferingPartitions(bytes, 16),
    sized: (count) => hashedOf(count, 16),
  }),
  codecTarget<{ version: number; leaves: readonly number[] }>('leaves', {
    values: [{ version: 3, leaves: [5, 70_000] }],
    write: ({ version, leaves }) => encodeLeafRequest(version, leaves),
    read: (bytes) => decodeLeafRequest(bytes, 32),
  }),
  codecTarget('records of leaves', {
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
    errors: keyedMessageErrors,
    sized: (count) => [offerOf(count)],
  }),
  codecTarget('the request for a part of a leaf', {
    values: [
      { version: 3, from: sampleRecordKey(1).storageKey, to: sampleRecordKey(2).storageKey, hash },
    ],
    write: encodeLeafSegmentRequest,
    read: decodeLeafSegmentRequest,
  }),
  codecTarget<{ end: Buffer; summary: readonly RecordSummary[] } | undefined>('a part of a leaf', {
    values: [undefined, { end: sampleRecordKey(1).storageKey, summary: offerOf(3) }],
    write: (part) => (part === undefined ? emptyBytes : encodeLeafSegment(part.end, part.summary)),
    read: decodeLeafSegment,
    errors: keyedMessageErrors,
    sized: (count) => ({ end: sampleRecordKey(1).storageKey, summary: offerOf(count) }),
  }),
  codecTarget('records to forget', {
    values: purgeActions.map((action, index) => ({
      version: 3,
      entries: generateArray(index * 9, (at) => ({
        ...{ ...hash, action, recordKey: sampleRecordKey(at) },
        seen: action === 'leave' ? [{ actor: at, timestamp: 7 }] : undefined,
      })),
    })),
    write: ({ version, entries }) => encodePurgeEntries(version, entries),
    read: decodePurgeEntries,
    errors: keyedMessageErrors,
  }),
  codecTarget('leaves to give up', {
    values: [0, 1, 9].map((count) => ({
      version: 3,
      entries: generateArray(count, (at) => ({ ...hash, leaf: at * 20_000 })),
    })),
    write: ({ version, entries }) => encodeLeafHashes(version, entries),
    read: decodeLeafHashes,
  }),
  codecTarget<ReaperRequest<RecordKey>>('shares request', {
    values: [
      { version: 3, entries: [new KeyLocator(Buffer.alloc(16)).locate(0, Buffer.from('k'))] },
    ],
    write: ({ version, entries }) => encodeSharesRequest(version, entries[0] as RecordKey),
    read: decodeSharesRequest,
    errors: keyedMessageErrors,
  }),
  codecTarget<ShareReport>('share report', {
    values: sampleCounters.map((counter) => ({ counter, activeActors: [1, 2] })),
    write: encodeShareReport,
    read: decodeShareReport,
    canonical: true,
  }),
];

function encodeWith(length: number, write: (target: Buffer) => void): Buffer {
  const bytes = Buffer.alloc(length);
  write(bytes);
  return bytes;
}
