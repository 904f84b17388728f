/** Formats and parses doubles like C's printf and strtod. */

/** Maximum precision of `toFixed` and `toExponential`. */
const digitsMax = 100;
/** Number of extra digits that is always enough to tell an exact rounding tie from a near tie. */
const tieDigits = 30;

/** Formats with `%.17g`, as Redis does. Seventeen digits round-trip every double. */
export function doubleText(value: number): string {
  return general(value, 17);
}

/** Formats with `%.17f` and strips trailing zeros. */
export function decimalText(value: number): string {
  return fixed(value, 17).replace(zerosOfFraction, '');
}

const zerosOfFraction = /(?:\.|(?<=\.\d+))0+(?=e|$)/;

export function infiniteText(value: number): string {
  if (Number.isNaN(value)) return '-nan';
  return value > 0 ? 'inf' : '-inf';
}

/** Formats like printf's `%.<digits>g`. `keepZeros` keeps trailing zeros, like the # flag. */
export function general(value: number, digits: number, isWhole = false): string {
  if (!Number.isFinite(value)) return infiniteText(value);
  const places = digits === 0 ? 1 : digits;
  const isPlain = Number.isSafeInteger(value) && Math.abs(value) < 10 ** places;
  if (isPlain && !isWhole && !Object.is(value, -0)) return `${value}`;
  const scientific = exponential(value, places - 1);
  const exponent = Number(scientific.slice(scientific.indexOf('e') + 1));
  const text =
    exponent < -4 || exponent >= places ? scientific : fixed(value, places - 1 - exponent);
  return isWhole ? text : text.replace(zerosOfFraction, '');
}

/** Formats like printf's `%.<digits>e`. */
export function exponential(value: number, digits: number): string {
  if (!Number.isFinite(value)) return infiniteText(value);
  const text = rounded(digits, (count) => Math.abs(value).toExponential(count));
  return signed(value, text.replace(/e([+-])(\d)$/, 'e$10$2'));
}

/** At or above this magnitude, `toFixed` switches to exponential notation. */
export const fixedMax = 1e21;

/** Formats like printf's `%.<digits>f`. */
export function fixed(value: number, digits: number): string {
  if (!Number.isFinite(value)) return infiniteText(value);
  const size = Math.abs(value);
  if (size >= fixedMax) {
    return signed(value, `${BigInt(size)}${digits > 0 ? `.${'0'.repeat(digits)}` : ''}`);
  }
  return signed(
    value,
    rounded(digits, (count) => size.toFixed(count)),
  );
}

function signed(value: number, text: string): string {
  return value < 0 || Object.is(value, -0) ? `-${text}` : text;
}

/** Rounds ties to the even digit, as C does. JavaScript rounds them up. */
function rounded(digits: number, write: (digits: number) => string): string {
  const text = write(digits);
  if (digits + tieDigits > digitsMax || !/5(e|$)/.test(write(digits + 1))) return text;
  const [mantissa = '', exponent] = write(digits + tieDigits).split('e');
  const kept = mantissa.slice(0, -tieDigits).replace(/\.$/, '');
  const isTie = /^50*$/.test(mantissa.slice(-tieDigits));
  if (!isTie || !/[02468]$/.test(kept)) return text;
  return exponent === undefined ? kept : `${kept}e${exponent}`;
}

const decimal = /^[+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?$/i;
const hexadecimal = /^([+-]?)0x([\da-f]*)(?:\.([\da-f]*))?(?:p([+-]?\d+))?$/i;
const special = /^([+-]?)(?:(inf(?:inity)?)|nan(?:\(\w*\))?)$/i;

/** Parses like strtod. Returns undefined unless the entire string is a number. */
export function parseDouble(text: string): number | undefined {
  if (decimal.test(text)) return Number(text);
  const [, sign, whole = '', fraction = '', power = '0'] = hexadecimal.exec(text) ?? [];
  if (whole !== '' || fraction !== '') {
    const size = Number(`0x${whole}${fraction}`) * 2 ** (Number(power) - 4 * fraction.length);
    return sign === '-' ? -size : size;
  }
  const [, minus, infinite] = special.exec(text) ?? [];
  if (minus === undefined) return undefined;
  if (infinite === undefined) return Number.NaN;
  return minus === '-' ? Number.NEGATIVE_INFINITY : Number.POSITIVE_INFINITY;
}
