/**
 * Reads the blocks of a LevelDB table to verify their checksums, and corrects single flipped bits in
 * the file. `table-check.ts` describes the format.
 *
 * The functions are generators that yield their reads, so that the same code runs synchronously on a
 * warm disk and asynchronously on a cold one (`runReads`).
 */
import { findFlippedBit } from '../../../base/crc32.ts';
import { isPromise, type MaybePromise } from '../../../base/maybe-promise.ts';
import {
  internalKeyTagBytes,
  LevelCorruptionError,
  LevelReader,
  matchesMaskedChecksum,
  unmaskChecksum,
} from './level-coding.ts';
import type { LiveTable } from './manifest.ts';
import {
  type BlockHandle,
  blockEntries,
  blockTrailerBytes,
  footerBytes,
  readHandle,
  tableMagic,
  wordBytes,
} from './table-check.ts';

export interface TableFile {
  readonly table: LiveTable;
  read(offset: number, length: number): MaybePromise<Buffer>;
  /** Replaces a byte that had a flipped bit. */
  correct(offset: number, byte: number): void;
}

export type Reads<T> = Generator<MaybePromise<Buffer>, T, Buffer>;

/** Completes synchronously if all reads do. */
export function runReads<T>(reads: Reads<T>, step = reads.next()): MaybePromise<T> {
  let current = step;
  for (; current.done !== true; current = reads.next(current.value)) {
    if (!isPromise(current.value)) continue;
    return current.value.then(
      (bytes) => runReads(reads, reads.next(bytes)),
      (error: unknown) => runReads(reads, reads.throw(error)),
    );
  }
  return current.value;
}

/** The verified index and Bloom filters of a table. Every index entry is a restart point. */
export class TableIndex {
  readonly blocks: number;
  readonly #index: Buffer;
  readonly #filters: Buffer | undefined;
  readonly #restartsAt: number;

  constructor(index: Buffer, filters: Buffer | undefined) {
    this.#index = index;
    this.#filters = filters;
    this.blocks = index.readUInt32LE(index.length - wordBytes);
    this.#restartsAt = index.length - wordBytes * (1 + this.blocks);
  }

  get bytes(): number {
    return this.#index.length + (this.#filters?.length ?? 0);
  }

  /** No key of the block is above `limit`, and no key of the next block is below it. */
  block(at: number): BlockHandle & { readonly limit: Buffer } {
    const entry = new LevelReader(this.#index, this.#entryAt(at));
    const [, keyBytes] = [entry.varint(), entry.varint(), entry.varint()];
    const limit = entry.take(keyBytes).subarray(0, -internalKeyTagBytes);
    return { limit, offset: entry.varint(), size: entry.varint() };
  }

  /** Returns the first block whose limit is at least `key`, or the number of blocks. */
  seek(key: Buffer): number {
    return findFirst(this.blocks, (at) => {
      const entry = new LevelReader(this.#index, this.#entryAt(at) + 1);
      const keyBytes = entry.varint();
      entry.varint();
      return compareUserKey(this.#index, key, entry.at, entry.at + keyBytes) >= 0;
    });
  }

  #entryAt(at: number): number {
    return this.#index.readUInt32LE(this.#restartsAt + at * wordBytes);
  }

  /**
   * False if the block's filter rules out the key with this `bloomHash`. Source: LevelDB's
   * table/filter_block.cc and util/bloom.cc.
   */
  mayHold({ offset }: BlockHandle, hash: number): boolean {
    const filters = this.#filters;
    if (filters === undefined) return true;
    const offsetsAt = filters.readUInt32LE(filters.length - 1 - wordBytes);
    const at = offsetsAt + wordBytes * Math.floor(offset / 2 ** (filters.at(-1) as number));
    const start = filters.readUInt32LE(at);
    const probesAt = filters.readUInt32LE(at + wordBytes) - 1;
    const delta = (hash >>> 17) | (hash << 15);
    for (let probe = 0; probe < (filters[probesAt] as number); probe += 1) {
      const bit = ((hash + probe * delta) >>> 0) % (8 * (probesAt - start));
      if (((filters[start + (bit >>> 3)] as number) & (1 << (bit & 7))) === 0) return false;
    }
    return true;
  }
}

/** Source: LevelDB's util/hash.cc. */
export function bloomHash(key: Buffer): number {
  const factor = 0xc6a4a793;
  let hash = 0xbc9f1d34 ^ Math.imul(key.length, factor);
  for (let at = 0; at < key.length; at += wordBytes) {
    const bytes = Math.min(wordBytes, key.length - at);
    hash = Math.imul(hash + key.readUIntLE(at, bytes), factor);
    hash ^= hash >>> (bytes === wordBytes ? 16 : 24);
  }
  return hash >>> 0;
}

/** Compares the internal key in bytes[start .. end), without its tag, to `key`. */
export function compareUserKey(bytes: Buffer, key: Buffer, start = 0, end = bytes.length): number {
  const length = end - start - internalKeyTagBytes;
  for (let at = 0; at < length && at < key.length; at += 1) {
    const order = (bytes[start + at] as number) - (key[at] as number);
    if (order !== 0) return order;
  }
  return length - key.length;
}

/** Returns the first position for which a monotonic condition holds, or `length`. */
export function findFirst(length: number, holds: (at: number) => boolean): number {
  let [low, high] = [0, length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (holds(middle)) high = middle;
    else low = middle + 1;
  }
  return low;
}

/** Throws `LevelCorruptionError` if the footer, the index or the filters are beyond correction. */
export function* readTableIndex(file: TableFile): Reads<TableIndex> {
  const { meta, index } = yield* readFooter(file);
  const tail = yield file.read(meta.offset, file.table.bytes - footerBytes - meta.offset);
  const verified = (handle: BlockHandle, bytes: Buffer): Buffer => {
    if (verifyBlock(file, handle, bytes)) return bytes.subarray(0, handle.size);
    throw new LevelCorruptionError('its index or filter fails its checksum');
  };
  const [filtersEntry] = blockEntries(verified(meta, tail));
  const handle = filtersEntry && readHandle(new LevelReader(filtersEntry.value));
  const filters = handle && verified(handle, yield readBlock(file, handle));
  return new TableIndex(verified(index, tail.subarray(index.offset - meta.offset)), filters);
}

export function readBlock(file: TableFile, { offset, size }: BlockHandle): MaybePromise<Buffer> {
  return file.read(offset, size + blockTrailerBytes);
}

/**
 * Returns true if the block at the start of `bytes` is intact, or has been corrected both there and
 * in the file.
 */
export function verifyBlock(
  file: TableFile,
  { offset, size }: BlockHandle,
  bytes: Buffer,
): boolean {
  const sumAt = size + 1;
  const isIntact = (): boolean => matchesMaskedChecksum(bytes, 0, sumAt, sumAt);
  if (isIntact()) return true;
  const inContents = findFlippedBit(bytes, sumAt, unmaskChecksum(bytes.readUInt32LE(sumAt)));
  const inChecksum = Array.from({ length: 8 * wordBytes }, (_, bit) => 8 * sumAt + bit);
  for (const bit of inContents === undefined ? inChecksum : [inContents]) {
    flip(bytes, bit);
    const at = Math.floor(bit / 8);
    if (isIntact()) {
      file.correct(offset + at, bytes[at] as number);
      return true;
    }
    flip(bytes, bit);
  }
  return false;
}

/** LevelDB starts a restart interval every 16 entries. */
export function minEntriesOf(bytes: Buffer, { size }: BlockHandle): number {
  return 1 + 16 * (bytes.readUInt32LE(size - wordBytes) - 1);
}

interface Footer {
  readonly meta: BlockHandle;
  readonly index: BlockHandle;
}

/** The footer has no checksum, so each bit is tried until it leads to an intact meta index. */
function* readFooter(file: TableFile): Reads<Footer> {
  const footerAt = file.table.bytes - footerBytes;
  const bytes = yield file.read(footerAt, footerBytes);
  const stored = parseFooter(bytes, footerAt);
  if (stored !== undefined) return stored;
  for (let bit = 0; bit < 8 * footerBytes; bit += 1) {
    flip(bytes, bit);
    const footer = parseFooter(bytes, footerAt);
    const sumAt = (footer?.meta.size ?? 0) + 1;
    if (footer && matchesMaskedChecksum(yield readBlock(file, footer.meta), 0, sumAt, sumAt)) {
      file.correct(footerAt + (bit >>> 3), bytes[bit >>> 3] as number);
      return footer;
    }
    flip(bytes, bit);
  }
  throw new LevelCorruptionError('its footer is damaged');
}

/** Returns undefined unless the meta index, the index and the footer follow each other directly. */
function parseFooter(bytes: Buffer, footerAt: number): Footer | undefined {
  if (!bytes.subarray(-tableMagic.length).equals(tableMagic)) return undefined;
  try {
    const reader = new LevelReader(bytes);
    const [meta, index] = [readHandle(reader), readHandle(reader)];
    return endOf(meta) === index.offset && endOf(index) === footerAt ? { meta, index } : undefined;
  } catch (error) {
    if (!(error instanceof LevelCorruptionError)) throw error;
    return undefined;
  }
}

export function endOf({ offset, size }: BlockHandle): number {
  return offset + size + blockTrailerBytes;
}

function flip(bytes: Buffer, bit: number): void {
  const at = Math.floor(bit / 8);
  bytes[at] = (bytes[at] as number) ^ (1 << (bit % 8));
}

/** Corrects every block that has one flipped bit. Throws like `readTableIndex`. */
export function* correctTable(file: TableFile): Reads<void> {
  const index = yield* readTableIndex(file);
  for (let at = 0; at < index.blocks; at += 1) {
    const block = index.block(at);
    verifyBlock(file, block, yield readBlock(file, block));
  }
}
