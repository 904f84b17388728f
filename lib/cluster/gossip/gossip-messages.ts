/**
 * Gossip wire format. Probes, probe replies and rumours are sent as `news`. If digests keep
 * differing, one node sends its `buckets`, and both send the `entries` of the buckets that differ.
 *
 *   news     u8 1 | u8 1 | table digest (8) | layout fingerprint (8) | rumours
 *   buckets  u8 1 | u8 2 | 64 digests (8)
 *   entries  u8 1 | u8 3 | varint n | n times u8 differing bucket | rumours
 *   rumours  varint n | n times (varint length | entry | u8 n | n times accuser (20))
 *
 * An accuser is a node whose own probe of the suspect failed. Relaying a rumour does not make a
 * node an accuser.
 */
import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import type { PeerId } from '../transport/transport.ts';
import {
  decodeMemberEntry,
  encodeMemberEntry,
  type MemberEntry,
  memberIdBytes,
} from './member-entry.ts';
import { bucketCount, digestBytes } from './member-table.ts';
import { maxAccusers } from './suspicion-timeout.ts';

export interface Rumour {
  readonly entry: MemberEntry;
  /** Up to three nodes whose own probes of this suspected member failed. */
  readonly accusers: readonly PeerId[];
}

/** A decoded gossip message. The digests and the fingerprint are views of the input buffer. */
export type GossipMessage =
  | {
      readonly kind: 'news';
      readonly digest: Buffer;
      readonly fingerprint: Buffer;
      readonly rumours: readonly Rumour[];
    }
  | { readonly kind: 'buckets'; readonly digests: Buffer }
  | {
      readonly kind: 'entries';
      readonly buckets: readonly number[];
      readonly rumours: readonly Rumour[];
    };

const fingerprintBytes = 8;

const format = 1;
const kinds = { news: 1, buckets: 2, entries: 3 } as const;
const subject = 'a gossip message';

export function encodeRumour({ entry, accusers }: Rumour): Buffer {
  const bytes = encodeMemberEntry(entry);
  const writer = new ByteWriter(bytes.length + 2 + accusers.length * memberIdBytes)
    .lengthPrefixed(bytes)
    .byte(accusers.length);
  for (const accuser of accusers) writer.bytes(Buffer.from(accuser, 'hex'));
  return writer.finish();
}

/** `rumours` must already be encoded. */
export function encodeGossipUpdate(
  digest: Buffer,
  fingerprint: Buffer,
  rumours: readonly Buffer[],
): Buffer {
  const writer = new ByteWriter(4 + digestBytes + fingerprintBytes + totalLength(rumours))
    .byte(format)
    .byte(kinds.news)
    .bytes(digest)
    .bytes(fingerprint);
  return writeRumours(writer, rumours).finish();
}

export function encodeBucketDigests(digests: Buffer): Buffer {
  return new ByteWriter(2 + digests.length)
    .byte(format)
    .byte(kinds.buckets)
    .bytes(digests)
    .finish();
}

export function encodeBucketEntries(
  buckets: readonly number[],
  rumours: readonly Buffer[],
): Buffer {
  const writer = new ByteWriter(5 + buckets.length + totalLength(rumours))
    .byte(format)
    .byte(kinds.entries)
    .varint(buckets.length);
  for (const bucket of buckets) writer.byte(bucket);
  return writeRumours(writer, rumours).finish();
}

/** Throws a `CodecError` if the message is malformed. */
export function decodeGossipMessage(bytes: Buffer): GossipMessage {
  const reader = new ByteReader(subject, bytes);
  const version = reader.byte();
  if (version !== format) throw reader.error(`has unknown format ${version}`);
  switch (reader.byte()) {
    case kinds.news: {
      const [digest, fingerprint] = [reader.bytes(digestBytes), reader.bytes(fingerprintBytes)];
      return { kind: 'news', digest, fingerprint, rumours: readRumours(reader) };
    }
    case kinds.buckets: {
      const digests = reader.bytes(bucketCount * digestBytes);
      reader.expectEnd();
      return { kind: 'buckets', digests };
    }
    case kinds.entries: {
      const buckets = Array.from(reader.bytes(reader.varint()));
      if (buckets.some((bucket) => bucket >= bucketCount))
        throw reader.error('has an invalid bucket index');
      return { kind: 'entries', buckets, rumours: readRumours(reader) };
    }
    default:
      throw reader.error('has an unknown type');
  }
}

function writeRumours(writer: ByteWriter, rumours: readonly Buffer[]): ByteWriter {
  writer.varint(rumours.length);
  for (const rumour of rumours) writer.bytes(rumour);
  return writer;
}

function readRumours(reader: ByteReader): readonly Rumour[] {
  const rumours: Rumour[] = [];
  const total = reader.varint();
  for (let index = 0; index < total; index += 1) {
    const entry = decodeMemberEntry(reader.bytes(reader.varint()));
    const count = reader.byte();
    if (count > maxAccusers) throw reader.error('has too many accusers');
    const accusers = Array.from({ length: count }, () =>
      reader.bytes(memberIdBytes).toString('hex'),
    );
    rumours.push({ entry, accusers });
  }
  reader.expectEnd();
  return rumours;
}

function totalLength(parts: readonly Buffer[]): number {
  return parts.reduce((sum, { length }) => sum + length, 0);
}
