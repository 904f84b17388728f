/**
 * Arithmetic for INCRBYFLOAT. Redis adds in `long double`, which has a 64-bit mantissa on x86-64,
 * and formats the result with "%.17Lf", removing trailing zeros. Doubles would give different
 * results (0.1 + 0.2 must be 0.3) and clients compare the text, so the format is emulated with
 * BigInt:
 *
 *   value = mantissa * 2^exponent,  |mantissa| <= 2^64,  exponent >= -16445,  |value| < 2^16384
 *
 * Each operation computes the exact result and rounds once, to nearest with ties to even. The sign
 * of zero is dropped because Redis prints -0 as 0. Sources: string2ld and ld2string in Redis 7.0's
 * util.c, and the extended format in the Intel manuals (volume 1, 4.2.2).
 */
export type LongDouble =
  | { readonly kind: 'finite'; readonly mantissa: bigint; readonly exponent: number }
  | { readonly kind: 'infinite' };

const mantissaBits = 64;
const minExponent = -16445;
/** Values of 2^16384 and above are infinite. */
const maxMagnitudeBits = 16384;
const fractionDigits = 17;
/** Size of the parse buffer in Redis, including the NUL terminator. */
const maxTextBytes = 5 * 1024;
/**
 * Decimal exponents safely outside the representable range. Input beyond them overflows or
 * underflows without being computed.
 */
const maxDecimalPlaces = 4940;
const minDecimalPlaces = -4960;

const decimalText = /^([+-]?)(\d+(?:\.\d*)?|\.\d+)(?:e([+-]?\d+))?$/i;
const hexText = /^([+-]?)0x([\da-f]+(?:\.[\da-f]*)?|\.[\da-f]+)(?:p([+-]?\d+))?$/i;
const infiniteText = /^[+-]?inf(inity)?$/i;

const zero: LongDouble = { kind: 'finite', mantissa: 0n, exponent: 0 };
const infinite: LongDouble = { kind: 'infinite' };

/**
 * Returns undefined if the text is not a float, overflows, or underflows to zero. A literal
 * infinity is accepted.
 */
export function parseLongDouble(bytes: Uint8Array): LongDouble | undefined {
  if (bytes.length >= maxTextBytes) return undefined;
  const text = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('latin1');
  if (infiniteText.test(text)) return infinite;
  const decimal = decimalText.exec(text);
  const parts = decimal ?? hexText.exec(text);
  if (parts === null) return undefined;
  const [, sign, digits = '', exponent = '0'] = parts;
  const [whole = '', fraction = ''] = digits.split('.');
  const significant = (whole + fraction).replace(/^0+/, '');
  if (significant === '') return zero;
  const value =
    decimal === null
      ? fromHex(significant, Number(exponent) - 4 * fraction.length)
      : fromDecimal(significant, Number(exponent) - fraction.length);
  if (value.kind === 'infinite' || value.mantissa === 0n) return undefined;
  return sign === '-' ? { ...value, mantissa: -value.mantissa } : value;
}

/**
 * The result is infinite if an operand is infinite or the sum overflows. NaN is also reported as
 * infinite.
 */
export function addLongDoubles(a: LongDouble, b: LongDouble): LongDouble {
  if (a.kind === 'infinite' || b.kind === 'infinite') return infinite;
  const exponent = Math.min(a.exponent, b.exponent);
  const sum =
    (a.mantissa << BigInt(a.exponent - exponent)) + (b.mantissa << BigInt(b.exponent - exponent));
  if (sum >= 0n) return round(sum, exponent);
  const value = round(-sum, exponent);
  return value.kind === 'finite' ? { ...value, mantissa: -value.mantissa } : value;
}

/** Formats the value like "%.17Lf" without trailing zeros. Returns undefined for infinity. */
export function formatLongDouble(value: LongDouble): string | undefined {
  if (value.kind === 'infinite') return undefined;
  const { mantissa, exponent } = value;
  const negative = mantissa < 0n;
  const scaled = (negative ? -mantissa : mantissa) * 10n ** BigInt(fractionDigits);
  const units =
    exponent >= 0 ? scaled << BigInt(exponent) : shiftRightRounded(scaled, BigInt(-exponent));
  if (units === 0n) return '0';
  const text = units.toString().padStart(fractionDigits + 1, '0');
  const whole = text.slice(0, -fractionDigits);
  const fraction = text.slice(-fractionDigits).replace(/0+$/, '');
  return `${negative ? '-' : ''}${whole}${fraction === '' ? '' : `.${fraction}`}`;
}

/** Returns digits * 10^exponent. `digits` must have no leading zeros. */
function fromDecimal(digits: string, exponent: number): LongDouble {
  const places = digits.length + exponent;
  if (places > maxDecimalPlaces) return infinite;
  if (places < minDecimalPlaces) return zero;
  const whole = BigInt(digits);
  if (exponent >= 0) return round(whole * 10n ** BigInt(exponent), 0);
  // Compute extra quotient bits and append a sticky bit for the remainder, so that rounding is
  // correct.
  const divisor = 10n ** BigInt(-exponent);
  const shift = Math.max(0, mantissaBits + 2 + bitLength(divisor) - bitLength(whole));
  const dividend = whole << BigInt(shift);
  const remainder = dividend % divisor === 0n ? 0n : 1n;
  return round((dividend / divisor) * 2n + remainder, -shift - 1);
}

/** Returns digits * 2^exponent. `digits` is hexadecimal and must have no leading zeros. */
function fromHex(digits: string, exponent: number): LongDouble {
  const bits = 4 * digits.length + exponent;
  if (bits > maxMagnitudeBits + 4) return infinite;
  if (bits < minExponent - 4) return zero;
  return round(BigInt(`0x${digits}`), exponent);
}

/** Rounds mantissa * 2^exponent to the nearest long double. `mantissa` must not be negative. */
function round(mantissa: bigint, exponent: number): LongDouble {
  const shift = Math.max(bitLength(mantissa) - mantissaBits, minExponent - exponent, 0);
  const shifted = shiftRightRounded(mantissa, BigInt(shift));
  if (bitLength(shifted) + exponent + shift > maxMagnitudeBits) return infinite;
  return { kind: 'finite', mantissa: shifted, exponent: exponent + shift };
}

/** Divides a non-negative value by 2^shift, rounding to nearest with ties to even. */
function shiftRightRounded(value: bigint, shift: bigint): bigint {
  if (shift === 0n) return value;
  const shifted = value >> shift;
  const rest = value - (shifted << shift);
  const half = 1n << (shift - 1n);
  const up = rest > half || (rest === half && (shifted & 1n) === 1n);
  return up ? shifted + 1n : shifted;
}

function bitLength(value: bigint): number {
  return value === 0n ? 0 : value.toString(2).length;
}
