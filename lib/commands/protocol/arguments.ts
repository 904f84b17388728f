/**
 * Redis-compatible argument parsing. Arguments are raw bytes and are validated only here. An
 * invalid argument throws a RedisError with Redis' own text, which the dispatcher sends as the
 * reply.
 *
 * Keywords (`NX`, `ex`, `Match`) are compared byte by byte without allocating strings, because SET
 * with options is a hot path.
 */
import { assert } from '../../base/assert.ts';
import { arrayBufferView, copyInto, maxU48, pooledCopy } from '../../base/bytes.ts';
import { parseDouble } from '../../base/double-text.ts';
import { notAnInteger, RedisError, syntaxError } from '../../base/errors.ts';
import { fitsInt64, parseInt64, parseInteger } from '../../model/strings/integers.ts';

/** Returns an argument whose presence is guaranteed by the arity check. */
export function argument(args: readonly Buffer[], index: number): Buffer {
  const found = args[index];
  assert(found !== undefined, 'the arity check must guarantee that the argument exists');
  return found;
}

/** The keys of `GET key`. */
export function firstKey(args: readonly Buffer[]): readonly Buffer[] {
  return args.slice(1, 2);
}

/** The keys of `RENAME key newkey`. */
export function firstTwoKeys(args: readonly Buffer[]): readonly Buffer[] {
  return args.slice(1, 3);
}

/**
 * Copies the arguments for long-term retention. The results are views of one buffer, which pins at
 * most 8 KB of extra memory.
 */
export function retainArguments(args: readonly Buffer[]): Buffer[] {
  let bytes = 0;
  for (const argument of args) bytes += argument.length;
  const copy = Buffer.allocUnsafe(bytes);
  const { buffer, byteOffset } = copy;
  let end = 0;
  return args.map((argument) => {
    const start = end;
    end += argument.length;
    copyInto(copy, start, argument);
    return arrayBufferView(buffer, byteOffset + start, end - start);
  });
}

/** Copies the arguments so that they stay valid for the duration of an operation. */
export function copyArguments(args: readonly Buffer[]): readonly Buffer[] {
  return args.map((argument) => pooledCopy(argument));
}

/** Parses a signed 64-bit integer, or throws a RedisError with `text`. */
export function parseInt64Argument(argument: Buffer, text: string = notAnInteger): bigint {
  const value = parseInt64(argument);
  if (value === undefined) throw new RedisError(text);
  return value;
}

/**
 * Parses a signed 64-bit integer and clamps it to the safe integer range. Intended for indexes and
 * counts, where all values beyond 2^53 are equivalent.
 */
export function parseClampedInteger(argument: Buffer, text: string = notAnInteger): number {
  const value = parseInteger(argument);
  if (value === undefined) throw new RedisError(text);
  if (typeof value === 'number') return value;
  return value < 0n ? Number.MIN_SAFE_INTEGER : Number.MAX_SAFE_INTEGER;
}

/** Parses an integer from `min` to `max` inclusive, or throws a RedisError with `text`. */
export function parseIntegerInRange(
  argument: Buffer,
  min: number,
  max: number,
  text: string = notAnInteger,
): number {
  const value = parseClampedInteger(argument, text);
  if (value < min || value > max) throw new RedisError(text);
  return value;
}

/** Parses a SCAN-family cursor, an unsigned 64-bit integer. The empty string means 0. */
export function parseScanCursor(argument: Buffer): bigint {
  const digits = argument.toString('latin1');
  const cursor = /^\d{0,20}$/.test(digits) ? BigInt(digits) : 2n ** 64n;
  if (cursor >= 2n ** 64n) throw new RedisError('ERR invalid cursor');
  return cursor;
}

/**
 * Parses a double like strtod. Throws a RedisError with `text` if it is invalid, NaN or out of
 * range.
 */
export function parseDoubleArgument(
  argument: Buffer,
  text = 'ERR value is not a valid float',
): number {
  const integer = parseInteger(argument);
  if (typeof integer === 'number') return integer;
  const literal = argument.toString('latin1');
  const value = parseDouble(literal);
  if (value === undefined || Number.isNaN(value) || isOutOfRange(value, literal)) {
    throw new RedisError(text);
  }
  return value;
}

function isOutOfRange(value: number, literal: string): boolean {
  if (value === 0) return notZero.test(literal);
  return !Number.isFinite(value) && !/inf/i.test(literal);
}

const notZero = /^[+-]?(?:[\d.]*[1-9]|0x[\da-f.]*[1-9a-f])/i;

const int32RangeError = 'ERR value is out of range, value must between -2147483648 and 2147483647';

/** Parses a database index, which must be less than `databases`. */
export function parseDatabaseIndex(argument: Buffer, databases: number): number {
  const index = parseClampedInteger(argument);
  if (Math.abs(index + 0.5) > 2 ** 31) throw new RedisError(int32RangeError);
  if (index < 0 || index >= databases) throw new RedisError('ERR DB index is out of range');
  return index;
}

/** Compares an argument with `word`, ignoring case. `word` must be lowercase. */
export function isKeyword(argument: Buffer | undefined, word: string): boolean {
  if (argument === undefined || argument.length !== word.length) return false;
  for (let at = 0; at < word.length; at += 1) {
    const byte = argument[at] ?? 0;
    const lower = byte >= 0x41 && byte <= 0x5a ? byte + 0x20 : byte;
    if (lower !== word.charCodeAt(at)) return false;
  }
  return true;
}

/**
 * Parses consecutive flags in any order, starting at `at`. Also returns the index of the next
 * argument.
 */
export function parseLeadingFlags<Flag extends string>(
  args: readonly Buffer[],
  at: number,
  names: readonly Flag[],
): readonly [flags: ReadonlySet<Flag>, next: number] {
  const flags = new Set<Flag>();
  for (let next = at; ; next += 1) {
    const flag = names.find((name) => isKeyword(args[next], name));
    if (flag === undefined) return [flags, next];
    flags.add(flag);
  }
}

/** How a command or option expresses an expiry time. */
export interface ExpiryForm {
  readonly unitMs: 1 | 1000;
  /** True for a TTL, false for a Unix timestamp. */
  readonly relative: boolean;
}

export const expiryForms = {
  ex: { unitMs: 1000, relative: true },
  px: { unitMs: 1, relative: true },
  exat: { unitMs: 1000, relative: false },
  pxat: { unitMs: 1, relative: false },
} as const satisfies { readonly [word: string]: ExpiryForm };

/** An expiry option whose value is not parsed yet, because Redis reports syntax errors first. */
export interface ExpiryOption {
  readonly form: ExpiryForm;
  readonly text: Buffer;
}

/**
 * Converts an expiry that must be positive (SET, GETEX, SETEX, ...) to Unix milliseconds. Times
 * after the year 10889 are clamped to 2^48 - 1. `command` is the full name for the error message.
 */
export function parseExpiry(option: ExpiryOption, nowMs: number, command: string): number {
  if (parseClampedInteger(option.text) <= 0) throw invalidExpiry(command);
  return parseExpiryAllowingPast(option, nowMs, command);
}

/**
 * Like `parseExpiry`, but accepts zero and negative values, as EXPIRE, PEXPIRE, EXPIREAT and
 * PEXPIREAT do. The result is at least 1.
 */
export function parseExpiryAllowingPast(
  option: ExpiryOption,
  nowMs: number,
  command: string,
): number {
  const { text, form } = option;
  const fromMs = form.relative ? nowMs : 0;
  const at = parseClampedInteger(text) * form.unitMs + fromMs;
  if (at >= 1 && at <= maxU48) return at;
  const duration = parseInt64Argument(text) * BigInt(form.unitMs);
  if (!fitsInt64(duration) || !fitsInt64(duration + BigInt(fromMs))) throw invalidExpiry(command);
  return at < 1 ? 1 : maxU48;
}

function invalidExpiry(command: string): RedisError {
  return new RedisError(`ERR invalid expire time in '${command}' command`);
}

/**
 * Parses the options that follow the fixed arguments, in any order:
 *
 *   const options = new OptionParser(args, 3);
 *   while (!options.done) {
 *     if (options.take('nx')) ...
 *     else if (options.take('count')) count = options.value();
 *     else options.reject();
 *   }
 */
export class OptionReader {
  readonly #args: readonly Buffer[];
  #at: number;

  constructor(args: readonly Buffer[], from: number) {
    this.#args = args;
    this.#at = from;
  }

  get done(): boolean {
    return this.#at >= this.#args.length;
  }

  get remaining(): number {
    return this.#args.length - this.#at;
  }

  /**
   * Consumes the next argument if it matches the lowercase `word` and at least `values` arguments
   * follow. `values` is for commands in which a trailing keyword has another meaning.
   */
  take(word: string, values = 0): boolean {
    if (!isKeyword(this.#args[this.#at], word)) return false;
    if (this.#at + values >= this.#args.length) return false;
    this.#at += 1;
    return true;
  }

  /** Consumes and returns the next argument. Throws a syntax error if there is none. */
  value(): Buffer {
    const argument = this.#args[this.#at];
    if (argument === undefined) throw new RedisError(syntaxError);
    this.#at += 1;
    return argument;
  }

  /** Consumes and returns all remaining arguments. */
  rest(): readonly Buffer[] {
    const from = this.#at;
    this.#at = this.#args.length;
    return this.#args.slice(from);
  }

  /** Consumes `EX n`, `PX n`, `EXAT n` or `PXAT n`, if one of them is next. */
  expiry(): ExpiryOption | undefined {
    if (this.take('ex')) return { form: expiryForms.ex, text: this.value() };
    if (this.take('px')) return { form: expiryForms.px, text: this.value() };
    if (this.take('exat')) return { form: expiryForms.exat, text: this.value() };
    if (this.take('pxat')) return { form: expiryForms.pxat, text: this.value() };
    return undefined;
  }

  reject(text: string = syntaxError): never {
    throw new RedisError(text);
  }
}
