/** Regular expression replacement that is safe for very long strings. */

import { failMemory } from '../values/errors.ts';
import { maxLuaStringBytes, spendFuel } from '../values/machine.ts';

/**
 * V8 collects all matches before replacing any and crashes if there are too many, so the text is
 * processed in slices.
 */
const sliceBytes = 64 * 1024;
const stepsPerMatch = 5;

/**
 * Slices may split a match, so `replace` must give the same result for a match as for its parts.
 */
export function replaceInSlices(
  text: string,
  pattern: RegExp,
  replace: (match: string) => string,
): string {
  const metered = (match: string): string => {
    spendFuel(stepsPerMatch);
    return replace(match);
  };
  let result = '';
  for (let at = 0; at < text.length; at += sliceBytes) {
    result += text.slice(at, at + sliceBytes).replace(pattern, metered);
    if (result.length > maxLuaStringBytes) failMemory();
  }
  return result;
}
