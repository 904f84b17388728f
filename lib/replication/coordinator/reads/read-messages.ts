/**
 * The messages by which a node reads what others hold of a key.
 *
 *   read      head | u8 mode | version      -> u8 status | version, size or record
 *   compare   for each record: varint layout | storage key | version, their lengths before them
 *                                           -> for each: u8 of `compared`; then for each that is
 *                                              `other`: varint length | record
 *
 * Records are in their stored form (model/causal/record-codec.ts), versions what `versionOf` makes.
 */
import { ByteReader } from '../../../base/byte-reader.ts';
import { ByteWriter } from '../../../base/byte-writer.ts';
import { copied } from '../../../base/bytes.ts';
import { addRecord } from '../../../model/causal/message-codec.ts';
import type { Record } from '../../../model/causal/record.ts';
import { decodeRecord, recordBytes, stateOf } from '../../../model/causal/record-codec.ts';
import { type Place, viewPlace } from '../../../storage/records/place.ts';
import { decodeHead, type Head, messageWith } from '../common/heads.ts';

/**
 * record: send what you hold, unless it is large. version: only which. compare: only if it is not
 * this version. whole: send it however large.
 */
const readModes = { record: 0, version: 1, compare: 2, whole: 3 } as const;
export type ReadMode = keyof typeof readModes;
/** By their codes. */
const modes = Object.keys(readModes) as readonly ReadMode[];

export interface ReadRequest extends Head {
  readonly mode: ReadMode;
  /** In memory of its own. */
  readonly version: Buffer;
}

export function encodeRead(head: Head, mode: ReadMode, version: Buffer): Buffer {
  return messageWith(head, version.length).byte(readModes[mode]).bytes(version).done();
}

export function decodeRead(body: Buffer): ReadRequest {
  const reader = new ByteReader('a read request', body);
  const { layout, flushStamp, place } = decodeHead(reader);
  const code = reader.byte();
  const mode = modes[code];
  if (mode === undefined) throw reader.error(`has the unknown mode ${code}`);
  return { layout, flushStamp, place, mode, version: copied(reader.rest()) };
}

/**
 * `nothing`: a node that is no owner and holds no hint of the key. `large`: what it would have sent
 * takes its time, so it is asked for again with a deadline that fits.
 */
export type ReadAnswer =
  | { readonly kind: 'nothing' }
  | { readonly kind: 'same' }
  | { readonly kind: 'version'; readonly version: Buffer }
  | { readonly kind: 'large'; readonly version: Buffer; readonly recordBytes: number }
  | { readonly kind: 'record'; readonly record: Record };

const nothing: Buffer = Buffer.of(0);
const same: Buffer = Buffer.of(1);
const theSame: ReadAnswer = { kind: 'same' };

export function encodeReadAnswer(answer: ReadAnswer): Buffer {
  switch (answer.kind) {
    case 'nothing':
      return nothing;
    case 'same':
      return same;
    case 'version':
      return new ByteWriter(1 + answer.version.length).byte(2).bytes(answer.version).done();
    case 'record':
      return addRecord(
        new ByteWriter(1 + recordBytes(answer.record)).byte(3),
        answer.record,
      ).done();
    case 'large':
      return new ByteWriter(16 + answer.version.length)
        .byte(4)
        .varint(answer.recordBytes)
        .bytes(answer.version)
        .done();
  }
}

/** What it holds is the caller's. */
export function decodeReadAnswer(body: Buffer): ReadAnswer {
  if (body.length === 1 && body[0] === same[0]) return theSame;
  const reader = new ByteReader('an answer to read', copied(body));
  const code = reader.byte();
  if (code === 0) return { kind: 'nothing' };
  if (code === 2) return { kind: 'version', version: reader.rest() };
  if (code === 3) return { kind: 'record', record: decodeRecord(reader.rest()) };
  if (code === 4) {
    return { kind: 'large', recordBytes: reader.varint(), version: reader.rest() };
  }
  throw reader.error(`has the unknown status ${code}`);
}

/** What a member says of each record of a `compare`. */
export const compared = {
  /** It takes longer to say. */
  unknown: 0,
  same: 1,
  /** Its own record follows. */
  other: 2,
} as const;

export function writeComparison(
  body: ByteWriter,
  layout: number,
  { storageKey }: Place,
  version: Buffer,
): void {
  body.varint(layout).text(storageKey).text(version);
}

/** Adds the record of a member that holds another version. */
export function addOther(body: ByteWriter, record: Record): void {
  addRecord(body.varint(recordBytes(record)), record);
}

/** The place and the version are views of the message. */
export interface Comparison {
  readonly layout: number;
  readonly place: Place;
  readonly version: Buffer;
}

export function decodeComparisons(body: Buffer): readonly Comparison[] {
  const reader = new ByteReader('a comparison', body);
  const comparisons: Comparison[] = [];
  while (!reader.isAtEnd) {
    const layout = reader.varint();
    const place = viewPlace(reader);
    comparisons.push({ layout, place, version: reader.bytes(reader.varint()) });
  }
  return comparisons;
}

/** Longer ones are hashed. */
const plainVersionBytesMax = 64;

/** Equal for equal states of a record, different for different ones. */
export function versionOf(record: Record, hash: (bytes: Buffer) => Buffer): Buffer {
  return versionOfState(stateOf(record), hash);
}

/** `state`: see `stateOf`. */
export function versionOfState(state: Buffer, hash: (bytes: Buffer) => Buffer): Buffer {
  return state.length <= plainVersionBytesMax ? state : hash(state);
}
