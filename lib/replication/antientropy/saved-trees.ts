/**
 * Saves the Merkle trees on a clean shutdown, so that the next start does not need a full scan to
 * rebuild them. The file includes the record count and checksum of the store
 * (storage/engine/batch-row.ts), and is used only if they still match.
 *
 *   file = a checksummed row: u8 version 2 | count i48 | low i32 | high i32
 *          | u8 databases | for each: u8 database | its leaves, i32 little-endian
 *
 * Version 1 differs only in how collection chunks are hashed, so it is accepted if the store has no
 * chunks.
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

/** A failure to save is harmless: the next start rebuilds the trees. */
export async function saveTrees(shelf: Shelf, trees: HashTrees, sums: Sums): Promise<void> {
  if (!trees.complete) return;
  const { leaves } = trees;
  const row = newRow(headBytes + leaves.size * (1 + treeBytes));
  row[bodyStart] = version;
  let at = row.writeIntBE(sums.count, bodyStart + 1, 6);
  at = row.writeInt32BE(sums.low, at);
  at = row.writeInt32BE(sums.high, at);
  // A count of 256 wraps to 0, so readers rely on the row length instead.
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
    shelf.log.verbose('failed to save the Merkle trees; they will be rebuilt on the next start', {
      message: error.message,
    });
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
