/** Parses the option values that the benchmark scripts share, and exits if one is invalid. */
import { exitWithUsageError } from '../spec/support/script-options.ts';

export function parsePositive(option: string, text: string): number {
  const number = Number(text);
  if (!(number > 0)) exitWithUsageError(`--${option} takes a number above 0, got ${text}`);
  return number;
}

export function parsePipelines(text: string): readonly number[] {
  if (!/^[1-9]\d*(,[1-9]\d*)*$/.test(text)) {
    exitWithUsageError(`--pipelines takes integers above 0, such as 1,16, got ${text}`);
  }
  return text.split(',').map(Number);
}

/** Returns the items named in a comma-separated list, ignoring case, or all without a list. */
export function selectByName<T>(
  option: string,
  list: string | undefined,
  items: readonly T[],
  nameOf: (item: T) => string,
): readonly T[] {
  if (list === undefined) return items;
  const wanted = list.toLowerCase().split(',');
  const known = [...new Set(items.map(nameOf))];
  const unknown = wanted.find((name) => !known.some((one) => one.toLowerCase() === name));
  if (unknown !== undefined) {
    exitWithUsageError(`--${option} takes any of ${known.join(', ')}; got ${unknown}`);
  }
  return items.filter((item) => wanted.includes(nameOf(item).toLowerCase()));
}
