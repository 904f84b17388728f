/**
 * Case and whitespace as the C locale defines them, which is how Redis parses text. JavaScript's
 * `trim`, `toLowerCase` and `\s` follow Unicode, so they corrupt strings that hold one byte per
 * character: 0xA0 counts as a space and 0xC3 as a capital letter, and "à" is 0xC3 0xA0 in UTF-8.
 */
const whitespace = ' \t\n\v\f\r';

export function lowerAscii(text: string): string {
  return text.replaceAll(/[A-Z]+/g, (letters) => letters.toLowerCase());
}

/** Removes any of `characters` from both ends. */
export function trimAscii(text: string, characters: string = whitespace): string {
  let start = 0;
  let end = text.length;
  while (start < end && characters.includes(text.charAt(start))) start += 1;
  while (end > start && characters.includes(text.charAt(end - 1))) end -= 1;
  return text.slice(start, end);
}

/** Splits at whitespace. The result has no empty words. */
export function splitAscii(text: string): string[] {
  return text.match(/[^\t-\r ]+/g) ?? [];
}
