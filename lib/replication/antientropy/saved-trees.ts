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
import type { Log } from '../../base/runtime/interfaces.ts';
import type { RowTotals } from '../../storage/engine/batch-row.ts';
import {
  allocateRow,
  type Crc32,
  isRowIntact,
  rowBodyEnd,
  rowBodyStart,
  writeRowChecksum,
} from '../../storage/engine/row.ts';
import type { DataFiles } from '../../storage/engine/storage.ts';
import { leafCount } from './leaves.ts';
import type { MerkleTrees } from './merkle-trees.ts';

const fileName = 'hash-trees';
const version = 2;
const versionWithoutChunks = 1;
const headerBytes = 1 + 6 + 4 + 4 + 1;
const treeBytes = leafCount * 2 * 4;

export interface TreeFileDeps {
  readonly files: DataFiles;
  readonly crc32: Crc32;
  readonly log: Log;
}

/** A failure to save is harmless: the next start rebuilds the trees. */
export async function saveMerkleTrees(
  deps: TreeFileDeps,
  trees: MerkleTrees,
  sums: RowTotals,
): Promise<void> {
  if (!trees.complete) return;
  const { leaves } = trees;
  const row = allocateRow(headerBytes + leaves.size * (1 + treeBytes));
  row[rowBodyStart] = version;
  let at = row.writeIntBE(sums.count, rowBodyStart + 1, 6);
  at = row.writeInt32BE(sums.low, at);
  at = row.writeInt32BE(sums.high, at);
  // A count of 256 wraps to 0, so readers rely on the row length instead.
  at = row.writeUInt8(leaves.size % 256, at);
  for (const [db, tree] of leaves) {
    at = row.writeUInt8(db, at);
    row.set(new Uint8Array(tree.buffer, tree.byteOffset, tree.byteLength), at);
    at += treeBytes;
  }
  writeRowChecksum(Buffer.from(fileName), row, deps.crc32);
  try {
    await deps.files.write(fileName, row, false);
  } catch (error) {
    if (!(error instanceof StoreError)) throw error;
    deps.log.verbose('failed to save the Merkle trees; they will be rebuilt on the next start', {
      message: error.message,
    });
  }
}

export async function restoreMerkleTrees(
  deps: TreeFileDeps,
  trees: MerkleTrees,
  sums: RowTotals,
  mayHoldChunks: boolean,
): Promise<void> {
  if (!trees.isRebuilding) return;
  const row = await deps.files.read(fileName);
  if (row === undefined || !isRowIntact(Buffer.from(fileName), row, deps.crc32)) return;
  const versions = mayHoldChunks ? [version] : [version, versionWithoutChunks];
  if (!versions.includes(row.readUInt8(rowBodyStart)) || !matchesSums(row, sums)) return;
  const saved = new Map<number, Int32Array>();
  let at = rowBodyStart + headerBytes;
  for (; at < rowBodyEnd(row); at += 1 + treeBytes) {
    const tree = new Int32Array(leafCount * 2);
    new Uint8Array(tree.buffer).set(row.subarray(at + 1, at + 1 + treeBytes));
    saved.set(row.readUInt8(at), tree);
  }
  trees.restore(saved);
}

function matchesSums(row: Buffer, { count, low, high }: RowTotals): boolean {
  return (
    row.readIntBE(rowBodyStart + 1, 6) === count &&
    row.readInt32BE(rowBodyStart + 7) === low &&
    row.readInt32BE(rowBodyStart + 11) === high
  );
}
