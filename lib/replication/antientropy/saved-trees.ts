/**
 * The hash trees of a clean stop, kept beside the data so that the next process need not read
 * everything to know them. They are stored with the sums of all records (storage/engine/batch-row.ts) and
 * used only if the data still has these sums.
 *
 *   file = a sealed row: u8 version 2 | count i48 | low i32 | high i32
 *          | u8 databases | for each: u8 database | its leaves, i32 little-endian
 *
 * Version 1 is the same but for the hashes of crates, so it serves where there are none.
 */
import { StoreError } from '../../base/errors.ts';
import type { Log } from '../../base/runtime/ports.ts';
import type { Sums } from '../../storage/engine/batch-row.ts';
import { bodyEnd, bodyStart, type Crc32, isSound, newRow, seal } from '../../storage/engine/row.ts';
import type { SmallFiles } from '../../storage/engine/storage.ts';
import type { HashTrees } from './hash-trees.ts';
import { leafCount } from './leaves.ts';

const fileName = 'hash-trees';
const version = 2;
const versionWithoutCrates = 1;
const headBytes = 1 + 6 + 4 + 4 + 1;
const treeBytes = leafCount * 2 * 4;

export interface Shelf {
  readonly files: SmallFiles;
  readonly crc32: Crc32;
  readonly log: Log;
}

/** If saving fails, the next start only takes longer to rebuild the trees. */
export async function saveTrees(shelf: Shelf, trees: HashTrees, sums: Sums): Promise<void> {
  if (!trees.complete) return;
  const { leaves } = trees;
  const row = newRow(headBytes + leaves.size * (1 + treeBytes));
  row[bodyStart] = version;
  let at = row.writeIntBE(sums.count, bodyStart + 1, 6);
  at = row.writeInt32BE(sums.low, at);
  at = row.writeInt32BE(sums.high, at);
  // 256 databases wrap to 0. Readers go by the length of the row.
  at = row.writeUInt8(leaves.size % 256, at);
  for (const [db, tree] of leaves) {
    at = row.writeUInt8(db, at);
    row.set(new Uint8Array(tree.buffer, tree.byteOffset, tree.byteLength), at);
    at += treeBytes;
  }
  seal(Buffer.from(fileName), row, shelf.crc32);
  try {
    await shelf.files.write(fileName, row, false);
  } catch (error) {
    if (!(error instanceof StoreError)) throw error;
    shelf.log.verbose('the hash trees could not be saved', { message: error.message });
  }
}

export async function restoreTrees(
  shelf: Shelf,
  trees: HashTrees,
  sums: Sums,
  mayHoldCrates: boolean,
): Promise<void> {
  if (!trees.isRebuilding) return;
  const row = await shelf.files.read(fileName);
  if (row === undefined || !isSound(Buffer.from(fileName), row, shelf.crc32)) return;
  const versions = mayHoldCrates ? [version] : [version, versionWithoutCrates];
  if (!versions.includes(row.readUInt8(bodyStart)) || !isOf(row, sums)) return;
  const saved = new Map<number, Int32Array>();
  let at = bodyStart + headBytes;
  for (; at < bodyEnd(row); at += 1 + treeBytes) {
    const tree = new Int32Array(leafCount * 2);
    new Uint8Array(tree.buffer).set(row.subarray(at + 1, at + 1 + treeBytes));
    saved.set(row.readUInt8(at), tree);
  }
  trees.restore(saved);
}

function isOf(row: Buffer, { count, low, high }: Sums): boolean {
  return (
    row.readIntBE(bodyStart + 1, 6) === count &&
    row.readInt32BE(bodyStart + 7) === low &&
    row.readInt32BE(bodyStart + 11) === high
  );
}
