/**
 * Checker for keys written with causal contexts. A value may disappear only if a write that
 * observed it superseded it (invariant I2), and the chain of such writes must end in a live value.
 */
import type { Operation } from './history.ts';

/**
 * Returns the acknowledged values that are neither live nor transitively superseded by a live
 * value.
 */
export function findLostValues(
  live: readonly string[],
  writes: readonly Operation[],
): readonly string[] {
  const liveValues = new Set(live);
  const replacedBy = replacements(writes);
  const hasLiveSuccessor = (value: string): boolean => {
    const waiting = [value];
    const visited = new Set(waiting);
    for (const next of waiting) {
      if (liveValues.has(next)) return true;
      for (const newer of replacedBy.get(next) ?? []) {
        if (!visited.has(newer)) waiting.push(newer);
        visited.add(newer);
      }
    }
    return false;
  };
  return writes.flatMap(({ value = '', outcome }) =>
    outcome === 'ok' && !hasLiveSuccessor(value) ? [value] : [],
  );
}

/** Returns the live values that were never written or whose write was rejected. */
export function findPhantomValues(
  live: readonly string[],
  writes: readonly Operation[],
): readonly string[] {
  const issued = new Set(
    writes.flatMap(({ value, outcome }) => (outcome === 'refused' ? [] : [value])),
  );
  return live.filter((value) => !issued.has(value));
}

function replacements(writes: readonly Operation[]): Map<string, string[]> {
  const replacedBy = new Map<string, string[]>();
  for (const { value = '', seen = [], outcome } of writes) {
    if (outcome === 'refused') continue;
    for (const older of seen) {
      const newer = replacedBy.get(older);
      if (newer === undefined) replacedBy.set(older, [value]);
      else newer.push(value);
    }
  }
  return replacedBy;
}
