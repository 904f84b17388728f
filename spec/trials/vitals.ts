/**
 * What a node costs and holds, noted again and again: whatever a ring has lived through, none of it
 * may go on growing while the data stay the same.
 */
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { RingNode } from '../support/ring-process.ts';
import type { Report } from './trial.ts';

interface Measure {
  /** A difference that chance makes: garbage not yet collected, tables not yet compacted. */
  readonly slack: number;
  of(node: RingNode): number | Promise<number>;
}

const info = (field: string, slack: number): Measure => ({
  slack,
  of: async (node) => Number(await node.info(field)),
});

const measures = {
  'disk MB': { slack: 24, of: ({ dir }) => bytesIn(dir) / 1e6 },
  'MANIFEST KB': { slack: 2048, of: ({ dir }) => bytesIn(dir, 'MANIFEST') / 1e3 },
  'memory MB': { slack: 48, of: ({ pid }) => memoryOf(pid) },
  records: info('records', 1000),
  tombstones: info('tombstones', 1000),
  hints: info('hints_pending', 100),
  actors: { slack: 3, of: actorsOf },
} satisfies Readonly<Record<string, Measure>>;

type Title = keyof typeof measures;
const titles = Object.keys(measures) as readonly Title[];

/** How much more than before is still called the same. */
const shareMost = 1.25;

/** The key whose version vector is measured: written through every node all the time, if at all. */
export const busyKey = 'busy';

export type Vitals = Readonly<Record<Title, number>>;

function vitalsBy(of: (title: Title) => number): Vitals {
  return Object.fromEntries(titles.map((title) => [title, of(title)])) as Vitals;
}

/** The most that any of the nodes has. */
export async function vitalsOf(nodes: readonly RingNode[]): Promise<Vitals> {
  const found = new Map<Title, number>();
  for (const title of titles) {
    const values = await Promise.all(nodes.map((node) => measures[title].of(node)));
    found.set(title, Math.max(...values));
  }
  return vitalsBy((title) => found.get(title) ?? 0);
}

/** The median of each measure, so that a compaction under way makes no difference. */
export function medianOf(rows: readonly Vitals[]): Vitals {
  return vitalsBy((title) => {
    const values = rows.map((row) => row[title]).sort((a, b) => a - b);
    return values[Math.floor(values.length / 2)] ?? 0;
  });
}

/** In Markdown, a moment a line. */
export const vitalsHead = `${cells(['', ...titles])}\n${cells(['', ...titles].map(() => '---'))}`;

export function lineOf(moment: string, row: Vitals): string {
  return cells([moment, ...titles.map((title) => row[title].toFixed(0))]);
}

function cells(texts: readonly string[]): string {
  return `| ${texts.join(' | ')} |`;
}

export function checkLevel(report: Report, before: Vitals, after: Vitals): void {
  for (const title of titles) {
    const [from, to] = [before[title], after[title]];
    const found = `${from.toFixed(0)} -> ${to.toFixed(0)}`;
    const most = from * shareMost + measures[title].slack;
    report.check(to <= most, `${title}: a level and not a slope`, found);
  }
}

/** Without the room that is kept for bad times. */
function bytesIn(directory: string, kind = ''): number {
  const names = readdirSync(directory, { recursive: true, encoding: 'utf8' });
  const wanted = names.filter((name) => name.includes(kind) && name !== 'ballast');
  return wanted.reduce((sum, name) => {
    const found = statSync(join(directory, name), { throwIfNoEntry: false });
    return sum + (found?.isFile() === true ? found.size : 0);
  }, 0);
}

async function actorsOf({ client }: RingNode): Promise<number> {
  const context = await client.call('DYN.CONTEXT', 'GET', busyKey);
  return ((await client.call('DYN.CONTEXT', 'DESCRIBE', String(context))) as unknown[]).length;
}

/** Its own in MB, without the files that it has mapped. */
export function memoryOf(pid: number): number {
  const status = readFileSync(`/proc/${pid}/status`, 'utf8');
  return Number(/^RssAnon:\s+(\d+) kB/m.exec(status)?.[1]) / 1000;
}
