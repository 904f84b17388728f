/** Formats result tables for the console and as Markdown. */
export type Row = readonly string[];

const labelColumnWidth = 20;
const valueColumnWidth = 11;

export function printRow(cells: Row): void {
  const padded = cells.map((cell, at) =>
    at < 2 ? cell.padEnd(labelColumnWidth) : cell.padStart(valueColumnWidth),
  );
  console.log(padded.join(''));
}

export function formatMarkdownTable([header = [], ...rows]: readonly Row[]): string {
  const rule = header.map((_, at) => (at < 2 ? '---' : '--:'));
  return [header, rule, ...rows].map((cells) => `${formatMarkdownRow(cells)}\n`).join('');
}

export function formatMarkdownRow(cells: Row): string {
  return `| ${cells.join(' | ')} |`;
}

export function formatNumber(value: number, digits: number, prefix = ''): string {
  return Number.isNaN(value) ? '-' : `${prefix}${value.toFixed(digits)}`;
}

export function median(numbers: readonly number[]): number {
  const sorted = [...numbers].sort((a, b) => a - b);
  const middle = sorted.length >> 1;
  const upper = sorted[middle] ?? Number.NaN;
  return sorted.length % 2 === 1 ? upper : ((sorted[middle - 1] ?? Number.NaN) + upper) / 2;
}
