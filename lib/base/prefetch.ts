/**
 * Software prefetching. A CPU cache miss takes 0.15 us and stalls all dependent work, but the CPU
 * can overlap about ten independent misses. So before a pipeline or batch is processed, a tight
 * loop reads one word of every item it will need. The loop must do nothing else: the CPU looks only
 * a few hundred instructions ahead, so a longer body would serialize the misses. Each level of
 * indirection (hashes, cells, offsets) gets its own loop.
 */
const sink = new Uint32Array(1);

/** Consumes the sum of the prefetched words so that V8 does not optimize the reads away. */
export function consumePrefetched(sum: number): void {
  sink[0] = sum;
}
