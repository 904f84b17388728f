/**
 * Parses sizes and integers in redis.conf syntax. The parsers return undefined for invalid input,
 * so that the caller can name the directive in its error.
 */
const sizeUnits: ReadonlyMap<string, number> = new Map([
  ['', 1],
  ['b', 1],
  ['k', 1000],
  ['kb', 1024],
  ['m', 1_000_000],
  ['mb', 1024 ** 2],
  ['g', 1_000_000_000],
  ['gb', 1024 ** 3],
]);

/** Parses a size such as `512mb`, `1g` or `100` into bytes. */
export function parseSize(text: string): number | undefined {
  const match = /^(\d{1,15})([a-z]{0,2})$/i.exec(text);
  const unit = sizeUnits.get((match?.[2] ?? '?').toLowerCase());
  if (match?.[1] === undefined || unit === undefined) return undefined;
  const bytes = Number(match[1]) * unit;
  return Number.isSafeInteger(bytes) ? bytes : undefined;
}

export function parseInteger(text: string): number | undefined {
  if (!/^-?\d{1,16}$/.test(text)) return undefined;
  const value = Number(text);
  return Number.isSafeInteger(value) ? value : undefined;
}

/** Formats a size like `used_memory_human` in INFO, for example `1.50G`. */
export function formatHumanSize(bytes: number): string {
  const units = ['B', 'K', 'M', 'G', 'T'];
  let value = bytes;
  let unit = 0;
  while (value >= 1024 && unit < units.length - 1) {
    value /= 1024;
    unit += 1;
  }
  return unit === 0 ? `${value}B` : `${value.toFixed(2)}${units[unit] ?? ''}`;
}

/** Formats a count with a regular noun: `1 key`, `2 keys`. */
export function countOf(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? '' : 's'}`;
}
