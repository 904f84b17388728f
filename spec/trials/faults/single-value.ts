/**
 * Checker for single-value keys (SET, GET, DEL and INCR). Quorums do not make these linearizable,
 * because an uncertain write may surface at any time, but a read must never return a value that was
 * not written. A read is stale if it returns an overwritten value, or nil after an acknowledged
 * write. Stale reads occur when clients are on different sides of a network partition.
 */
import type { Operation } from './history.ts';

export type ReadVerdict = 'fine' | 'stale' | 'wrong';

/** Classifies a read, given all writes and deletes of its key. */
export function checkRead(read: Operation, changes: readonly Operation[]): ReadVerdict {
  const [found] = read.found ?? [];
  const issued = changes.filter(({ outcome }) => outcome !== 'refused');
  const known = issued.filter(({ outcome, endMs }) => outcome === 'ok' && endMs < read.atMs);
  // A delete has an undefined value, so it matches a read that returned nil.
  const sources = issued.filter(({ value, atMs }) => value === found && atMs <= read.endMs);
  if (found === undefined && sources.length === 0) return known.length === 0 ? 'fine' : 'stale';
  if (sources.length === 0) return 'wrong';
  const isReplaced = (source: Operation): boolean => known.some((newer) => isBefore(source, newer));
  return sources.every(isReplaced) ? 'stale' : 'fine';
}

/**
 * True if `older` definitely took effect before `newer`. An uncertain write may take effect at any
 * time.
 */
function isBefore(older: Operation, newer: Operation): boolean {
  return older.outcome === 'ok' && older.endMs < newer.atMs;
}

/** Returns the lowest and highest value that a counter may have after these increments. */
export function counterBounds(increments: readonly Operation[]): readonly [number, number] {
  const count = (outcome: string): number =>
    increments.filter((one) => one.outcome === outcome).length;
  const least = count('ok');
  return [least, least + count('uncertain')];
}
