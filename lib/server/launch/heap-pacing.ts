/**
 * Decides how far the heap may grow between two full garbage collections.
 *
 * V8 expresses this as a percentage of the live data. A large heap needs a low percentage to stay within
 * the documented memory budget. For a small heap, that would leave only a few megabytes, and one large
 * transaction would cause several collections that free nothing. A small heap may therefore use the
 * memory that the collection cache does not need yet.
 */

export const standardGrowthPercent = 60;
const maxGrowthPercent = 200;
/** A long transaction retains most of its allocations until it commits, so a full GC frees little. */
const maxLongWorkGrowthPercent = 1000;
/** Restoring a large collection buffers about 100 MB off-heap, so the heap must stay smaller meanwhile. */
const transferGrowthPercent = 20;
/** The result is rounded down to a multiple of this, so that the V8 flag is rarely updated. */
const stepPercent = 20;

export interface MemoryNeeds {
  readonly cacheBytes: number;
  /** True while a large collection is being dumped or restored. */
  readonly isTransferring: boolean;
}

/**
 * Above the standard percentage, the heap grows by at most `cacheBytes`. `usedBytes` includes garbage,
 * so it is an upper bound on the data that the next collection keeps.
 */
export function heapGrowthPercent(
  usedBytes: number,
  needs: MemoryNeeds,
  isInLongWork = false,
): number {
  if (needs.isTransferring) return transferGrowthPercent;
  const percent = (100 * needs.cacheBytes) / usedBytes;
  const rounded = stepPercent * Math.floor(percent / stepPercent);
  const limit = isInLongWork ? maxLongWorkGrowthPercent : maxGrowthPercent;
  return Math.min(limit, Math.max(standardGrowthPercent, rounded));
}
