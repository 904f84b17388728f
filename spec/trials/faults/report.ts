/** Formats the results of the fault suite as console rows and as report files. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { renderChartSvg } from '../../../bench/chart.ts';
import { root } from '../../support/root.ts';
import { writeOnceWorkload } from './clients.ts';
import type { FaultMetrics, FaultRun } from './experiment.ts';
import { createTimelineChart } from './timeline.ts';

export interface FaultResult {
  readonly name: string;
  readonly summary: string;
  /** Directory that contains the history of the run. */
  readonly directory: string;
  readonly run?: FaultRun;
  /** The reason why the run produced no result. */
  readonly failure?: string;
}

interface Column {
  readonly title: string;
  readonly of: (figures: FaultMetrics) => string | number;
}

const columns: readonly Column[] = [
  { title: 'writes', of: ({ acknowledged }) => acknowledged },
  { title: 'lost', of: ({ lost }) => lost.length },
  { title: 'wrong', of: ({ wrong }) => wrong.length },
  { title: 'miscounted', of: ({ miscounted }) => miscounted.length },
  { title: 'stale', of: ({ stale, reads }) => `${stale}/${reads}` },
  { title: 'in doubt', of: ({ uncertain }) => uncertain },
  { title: 'refused', of: ({ refused }) => refused },
  { title: 'outage ms', of: ({ outageMs }) => Math.round(outageMs) },
  { title: 'slowest ms', of: ({ slowestMs }) => Math.round(slowestMs) },
  { title: 'healed s', of: ({ healedMs }) => (healedMs === undefined ? '-' : seconds(healedMs)) },
  { title: 'suspected', of: ({ falseSuspicions }) => falseSuspicions },
  { title: 'siblings', of: ({ siblingsMost }) => siblingsMost },
];

const nameWidth = 18;
const cellWidth = 8;

export const tableHeader = row('fault', (column) => column.title);

export function formatResultRow({ name, run }: FaultResult): string {
  return row(name, ({ of }) => (run === undefined ? '-' : of(run.figures)));
}

export function formatTotals(results: readonly FaultResult[]): string {
  const all = results.flatMap(({ run }) => (run === undefined ? [] : [run.figures]));
  const sum = (of: (figures: FaultMetrics) => number): number =>
    all.reduce((total, figures) => total + of(figures), 0);
  const writes = sum(({ acknowledged }) => acknowledged);
  const lost = sum((figures) => figures.lost.length);
  const wrong = sum((figures) => figures.wrong.length);
  return (
    `${results.length} runs: ${lost} of ${writes} acknowledged writes lost, ${wrong} ` +
    'wrong replies'
  );
}

const maxShown = 3;

/** Lists the violations of a run, with examples and the location of its history. */
export function listViolations({ run, failure, directory }: FaultResult): readonly string[] {
  if (run === undefined) return [`no result: ${failure}`];
  const { lost, wrong, unequal, forgotten, healedMs } = run.figures;
  const some = (what: string, found: readonly string[]): string[] =>
    found.length === 0 ? [] : [`${what}: ${found.slice(0, maxShown).join('; ')}`];
  const violations = [
    ...some('lost', lost),
    ...some('wrong', wrong),
    ...some('replicas differ', unequal),
    ...some('members dropped from the ring', forgotten),
    ...(healedMs === undefined ? ['the ring did not recover'] : []),
  ];
  return violations.length === 0 ? [] : [...violations, `history: ${directory}`];
}

/** Writes the summary table and a timeline chart for each run. */
export function writeReport(results: readonly FaultResult[]): void {
  const directory = join(root, 'bench', 'results');
  mkdirSync(join(directory, 'faults'), { recursive: true });
  const cells = (texts: readonly (string | number)[]): string => `| ${texts.join(' | ')} |`;
  const titles = ['fault', 'description', ...columns.map(({ title }) => title)];
  const rows = results.flatMap(({ name, summary, run }) => {
    if (run === undefined) return [];
    const link = `[${name}](faults/${name}.svg)`;
    return [cells([link, summary, ...columns.map(({ of }) => of(run.figures))])];
  });
  const lines = [cells(titles), cells(titles.map(() => '---')), ...rows, '', formatTotals(results)];
  writeFileSync(join(directory, 'faults.md'), `${lines.join('\n')}\n`);
  for (const { name, summary, run } of results) {
    if (run === undefined) continue;
    const history = run.history.filter(({ key }) => key.startsWith(writeOnceWorkload));
    const svg = renderChartSvg(createTimelineChart(`${name}: ${summary}`, { ...run, history }));
    writeFileSync(join(directory, 'faults', `${name}.svg`), svg);
  }
}

function row(name: string, cell: (column: Column) => string | number): string {
  const cells = columns.map(
    (column) => ` ${String(cell(column)).padStart(Math.max(column.title.length, cellWidth))}`,
  );
  return `${name.padEnd(nameWidth)}${cells.join('')}`;
}

function seconds(ms: number): string {
  return (ms / 1000).toFixed(1);
}
