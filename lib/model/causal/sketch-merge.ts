/**
 * Presents concurrent HyperLogLogs as their union (rule: sketch merge). The result depends only on the
 * siblings, not on the clock, and is stored by the next write.
 */

import { RedisError } from '../../base/errors.ts';
import { HllSketch, isSketch } from '../hyperloglog/sketch.ts';
import { timestampFromMs } from './hybrid-clock.ts';
import { type Sibling, siblingKind } from './record.ts';

/** The default of `hll-sparse-max-bytes`. The union must not depend on a node's configuration. */
const maxSparseBytes = 3000;

export function holdsSketch({ kind, bytes }: Sibling): boolean {
  return kind === siblingKind.value && isSketch(bytes);
}

/** Adds the other sketches to `winner`, except those that had expired when it was written. */
export function withConcurrentSketches(winner: Sibling, siblings: readonly Sibling[]): Sibling {
  const registers = holdsSketch(winner) ? registersOf(winner) : undefined;
  if (registers === undefined) return winner;
  let union: HllSketch | undefined;
  for (const other of siblings) {
    const hasExpired = other.expireAtMs !== 0 && timestampFromMs(other.expireAtMs) <= winner.order;
    if (other === winner || hasExpired || !holdsSketch(other)) continue;
    registersOf(other)?.forEach((rank, at) => {
      if (rank <= (registers[at] as number)) return;
      union ??= new HllSketch(Buffer.from(winner.bytes), maxSparseBytes);
      union.raise(at, rank);
    });
  }
  if (union === undefined) return winner;
  union.invalidateCachedCount();
  return { ...winner, bytes: union.bytes };
}

/** Returns undefined for a corrupt sketch, which is treated like any other string. */
function registersOf({ bytes }: Sibling): Uint8Array | undefined {
  try {
    return new HllSketch(bytes, maxSparseBytes).registers;
  } catch (error) {
    if (error instanceof RedisError) return undefined;
    throw error;
  }
}
