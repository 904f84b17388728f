/** Parses the options that SET, MSETEX and GETEX share. */
import type { Update } from '../../model/strings/update.ts';
import { type CommandContext, wallMsOf } from '../core/command.ts';
import {
  type ExpiryForm,
  type ExpiryOption,
  type OptionReader,
  parseExpiry,
} from '../protocol/arguments.ts';
import { comparisons, type ValueCondition } from './value-conditions.ts';

export interface SetOptions extends Pick<Extract<Update, { kind: 'set' }>, 'expireAtMs'> {
  readonly condition: 'nx' | 'xx' | undefined;
  readonly readsOld: boolean;
  readonly match: ValueCondition | undefined;
}

/**
 * Options come in any order. As in Redis, an expiry or a comparison may be repeated but not mixed
 * with another, and NX or XX may follow a comparison but not precede it.
 */
export function parseSetOptions(
  call: CommandContext,
  options: OptionReader,
  command: 'set' | 'msetex',
): SetOptions {
  let condition: 'nx' | 'xx' | undefined;
  let expiry: ExpiryOption | 'keep' | undefined;
  let match: ValueCondition | undefined;
  let readsOld = false;
  while (!options.done) {
    if (condition !== 'xx' && options.take('nx')) condition = 'nx';
    else if (condition !== 'nx' && options.take('xx')) condition = 'xx';
    else if (command === 'set' && options.take('get')) readsOld = true;
    else {
      const next = command === 'set' && condition === undefined && takeComparison(options, match);
      if (next) match = next;
      else expiry = parseExpiryOption(options, expiry, 'keepttl', 'keep');
    }
  }
  const expireAtMs = expiry === 'keep' ? 'keep' : resolveExpiry(call, expiry, command);
  return { expireAtMs, condition, readsOld, match };
}

function takeComparison(
  options: OptionReader,
  earlier: ValueCondition | undefined,
): ValueCondition | undefined {
  for (const comparison of comparisons)
    if ((earlier?.comparison ?? comparison) === comparison && options.take(comparison))
      return { comparison, operand: options.value() };
  return undefined;
}

/**
 * Parses one expiry option or `word` (KEEPTTL, PERSIST). Throws if it conflicts with an earlier
 * one.
 */
export function parseExpiryOption<T extends string>(
  options: OptionReader,
  earlier: ExpiryOption | T | undefined,
  word: string,
  meaning: T,
): ExpiryOption | T {
  const found = options.take(word) ? meaning : options.expiry();
  if (found === undefined || (earlier !== undefined && formOf(earlier) !== formOf(found))) {
    return options.reject();
  }
  return found;
}

function formOf(expiry: ExpiryOption | string): ExpiryForm | string {
  return typeof expiry === 'string' ? expiry : expiry.form;
}

export function resolveExpiry(
  call: CommandContext,
  expiry: ExpiryOption | undefined,
  command: string,
): number {
  if (expiry === undefined) return 0;
  return parseExpiry(expiry, wallMsOf(call), command);
}
