/** Replacing in strings of any length. */

import { failMemory } from '../values/failure.ts';
import { spend, stringBytesMax } from '../values/machine.ts';

/** V8 finds all matches in a text before it replaces the first, and dies of too many. */
const sliceBytes = 64 * 1024;
const stepsPerMatch = 5;

/** The text is cut anywhere, so a match must be replaced by what its parts would be. */
export function replacedAll(text: string, all: RegExp, replace: (match: string) => string): string {
  const paid = (match: string): string => {
    spend(stepsPerMatch);
    return replace(match);
  };
  let result = '';
  for (let at = 0; at < text.length; at += sliceBytes) {
    result += text.slice(at, at + sliceBytes).replace(all, paid);
    if (result.length > stringBytesMax) failMemory();
  }
  return result;
}
