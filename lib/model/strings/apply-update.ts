/**
 * Applies updates to string values. Each rule is a pure function from the current value to an
 * effect, following the semantics, limits and error texts of Redis 7.0. The effect `none` writes
 * nothing.
 *
 * `set` replaces the expiry unless KEEPTTL is given, other value changes preserve it, and `expire`
 * and `persist` change only the expiry. For GT and LT, a value without an expiry has an infinite
 * TTL.
 */

import { emptyBytes, fromMapKeyPooled } from '../../base/bytes.ts';
import { notAnInteger } from '../../base/errors.ts';
import { addInt64, parseInteger } from './integers.ts';
import { addLongDoubles, formatLongDouble, parseLongDouble } from './long-double.ts';
import type { ExpireCondition, Update, UpdateEffect, UpdateKind, VisibleValue } from './update.ts';

export interface ApplyLimits {
  /**
   * Maximum size to which a string may grow. A string that is already larger can still be modified
   * in place.
   */
  readonly maxStringBytes: number;
}

/**
 * Maximum size to which a whole string may grow in a multi-node ring. Without this limit, a short request
 * could create a string large enough to stall all its owners until their peers consider them down.
 */
export const maxRingStringBytes: number = 64 * 1024 * 1024;

interface ApplyContext {
  readonly current: VisibleValue | undefined;
  readonly nowMs: number;
  readonly maxStringBytes: number;
}

type UpdateOf = { readonly [U in Update as U['kind']]: U };
type Rules = {
  readonly [K in UpdateKind]: (update: UpdateOf[K], context: ApplyContext) => UpdateEffect;
};

const none: UpdateEffect = { kind: 'none' };
const remove: UpdateEffect = { kind: 'delete' };
const zeroText = Buffer.from('0');

export const stringTooLongMessage = 'ERR string exceeds maximum allowed size (proto-max-bulk-len)';
const tooLong = error(stringTooLongMessage);
const badBitOffset = error('ERR bit offset is not an integer or out of range');
const notIntegerError = error(notAnInteger);
const overflow = error('ERR increment or decrement would overflow');
const notFloatError = error('ERR value is not a valid float');
const notFinite = error('ERR increment would produce NaN or Infinity');

const rules: Rules = {
  set({ bytes, expireAtMs, condition }, { current }) {
    if (condition === (current === undefined ? 'xx' : 'nx')) return none;
    const oldExpiry = current?.expireAtMs ?? 0;
    return { kind: 'value', bytes, expireAtMs: expireAtMs === 'keep' ? oldExpiry : expireAtMs };
  },

  append({ bytes }, { current, maxStringBytes }) {
    if (current === undefined) return { kind: 'value', bytes, expireAtMs: 0 };
    if (current.bytes.length + bytes.length > maxStringBytes) return tooLong;
    return replaceValue(current, Buffer.concat([current.bytes, bytes]));
  },

  'set-range'({ offset, bytes }, { current, maxStringBytes }) {
    if (bytes.length === 0) return none;
    if (offset + bytes.length > maxStringBytes) return tooLong;
    const result = zeroPadded(current, offset + bytes.length);
    result.set(bytes, offset);
    return replaceValue(current, result);
  },

  'set-bit'({ offset, bit }, { current, maxStringBytes }) {
    const at = Math.floor(offset / 8);
    if (at >= maxStringBytes) return badBitOffset;
    const old = current?.bytes[at];
    const mask = 128 >> (offset % 8);
    const byte = bit === 1 ? (old ?? 0) | mask : (old ?? 0) & ~mask;
    if (byte === old) return none;
    const result = zeroPadded(current, at + 1);
    result[at] = byte;
    return replaceValue(current, result);
  },

  increment({ by }, { current }) {
    const value = parseInteger(current?.bytes ?? zeroText);
    if (value === undefined) return notIntegerError;
    const sum = addInt64(value, by);
    return sum === undefined ? overflow : replaceValue(current, fromMapKeyPooled(sum.toString()));
  },

  'increment-float'({ by }, { current }) {
    const value = parseLongDouble(current?.bytes ?? zeroText);
    const increment = parseLongDouble(Buffer.from(by, 'latin1'));
    if (value === undefined || increment === undefined) return notFloatError;
    const text = formatLongDouble(addLongDoubles(value, increment));
    return text === undefined ? notFinite : replaceValue(current, Buffer.from(text));
  },

  expire({ expireAtMs, condition }, { current, nowMs }) {
    if (current === undefined || !meetsCondition(condition, current.expireAtMs, expireAtMs))
      return none;
    return expireAtMs <= nowMs ? remove : { kind: 'expiry', expireAtMs };
  },

  persist(_update, { current }) {
    if (current === undefined || current.expireAtMs === 0) return none;
    return { kind: 'expiry', expireAtMs: 0 };
  },

  delete(_update, { current }) {
    return current === undefined ? none : remove;
  },
};

/**
 * Returns the effect of `update` on `current`, which is undefined for a missing key. Neither
 * argument is modified, but the effect may share the update's buffer.
 */
export function applyUpdate(
  update: Update,
  current: VisibleValue | undefined,
  nowMs: number,
  limits: ApplyLimits,
): UpdateEffect {
  const maxStringBytes = Math.max(limits.maxStringBytes, current?.bytes.length ?? 0);
  return run(update.kind, update, { current, nowMs, maxStringBytes });
}

function run<K extends UpdateKind>(
  kind: K,
  update: UpdateOf[K],
  context: ApplyContext,
): UpdateEffect {
  return rules[kind](update, context);
}

function error(text: string): UpdateEffect {
  return { kind: 'error', text };
}

/** Returns an effect that replaces the value and preserves its expiry. */
function replaceValue(current: VisibleValue | undefined, bytes: Buffer): UpdateEffect {
  return { kind: 'value', bytes, expireAtMs: current?.expireAtMs ?? 0 };
}

/** Returns a copy of the value, zero-padded to the given minimum length. */
function zeroPadded(current: VisibleValue | undefined, minBytes: number): Buffer {
  const old = current?.bytes ?? emptyBytes;
  const result = Buffer.alloc(Math.max(old.length, minBytes));
  result.set(old);
  return result;
}

function meetsCondition(condition: ExpireCondition, oldAtMs: number, newAtMs: number): boolean {
  const { nx, xx, gt, lt } = condition;
  if (nx && oldAtMs !== 0) return false;
  if (xx && oldAtMs === 0) return false;
  if (gt && (oldAtMs === 0 || newAtMs <= oldAtMs)) return false;
  return !(lt && oldAtMs !== 0 && newAtMs >= oldAtMs);
}
