/**
 * Samples the resource usage of nodes. None of these metrics may keep growing while the size of the
 * data set is constant.
 */
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { RingNode } from '../support/ring-process.ts';
import type { TrialReport } from './trial.ts';

interface Metric {
  /** Allowance for noise, such as uncollected garbage or uncompacted tables. */
  readonly slack: number;
  of(node: RingNode): number | Promise<number>;
}

const info = (field: string, slack: number): Metric => ({
  slack,
  of: async (node) => Number(await node.info(field)),
});

const metrics = {
  'disk MB': { slack: 24, of: ({ dir }) => bytesIn(dir) / 1e6 },
  'MANIFEST KB': { slack: 2048, of: ({ dir }) => bytesIn(dir, 'MANIFEST') / 1e3 },
  'memory MB': { slack: 48, of: ({ pid }) => readMemoryMb(pid) },
  records: info('records', 1000),
  tombstones: info('tombstones', 1000),
  hints: info('hints_pending', 100),
  actors: { slack: 3, of: actorsOf },
} satisfies Readonly<Record<string, Metric>>;

type Title = keyof typeof metrics;
const titles = Object.keys(metrics) as readonly Title[];

/** Largest growth factor that still counts as stable. */
const maxGrowthFactor = 1.25;

/**
 * The key whose version vector size is measured. Trials that use it write it continuously through
 * every node.
 */
export const busyKey = 'busy';

export type ResourceUsage = Readonly<Record<Title, number>>;

function buildUsage(of: (title: Title) => number): ResourceUsage {
  return Object.fromEntries(titles.map((title) => [title, of(title)])) as ResourceUsage;
}

/** Returns the maximum of each metric across the nodes. */
export async function sampleResourceUsage(nodes: readonly RingNode[]): Promise<ResourceUsage> {
  const found = new Map<Title, number>();
  for (const title of titles) {
    const values = await Promise.all(nodes.map((node) => metrics[title].of(node)));
    found.set(title, Math.max(...values));
  }
  return buildUsage((title) => found.get(title) ?? 0);
}

/** Returns the median of each metric, which filters out spikes caused by compaction. */
export function medianUsage(rows: readonly ResourceUsage[]): ResourceUsage {
  return buildUsage((title) => {
    const values = rows.map((row) => row[title]).sort((a, b) => a - b);
    return values[Math.floor(values.length / 2)] ?? 0;
  });
}

/** Header of a Markdown table with one row per sample. */
export const usageTableHeader = `${cells(['', ...titles])}\n${cells(['', ...titles].map(() => '---'))}`;

export function formatUsageRow(moment: string, row: ResourceUsage): string {
  return cells([moment, ...titles.map((title) => row[title].toFixed(0))]);
}

function cells(texts: readonly string[]): string {
  return `| ${texts.join(' | ')} |`;
}

/** Returns the highest value of a metric that counts as stable. */
export function usageLimit(before: ResourceUsage, title: Title): number {
  return before[title] * maxGrowthFactor + metrics[title].slack;
}

export function checkUsageIsStable(
  report: TrialReport,
  before: ResourceUsage,
  after: ResourceUsage,
): void {
  for (const title of titles) {
    const [from, to] = [before[title], after[title]];
    const found = `${from.toFixed(0)} -> ${to.toFixed(0)}`;
    report.check(to <= usageLimit(before, title), `${title} is stable`, found);
  }
}

/**
 * Sums the sizes of files whose names contain `kind`, excluding the ballast files that reserve disk
 * space.
 */
function bytesIn(directory: string, kind = ''): number {
  const names = readdirSync(directory, { recursive: true, encoding: 'utf8' });
  const wanted = names.filter((name) => name.includes(kind) && !name.startsWith('ballast'));
  return wanted.reduce((sum, name) => {
    const found = statSync(join(directory, name), { throwIfNoEntry: false });
    return sum + (found?.isFile() === true ? found.size : 0);
  }, 0);
}

async function actorsOf({ client }: RingNode): Promise<number> {
  const context = await client.call('DYN.CONTEXT', 'GET', busyKey);
  return ((await client.call('DYN.CONTEXT', 'DESCRIBE', String(context))) as unknown[]).length;
}

/** Returns the anonymous resident memory of a process in MB, which excludes mapped files. */
export function readMemoryMb(pid: number): number {
  const status = readFileSync(`/proc/${pid}/status`, 'utf8');
  return Number(/^RssAnon:\s+(\d+) kB/m.exec(status)?.[1]) / 1000;
}
