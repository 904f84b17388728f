/** Parses the `FIELDS count ...` block and the options of the hash commands of Redis 7.4 and 8. */

import { mapKey } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import {
  argument,
  type ExpiryForm,
  expiryForms,
  isKeyword,
  OptionReader,
  parseClampedInteger,
  parseIntegerInRange,
} from '../protocol/arguments.ts';
import { wrongArgumentCount } from '../protocol/errors.ts';

/** The latest time that Redis accepts for a field. */
export const maxFieldExpiryMs: number = 2 ** 46 - 1;

const missingFields = 'ERR Mandatory argument FIELDS is missing or not at the right position';

/** Returns a Unix time in milliseconds, which is at least 1. */
export function parseFieldExpiry(
  text: Buffer,
  { unitMs, relative }: ExpiryForm,
  nowMs: number,
  command: string,
): number {
  const time = parseClampedInteger(text);
  if (time < 0) throw new RedisError('ERR invalid expire time, must be >= 0');
  const atMs = time * unitMs + (relative ? nowMs : 0);
  if (atMs > maxFieldExpiryMs)
    throw new RedisError(`ERR invalid expire time in '${command}' command`);
  return Math.max(atMs, 1);
}

/** Parses `key FIELDS count field ...`, the form of the commands that have no options. */
export function parseFieldNames(args: readonly Buffer[]): readonly string[] {
  if (!isKeyword(args[2], 'fields')) throw new RedisError(missingFields);
  const text = 'ERR Number of fields must be a positive integer';
  const count = parseIntegerInRange(argument(args, 3), 1, Number.MAX_SAFE_INTEGER, text);
  if (count !== args.length - 4)
    throw new RedisError('ERR The `numfields` parameter must match the number of arguments');
  return args.slice(4).map(mapKey);
}

/** Reads the block after the word FIELDS. `step` is the number of arguments per field. */
function readBlock(options: OptionReader, step: number, invalidCount: string): readonly string[] {
  const count = parseIntegerInRange(options.value(), 1, Number.MAX_SAFE_INTEGER, invalidCount);
  if (options.remaining < count * step) options.reject('ERR wrong number of arguments');
  return Array.from({ length: count * step }, () => mapKey(options.value()));
}

const conditions = ['nx', 'xx', 'gt', 'lt'] as const;
export type FieldCondition = (typeof conditions)[number];

/** Parses what follows the time in the HEXPIRE family. */
export function parseExpireOptions(args: readonly Buffer[]): {
  readonly names: readonly string[];
  readonly condition: FieldCondition | undefined;
} {
  const options = new OptionReader(args, 3);
  const found: FieldCondition[] = [];
  let names: readonly string[] | undefined;
  while (!options.done) {
    const condition = conditions.find((word) => options.take(word));
    if (condition !== undefined) found.push(condition);
    else if (!options.take('fields')) options.reject(`ERR unknown argument: ${options.value()}`);
    else if (names !== undefined) options.reject('ERR FIELDS keyword specified multiple times');
    else if (options.remaining < 2)
      options.reject('ERR FIELDS requires at least numfields and one field argument');
    else names = readBlock(options, 1, 'ERR Parameter `numFields` should be greater than 0');
  }
  if (names === undefined) throw new RedisError('ERR missing FIELDS argument');
  if (found.length > 1) throw new RedisError('ERR Multiple condition flags specified');
  return { names, condition: found[0] };
}

export interface AccessOptions {
  /** Names for HGETEX, and alternating names and values for HSETEX. */
  readonly words: readonly string[];
  /** A Unix time in milliseconds, 0 for no expiry, or `keep`. */
  readonly expiry: number | 'keep';
  readonly condition: 'fnx' | 'fxx' | undefined;
}

/** Redis does not quote an option that belongs to the other of the two commands. */
function unknownArgument(word: Buffer): string {
  const isOption = ['persist', 'keepttl', 'fnx', 'fxx'].some((name) => isKeyword(word, name));
  return isOption ? 'ERR unknown argument' : `ERR unknown argument: ${word}`;
}

/** Parses the arguments of HGETEX or HSETEX. */
export function parseAccessOptions(
  args: readonly Buffer[],
  nowMs: number,
  command: 'hgetex' | 'hsetex',
): AccessOptions {
  const isSet = command === 'hsetex';
  const options = new OptionReader(args, 2);
  const flag = isSet ? 'keepttl' : 'persist';
  const timeWords = Object.keys(expiryForms) as (keyof typeof expiryForms)[];
  let words: readonly string[] | undefined;
  let expiry: AccessOptions['expiry'] | undefined;
  let condition: AccessOptions['condition'];
  while (!options.done) {
    const word = ([...timeWords, flag, 'fields'] as const).find((name) => options.take(name));
    if (word === 'fields') {
      if (words !== undefined) options.reject('ERR FIELDS keyword specified multiple times');
      if (options.remaining < 2) options.reject(wrongArgumentCount(command));
      words = readBlock(options, isSet ? 2 : 1, 'ERR invalid number of fields');
    } else if (word === undefined) {
      const next = isSet && (['fnx', 'fxx'] as const).find((name) => options.take(name));
      if (!next) throw new RedisError(unknownArgument(options.value()));
      if (condition) options.reject('ERR Only one of FXX or FNX arguments can be specified');
      condition = next;
    } else if (expiry !== undefined) {
      const last = flag.toUpperCase();
      options.reject(`ERR Only one of EX, PX, EXAT, PXAT or ${last} arguments can be specified`);
    } else if (word === 'keepttl') expiry = 'keep';
    else if (word === 'persist') expiry = 0;
    else {
      if (options.done) options.reject('ERR missing expire time');
      expiry = parseFieldExpiry(options.value(), expiryForms[word], nowMs, command);
    }
  }
  if (words === undefined) throw new RedisError('ERR missing FIELDS argument');
  return { words, expiry: expiry ?? (isSet ? 0 : 'keep'), condition };
}
