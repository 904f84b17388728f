/**
 * Checks that LevelDB can read a table without aborting. LevelDB does not verify checksums on
 * reads, and it trusts lengths, offsets and key order. One flipped bit in those can trip an
 * assertion or overrun a block, crashing the process at every start.
 *
 * A table consists of blocks and a footer. Each block is followed by a compression type byte and a
 * masked CRC-32C. The index lists each data block under a key that is at least the block's last key
 * and less than the next block's first. The meta index points to the filter.
 *
 * A data block with a bad checksum is accepted if its structure is valid, because our per-row
 * checksums catch the damage. The index and filter must be intact: a corrupt filter would silently
 * report existing records as missing. Source: LevelDB's doc/table_format.md, table/format.cc and
 * table/block.cc.
 */
import { emptyBytes } from '../../../base/bytes.ts';
import {
  compareInternalKeys,
  internalKeyTagBytes,
  LevelCorruptionError,
  LevelReader,
  matchesMaskedChecksum,
} from './level-coding.ts';
import type { LiveTable } from './manifest.ts';

export interface BlockHandle {
  readonly offset: number;
  readonly size: number;
}

export interface TableEntry {
  readonly key: Buffer;
  readonly value: Buffer;
}

export const blockTrailerBytes = 5;
export const footerBytes = 48;
export const tableMagic = Buffer.from('57fb808b247547db', 'hex');
export const wordBytes = 4;
/** LevelDB's value types are 0 (deletion) and 1 (value). */
export const maxValueType = 1;

/**
 * Throws `LevelCorruptionError` if the table is unsafe to open, and returns false if a data block
 * fails its checksum. `file` holds the entire table.
 */
export function checkTable(file: Buffer, table: LiveTable): boolean {
  if (file.length !== table.bytes) throw new LevelCorruptionError('its length is wrong');
  const footer = new LevelReader(file.subarray(-footerBytes, -tableMagic.length));
  if (file.length < footerBytes || !file.subarray(-tableMagic.length).equals(tableMagic)) {
    throw new LevelCorruptionError('its footer is damaged');
  }
  const meta = verifiedBlock(file, readHandle(footer));
  const index = verifiedBlock(file, readHandle(footer));
  for (const { value } of blockEntries(meta))
    verifiedBlock(file, readHandle(new LevelReader(value)));
  return checkData(file, table, [...blockEntries(index)]);
}

/**
 * Checks the key order in data blocks that fail their checksum. The table's bounds come from the
 * manifest, and block boundaries from the index.
 */
function checkData(file: Buffer, table: LiveTable, index: readonly TableEntry[]): boolean {
  let areIntact = true;
  let previousKey: Buffer | undefined;
  for (const [position, { key, value }] of index.entries()) {
    const handle = readHandle(new LevelReader(value));
    const block = blockAt(file, handle);
    if (!isIntact(file, handle)) {
      areIntact = false;
      const keys = checkedKeys(block);
      const first = previousKey ?? table.smallest;
      const last = position === index.length - 1 ? table.largest : key;
      const above = previousKey === undefined ? 0 : 1;
      if (
        compareInternalKeys(keys.first, first) < above ||
        compareInternalKeys(keys.last, last) > 0
      ) {
        throw new LevelCorruptionError('keys are out of order');
      }
    }
    previousKey = key;
  }
  return areIntact;
}

/** Throws `LevelCorruptionError` if LevelDB cannot parse the block at the start of `bytes`. */
export function checkDamagedBlock(bytes: Buffer, size: number): void {
  if (bytes[size] !== 0) throw new LevelCorruptionError('a block is compressed');
  checkedKeys(bytes.subarray(0, size));
}

function checkedKeys(block: Buffer): { readonly first: Buffer; readonly last: Buffer } {
  let first: Buffer | undefined;
  let last: Buffer | undefined;
  for (const { key } of blockEntries(block)) {
    if (key.length < internalKeyTagBytes) throw new LevelCorruptionError('a key is too short');
    // LevelDB fails every cursor that reaches a key of unknown type, and never drops that key.
    if ((key[key.length - internalKeyTagBytes] as number) > maxValueType)
      throw new LevelCorruptionError('a key has an invalid type');
    if (last !== undefined && compareInternalKeys(last, key) >= 0) {
      throw new LevelCorruptionError('keys are out of order');
    }
    first ??= key;
    last = key;
  }
  if (first === undefined || last === undefined) throw new LevelCorruptionError('a block is empty');
  return { first, last };
}

export function readHandle(reader: LevelReader): BlockHandle {
  return { offset: reader.varint(), size: reader.varint() };
}

/** Returns the contents of a block without its trailer. */
function blockAt(file: Buffer, { offset, size }: BlockHandle): Buffer {
  const end = offset + size;
  if (end + blockTrailerBytes > file.length - footerBytes)
    throw new LevelCorruptionError('a block is out of bounds');
  if (file[end] !== 0) throw new LevelCorruptionError('a block is compressed');
  return file.subarray(offset, end);
}

function isIntact(file: Buffer, { offset, size }: BlockHandle): boolean {
  const end = offset + size;
  return matchesMaskedChecksum(file, offset, end + 1, end + 1);
}

function verifiedBlock(file: Buffer, handle: BlockHandle): Buffer {
  const block = blockAt(file, handle);
  if (!isIntact(file, handle))
    throw new LevelCorruptionError('its index or filter fails its checksum');
  return block;
}

/**
 * Yields the entries of a block. An entry has three lengths (prefix shared with the previous key,
 * key suffix, value), then the suffix and value. An entry at a restart point shares no prefix. The
 * block ends with the restart offsets and their count.
 */
export function* blockEntries(block: Buffer): Generator<TableEntry> {
  if (block.length < wordBytes) throw new LevelCorruptionError('a block is too short');
  const restartsCount = block.readUInt32LE(block.length - wordBytes);
  const restartsAt = block.length - wordBytes * (1 + restartsCount);
  if (restartsCount === 0 || restartsAt < 0)
    throw new LevelCorruptionError('a block has no restart points');
  const restartAt = (position: number): number =>
    block.readUInt32LE(restartsAt + position * wordBytes);
  if (restartAt(0) !== 0) throw new LevelCorruptionError('a restart offset is invalid');
  const reader = new LevelReader(block.subarray(0, restartsAt));
  let key = emptyBytes;
  let restarts = 1;
  while (!reader.ended) {
    const isRestart = restarts < restartsCount && reader.at === restartAt(restarts);
    if (isRestart) restarts += 1;
    const shared = reader.varint();
    const restBytes = reader.varint();
    const valueBytes = reader.varint();
    if (shared > (isRestart ? 0 : key.length))
      throw new LevelCorruptionError('a shared key prefix is too long');
    const rest = reader.take(restBytes);
    key = shared === 0 ? rest : Buffer.concat([key.subarray(0, shared), rest]);
    yield { key, value: reader.take(valueBytes) };
  }
  if (restarts !== restartsCount) throw new LevelCorruptionError('a restart offset is invalid');
}
