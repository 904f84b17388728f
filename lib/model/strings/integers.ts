/**
 * Parses integers as Redis does: canonical decimal text of a signed 64-bit number, with no spaces,
 * plus sign, leading zeros or `-0`. `OBJECT ENCODING` reports exactly these strings as `int`.
 * Source: string2ll in Redis' util.c.
 */
export const int64Min: bigint = -(2n ** 63n);
export const int64Max: bigint = 2n ** 63n - 1n;

/** Any number with this many digits is a safe integer. */
const maxShortDigits = 15;
const maxLongDigits = 19;
const minus = 0x2d;
const zero = 0x30;
const nine = 0x39;

/** Returns undefined unless `text` is a canonical signed 64-bit integer. */
export function parseInt64(text: Uint8Array): bigint | undefined {
  const value = parseDigits(text);
  return typeof value === 'number' ? BigInt(value) : value;
}

/** Like `parseInt64`, but returns a number if the value is a safe integer. */
export function parseInteger(text: Uint8Array): number | bigint | undefined {
  const value = parseDigits(text);
  return typeof value === 'bigint' ? numberIfExact(value) : value;
}

/** Converts a bigint to a number, which is faster, if no precision is lost. */
export function numberIfExact(value: bigint): number | bigint {
  const exact = Number(value);
  return Number.isSafeInteger(exact) ? exact : value;
}

/** Returns a number for short input, a bigint for long input, and undefined for invalid input. */
function parseDigits(text: Uint8Array): number | bigint | undefined {
  const digitsAt = text[0] === minus ? 1 : 0;
  const digits = text.length - digitsAt;
  if (digits < 1 || digits > maxLongDigits) return undefined;
  if (text[digitsAt] === zero && text.length > 1) return undefined;
  const short = Math.min(text.length, digitsAt + maxShortDigits);
  let value = 0;
  for (let at = digitsAt; at < short; at += 1) {
    const digit = digitAt(text, at);
    if (digit < 0) return undefined;
    value = value * 10 + digit;
  }
  if (short === text.length) return digitsAt === 1 ? -value : value;
  let big = BigInt(value);
  for (let at = short; at < text.length; at += 1) {
    const digit = digitAt(text, at);
    if (digit < 0) return undefined;
    big = big * 10n + BigInt(digit);
  }
  if (digitsAt === 1) big = -big;
  return fitsInt64(big) ? big : undefined;
}

/** Returns undefined if the sum overflows 64 bits. Safe integers avoid the cost of bigints. */
export function addInt64(value: number | bigint, by: bigint): number | bigint | undefined {
  const small = Number(by);
  if (
    typeof value === 'number' &&
    Number.isSafeInteger(small) &&
    Number.isSafeInteger(value + small)
  )
    return value + small;
  const sum = BigInt(value) + by;
  return fitsInt64(sum) ? numberIfExact(sum) : undefined;
}

export function fitsInt64(value: bigint): boolean {
  return value >= int64Min && value <= int64Max;
}

/** Returns the digit's value, or -1 if the byte is not a digit. */
function digitAt(text: Uint8Array, at: number): number {
  const code = text[at] ?? 0;
  return code >= zero && code <= nine ? code - zero : -1;
}
