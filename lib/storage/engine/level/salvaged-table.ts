/**
 * Recovers the readable entries of a corrupt LevelDB table and encodes a new table. The index may
 * be lost, so blocks are scanned sequentially; each ends with its restart offsets. If corruption
 * hides the end of a block, the scan resumes at the next block with a valid checksum.
 * `table-check.ts` describes the format.
 */
import { emptyBytes } from '../../../base/bytes.ts';
import {
  compareInternalKeys,
  internalKeyTagBytes,
  LevelCorruptionError,
  LevelReader,
  LevelWriter,
  maskedChecksum,
  matchesMaskedChecksum,
} from './level-coding.ts';
import {
  blockTrailerBytes,
  footerBytes,
  maxValueType,
  type TableEntry,
  tableMagic,
  wordBytes,
} from './table-check.ts';

interface Block {
  readonly entries: readonly TableEntry[];
  /** Offset of the next block, or undefined if the end of this block could not be found. */
  readonly end: number | undefined;
  readonly isIntact: boolean;
}

/** LevelDB's maximum sequence number. It appears in index keys but never in data entries. */
const maxSequence = 2n ** 56n - 1n;
const entriesPerBlock = 16;

/** Returns the table's readable entries, sorted and deduplicated. */
export function readableEntries(file: Buffer): readonly TableEntry[] {
  const found: TableEntry[] = [];
  let isResyncing = false;
  for (let at = 0; at < file.length;) {
    const { entries, end, isIntact } = parseBlock(file, at);
    if (isIntact || !isResyncing) for (const entry of entries) if (isData(entry)) found.push(entry);
    isResyncing = end === undefined || (isResyncing && !isIntact);
    at = isResyncing || end === undefined ? at + 1 : end;
  }
  found.sort((a, b) => compareInternalKeys(a.key, b.key));
  return found.filter(({ key }, at) => at === 0 || !found[at - 1]?.key.equals(key));
}

/** Distinguishes data entries from entries of index and meta blocks, which have the same layout. */
function isData({ key }: TableEntry): boolean {
  const tag = key.readBigUInt64LE(key.length - internalKeyTagBytes);
  return (tag & 255n) <= maxValueType && tag >> 8n < maxSequence;
}

function parseBlock(file: Buffer, start: number): Block {
  const entries: TableEntry[] = [];
  const reader = new LevelReader(file.subarray(start));
  let key = emptyBytes;
  try {
    for (;;) {
      const entriesEnd = start + reader.at;
      const shared = reader.varint();
      const restBytes = reader.varint();
      // Consecutive keys always differ, so a zero here must be the first restart offset: the
      // entries have ended.
      if (restBytes === 0) return { entries, ...findBlockEnd(file, start, entriesEnd) };
      const valueBytes = reader.varint();
      if (shared > key.length || shared + restBytes < internalKeyTagBytes) break;
      key = Buffer.concat([key.subarray(0, shared), reader.take(restBytes)]);
      entries.push({ key, value: reader.take(valueBytes) });
    }
  } catch (error) {
    if (!(error instanceof LevelCorruptionError)) throw error;
  }
  return { entries, end: undefined, isIntact: false };
}

/**
 * Finds the end of a block by parsing the restart offsets, restart count and trailer that follow
 * its entries.
 */
function findBlockEnd(file: Buffer, start: number, entriesEnd: number): Omit<Block, 'entries'> {
  let at = entriesEnd;
  let last = -1;
  for (let count = 0; at + wordBytes + blockTrailerBytes <= file.length; count += 1) {
    const word = file.readUInt32LE(at);
    at += wordBytes;
    if (count > 0 && word === count) {
      return {
        end: at + blockTrailerBytes,
        isIntact: matchesMaskedChecksum(file, start, at + 1, at + 1),
      };
    }
    if (word <= last || word >= Math.max(1, entriesEnd - start)) break;
    last = word;
  }
  return { end: undefined, isIntact: false };
}

/** Encodes sorted entries as a LevelDB table. */
export function encodeLevelTable(entries: readonly TableEntry[]): Buffer {
  const parts: Buffer[] = [];
  let at = 0;
  /** Appends a block and returns its encoded handle (offset and size). */
  const add = (block: Buffer): Buffer => {
    const handle = new LevelWriter().varint(at).varint(block.length - blockTrailerBytes).bytes;
    parts.push(block);
    at += block.length;
    return handle;
  };
  const index: TableEntry[] = [];
  for (let from = 0; from < entries.length; from += entriesPerBlock) {
    const blockEntries = entries.slice(from, from + entriesPerBlock);
    index.push({
      key: blockEntries.at(-1)?.key ?? emptyBytes,
      value: add(encodeBlock(blockEntries)),
    });
  }
  const footer = Buffer.alloc(footerBytes);
  Buffer.concat([add(encodeBlock([])), add(encodeBlock(index))]).copy(footer);
  tableMagic.copy(footer, footerBytes - tableMagic.length);
  return Buffer.concat([...parts, footer]);
}

/** Encodes a block without prefix compression: every entry is a restart point. */
function encodeBlock(entries: readonly TableEntry[]): Buffer {
  const parts: Buffer[] = [];
  const restarts: number[] = [];
  let at = 0;
  for (const { key, value } of entries) {
    const { bytes } = new LevelWriter().varint(0).varint(key.length).varint(value.length);
    restarts.push(at);
    parts.push(bytes, key, value);
    at += bytes.length + key.length + value.length;
  }
  if (restarts.length === 0) restarts.push(0);
  const end = Buffer.alloc(wordBytes * (1 + restarts.length) + blockTrailerBytes);
  for (const [index, word] of [...restarts, restarts.length].entries()) {
    end.writeUInt32LE(word, index * wordBytes);
  }
  const block = Buffer.concat([...parts, end]);
  const sumAt = block.length - wordBytes;
  block.writeUInt32LE(maskedChecksum(block, 0, sumAt), sumAt);
  return block;
}
