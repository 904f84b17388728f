/** Doubles as text, and text as doubles, the way C's printf and strtod have them. */

/** As many digits as JavaScript gives. */
const digitsMax = 100;
/** More digits than any double near a tie needs to show that it is none. */
const tieDigits = 30;

/** `%.17g`, by which Redis prints a double: enough digits for every one. */
export function doubleText(value: number): string {
  return general(value, 17);
}

/** `%.17f` without the zeros at the end. */
export function decimalText(value: number): string {
  return fixed(value, 17).replace(zerosOfFraction, '');
}

const zerosOfFraction = /(?:\.|(?<=\.\d+))0+(?=e|$)/;

export function infiniteText(value: number): string {
  if (Number.isNaN(value)) return '-nan';
  return value > 0 ? 'inf' : '-inf';
}

/** `%.<digits>g`; `isWhole` keeps the zeros at the end, as the flag # does. */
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

/** `%.<digits>e`. */
export function exponential(value: number, digits: number): string {
  if (!Number.isFinite(value)) return infiniteText(value);
  const text = rounded(digits, (count) => Math.abs(value).toExponential(count));
  return signed(value, text.replace(/e([+-])(\d)$/, 'e$10$2'));
}

/** From here on JavaScript has no fixed notation. */
export const fixedMax = 1e21;

/** `%.<digits>f`. */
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

/** JavaScript rounds a tie up, C to the even digit. */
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

/** What strtod reads of the whole text; undefined: not all of it is a number. */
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
