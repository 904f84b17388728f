/**
 * Measures outages from the open-loop probes. An outage starts with the first request that fails or
 * is late, and ends with the next request that succeeds in time.
 */
import type { Operation } from './history.ts';

const lateMs = 250;

/**
 * Returns the longest outage in milliseconds, or 0 if there was none. The reads and the writes of
 * each node are measured separately.
 */
export function longestOutage(operations: readonly Operation[]): number {
  const lanes = new Map<string, Operation[]>();
  for (const operation of operations.toSorted((a, b) => a.atMs - b.atMs)) {
    const lane = `${operation.node} ${operation.action === 'read'}`;
    const row = lanes.get(lane);
    if (row === undefined) lanes.set(lane, [operation]);
    else row.push(operation);
  }
  return Math.max(0, ...[...lanes.values()].map(longestOf));
}

function longestOf(lane: readonly Operation[]): number {
  let longest = 0;
  let sinceMs: number | undefined;
  for (const { atMs, endMs, outcome } of lane) {
    if (sinceMs !== undefined) longest = Math.max(longest, atMs - sinceMs);
    if (outcome === 'ok' && endMs - atMs <= lateMs) sinceMs = undefined;
    else sinceMs ??= atMs;
  }
  return longest;
}
