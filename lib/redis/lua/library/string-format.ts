/** Implements string.format by emulating C's printf for each directive. */
import { formatExponential, formatNonFinite } from '../../../base/double-text.ts';
import { failArgument, failMemory, raiseLuaError } from '../values/errors.ts';
import { maxLuaStringBytes, spendFuel, spendFuelForBytes } from '../values/machine.ts';
import { formatLuaFixed, formatLuaGeneral } from '../values/numbers.ts';
import type { LuaValue } from '../values/value.ts';
import { castToInt64, castToUint64, numberArgument, stringArgument } from './arguments.ts';
import { replaceInSlices } from './replace-in-slices.ts';

interface Directive {
  readonly flags: string;
  readonly width: number;
  /** Undefined if the directive has no precision. */
  readonly precision: number | undefined;
}

type Writer = (directive: Directive, value: LuaValue, argNumber: number) => string;

const directives = /%(?:%|(?<flags>[-+ #0]*)(?<width>\d*)(?:\.(?<precision>\d*))?(?<letter>.?))/gs;
const stepsPerDirective = 10;

function padded(text: string, { flags, width }: Directive, allowZeroPad = false): string {
  if (text.length >= width) return text;
  if (flags.includes('-')) return text.padEnd(width);
  if (!allowZeroPad || !flags.includes('0')) return text.padStart(width);
  const sign = /^[-+ ]?(?:0[xX])?/.exec(text)?.[0] ?? '';
  return sign + text.slice(sign.length).padStart(width - sign.length, '0');
}

function signed(text: string, flags: string): string {
  if (text.startsWith('-')) return text;
  return (flags.includes('+') ? '+' : flags.includes(' ') ? ' ' : '') + text;
}

/**
 * Lua copies strings of at least this length verbatim. Shorter ones go through printf and are
 * truncated at a NUL byte.
 */
const minVerbatimLength = 100;

const text: Writer = (directive, value, argNumber) => {
  const whole = stringArgument(value, argNumber);
  const { precision } = directive;
  spendFuelForBytes(whole.length);
  if (precision === undefined && whole.length >= minVerbatimLength) return whole;
  const zeroAt = whole.indexOf('\0');
  return padded(whole.slice(0, zeroAt < 0 ? whole.length : zeroAt).slice(0, precision), directive);
};

const character: Writer = (directive, value, argNumber) => {
  const given = numberArgument(value, argNumber);
  const code = Math.abs(given) < 2 ** 31 ? given & 255 : 0;
  return padded(String.fromCharCode(code), directive).replace(/\0.*$/, '');
};

const escapes: { readonly [char: string]: string } = { '\r': '\\r', '\0': '\\000' };

/** Implements `%q`, which quotes a string as a Lua literal. */
const source: Writer = (_, value, argNumber) => {
  const whole = stringArgument(value, argNumber);
  spendFuelForBytes(whole.length);
  return `"${replaceInSlices(whole, /["\\\n\r\0]/g, (char) => escapes[char] ?? `\\${char}`)}"`;
};

function digitsOf(value: bigint, { precision = 1 }: Directive, base: number): string {
  return precision === 0 && value === 0n ? '' : value.toString(base).padStart(precision, '0');
}

const decimal: Writer = (directive, value, argNumber) => {
  const whole = BigInt(castToInt64(numberArgument(value, argNumber)));
  const digits = digitsOf(whole < 0n ? -whole : whole, directive, 10);
  const formatted = signed(whole < 0n ? `-${digits}` : digits, directive.flags);
  return padded(formatted, directive, directive.precision === undefined);
};

/** Creates a writer that reinterprets negative numbers as unsigned 64-bit integers. */
function unsigned(base: number, prefix: string): Writer {
  return (directive, value, argNumber) => {
    const whole = castToUint64(numberArgument(value, argNumber));
    const digits = digitsOf(whole, directive, base);
    const needsPrefix = directive.flags.includes('#') && (whole !== 0n || base === 8);
    const formatted = needsPrefix && !digits.startsWith(prefix) ? prefix + digits : digits;
    return padded(formatted, directive, directive.precision === undefined);
  };
}

function real(
  write: (value: number, precision: number, isAlternateForm: boolean) => string,
): Writer {
  return (directive, value, argNumber) => {
    const given = numberArgument(value, argNumber);
    const { flags, precision = 6 } = directive;
    const isNumber = Number.isFinite(given);
    const isAlternateForm = flags.includes('#');
    const formatted = isNumber ? write(given, precision, isAlternateForm) : formatNonFinite(given);
    // The `#` flag forces a decimal point, even if no digits follow it.
    const pointed =
      isAlternateForm && !formatted.includes('.') ? formatted.replace(/\d+/, '$&.') : formatted;
    return padded(signed(pointed, flags), directive, isNumber);
  };
}

function upper(write: Writer): Writer {
  return (...args) => write(...args).toUpperCase();
}

const hexadecimal = unsigned(16, '0x');
const scientific = real((value, precision) => formatExponential(value, precision));
const shortest = real(formatLuaGeneral);

const writers: ReadonlyMap<string, Writer> = new Map([
  ['c', character],
  ['d', decimal],
  ['i', decimal],
  ['o', unsigned(8, '0')],
  ['u', unsigned(10, '')],
  ['x', hexadecimal],
  ['X', upper(hexadecimal)],
  ['e', scientific],
  ['E', upper(scientific)],
  ['f', real((value, precision) => formatLuaFixed(value, precision))],
  ['g', shortest],
  ['G', upper(shortest)],
  ['q', source],
  ['s', text],
]);

export function format(form: LuaValue, ...values: LuaValue[]): string {
  const pattern = stringArgument(form, 1);
  let text = '';
  let copied = 0;
  let count = 0;
  spendFuelForBytes(pattern.length);
  for (const found of pattern.matchAll(directives)) {
    spendFuel(stepsPerDirective);
    text += pattern.slice(copied, found.index);
    copied = found.index + found[0].length;
    if (found[0] === '%%') text += '%';
    else {
      count += 1;
      if (count > values.length) failArgument(count + 1, 'no value');
      const directive = parseDirective(found.groups ?? {});
      const { letter } = found.groups ?? {};
      const write =
        writers.get(letter ?? '') ?? raiseLuaError(`invalid option '%${letter}' to 'format'`);
      text += write(directive, values[count - 1], count + 1);
    }
    if (text.length > maxLuaStringBytes) failMemory();
  }
  return text + pattern.slice(copied);
}

function parseDirective(deps: { readonly [name: string]: string | undefined }): Directive {
  const { flags = '', width = '', precision } = deps;
  if (flags.length > 5) raiseLuaError('invalid format (repeated flags)');
  if (width.length > 2 || (precision ?? '').length > 2) {
    raiseLuaError('invalid format (width or precision too long)');
  }
  return {
    flags,
    width: Number(width),
    precision: precision === undefined ? undefined : Number(precision),
  };
}
