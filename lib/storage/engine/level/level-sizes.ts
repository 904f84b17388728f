/**
 * Chooses the sizes of LevelDB's memtable and tables. Larger ones need fewer compactions, which take most
 * of the CPU time of sustained writes, but more memory and more free disk space.
 */

const mb = 1024 * 1024;
/** Cache size required per scale step, chosen so that two memtables use at most a quarter of it. */
const cacheBytesPerScale = 64 * mb;
/**
 * Disk capacity required per scale step, chosen so that the free-space reserve (disk-space.ts) can
 * hold the output of two large compactions.
 */
const capacityBytesPerScale = 4096 * mb;
const maxScale = 8;

/** `capacityBytes` is the size of the node's data plus the free space. */
export function chooseSizeScale(cacheBytes: number, capacityBytes: number): number {
  const scale = Math.min(cacheBytes / cacheBytesPerScale, capacityBytes / capacityBytesPerScale);
  return Math.max(1, Math.min(maxScale, Math.floor(scale)));
}

/** At scale 1, tables have LevelDB's minimum size, and the memtable has twice its default. */
export function levelSizes(scale: number): { maxFileSize: number; writeBufferSize: number } {
  return { maxFileSize: scale * mb, writeBufferSize: 8 * scale * mb };
}
