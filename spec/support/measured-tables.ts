/** Generates the measured figures in the README and the manual from bench/results. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from './root.ts';

interface Report {
  readonly lines: readonly string[];
  readonly titles: readonly string[];
  /** The table's data rows, without the header. */
  readonly rows: readonly (readonly string[])[];
}

function readReport(name: string): Report {
  const lines = readFileSync(join(root, 'bench', 'results', name), 'utf8')
    .trim()
    .split('\n');
  const [titles = [], , ...rows] = lines
    .filter((line) => line.startsWith('|'))
    .map((line) =>
      line
        .split('|')
        .slice(1, -1)
        .map((cell) => cell.trim()),
    );
  return { lines, titles, rows };
}

function formatTable(titles: readonly string[], rows: readonly (readonly string[])[]): string {
  return [titles, titles.map(() => '---'), ...rows]
    .map((cells) => `| ${cells.join(' | ')} |`)
    .join('\n');
}

const faultColumns = ['fault', 'description', 'outage ms', 'healed s'];

/** Selects the main columns and the summary line from the `npm run faults -- --report` output. */
export function faultSection(): string {
  const { lines, titles, rows } = readReport('faults.md');
  const indexes = faultColumns.map((title) => titles.indexOf(title));
  const table = formatTable(
    ['Fault', 'Description', 'Outage (ms)', 'Recovery (s)'],
    rows.map((cells) => indexes.map((at) => cells[at] ?? '')),
  );
  return `${table.replaceAll('(faults/', '(../../bench/results/faults/')}\n\n${lines.at(-1)}`;
}

/**
 * Selects four rows from the `npm run months -- --report` output: the initial state, the first and
 * last months, and the final idle state.
 */
export function monthsSection(): string {
  const { titles, rows } = readReport('months.md');
  const last = rows.findLastIndex(([when = '']) => when.startsWith('after month'));
  return formatTable(titles, [
    ...rows.slice(0, 2),
    ...rows.slice(last, last + 1),
    ...rows.slice(-1),
  ]);
}

const workloads = [
  ['SET 100 B P=1', 'SET'],
  ['SET 100 B P=16', 'SET, pipeline of 16'],
  ['GET 100 B P=1', 'GET'],
  ['GET 100 B P=16', 'GET, pipeline of 16'],
] as const;
const servers = [
  ['node', 'One node'],
  ['ring', 'Three nodes'],
  ['redis', 'Redis'],
  ['redis-aof', 'Redis, `appendonly yes`'],
] as const;

/** Returns one cell of the report that `npm run bench -- --report` writes. */
function readMeasurement(workload: string, server: string, column: string): string {
  const { titles, rows } = readReport('comparison.md');
  const row = rows.find((cells) => cells[0] === workload && cells[1] === server);
  const cell = row?.[titles.indexOf(column)];
  if (cell === undefined) {
    throw new Error(`comparison.md has no ${column} for ${workload} on ${server}`);
  }
  return cell;
}

export function speedSection(): string {
  const columns = ['ops/s', 'x ops/s', 'p50 ms', 'p99 ms'];
  return formatTable(
    ['Workload', 'Server', 'Requests/s', 'Ratio to Redis', 'p50 (ms)', 'p99 (ms)'],
    workloads.flatMap(([workload, workloadTitle]) =>
      servers.map(([server, serverTitle]) => [
        workloadTitle,
        serverTitle,
        ...columns.map((column) => readMeasurement(workload, server, column)),
      ]),
    ),
  );
}

/** Single-node throughput relative to Redis, from `npm run bench -- --commands --report`. */
export function commandSpeedSection(): string {
  const { titles, rows } = readReport('commands.md');
  const ratioOf = (title: string): string => {
    const row = rows.find((cells) => cells[0] === title && cells[1] === 'node');
    return row?.[titles.indexOf('x ops/s')] ?? '';
  };
  const names = new Set(rows.map(([name = '']) => name.replace(/ P=\d+$/, '')));
  // SET is only a baseline for the ring results. `speedSection` reports it for a single node.
  names.delete('SET');
  return formatTable(
    ['Workload', 'No pipelining', 'Pipeline of 16'],
    [...names].map((name) => [name, ratioOf(`${name} P=1`), ratioOf(`${name} P=16`)]),
  );
}

export function headlineSection(): string {
  const faults = readReport('faults.md').lines.at(-1) ?? '';
  const percent = (command: string, server: string): string =>
    `${Math.round(100 * Number(readMeasurement(`${command} 100 B P=1`, server, 'x ops/s')))}%`;
  return [
    `- **Fault tests** subject five server processes to crashes, network partitions, power loss, disk corruption and clock skew. [Results](docs/internals/testing.md) of ${faults}.`,
    `- **Throughput** of one node, without pipelining, is ${percent('SET', 'node')} of non-persistent Redis for \`SET\` and ${percent('GET', 'node')} for \`GET\`. Three nodes that share the same two cores reach ${percent('SET', 'ring')} and ${percent('GET', 'ring')} ([benchmarks](docs/reference/benchmarks.md)).`,
  ].join('\n');
}
