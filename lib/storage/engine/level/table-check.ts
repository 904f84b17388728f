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
import { compareInternal, Damage, EngineReader, hasChecksum, tagBytes } from './engine-bytes.ts';
import type { LiveTable } from './manifest.ts';

interface Handle {
  readonly offset: number;
  readonly size: number;
}

export interface Entry {
  readonly key: Buffer;
  readonly value: Buffer;
}

export const trailerBytes = 5;
export const footerBytes = 48;
export const magic = Buffer.from('57fb808b247547db', 'hex');
export const wordBytes = 4;
/** LevelDB's value types are 0 (deletion) and 1 (value). */
export const kindMax = 1;

/** Throws `LevelCorruptionError` if the table is unsafe to open. `file` holds the entire table. */
export function checkTable(file: Buffer, table: LiveTable): void {
  if (file.length !== table.bytes) throw new Damage('its length is wrong');
  const footer = new EngineReader(file.subarray(-footerBytes, -magic.length));
  if (file.length < footerBytes || !file.subarray(-magic.length).equals(magic)) {
    throw new Damage('its footer is damaged');
  }
  const meta = wholeBlock(file, handleFrom(footer));
  const index = wholeBlock(file, handleFrom(footer));
  for (const { value } of entriesOf(meta)) wholeBlock(file, handleFrom(new EngineReader(value)));
  checkData(file, table, [...entriesOf(index)]);
}

/**
 * Checks the key order in data blocks that fail their checksum. The table's bounds come from the
 * manifest, and block boundaries from the index.
 */
function checkData(file: Buffer, table: LiveTable, index: readonly Entry[]): void {
  let before: Buffer | undefined;
  for (const [place, { key, value }] of index.entries()) {
    const handle = handleFrom(new EngineReader(value));
    const block = blockAt(file, handle);
    if (!isWhole(file, handle)) {
      const keys = checkedKeys(block);
      const first = before ?? table.smallest;
      const last = place === index.length - 1 ? table.largest : key;
      const above = before === undefined ? 0 : 1;
      if (compareInternal(keys.first, first) < above || compareInternal(keys.last, last) > 0) {
        throw new Damage('keys are out of order');
      }
    }
    before = key;
  }
}

function checkedKeys(block: Buffer): { readonly first: Buffer; readonly last: Buffer } {
  let first: Buffer | undefined;
  let last: Buffer | undefined;
  for (const { key } of entriesOf(block)) {
    if (key.length < tagBytes) throw new Damage('a key is too short');
    // LevelDB fails every cursor that reaches a key of unknown type, and never drops that key.
    if ((key[key.length - tagBytes] as number) > kindMax)
      throw new Damage('a key has an invalid type');
    if (last !== undefined && compareInternal(last, key) >= 0) {
      throw new Damage('keys are out of order');
    }
    first ??= key;
    last = key;
  }
  if (first === undefined || last === undefined) throw new Damage('a block is empty');
  return { first, last };
}

function handleFrom(reader: EngineReader): Handle {
  return { offset: reader.varint(), size: reader.varint() };
}

/** Returns the contents of a block without its trailer. */
function blockAt(file: Buffer, { offset, size }: Handle): Buffer {
  const end = offset + size;
  if (end + trailerBytes > file.length - footerBytes) throw new Damage('a block is out of bounds');
  if (file[end] !== 0) throw new Damage('a block is compressed');
  return file.subarray(offset, end);
}

function isWhole(file: Buffer, { offset, size }: Handle): boolean {
  const end = offset + size;
  return hasChecksum(file, offset, end + 1, end + 1);
}

function wholeBlock(file: Buffer, handle: Handle): Buffer {
  const block = blockAt(file, handle);
  if (!isWhole(file, handle)) throw new Damage('its index or filter fails its checksum');
  return block;
}

/**
 * Yields the entries of a block. An entry has three lengths (prefix shared with the previous key,
 * key suffix, value), then the suffix and value. An entry at a restart point shares no prefix. The
 * block ends with the restart offsets and their count.
 */
function* entriesOf(block: Buffer): Generator<Entry> {
  if (block.length < wordBytes) throw new Damage('a block is too short');
  const restartsCount = block.readUInt32LE(block.length - wordBytes);
  const restartsAt = block.length - wordBytes * (1 + restartsCount);
  if (restartsCount === 0 || restartsAt < 0) throw new Damage('a block has no restart points');
  const restartAt = (place: number): number => block.readUInt32LE(restartsAt + place * wordBytes);
  if (restartAt(0) !== 0) throw new Damage('a restart offset is invalid');
  const reader = new EngineReader(block.subarray(0, restartsAt));
  let key = emptyBytes;
  let restarts = 1;
  while (!reader.ended) {
    const isRestart = restarts < restartsCount && reader.at === restartAt(restarts);
    if (isRestart) restarts += 1;
    const shared = reader.varint();
    const restBytes = reader.varint();
    const valueBytes = reader.varint();
    if (shared > (isRestart ? 0 : key.length)) throw new Damage('a shared key prefix is too long');
    const rest = reader.take(restBytes);
    key = shared === 0 ? rest : Buffer.concat([key.subarray(0, shared), rest]);
    yield { key, value: reader.take(valueBytes) };
  }
  if (restarts !== restartsCount) throw new Damage('a restart offset is invalid');
}
