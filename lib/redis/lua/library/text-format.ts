/** Implements string.format by emulating C's printf for each directive. */
import { formatExponential, formatNonFinite } from '../../../base/double-text.ts';
import { fail, failArgument, failMemory } from '../values/failure.ts';
import { spend, spendBytes, stringBytesMax } from '../values/machine.ts';
import { fixed, general } from '../values/numbers.ts';
import type { Value } from '../values/value.ts';
import { integerOf, numberArgument, stringArgument, unsignedOf } from './arguments.ts';
import { replacedAll } from './replacing.ts';

interface Directive {
  readonly flags: string;
  readonly width: number;
  /** Undefined if the directive has no precision. */
  readonly precision: number | undefined;
}

type Writer = (directive: Directive, value: Value, number: number) => string;

const directives = /%(?:%|(?<flags>[-+ #0]*)(?<width>\d*)(?:\.(?<precision>\d*))?(?<letter>.?))/gs;
const stepsPerDirective = 10;

function padded(text: string, { flags, width }: Directive, mayZero = false): string {
  if (text.length >= width) return text;
  if (flags.includes('-')) return text.padEnd(width);
  if (!mayZero || !flags.includes('0')) return text.padStart(width);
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
const wholeFrom = 100;

const text: Writer = (directive, value, number) => {
  const whole = stringArgument(value, number);
  const { precision } = directive;
  spendBytes(whole.length);
  if (precision === undefined && whole.length >= wholeFrom) return whole;
  const zeroAt = whole.indexOf('\0');
  return padded(whole.slice(0, zeroAt < 0 ? whole.length : zeroAt).slice(0, precision), directive);
};

const character: Writer = (directive, value, number) => {
  const given = numberArgument(value, number);
  const code = Math.abs(given) < 2 ** 31 ? given & 255 : 0;
  return padded(String.fromCharCode(code), directive).replace(/\0.*$/, '');
};

const escapes: { readonly [char: string]: string } = { '\r': '\\r', '\0': '\\000' };

/** Implements `%q`, which quotes a string as a Lua literal. */
const source: Writer = (_, value, number) => {
  const whole = stringArgument(value, number);
  spendBytes(whole.length);
  return `"${replacedAll(whole, /["\\\n\r\0]/g, (char) => escapes[char] ?? `\\${char}`)}"`;
};

function digitsOf(value: bigint, { precision = 1 }: Directive, base: number): string {
  return precision === 0 && value === 0n ? '' : value.toString(base).padStart(precision, '0');
}

const decimal: Writer = (directive, value, number) => {
  const whole = BigInt(integerOf(numberArgument(value, number)));
  const digits = digitsOf(whole < 0n ? -whole : whole, directive, 10);
  const shown = signed(whole < 0n ? `-${digits}` : digits, directive.flags);
  return padded(shown, directive, directive.precision === undefined);
};

/** Creates a writer that reinterprets negative numbers as unsigned 64-bit integers. */
function unsigned(base: number, prefix: string): Writer {
  return (directive, value, number) => {
    const whole = unsignedOf(numberArgument(value, number));
    const digits = digitsOf(whole, directive, base);
    const isMarked = directive.flags.includes('#') && (whole !== 0n || base === 8);
    const shown = isMarked && !digits.startsWith(prefix) ? prefix + digits : digits;
    return padded(shown, directive, directive.precision === undefined);
  };
}

function real(write: (value: number, precision: number, isWhole: boolean) => string): Writer {
  return (directive, value, number) => {
    const given = numberArgument(value, number);
    const { flags, precision = 6 } = directive;
    const isNumber = Number.isFinite(given);
    const isWhole = flags.includes('#');
    const shown = isNumber ? write(given, precision, isWhole) : formatNonFinite(given);
    // The `#` flag forces a decimal point, even if no digits follow it.
    const pointed = isWhole && !shown.includes('.') ? shown.replace(/\d+/, '$&.') : shown;
    return padded(signed(pointed, flags), directive, isNumber);
  };
}

function upper(write: Writer): Writer {
  return (...args) => write(...args).toUpperCase();
}

const hexadecimal = unsigned(16, '0x');
const scientific = real((value, precision) => formatExponential(value, precision));
const shortest = real(general);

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
  ['f', real((value, precision) => fixed(value, precision))],
  ['g', shortest],
  ['G', upper(shortest)],
  ['q', source],
  ['s', text],
]);

export function format(form: Value, ...values: Value[]): string {
  const pattern = stringArgument(form, 1);
  let text = '';
  let copied = 0;
  let count = 0;
  spendBytes(pattern.length);
  for (const found of pattern.matchAll(directives)) {
    spend(stepsPerDirective);
    text += pattern.slice(copied, found.index);
    copied = found.index + found[0].length;
    if (found[0] === '%%') text += '%';
    else {
      count += 1;
      if (count > values.length) failArgument(count + 1, 'no value');
      const directive = directiveOf(found.groups ?? {});
      const { letter } = found.groups ?? {};
      const write = writers.get(letter ?? '') ?? fail(`invalid option '%${letter}' to 'format'`);
      text += write(directive, values[count - 1], count + 1);
    }
    if (text.length > stringBytesMax) failMemory();
  }
  return text + pattern.slice(copied);
}

function directiveOf(parts: { readonly [name: string]: string | undefined }): Directive {
  const { flags = '', width = '', precision } = parts;
  if (flags.length > 5) fail('invalid format (repeated flags)');
  if (width.length > 2 || (precision ?? '').length > 2) {
    fail('invalid format (width or precision too long)');
  }
  return {
    flags,
    width: Number(width),
    precision: precision === undefined ? undefined : Number(precision),
  };
}
