/**
 * Writes the files in bench/results, from which `npm run readme` generates the manual's figures. Each
 * holds one table, and names the version, machine and command that produced it.
 */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { availableParallelism, cpus } from 'node:os';
import { join } from 'node:path';
import { root } from '../spec/support/root.ts';
import { formatMarkdownRow, formatMarkdownTable, type Row } from './table.ts';

export interface Picture {
  readonly title: string;
  readonly svg: string;
}

export interface ResultNotes {
  readonly method?: string;
  readonly pictures?: readonly Picture[];
}

/** The `--report` option of a benchmark. */
export const reportOption = { report: { type: 'boolean', default: false } } as const;

const directory = join(root, 'bench', 'results');

export function writeResults(name: string, rows: readonly Row[], notes: ResultNotes = {}): void {
  mkdirSync(directory, { recursive: true });
  const links = (notes.pictures ?? []).map(({ title, svg }) => {
    const file = `${name}-${title.toLowerCase().replaceAll(/[^a-z0-9]+/g, '-')}.svg`;
    writeFileSync(join(directory, file), svg);
    return `![${title}](${file})`;
  });
  const paragraphs = [
    `# Bench: ${name}`,
    describeRun(),
    `${notes.method ?? ''} [Method and column definitions](../README.md).`.trimStart(),
    formatMarkdownTable(rows).trimEnd(),
    ...links,
  ];
  writeFileSync(join(directory, `${name}.md`), `${paragraphs.join('\n\n')}\n`);
}

function describeRun(): string {
  const { version } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
  const machine = `${availableParallelism()} cores (${cpus()[0]?.model.trim() ?? 'unknown'})`;
  const date = new Date().toISOString().slice(0, 10);
  const script = process.env['npm_lifecycle_event'] ?? 'bench';
  const args = process.argv.slice(2).map((arg) => (/^[\w,.=/-]+$/.test(arg) ? arg : `'${arg}'`));
  const command = `npm run ${script} -- ${args.join(' ')}`;
  return `Redynamo ${version} with Node.js ${process.version} on ${machine}, ${date}: \`${command}\`.`;
}

/** A table whose rows are printed as they are measured. */
export class ResultTable {
  readonly #name: string;
  readonly #rows: Row[] = [];

  constructor(name: string, header: Row) {
    this.#name = name;
    console.log();
    this.add(...header);
  }

  add(...cells: readonly (string | number)[]): void {
    const row = cells.map(String);
    this.#rows.push(row);
    console.log(formatMarkdownRow(row));
  }

  /** Writes the table to bench/results if the benchmark was run with `--report`. */
  finish({ report }: { readonly report: boolean }, notes?: ResultNotes): void {
    if (report) writeResults(this.#name, this.#rows, notes);
  }
}
