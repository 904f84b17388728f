/**
 * Rare states that a long campaign must reach at least once, to show that it exercised the code for
 * them. Each entry names a counter that the runs collect.
 */
export const requiredCoverageMarks: readonly string[] = [
  'write coordinated by a fallback',
  'writes_sloppy',
  'hints_delivered',
  'uncertain write that survived',
  'fence entered and left',
  '3 siblings merged by one write',
  'second_rounds',
  'read_repairs',
  'corrupt record repaired',
  'forwarded write retried',
  'transaction forwarded',
  'transaction executed',
  'compare-and-set aborted',
  'complete scan',
  'own writes read',
  'join under load',
  'two joins in one version',
  'a ring of one grew',
  'acknowledged under two layouts',
  'request with a stale layout refused',
  'commit with a stale layout refused',
  'network partition during a layout change',
  'change refused',
  'a ballot in several rounds',
  'clone refused writes',
  'a member left',
  'a member was removed',
  'a joiner was removed',
  'a member was replaced',
  'layout change superseded',
  'reads switched to a new layout',
  'suspicions_refuted',
  'dropped by an old owner',
  'hint of a former owner',
  'crash during a change',
  'lost batch found',
  'torn tail found',
  'full disk noticed',
  'backup restored',
  'disk rollback detected',
  'a tombstone beside a value',
  'purged version received again',
  'tombstone reaped',
  'version vector pruned',
  'Merkle trees checked',
];

/** A campaign with at least this many runs must reach every required mark. */
export const minRunsForCoverage = 20_000;

export function missingCoverageMarks(counts: ReadonlyMap<string, number>): string[] {
  return requiredCoverageMarks.filter((name) => (counts.get(name) ?? 0) === 0);
}
