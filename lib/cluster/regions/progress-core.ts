/**
 * Derives from the members' reports the time up to which another region holds all of this region's
 * acknowledged writes (rule: region lag). A write gets there in the stream of the member that executed
 * it, or else in a repair, in which every member sends what it holds. All times are link time.
 */

/** What one member reports about its link to one region. */
export interface LinkProgress {
  /** The last time at which a write may have been left out of this member's stream. */
  readonly gapAtMs: number;
  /** The region has stored everything that entered the stream after the gap and before this time. */
  readonly streamedUpToMs: number;
  /** The start of the last repair that this member has completed. */
  readonly repairedAtMs: number;
  /** The last time at which an acknowledged write may have been on no running owner. */
  readonly unsettledAtMs: number;
}

/** A repair covers the writes that were acknowledged this long before it. */
export const settleMs = 600;

/** `members` are those that are not down. The result is never below `knownMs`. */
export function deliveredUpTo(members: readonly LinkProgress[], knownMs: number): number {
  const repairedMs = earliest(members, 'repairedAtMs') - settleMs;
  const coveredMs =
    repairedMs >= latest(members, 'unsettledAtMs') ? Math.max(knownMs, repairedMs) : knownMs;
  if (coveredMs < latest(members, 'gapAtMs')) return coveredMs;
  return Math.max(coveredMs, earliest(members, 'streamedUpToMs'));
}

/** Returns the earliest start of repairs that would close all gaps, or undefined if none is open. */
export function repairNeededFrom(
  members: readonly LinkProgress[],
  deliveredMs: number,
): number | undefined {
  const gapAtMs = latest(members, 'gapAtMs');
  if (deliveredMs >= gapAtMs) return undefined;
  return Math.max(gapAtMs, latest(members, 'unsettledAtMs')) + settleMs;
}

function earliest(members: readonly LinkProgress[], field: keyof LinkProgress): number {
  return Math.min(...members.map((member) => member[field]));
}

function latest(members: readonly LinkProgress[], field: keyof LinkProgress): number {
  return Math.max(...members.map((member) => member[field]));
}
