/**
 * Reads what can be read in a damaged table of LevelDB, and writes a table. The index is not asked:
 * it may be gone. Blocks lie one behind the other, and each ends in the offsets of its restarts;
 * where one is damaged so that its end is unknown, the search goes on with the next one that has
 * its checksum. The format is described in `table-check.ts`.
 */
import { emptyBytes } from '../../../base/bytes.ts';
import {
  compareInternal,
  Damage,
  EngineReader,
  EngineWriter,
  hasChecksum,
  maskedChecksum,
  tagBytes,
} from './engine-bytes.ts';
import { type Entry, footerBytes, kindMax, magic, trailerBytes, wordBytes } from './table-check.ts';

interface Block {
  readonly entries: readonly Entry[];
  /** Where the next block begins; undefined: that is lost. */
  readonly end: number | undefined;
  readonly isWhole: boolean;
}

/** Keys of an index have it where no entry does. */
const numberMax = 2n ** 56n - 1n;
const entriesPerBlock = 16;

/** The entries that can be read, in their order, each once. */
export function readableEntries(file: Buffer): readonly Entry[] {
  const found: Entry[] = [];
  let isLost = false;
  for (let at = 0; at < file.length; ) {
    const { entries, end, isWhole } = blockFrom(file, at);
    if (isWhole || !isLost) for (const entry of entries) if (isData(entry)) found.push(entry);
    isLost = end === undefined || (isLost && !isWhole);
    at = isLost || end === undefined ? at + 1 : end;
  }
  found.sort((a, b) => compareInternal(a.key, b.key));
  return found.filter(({ key }, at) => at === 0 || !found[at - 1]?.key.equals(key));
}

/** An index and the like are blocks as well. */
function isData({ key }: Entry): boolean {
  const tag = key.readBigUInt64LE(key.length - tagBytes);
  return (tag & 255n) <= kindMax && tag >> 8n < numberMax;
}

function blockFrom(file: Buffer, start: number): Block {
  const entries: Entry[] = [];
  const reader = new EngineReader(file.subarray(start));
  let key = emptyBytes;
  try {
    for (;;) {
      const entriesEnd = start + reader.at;
      const shared = reader.varint();
      const restBytes = reader.varint();
      // No key is that of the entry before it: this is the first restart, which is 0.
      if (restBytes === 0) return { entries, ...endOf(file, start, entriesEnd) };
      const valueBytes = reader.varint();
      if (shared > key.length || shared + restBytes < tagBytes) break;
      key = Buffer.concat([key.subarray(0, shared), reader.take(restBytes)]);
      entries.push({ key, value: reader.take(valueBytes) });
    }
  } catch (error) {
    if (!(error instanceof Damage)) throw error;
  }
  return { entries, end: undefined, isWhole: false };
}

/** Behind the entries stand their restarts, how many there are, and the trailer. */
function endOf(file: Buffer, start: number, entriesEnd: number): Omit<Block, 'entries'> {
  let at = entriesEnd;
  let last = -1;
  for (let count = 0; at + wordBytes + trailerBytes <= file.length; count += 1) {
    const word = file.readUInt32LE(at);
    at += wordBytes;
    if (count > 0 && word === count) {
      return { end: at + trailerBytes, isWhole: hasChecksum(file, start, at + 1, at + 1) };
    }
    if (word <= last || word >= Math.max(1, entriesEnd - start)) break;
    last = word;
  }
  return { end: undefined, isWhole: false };
}

/** A table of entries that are in order. */
export function tableOf(entries: readonly Entry[]): Buffer {
  const parts: Buffer[] = [];
  let at = 0;
  /** Returns the handle of the block. */
  const add = (block: Buffer): Buffer => {
    const handle = new EngineWriter().varint(at).varint(block.length - trailerBytes).bytes;
    parts.push(block);
    at += block.length;
    return handle;
  };
  const index: Entry[] = [];
  for (let from = 0; from < entries.length; from += entriesPerBlock) {
    const some = entries.slice(from, from + entriesPerBlock);
    index.push({ key: some.at(-1)?.key ?? emptyBytes, value: add(blockOf(some)) });
  }
  const footer = Buffer.alloc(footerBytes);
  Buffer.concat([add(blockOf([])), add(blockOf(index))]).copy(footer);
  magic.copy(footer, footerBytes - magic.length);
  return Buffer.concat([...parts, footer]);
}

/** Every entry is a restart: it shares nothing with the one before it. */
function blockOf(entries: readonly Entry[]): Buffer {
  const parts: Buffer[] = [];
  const restarts: number[] = [];
  let at = 0;
  for (const { key, value } of entries) {
    const { bytes } = new EngineWriter().varint(0).varint(key.length).varint(value.length);
    restarts.push(at);
    parts.push(bytes, key, value);
    at += bytes.length + key.length + value.length;
  }
  if (restarts.length === 0) restarts.push(0);
  const end = Buffer.alloc(wordBytes * (1 + restarts.length) + trailerBytes);
  for (const [place, word] of [...restarts, restarts.length].entries()) {
    end.writeUInt32LE(word, place * wordBytes);
  }
  const block = Buffer.concat([...parts, end]);
  const sumAt = block.length - wordBytes;
  block.writeUInt32LE(maskedChecksum(block, 0, sumAt), sumAt);
  return block;
}
