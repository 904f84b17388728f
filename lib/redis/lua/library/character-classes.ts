/** `%a`, `%d`, ... as C's <ctype.h> has them where no locale is set. */
type Test = (code: number) => boolean;

const isLower: Test = (code) => code >= 97 && code <= 122;
const isUpper: Test = (code) => code >= 65 && code <= 90;
const isLetter: Test = (code) => isLower(code | 32) && code < 128;
export const isDigit: Test = (code) => code >= 48 && code <= 57;

const classes: { readonly [letter: string]: Test } = {
  a: isLetter,
  c: (code) => code < 32 || code === 127,
  d: isDigit,
  l: isLower,
  p: (code) => code > 32 && code < 127 && !isLetter(code) && !isDigit(code),
  s: (code) => code === 32 || (code >= 9 && code <= 13),
  u: isUpper,
  w: (code) => isLetter(code) || isDigit(code),
  x: (code) => isDigit(code) || ((code | 32) >= 97 && (code | 32) <= 102 && code < 128),
  z: (code) => code === 0,
};

/** By the code of its letter: one bit for each of the 256 bytes that belong to it. */
const members: readonly (Uint8Array | undefined)[] = Array.from({ length: 256 }, (_, letter) => {
  const test = classes[String.fromCharCode(letter).toLowerCase()];
  if (test === undefined) return undefined;
  const isOpposite = isUpper(letter);
  return Uint8Array.from({ length: 256 }, (_, code) => (test(code) === isOpposite ? 0 : 1));
});

/** Whether a byte is what `%` and this letter mean; any other sign means itself. */
export function isInClass(code: number, letter: number): boolean {
  const known = members[letter];
  return known === undefined ? letter === code : known[code] === 1;
}
