/**
 * Arithmetic on the amounts that increments add. Commands compute their own results as Redis does;
 * these functions only measure those changes and apply them to a concurrent value.
 */

import { fromMapKey, mapKey } from '../../base/bytes.ts';
import { decodeScore, encodeScore } from '../collections/scores.ts';
import { int64Max, int64Min, parseInteger } from '../strings/integers.ts';
import { formatLongDouble, parseLongDouble } from '../strings/long-double.ts';

/** Stored on disk. When counters of different types are merged, the type with the higher code wins. */
export const counterType = { integer: 0, float: 1, score: 2 } as const;
export type CounterType = (typeof counterType)[keyof typeof counterType];

/**
 * For a score, a finite double. For text, a safe integer, or else a bigint in units of 10^-17. That
 * is the precision of INCRBYFLOAT's output, so sums of text amounts are exact in any order.
 */
export type Amount = number | bigint;

const fractionDigits = 17;
const unit = 10n ** BigInt(fractionDigits);
const scoreBytes = 8;
/** The maximum length of a number that Redis parses. */
export const maxNumberBytes: number = 5 * 1024;
const plainDecimal = /^(-?\d+)(?:\.(\d{1,17}))?$/;

export function addAmounts(type: CounterType, a: Amount, b: Amount): Amount {
  if (type === counterType.score)
    return Math.max(-Number.MAX_VALUE, Math.min(Number(a) + Number(b), Number.MAX_VALUE));
  if (typeof a === 'number' && typeof b === 'number' && Number.isSafeInteger(a + b)) return a + b;
  return fromUnits(toUnits(a) + toUnits(b));
}

/** Returns undefined unless the value is a finite number. */
export function parseAmount(type: CounterType, value: Buffer): Amount | undefined {
  if (type === counterType.score) {
    const score = value.length === scoreBytes ? decodeScore(mapKey(value)) : Number.NaN;
    return Number.isFinite(score) ? score : undefined;
  }
  const integer = parseInteger(value);
  if (typeof integer === 'number') return integer;
  if (value.length >= maxNumberBytes) return undefined;
  const exact = parseDecimal(mapKey(value));
  if (exact !== undefined) return exact;
  const float = parseLongDouble(value);
  return float && parseDecimal(formatLongDouble(float) ?? '');
}

/** Returns `after` minus `before`, or undefined unless both are finite. A missing value is 0. */
export function amountBetween(
  type: CounterType,
  before: Buffer | undefined,
  after: Buffer,
): Amount | undefined {
  const from = before === undefined ? 0 : parseAmount(type, before);
  const to = parseAmount(type, after);
  return from === undefined || to === undefined ? undefined : addAmounts(type, to, -from);
}

/** Encodes an amount as a value. An integer saturates at 64 bits, so that DECR still accepts it. */
export function formatAmount(type: CounterType, amount: Amount): Buffer {
  if (type === counterType.score) return fromMapKey(encodeScore(Number(amount)));
  if (typeof amount === 'number') return fromMapKey(String(amount));
  if (type === counterType.integer) {
    if (amount > int64Max * unit) return fromMapKey(String(int64Max));
    if (amount < int64Min * unit) return fromMapKey(String(int64Min));
  }
  const digits = String(amount < 0n ? -amount : amount).padStart(fractionDigits + 1, '0');
  const whole = `${amount < 0n ? '-' : ''}${digits.slice(0, -fractionDigits)}`;
  const fraction = digits.slice(-fractionDigits).replace(/0+$/, '');
  return fromMapKey(fraction === '' ? whole : `${whole}.${fraction}`);
}

function parseDecimal(text: string): Amount | undefined {
  const [, whole, fraction = ''] = plainDecimal.exec(text) ?? [];
  if (whole === undefined) return undefined;
  return fromUnits(BigInt(whole + fraction.padEnd(fractionDigits, '0')));
}

function toUnits(amount: Amount): bigint {
  return typeof amount === 'bigint' ? amount : BigInt(amount) * unit;
}

function fromUnits(units: bigint): Amount {
  const whole = units % unit === 0n ? Number(units / unit) : Number.NaN;
  return Number.isSafeInteger(whole) ? whole : units;
}
