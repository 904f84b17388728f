/**
 * Checks transactions that append unique values to lists, as Elle does (Kingsbury and Alvaro, 2020).
 * A key's final list gives the order of its writes, and each read is a prefix that shows which of
 * them it has seen. The history is strictly serializable if these dependencies, together with real
 * time and pipeline order, form no cycle.
 */

export type AppendOperation =
  | {
      readonly key: string;
      readonly value: number;
      /** The length that the reply reported, if any. */
      length?: number;
    }
  | { readonly key: string; seen?: readonly number[] };

export interface AppendTransaction {
  readonly id: number;
  readonly operations: readonly AppendOperation[];
  readonly startMs: number;
  endMs: number;
  outcome: 'acknowledged' | 'refused' | 'unknown';
  /** Earlier commands of the same pipeline on the same key. */
  readonly follows: readonly AppendTransaction[];
}

type FinalLists = ReadonlyMap<string, readonly number[]>;
type Graph = Map<AppendTransaction, Map<AppendTransaction, string>>;

/** Returns the violations, or nothing if the history is strictly serializable. */
export function checkAppendHistory(
  history: readonly AppendTransaction[],
  lists: FinalLists,
): readonly string[] {
  const violations = history.flatMap((txn) => checkTransaction(txn, lists));
  if (violations.length > 0) return violations;
  const cycle = findCycle(dependenciesOf(history, lists));
  return cycle === undefined ? [] : [`dependency cycle: ${cycle}`];
}

function checkTransaction(
  { id, operations, outcome }: AppendTransaction,
  lists: FinalLists,
): readonly string[] {
  const violations: string[] = [];
  const copies = new Set<number>();
  for (const operation of operations) {
    const list = lists.get(operation.key) ?? [];
    if ('value' in operation) {
      const { key, length, value } = operation;
      copies.add(list.filter((other) => other === value).length);
      if (length !== undefined && list[length - 1] !== value)
        violations.push(`T${id} put ${value} at position ${length} of ${key}, which is ${list}`);
    } else if (operation.seen?.some((value, at) => list[at] !== value))
      violations.push(`T${id} read ${operation.seen} from ${operation.key}, which is ${list}`);
  }
  const allowed = { acknowledged: [1], refused: [0], unknown: [0, 1] }[outcome];
  if (copies.size > 1 || [...copies].some((count) => !allowed.includes(count)))
    violations.push(`T${id} was ${outcome}, and its appends are stored ${[...copies]} times`);
  return violations;
}

function dependenciesOf(history: readonly AppendTransaction[], lists: FinalLists): Graph {
  const graph: Graph = new Map(history.map((txn) => [txn, new Map()]));
  const add = (a: AppendTransaction | undefined, b: typeof a, label: string): void => {
    if (a !== undefined && b !== undefined && a !== b) graph.get(a)?.set(b, label);
  };
  const writers = new Map<number | undefined, AppendTransaction>();
  for (const txn of history)
    for (const operation of txn.operations)
      if ('value' in operation) writers.set(operation.value, txn);
  for (const [key, list] of lists)
    for (const [at, value] of list.entries())
      add(writers.get(list[at - 1]), writers.get(value), `ww ${key}`);
  for (const txn of history.filter(({ outcome }) => outcome === 'acknowledged')) {
    for (const operation of txn.operations) {
      if ('value' in operation || operation.seen === undefined) continue;
      const { key, seen } = operation;
      add(writers.get(seen.at(-1)), txn, `wr ${key}`);
      add(txn, writers.get(lists.get(key)?.[seen.length]), `rw ${key}`);
    }
    for (const later of history) if (txn.endMs < later.startMs) add(txn, later, 'time');
    for (const earlier of txn.follows)
      if (earlier.outcome === 'acknowledged') add(earlier, txn, 'pipeline');
  }
  return graph;
}

/** Describes the first cycle that a depth-first search finds. */
function findCycle(graph: Graph): string | undefined {
  const finished = new Set<AppendTransaction>();
  const path: AppendTransaction[] = [];
  const visit = (txn: AppendTransaction): string | undefined => {
    if (finished.has(txn)) return undefined;
    if (path.includes(txn)) {
      const cycle = path.slice(path.indexOf(txn));
      const step = (from: AppendTransaction, at: number): string =>
        `T${from.id} -${graph.get(from)?.get(cycle[at + 1] ?? txn)}->`;
      return `${cycle.map(step).join(' ')} T${txn.id}`;
    }
    path.push(txn);
    for (const next of graph.get(txn)?.keys() ?? []) {
      const cycle = visit(next);
      if (cycle !== undefined) return cycle;
    }
    path.pop();
    finished.add(txn);
    return undefined;
  };
  for (const txn of graph.keys()) {
    const cycle = visit(txn);
    if (cycle !== undefined) return cycle;
  }
  return undefined;
}
