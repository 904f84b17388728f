/** Previews a membership change: how much data moves, and each node's share before and after. */

import { countOf, formatHumanSize } from '../../base/units.ts';
import type { NodeReport, RingReport } from '../../cluster/status/ring-report.ts';
import type { Argument, Connection } from './connection.ts';
import { formatShare, formatTable } from './text.ts';

export interface ChangePlan {
  /** Partition replicas that get a new owner. */
  readonly moves: number;
  readonly estimatedBytes: number;
  /** Partitions per node. */
  readonly nodes: readonly {
    readonly name: string;
    readonly before: number;
    readonly after: number;
  }[];
  readonly warnings: readonly string[];
}

type Transfer = readonly [partition: number, from: string | null, to: string];

/** `change` holds the arguments of DYN.RING PLAN. `departing` is the member that it takes out. */
export async function planChange(
  connection: Connection,
  report: RingReport,
  change: readonly Argument[],
  departing?: NodeReport,
): Promise<ChangePlan> {
  const reply = await connection.call<unknown[]>('DYN.RING', 'PLAN', ...change);
  return summarizePlan(report, reply[reply.indexOf('transfers') + 1] as Transfer[], departing);
}

/** Assumes that the new node has the weight and zone of the one that it replaces. */
export function planReplacement(report: RingReport, dead: NodeReport): ChangePlan {
  const transfer: Transfer = [0, dead.name, '(new)'];
  return summarizePlan(report, Array(dead.partitions).fill(transfer), dead);
}

function summarizePlan(
  report: RingReport,
  transfers: readonly Transfer[],
  departing?: NodeReport,
): ChangePlan {
  const owners = report.nodes.filter(({ partitions }) => partitions > 0);
  const rows = new Map(
    owners.map(({ name, partitions }) => [name, { name, before: partitions, after: partitions }]),
  );
  const adjust = (name: string, delta: number): void => {
    const row = rows.get(name) ?? { name, before: 0, after: 0 };
    rows.set(name, { ...row, after: row.after + delta });
  };
  for (const [, from, to] of transfers) {
    if (from !== null && from !== departing?.name) adjust(from, -1);
    adjust(to, 1);
  }
  if (departing !== undefined) adjust(departing.name, -departing.partitions);
  const nodes = [...rows.values()];
  const measured = owners.filter(({ vitals }) => vitals !== null);
  const bytes = sum(measured.map(({ vitals }) => vitals?.storageBytes ?? 0));
  const replicas = sum(measured.map(({ partitions }) => partitions));
  return {
    moves: transfers.length,
    estimatedBytes: Math.round((transfers.length * bytes) / Math.max(1, replicas)),
    nodes,
    warnings: findWarnings(nodes, report.partitions.total),
  };
}

export function formatPlan({ moves, estimatedBytes, nodes, warnings }: ChangePlan): string[] {
  const totalBefore = sum(nodes.map(({ before }) => before));
  const totalAfter = sum(nodes.map(({ after }) => after));
  const rows = nodes.map(({ name, before, after }) => [
    name,
    `${before} -> ${after}`,
    `${formatShare(before / totalBefore)} -> ${formatShare(after / totalAfter)}`,
  ]);
  return [
    ...formatTable(['NODE', 'PARTITIONS', 'SHARE'], rows),
    '',
    moves === 0
      ? 'No partition gets a new owner.'
      : `${countOf(moves, 'partition replica')} to transfer, about ${formatHumanSize(estimatedBytes)}.`,
    ...warnings.map((warning) => `Warning: ${warning}.`),
  ];
}

function findWarnings(nodes: ChangePlan['nodes'], partitions: number): string[] {
  const copies = (when: 'before' | 'after'): number =>
    sum(nodes.map((node) => node[when])) / partitions;
  const [before, after] = [copies('before'), copies('after')];
  return after < before
    ? [`each key will have ${countOf(after, 'replica')} instead of ${before}`]
    : [];
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}
