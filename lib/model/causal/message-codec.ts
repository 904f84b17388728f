/**
 * Encodes version vectors and records in peer messages. Records use their storage format.
 *
 *   version vector = varint n | n times (actor (6 bytes) | timestamp (7 bytes))
 */
import { type ByteReader, CodecError } from '../../base/byte-reader.ts';
import type { ByteWriter } from '../../base/byte-writer.ts';
import type { Record } from './record.ts';
import { dotBytes, recordBytes, writeRecord } from './record-codec.ts';
import {
  type Dot,
  emptyVersionVector,
  isDot,
  makeVersionVector,
  type VersionVector,
} from './version-vector.ts';

export function addVersionVector(writer: ByteWriter, vv: VersionVector): ByteWriter {
  writer.varint(vv.length);
  for (const { actor, timestamp } of vv) writer.u48(actor).timestamp(timestamp);
  return writer;
}

/**
 * Reads a version vector whose dots may be in any order. Throws a CodecError on malformed input.
 */
export function readVersionVector(reader: ByteReader): VersionVector {
  const count = reader.varint();
  reader.ensureAvailable(count * dotBytes);
  if (count === 0) return emptyVersionVector;
  if (count === 1) return [readDot(reader)];
  return makeVersionVector(Array.from({ length: count }, () => readDot(reader)));
}

function readDot(reader: ByteReader): Dot {
  const dot = { actor: reader.u48(), timestamp: reader.timestamp() };
  if (!isDot(dot)) throw new CodecError('version vector has an invalid dot');
  return dot;
}

export function addRecord(writer: ByteWriter, record: Record): ByteWriter {
  return writer.fill(recordBytes(record), (target, at) => writeRecord(target, at, record));
}
