/**
 * Reads arguments as Redis does. Arguments are bytes; they are checked only here, with Redis' own
 * error texts, and a refusal is a RedisError that the dispatcher sends.
 *
 * Words (`NX`, `ex`, `Match`) are compared byte by byte without making strings, because SET with
 * options is a hot path.
 */
import { assert } from '../../base/assert.ts';
import { copied, copyInto, u48Max, viewOf } from '../../base/bytes.ts';
import { parseDouble } from '../../base/double-text.ts';
import { notAnInteger, RedisError, syntaxError } from '../../base/errors.ts';
import { fitsInt64, parseInt64, parseInteger } from '../../model/strings/integers.ts';

/** An argument that exists, because the arity of the command was checked. */
export function argument(args: readonly Buffer[], index: number): Buffer {
  const found = args[index];
  assert(found !== undefined, 'the arity of the command makes sure of its arguments');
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

/** A request to be kept for any time: views of one copy, which keeps at most 8 KB besides. */
export function ownAll(args: readonly Buffer[]): Buffer[] {
  let bytes = 0;
  for (const argument of args) bytes += argument.length;
  const copy = Buffer.allocUnsafe(bytes);
  const { buffer, byteOffset } = copy;
  let end = 0;
  return args.map((argument) => {
    const start = end;
    end += argument.length;
    copyInto(copy, start, argument);
    return viewOf(buffer, byteOffset + start, end - start);
  });
}

/** A request to be kept for as long as an operation takes. */
export function copiedAll(args: readonly Buffer[]): readonly Buffer[] {
  return args.map((argument) => copied(argument));
}

/** A signed 64-bit integer; else a RedisError with `text`. */
export function integer64(argument: Buffer, text: string = notAnInteger): bigint {
  const value = parseInt64(argument);
  if (value === undefined) throw new RedisError(text);
  return value;
}

/**
 * A signed 64-bit integer as a number, drawn to the nearest safe one where it is wider: for indexes
 * and counts, where everything beyond 2^53 means the same.
 */
export function clampedInteger(argument: Buffer, text: string = notAnInteger): number {
  const value = parseInteger(argument);
  if (value === undefined) throw new RedisError(text);
  if (typeof value === 'number') return value;
  return value < 0n ? Number.MIN_SAFE_INTEGER : Number.MAX_SAFE_INTEGER;
}

/** An integer of `least`..`most`; anything else is a RedisError with `text`. */
export function integerWithin(
  argument: Buffer,
  least: number,
  most: number,
  text: string = notAnInteger,
): number {
  const value = clampedInteger(argument, text);
  if (value < least || value > most) throw new RedisError(text);
  return value;
}

/** The cursor of SCAN and its like: an unsigned 64-bit integer; the empty text is 0. */
export function scanCursor(argument: Buffer): bigint {
  const digits = argument.toString('latin1');
  const cursor = /^\d{0,20}$/.test(digits) ? BigInt(digits) : 2n ** 64n;
  if (cursor >= 2n ** 64n) throw new RedisError('ERR invalid cursor');
  return cursor;
}

/** A double as strtod reads it, neither NaN nor beyond its range; else a RedisError with `text`. */
export function double(argument: Buffer, text = 'ERR value is not a valid float'): number {
  const integer = parseInteger(argument);
  if (typeof integer === 'number') return integer;
  const written = argument.toString('latin1');
  const value = parseDouble(written);
  if (value === undefined || Number.isNaN(value) || isBeyondRange(value, written)) {
    throw new RedisError(text);
  }
  return value;
}

function isBeyondRange(value: number, written: string): boolean {
  if (value === 0) return notZero.test(written);
  return !Number.isFinite(value) && !/inf/i.test(written);
}

const notZero = /^[+-]?(?:[\d.]*[1-9]|0x[\da-f.]*[1-9a-f])/i;

const beyondInt = 'ERR value is out of range, value must between -2147483648 and 2147483647';

/** A database number below `databases`. */
export function databaseIndex(argument: Buffer, databases: number): number {
  const index = clampedInteger(argument);
  if (Math.abs(index + 0.5) > 2 ** 31) throw new RedisError(beyondInt);
  if (index < 0 || index >= databases) throw new RedisError('ERR DB index is out of range');
  return index;
}

/** True if the argument is this word in any case; `word` is lower case. */
export function isWord(argument: Buffer | undefined, word: string): boolean {
  if (argument === undefined || argument.length !== word.length) return false;
  for (let at = 0; at < word.length; at += 1) {
    const byte = argument[at] ?? 0;
    const lower = byte >= 0x41 && byte <= 0x5a ? byte + 0x20 : byte;
    if (lower !== word.charCodeAt(at)) return false;
  }
  return true;
}

/** The flags that stand from `at` on, in any order, and the index of the argument behind them. */
export function leadingFlags<Flag extends string>(
  args: readonly Buffer[],
  at: number,
  names: readonly Flag[],
): readonly [flags: ReadonlySet<Flag>, next: number] {
  const flags = new Set<Flag>();
  for (let next = at; ; next += 1) {
    const flag = names.find((name) => isWord(args[next], name));
    if (flag === undefined) return [flags, next];
    flags.add(flag);
  }
}

/** How an option or command names an instant. */
export interface ExpiryForm {
  readonly unitMs: 1 | 1000;
  /** Counted from now. */
  readonly relative: boolean;
}

export const expiryForms = {
  ex: { unitMs: 1000, relative: true },
  px: { unitMs: 1, relative: true },
  exat: { unitMs: 1000, relative: false },
  pxat: { unitMs: 1, relative: false },
} as const satisfies { readonly [word: string]: ExpiryForm };

/** What EXPIRE says without NX, XX, GT and LT. */
/** An expiry option as it was found, not yet read: Redis checks the grammar first. */
export interface ExpiryOption {
  readonly form: ExpiryForm;
  readonly text: Buffer;
}

/**
 * The instant of an expiry that must be above zero (SET, GETEX, SETEX, ...): ms since 1970.
 * `command` is the full name, for the error. Beyond the year 10889 it is drawn to 2^48 - 1 ms.
 */
export function expiryInstant(option: ExpiryOption, nowMs: number, command: string): number {
  if (clampedInteger(option.text) <= 0) throw invalidExpiry(command);
  return expiryInstantOrPast(option, nowMs, command);
}

/**
 * As `expiryInstant`, for EXPIRE, PEXPIRE, EXPIREAT and PEXPIREAT: an instant in the past is
 * allowed; it is at least 1.
 */
export function expiryInstantOrPast(option: ExpiryOption, nowMs: number, command: string): number {
  const { text, form } = option;
  const fromMs = form.relative ? nowMs : 0;
  const at = clampedInteger(text) * form.unitMs + fromMs;
  if (at >= 1 && at <= u48Max) return at;
  const duration = integer64(text) * BigInt(form.unitMs);
  if (!fitsInt64(duration) || !fitsInt64(duration + BigInt(fromMs))) throw invalidExpiry(command);
  return at < 1 ? 1 : u48Max;
}

function invalidExpiry(command: string): RedisError {
  return new RedisError(`ERR invalid expire time in '${command}' command`);
}

/**
 * Walks the options behind the fixed arguments, in any order:
 *
 *   const options = new Options(args, 3);
 *   while (!options.done) {
 *     if (options.take('nx')) ...
 *     else if (options.take('count')) count = options.value();
 *     else options.refuse();
 *   }
 */
export class Options {
  readonly #args: readonly Buffer[];
  #at: number;

  constructor(args: readonly Buffer[], from: number) {
    this.#args = args;
    this.#at = from;
  }

  get done(): boolean {
    return this.#at >= this.#args.length;
  }

  /**
   * Steps over the next argument if it is this word (lower case). `values`: only if so many
   * arguments follow, for a command to which the last word is something else.
   */
  take(word: string, values = 0): boolean {
    if (!isWord(this.#args[this.#at], word)) return false;
    if (this.#at + values >= this.#args.length) return false;
    this.#at += 1;
    return true;
  }

  /** The next argument, whatever it says; none left is a syntax error. */
  value(): Buffer {
    const argument = this.#args[this.#at];
    if (argument === undefined) throw new RedisError(syntaxError);
    this.#at += 1;
    return argument;
  }

  /** All that is left. */
  rest(): readonly Buffer[] {
    const from = this.#at;
    this.#at = this.#args.length;
    return this.#args.slice(from);
  }

  /** Steps over `EX n`, `PX n`, `EXAT n` or `PXAT n`, if one of them is next. */
  expiry(): ExpiryOption | undefined {
    if (this.take('ex')) return { form: expiryForms.ex, text: this.value() };
    if (this.take('px')) return { form: expiryForms.px, text: this.value() };
    if (this.take('exat')) return { form: expiryForms.exat, text: this.value() };
    if (this.take('pxat')) return { form: expiryForms.pxat, text: this.value() };
    return undefined;
  }

  refuse(text: string = syntaxError): never {
    throw new RedisError(text);
  }
}
