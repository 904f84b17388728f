/** Formats and parses doubles like C's printf and strtod. */

/** Maximum precision of `toFixed` and `toExponential`. */
const maxDigits = 100;
/** Number of extra digits that is always enough to tell an exact rounding tie from a near tie. */
const tieDigits = 30;

/** Formats with `%.17g`, as Redis does. Seventeen digits round-trip every double. */
export function formatDouble(value: number): string {
  return formatGeneral(value, 17);
}

/**
 * Formats with the fewest digits that round-trip, as Redis does since 7.2. Integers up to 2^62 are
 * written in full.
 */
export function formatShortest(value: number): string {
  if (!Number.isFinite(value)) return formatNonFinite(value);
  if (Number.isInteger(value) && Math.abs(value) <= 2 ** 62)
    return withSign(value, `${BigInt(Math.abs(value))}`);
  const scientific = value.toExponential();
  const [mantissa = '', power] = scientific.split('e');
  const digits = mantissa.replace(/\D/g, '');
  const zeros = Number(power) - digits.length + 1;
  if (zeros >= 0) return zeros < 8 ? withSign(value, digits + '0'.repeat(zeros)) : scientific;
  return zeros > -7 || Math.abs(Number(power)) < 4 ? `${value}` : scientific;
}

/** Formats with `%.17f` and strips trailing zeros. */
export function formatDecimal(value: number): string {
  return formatFixed(value, 17).replace(trailingZeros, '');
}

const trailingZeros = /(?:\.|(?<=\.\d+))0+(?=e|$)/;

export function formatNonFinite(value: number): string {
  if (Number.isNaN(value)) return '-nan';
  return value > 0 ? 'inf' : '-inf';
}

/** Formats like printf's `%.<digits>g`. `keepZeros` keeps trailing zeros, like the # flag. */
export function formatGeneral(value: number, digits: number, keepZeros = false): string {
  if (!Number.isFinite(value)) return formatNonFinite(value);
  const precision = digits === 0 ? 1 : digits;
  const isSmallInteger = Number.isSafeInteger(value) && Math.abs(value) < 10 ** precision;
  if (isSmallInteger && !keepZeros && !Object.is(value, -0)) return `${value}`;
  const scientific = formatExponential(value, precision - 1);
  const exponent = Number(scientific.slice(scientific.indexOf('e') + 1));
  const text =
    exponent < -4 || exponent >= precision
      ? scientific
      : formatFixed(value, precision - 1 - exponent);
  return keepZeros ? text : text.replace(trailingZeros, '');
}

/** Formats like printf's `%.<digits>e`. */
export function formatExponential(value: number, digits: number): string {
  if (!Number.isFinite(value)) return formatNonFinite(value);
  const text = roundHalfEven(digits, (count) => Math.abs(value).toExponential(count));
  return withSign(value, text.replace(/e([+-])(\d)$/, 'e$10$2'));
}

/** At or above this magnitude, `toFixed` switches to exponential notation. */
export const fixedNotationLimit = 1e21;

/** Formats like printf's `%.<digits>f`. */
export function formatFixed(value: number, digits: number): string {
  if (!Number.isFinite(value)) return formatNonFinite(value);
  const magnitude = Math.abs(value);
  if (magnitude >= fixedNotationLimit) {
    return withSign(value, `${BigInt(magnitude)}${digits > 0 ? `.${'0'.repeat(digits)}` : ''}`);
  }
  return withSign(
    value,
    roundHalfEven(digits, (count) => magnitude.toFixed(count)),
  );
}

function withSign(value: number, text: string): string {
  return value < 0 || Object.is(value, -0) ? `-${text}` : text;
}

/** Rounds ties to the even digit, as C does. JavaScript rounds them up. */
function roundHalfEven(digits: number, format: (digits: number) => string): string {
  const text = format(digits);
  if (digits + tieDigits > maxDigits || !/5(e|$)/.test(format(digits + 1))) return text;
  const [mantissa = '', exponent] = format(digits + tieDigits).split('e');
  const truncated = mantissa.slice(0, -tieDigits).replace(/\.$/, '');
  const isTie = /^50*$/.test(mantissa.slice(-tieDigits));
  if (!isTie || !/[02468]$/.test(truncated)) return text;
  return exponent === undefined ? truncated : `${truncated}e${exponent}`;
}

const decimal = /^[+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?$/i;
const hexadecimal = /^([+-]?)0x([\da-f]*)(?:\.([\da-f]*))?(?:p([+-]?\d+))?$/i;
const special = /^([+-]?)(?:(inf(?:inity)?)|nan(?:\(\w*\))?)$/i;

/** Parses like strtod. Returns undefined unless the entire string is a number. */
export function parseDouble(text: string): number | undefined {
  if (decimal.test(text)) return Number(text);
  const [, sign, whole = '', fraction = '', power = '0'] = hexadecimal.exec(text) ?? [];
  if (whole !== '' || fraction !== '') {
    const magnitude = Number(`0x${whole}${fraction}`) * 2 ** (Number(power) - 4 * fraction.length);
    return sign === '-' ? -magnitude : magnitude;
  }
  const [, minus, infinite] = special.exec(text) ?? [];
  if (minus === undefined) return undefined;
  if (infinite === undefined) return Number.NaN;
  return minus === '-' ? Number.NEGATIVE_INFINITY : Number.POSITIVE_INFINITY;
}
