/** The measured figures in README and docs/, taken from the reports in bench/results. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from './root.ts';

interface Report {
  readonly lines: readonly string[];
  readonly titles: readonly string[];
  /** The table below its titles. */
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

function tableOf(titles: readonly string[], rows: readonly (readonly string[])[]): string {
  return [titles, titles.map(() => '---'), ...rows]
    .map((cells) => `| ${cells.join(' | ')} |`)
    .join('\n');
}

const faultColumns = ['fault', 'what happens', 'outage ms', 'healed s'];

/** Some columns of the table that `npm run faults -- --report` has written, and its last line. */
export function faultSection(): string {
  const { lines, titles, rows } = readReport('faults.md');
  const places = faultColumns.map((title) => titles.indexOf(title));
  const table = tableOf(
    faultColumns,
    rows.map((cells) => places.map((at) => cells[at] ?? '')),
  );
  return `${table.replaceAll('(faults/', '(../bench/results/faults/')}\n\n${lines.at(-1)}`;
}

/** Of what `npm run months -- --report` has written: before, the first and last month, at rest. */
export function monthsSection(): string {
  const { titles, rows } = readReport('months.md');
  const last = rows.findLastIndex(([when = '']) => when.startsWith('after month'));
  return tableOf(titles, [...rows.slice(0, 2), ...rows.slice(last, last + 1), ...rows.slice(-1)]);
}

const cases = [
  ['SET 100 B P=1', 'SET, one at a time'],
  ['SET 100 B P=16', 'SET, 16 at once'],
  ['GET 100 B P=1', 'GET, one at a time'],
  ['GET 100 B P=16', 'GET, 16 at once'],
] as const;
const servers = [
  ['node', 'one node'],
  ['ring', 'three nodes, N=3, R=W=2'],
  ['redis-aof', 'redis-server, `appendonly yes`'],
] as const;

/** Requests a second over those of redis-server, from `npm run bench -- --report`. */
function ratios(server: string): readonly string[] {
  const { titles, rows } = readReport('comparison.md');
  const at = titles.indexOf('x ops/s');
  return cases.map(([name]) => {
    const row = rows.find((cells) => cells[0] === name && cells[1] === server);
    if (row?.[at] === undefined) throw new Error(`comparison.md lacks ${name} of ${server}`);
    return row[at];
  });
}

export function speedSection(): string {
  return tableOf(
    ['', ...cases.map(([, title]) => title)],
    servers.map(([server, title]) => [title, ...ratios(server)]),
  );
}

/** One node over Redis, from `npm run bench -- --commands --report`. */
export function commandSpeedSection(): string {
  const { titles, rows } = readReport('commands.md');
  const ratioOf = (title: string): string => {
    const row = rows.find((cells) => cells[0] === title && cells[1] === 'node');
    return row?.[titles.indexOf('x ops/s')] ?? '';
  };
  const names = new Set(rows.map(([name = '']) => name.replace(/ P=\d+$/, '')));
  // It is there for the ring; that of one node stands in `speedSection`.
  names.delete('SET');
  return tableOf(
    ['', 'one at a time', '16 at once'],
    [...names].map((name) => [name, ratioOf(`${name} P=1`), ratioOf(`${name} P=16`)]),
  );
}

export function headlineSection(): string {
  const faults = readReport('faults.md').lines.at(-1) ?? '';
  const [oneSet, , oneGet] = ratios('node');
  const [ringSet, , ringGet] = ratios('ring');
  return [
    `- **Faults** on five real processes (killed, cut off, power lost, disks damaged, clocks wrong): ${faults} ([Reliability](docs/internals/testing.md)).`,
    `- **Speed**: on the same two cores one node takes ${oneSet} of the \`SET\`s and ${oneGet} of the \`GET\`s of redis-server without persistence, three nodes together ${ringSet} and ${ringGet} ([Performance](docs/reference/benchmarks.md)).`,
  ].join('\n');
}
