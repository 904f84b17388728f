/**
 * Checks a history of Redis commands for linearizability. Keys that share no operation are checked
 * independently, and each violation is reduced to the operations needed to demonstrate it.
 */
import { type Counterexample, findCounterexample } from './explain.ts';
import { formatOperation, type Operation } from './history.ts';
import type { ClockBounds, Keyspace } from './keyspace.ts';
import { keysOf, redisModel, splitByKey } from './redis-model.ts';
import { searchLinearization, type Verdict } from './search.ts';

const maxLines = 40;
const maxStates = 3;
const reasons = {
  contradictory: 'no sequential order explains all replies',
  undecided: 'the search reached its limit without finding a valid order',
} as const;

export interface Finding {
  readonly verdict: Exclude<Verdict, 'linearizable'>;
  readonly keys: readonly string[];
  readonly operations: readonly Operation[];
  readonly explanation?: Counterexample<Keyspace> | undefined;
}

export interface LinearizabilityResult {
  /** Number of key groups that were checked independently. */
  readonly groups: number;
  readonly findings: readonly Finding[];
}

export function checkLinearizability(
  history: readonly Operation[],
  clocks: ClockBounds,
): LinearizabilityResult {
  const model = redisModel(clocks);
  const groups = groupBySharedKeys(history.flatMap(splitByKey));
  const findings = groups.flatMap(({ keys, operations }): readonly Finding[] => {
    const verdict = searchLinearization(operations, model);
    if (verdict === 'linearizable') return [];
    const explanation =
      verdict === 'contradictory' ? findCounterexample(operations, model) : undefined;
    return [{ verdict, keys, operations, explanation }];
  });
  return { groups: groups.length, findings };
}

interface Group {
  readonly keys: readonly string[];
  readonly operations: readonly Operation[];
}

/**
 * Partitions the operations into independent groups. Keys used by the same operation belong to the
 * same group.
 */
export function groupBySharedKeys(operations: readonly Operation[]): readonly Group[] {
  const parents = new Map<string, string>();
  const findRoot = (key: string): string => {
    let root = key;
    for (let up = parents.get(root); up !== undefined; up = parents.get(root)) root = up;
    return root;
  };
  for (const operation of operations) {
    const [first = '', ...others] = keysOf(operation);
    for (const other of others) {
      const [from, to] = [findRoot(other), findRoot(first)];
      if (from !== to) parents.set(from, to);
    }
  }
  const groups = new Map<string, { keys: Set<string>; operations: Operation[] }>();
  for (const operation of operations) {
    const keys = keysOf(operation);
    const root = findRoot(keys[0] ?? '');
    const group = groups.get(root) ?? { keys: new Set(), operations: [] };
    groups.set(root, group);
    for (const key of keys) group.keys.add(key);
    group.operations.push(operation);
  }
  return [...groups.values()].map(({ keys, operations: own }) => ({
    keys: [...keys].sort(),
    operations: own,
  }));
}

/** Formats a finding. `*` marks the conflicting operations; the other lines provide context. */
export function formatFinding({ verdict, keys, operations, explanation }: Finding): string {
  const { before = [], operations: conflicting = [], context = [] } = explanation ?? {};
  const lines = explanation === undefined ? operations : [...conflicting, ...context];
  const shown = lines.toSorted((a, b) => a.calledMs - b.calledMs).slice(-maxLines);
  const sinceMs = shown[0]?.calledMs ?? 0;
  return [
    `${keys.join(', ')}: ${reasons[verdict]}`,
    ...[...new Set(before.map(({ text }) => text || 'nothing'))]
      .slice(0, maxStates)
      .map((text) => `  before: ${text}`),
    '       from        to  (ms)',
    ...shown.map(
      (operation) =>
        `${conflicting.includes(operation) ? '*' : ' '} ${formatOperation(operation, sinceMs)}`,
    ),
  ].join('\n');
}
