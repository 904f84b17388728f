/** Formats text for a terminal. */

import Table from 'cli-table3';

/** Escapes the characters that could move the cursor, start a line or reorder the text. */
export function printable(text: string): string {
  return text.replace(/[\p{Cc}\p{Bidi_Control}\u2028\u2029]/gu, (character) => {
    return `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`;
  });
}

export function formatShare(fraction: number): string {
  return `${(100 * fraction).toFixed(1)}%`;
}

/** Returns the lines of a table without borders, so that awk and grep can process them. */
export function formatTable(
  head: readonly string[],
  rows: readonly (readonly (string | number)[])[],
): string[] {
  const borders = [
    ...['top', 'top-mid', 'top-left', 'top-right', 'left', 'left-mid', 'mid', 'mid-mid'],
    ...['bottom', 'bottom-mid', 'bottom-left', 'bottom-right', 'right', 'right-mid', 'middle'],
  ];
  const table = new Table({
    chars: Object.fromEntries(borders.map((name) => [name, ''])),
    style: { border: [], 'padding-left': 0, 'padding-right': 2 },
  });
  for (const row of [head, ...rows]) table.push(row.map((cell) => printable(String(cell))));
  return table
    .toString()
    .split('\n')
    .map((line) => line.trimEnd());
}
