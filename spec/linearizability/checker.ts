/**
 * Checks a history of Redis commands for linearizability. Keys that share no operation are checked
 * independently, and each violation is reduced to the operations needed to demonstrate it.
 */
import { type Explanation, explain } from './explain.ts';
import { lineOf, type Operation } from './history.ts';
import type { Clocks, Keyspace } from './keyspace.ts';
import { keysOf, redisModel, splitByKey } from './redis-model.ts';
import { search, type Verdict } from './search.ts';

const linesMax = 40;
const statesMax = 3;
const reasons = {
  contradictory: 'no sequential order explains all replies',
  undecided: 'the search reached its limit without finding a valid order',
} as const;

export interface Finding {
  readonly verdict: Exclude<Verdict, 'linearizable'>;
  readonly keys: readonly string[];
  readonly operations: readonly Operation[];
  readonly explanation?: Explanation<Keyspace> | undefined;
}

export interface Judgement {
  /** Number of key groups that were checked independently. */
  readonly groups: number;
  readonly findings: readonly Finding[];
}

export function judge(history: readonly Operation[], clocks: Clocks): Judgement {
  const model = redisModel(clocks);
  const groups = groupsOf(history.flatMap(splitByKey));
  const findings = groups.flatMap(({ keys, operations }): readonly Finding[] => {
    const verdict = search(operations, model);
    if (verdict === 'linearizable') return [];
    const explanation = verdict === 'contradictory' ? explain(operations, model) : undefined;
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
export function groupsOf(operations: readonly Operation[]): readonly Group[] {
  const leaders = new Map<string, string>();
  const leaderOf = (key: string): string => {
    let leader = key;
    for (let up = leaders.get(leader); up !== undefined; up = leaders.get(leader)) leader = up;
    return leader;
  };
  for (const operation of operations) {
    const [first = '', ...others] = keysOf(operation);
    for (const other of others) {
      const [from, to] = [leaderOf(other), leaderOf(first)];
      if (from !== to) leaders.set(from, to);
    }
  }
  const groups = new Map<string, { keys: Set<string>; operations: Operation[] }>();
  for (const operation of operations) {
    const keys = keysOf(operation);
    const leader = leaderOf(keys[0] ?? '');
    const group = groups.get(leader) ?? { keys: new Set(), operations: [] };
    groups.set(leader, group);
    for (const key of keys) group.keys.add(key);
    group.operations.push(operation);
  }
  return [...groups.values()].map(({ keys, operations: own }) => ({
    keys: [...keys].sort(),
    operations: own,
  }));
}

/** Formats a finding. `*` marks the conflicting operations; the other lines provide context. */
export function textOf({ verdict, keys, operations, explanation }: Finding): string {
  const { before = [], operations: few = [], context = [] } = explanation ?? {};
  const lines = explanation === undefined ? operations : [...few, ...context];
  const shown = lines.toSorted((a, b) => a.calledMs - b.calledMs).slice(-linesMax);
  const sinceMs = shown[0]?.calledMs ?? 0;
  return [
    `${keys.join(', ')}: ${reasons[verdict]}`,
    ...[...new Set(before.map(({ text }) => text || 'nothing'))]
      .slice(0, statesMax)
      .map((text) => `  before: ${text}`),
    '       from        to  (ms)',
    ...shown.map((one) => `${few.includes(one) ? '*' : ' '} ${lineOf(one, sinceMs)}`),
  ].join('\n');
}
