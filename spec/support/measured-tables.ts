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

/** Returns the whole table of a report. */
export function resultSection(name: string): string {
  const { titles, rows } = readReport(`${name}.md`);
  return formatTable(titles, rows);
}

/** Returns the cell of a report in the first row that starts with the cells of `key`. */
function readCell(name: string, key: readonly string[], column: string): string {
  const { titles, rows } = readReport(name);
  const row = rows.find((cells) => key.every((text, at) => cells[at] === text));
  const cell = row?.[titles.indexOf(column)];
  if (cell === undefined) throw new Error(`${name} has no ${column} for ${key.join(', ')}`);
  return cell;
}

/** Lists the workloads of a report whose cases are named like `SET P=16`. */
function listWorkloads(name: string): readonly string[] {
  return [...new Set(readReport(name).rows.map(([title = '']) => title.replace(/ P=\d+$/, '')))];
}

const servers = [
  ['redis-aof', 'Redis'],
  ['kvrocks', 'Kvrocks'],
  ['node', 'One node'],
  ['redis-replicas', 'Redis with replicas'],
  ['ring', 'Three nodes'],
] as const;

/** CPU time per command without and with a pipeline, from `npm run bench -- --core --report`. */
export function costSection(): string {
  const format = (micros: number): string => micros.toFixed(micros < 9.95 ? 1 : 0);
  const costOf = (workload: string, server: string): string =>
    [1, 16]
      .map((depth) => readCell('core.md', [`${workload} P=${depth}`, server], 'CPU us/op'))
      .map((cell) => format(Number(cell)))
      .join(' / ');
  return formatTable(
    ['Workload', ...servers.map(([, title]) => title)],
    listWorkloads('core.md').map((name) => [
      name,
      ...servers.map(([server]) => costOf(name, server)),
    ]),
  );
}

/** Throughput and latency of SET and GET, from the same report. */
export function speedSection(): string {
  const speedOf = (title: string, server: string): string => {
    const [rate, p99] = ['ops/s', 'p99 ms'].map((column) =>
      Number(readCell('core.md', [title, server], column)),
    );
    return `${rate?.toLocaleString('en', { maximumSignificantDigits: 2 })} (${p99?.toFixed(1)} ms)`;
  };
  return formatTable(
    ['Workload', ...servers.map(([, title]) => title)],
    ['SET', 'GET'].flatMap((name) =>
      [1, 16].map((depth) => [
        depth === 1 ? name : `${name}, pipeline of ${depth}`,
        ...servers.map(([server]) => speedOf(`${name} P=${depth}`, server)),
      ]),
    ),
  );
}

/** Single-node throughput relative to Redis, from `npm run bench -- --commands --report`. */
export function commandSpeedSection(): string {
  const ratioOf = (title: string): string => readCell('commands.md', [title, 'node'], 'x ops/s');
  return formatTable(
    ['Workload', 'No pipelining', 'Pipeline of 16'],
    listWorkloads('commands.md').map((name) => [
      name,
      ratioOf(`${name} P=1`),
      ratioOf(`${name} P=16`),
    ]),
  );
}

export function headlineSection(): string {
  const ratioOf = (title: string): number =>
    Math.round(Number(readCell('core.md', [title, 'ring'], 'x CPU')));
  const worstRatio = Math.max(
    ...listWorkloads('core.md').flatMap((name) => [`${name} P=1`, `${name} P=16`].map(ratioOf)),
  );
  const jobMs = (label: string): string =>
    (Number(readCell('jobs.md', ['BullMQ', label], 'CPU per job (µs)')) / 1000).toFixed(1);
  const failover = (rate: string, fault: string): string =>
    readCell('failover.md', ['default', rate], fault);
  return [
    `- **CPU.** Three nodes use ${ratioOf('SET P=1')} times the CPU time of Redis with two replicas and \`WAIT\` for a \`SET\`, ${ratioOf('GET P=1')} times for a \`GET\`, and up to ${worstRatio} times for other common or pipelined commands. A BullMQ job takes ${jobMs('3 nodes')} ms instead of ${jobMs('Redis, 2 replicas')} ms.`,
    `- **Failover.** When a node hangs, p99.9 latency is ${failover('200', 'paused')} at 200 requests per second, and ${failover('2000', 'paused')} at 2,000.`,
    `- **Fault tests** subject five processes to crashes, network partitions, power loss, disk corruption and clock skew. [Results](docs/internals/testing.md#results) of ${readReport('faults.md').lines.at(-1)}.`,
  ].join('\n');
}
