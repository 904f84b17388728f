/**
 * The stored form of collection indexes. All rows are checksummed.
 *
 *   i                             the marker of the last batch (storage/engine/derived-rows.ts)
 *   i | 0 | data key              the header of the key's index
 *   i | 1 | file u48 | number u48 a journal row
 *   i | 2 | file u48 | page u48   a page (model/collections/pages/page.ts)
 *
 *   header  = u8 version (2) | generation u48 | file u48 | next page u48 | first journal row u48 |
 *             kind u8 | hash seed u32 | flush timestamp (7) |
 *             seen | cleared | snapshots (version vectors) |
 *             root u48 | size u48 of the primary tree, and then of the value tree |
 *             bytes of names and values u48 | bytes in pages u48
 *   journal = u8 version (1) | (varint length | element key without its collection's key) each
 *
 * A header of version 1 has the same layout. If it names a base snapshot, the index may list removed
 * elements, and is rebuilt.
 */
import { ByteReader } from '../../../base/byte-reader.ts';
import { ByteWriter } from '../../../base/byte-writer.ts';
import { readU48, writeLatin1, writeU48 } from '../../../base/bytes.ts';
import type { Timestamp } from '../../../model/causal/hybrid-clock.ts';
import { addVersionVector, readVersionVector } from '../../../model/causal/message-codec.ts';
import type { VersionVector } from '../../../model/causal/version-vector.ts';
import type { PagedState } from '../../../model/collections/paged-store.ts';
import { keyFamilies, prefixUpperBound } from '../../engine/keys.ts';
import { rowBodyEnd, rowBodyStart } from '../../engine/row.ts';
import type { KeyRange } from '../../engine/storage.ts';

const headerVersion = 2;
const journalVersion = 1;
const sections = { header: 0, journal: 1, page: 2 } as const;
export type FileSection = 'journal' | 'page';

const fileOffset = 2;
const numberOffset = 8;
const fileKeyBytes = 14;

/** The state of a collection at a checkpoint. */
export interface IndexState extends PagedState {
  readonly kind: number;
  readonly flushTimestamp: Timestamp;
  readonly seen: VersionVector;
  readonly cleared: VersionVector;
  readonly snapshots: VersionVector;
}

export interface IndexHeader extends IndexState {
  readonly generation: number;
  readonly file: number;
  readonly nextPage: number;
  readonly journalStart: number;
}

export function headerKey(dataKey: Buffer): Buffer {
  return Buffer.concat([Buffer.of(keyFamilies.index, sections.header), dataKey]);
}

export function dataKeyOfHeader(key: Buffer): Buffer {
  return key.subarray(2);
}

export function fileKey(section: FileSection, file: number, number: number): Buffer {
  const key = Buffer.allocUnsafe(fileKeyBytes);
  key[0] = keyFamilies.index;
  key[1] = sections[section];
  writeU48(key, number, writeU48(key, file, fileOffset));
  return key;
}

/** Returns undefined if the key is malformed. */
export function parseFileKey(key: Buffer): { file: number; number: number } | undefined {
  if (key.length !== fileKeyBytes) return undefined;
  return { file: readU48(key, fileOffset), number: readU48(key, numberOffset) };
}

export function sectionRange(section: keyof typeof sections): KeyRange {
  const from = Buffer.of(keyFamilies.index, sections[section]);
  return { from, to: prefixUpperBound(from) };
}

/** Returns the rows of a file from this number on. */
export function fileRange(section: FileSection, file: number, first = 0): KeyRange {
  const from = fileKey(section, file, first);
  return { from, to: prefixUpperBound(from.subarray(0, numberOffset)), keysOnly: true };
}

export function bodyOf(row: Buffer): Buffer {
  return row.subarray(rowBodyStart, rowBodyEnd(row));
}

export function encodeHeader(header: IndexHeader): Buffer {
  const { byValue, primary } = header;
  const writer = new ByteWriter(160).byte(headerVersion).u48(header.generation).u48(header.file);
  writer.u48(header.nextPage).u48(header.journalStart);
  writer.byte(header.kind).int32(header.seed).timestamp(header.flushTimestamp);
  for (const vv of [header.seen, header.cleared, header.snapshots]) addVersionVector(writer, vv);
  for (const { root, size } of [primary, byValue]) writer.u48(root).u48(size);
  return writer.u48(header.textBytes).u48(header.storedBytes).finish();
}

export function decodeHeader(bytes: Buffer): IndexHeader {
  const reader = versionedReader('an index header', bytes, headerVersion);
  const header = {
    generation: reader.u48(),
    file: reader.u48(),
    nextPage: reader.u48(),
    journalStart: reader.u48(),
    kind: reader.byte(),
    seed: reader.int32() >>> 0,
    flushTimestamp: reader.timestamp(),
    seen: readVersionVector(reader),
    cleared: readVersionVector(reader),
    snapshots: readVersionVector(reader),
    primary: { root: reader.u48(), size: reader.u48() },
    byValue: { root: reader.u48(), size: reader.u48() },
    textBytes: reader.u48(),
    storedBytes: reader.u48(),
  };
  reader.expectEnd();
  return header;
}

/** True if the index of this encoded header cannot be trusted. */
export function needsRebuild(bytes: Buffer, { snapshots }: IndexHeader): boolean {
  return bytes[0] === 1 && snapshots.length > 0;
}

export function encodeJournal(elements: readonly string[]): Buffer {
  const writer = new ByteWriter(32 * elements.length).byte(journalVersion);
  for (const element of elements)
    writer.varint(element.length).fill(element.length, (to, at) => writeLatin1(to, at, element));
  return writer.finish();
}

export function decodeJournal(bytes: Buffer): readonly string[] {
  const reader = versionedReader('an index journal', bytes, journalVersion);
  const elements: string[] = [];
  while (!reader.isAtEnd) elements.push(reader.latin1());
  return elements;
}

function versionedReader(subject: string, bytes: Buffer, latest: number): ByteReader {
  const reader = new ByteReader(subject, bytes);
  const found = reader.byte();
  if (found < 1 || found > latest) throw reader.error(`has unknown version ${found}`);
  return reader;
}
