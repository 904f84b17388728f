import { expect } from 'chai';
import { applyUpdate } from '../../../lib/model/strings/apply.ts';
import type {
  ExpireCondition,
  Update,
  UpdateEffect,
  VisibleValue,
} from '../../../lib/model/strings/update.ts';

const nowMs = 1_800_000_000_000;
const laterMs = nowMs + 60_000;
const limits = { maxStringBytes: 1000 };

const held = (text: string, expireAtMs = 0): VisibleValue => ({
  bytes: Buffer.from(text, 'latin1'),
  expireAtMs,
});

function apply(update: Update, current?: VisibleValue): UpdateEffect {
  const before = current === undefined ? undefined : Buffer.from(current.bytes);
  const effect = applyUpdate(update, current, nowMs, limits);
  if (before !== undefined) expect(current?.bytes.equals(before)).to.equal(true);
  return effect;
}

/** Formats an effect for comparison: `abc@0`, `none`, `delete`, `@60000` (expiry) or `-ERR ...`. */
function shown(effect: UpdateEffect): string {
  switch (effect.kind) {
    case 'value':
      return `${effect.bytes.toString('latin1')}@${effect.expireAtMs}`;
    case 'expiry':
      return `@${effect.expireAtMs}`;
    case 'error':
      return `-${effect.text}`;
    default:
      return effect.kind;
  }
}

const bytes = (text: string) => Buffer.from(text, 'latin1');
const set = (more: object = {}): Update => ({
  kind: 'set',
  bytes: bytes('new'),
  expireAtMs: 0,
  ...more,
});
const append = (text: string): Update => ({ kind: 'append', bytes: bytes(text) });
const setRange = (offset: number, text: string): Update => ({
  kind: 'set-range',
  offset,
  bytes: bytes(text),
});
const setBit = (offset: number, bit: 0 | 1): Update => ({ kind: 'set-bit', offset, bit });
const increment = (by: bigint): Update => ({ kind: 'increment', by });
const incrementFloat = (by: string): Update => ({ kind: 'increment-float', by });
const expire = (expireAtMs: number, given: Partial<ExpireCondition> = {}): Update => ({
  kind: 'expire',
  expireAtMs,
  condition: { nx: false, xx: false, gt: false, lt: false, ...given },
});

const tooLong = '-ERR string exceeds maximum allowed size (proto-max-bulk-len)';
const noInteger = '-ERR value is not an integer or out of range';
const overflow = '-ERR increment or decrement would overflow';

const missing = undefined;

function rule(
  title: string,
  update: Update,
  current: VisibleValue | undefined,
  effect: string,
): void {
  it(title, () => {
    expect(shown(apply(update, current))).to.equal(effect);
  });
}

describe('string updates', () => {
  rule('SET clears the existing expiry', set(), held('a', laterMs), 'new@0');
  rule('SET stores the given expiry', set({ expireAtMs: laterMs }), missing, `new@${laterMs}`);
  rule(
    'SET KEEPTTL preserves the existing expiry',
    set({ expireAtMs: 'keep' }),
    held('a', laterMs),
    `new@${laterMs}`,
  );
  rule(
    'SET KEEPTTL creates a missing key without an expiry',
    set({ expireAtMs: 'keep' }),
    missing,
    'new@0',
  );
  rule('SET NX creates a missing key', set({ condition: 'nx' }), missing, 'new@0');
  rule('SET NX does not overwrite an existing key', set({ condition: 'nx' }), held(''), 'none');
  rule('SET XX does not create a missing key', set({ condition: 'xx' }), missing, 'none');
  rule('SET XX overwrites an existing key', set({ condition: 'xx' }), held('a'), 'new@0');

  rule('APPEND creates a missing key', append('ab'), missing, 'ab@0');
  rule('APPEND of an empty string creates an empty key', append(''), missing, '@0');
  rule('APPEND preserves the expiry', append('b'), held('a', laterMs), `ab@${laterMs}`);
  rule(
    'APPEND grows a value up to the size limit',
    append('b'),
    held('a'.repeat(999)),
    `${'a'.repeat(999)}b@0`,
  );
  rule('APPEND fails beyond the size limit', append('b'), held('a'.repeat(1000)), tooLong);

  rule('SETRANGE zero-pads a missing key', setRange(2, 'x'), missing, '\0\0x@0');
  rule(
    'SETRANGE overwrites bytes inside a value',
    setRange(1, 'XY'),
    held('abcd', laterMs),
    `aXYd@${laterMs}`,
  );
  rule('SETRANGE extends a value', setRange(5, 'x'), held('abc'), 'abc\0\0x@0');
  rule('SETRANGE with an empty string does not create a key', setRange(5, ''), missing, 'none');
  rule(
    'SETRANGE with an empty string is a no-op even beyond the size limit',
    setRange(5000, ''),
    held('a'),
    'none',
  );
  rule(
    'SETRANGE grows a value up to the size limit',
    setRange(999, 'x'),
    missing,
    `${'\0'.repeat(999)}x@0`,
  );
  rule('SETRANGE fails beyond the size limit', setRange(1000, 'x'), missing, tooLong);

  rule('SETBIT numbers bits from the most significant', setBit(0, 1), missing, '\x80@0');
  rule('SETBIT creates a missing key even when setting 0', setBit(9, 0), missing, '\0\0@0');
  rule('SETBIT clears a bit', setBit(7, 0), held('\xff', laterMs), `\xfe@${laterMs}`);
  rule('SETBIT extends a value', setBit(16, 1), held('a'), 'a\0\x80@0');
  rule('SETBIT writes nothing if the bit already has that value', setBit(7, 1), held('a'), 'none');
  rule(
    'SETBIT fails beyond the size limit',
    setBit(8000, 1),
    missing,
    '-ERR bit offset is not an integer or out of range',
  );
  rule(
    'SETBIT modifies a value that already exceeds the size limit',
    setBit(8007, 1),
    held('\0'.repeat(1001)),
    `${'\0'.repeat(1000)}\x01@0`,
  );
  rule(
    'SETBIT accepts the last bit within the size limit',
    setBit(7999, 1),
    missing,
    `${'\0'.repeat(999)}\x01@0`,
  );

  rule('INCRBY treats a missing key as 0', increment(-3n), missing, '-3@0');
  rule('INCRBY preserves the expiry', increment(1n), held('41', laterMs), `42@${laterMs}`);
  rule(
    'INCRBY can reach the maximum 64-bit integer',
    increment(1n),
    held('9223372036854775806'),
    '9223372036854775807@0',
  );
  rule('INCRBY fails on overflow', increment(1n), held('9223372036854775807'), overflow);
  rule('INCRBY fails on underflow', increment(-1n), held('-9223372036854775808'), overflow);
  rule('INCRBY rejects a value with leading zeros', increment(1n), held('01'), noInteger);
  rule('INCRBY rejects an empty value', increment(1n), held(''), noInteger);
  rule('INCRBY rejects a floating-point value', increment(1n), held('1.0'), noInteger);

  rule('INCRBYFLOAT treats a missing key as 0', incrementFloat('0.5'), missing, '0.5@0');
  rule(
    'INCRBYFLOAT preserves the expiry',
    incrementFloat('0.1'),
    held('10.50', laterMs),
    `10.6@${laterMs}`,
  );
  rule(
    'INCRBYFLOAT rejects a non-numeric value',
    incrementFloat('1'),
    held('a'),
    '-ERR value is not a valid float',
  );
  rule(
    'INCRBYFLOAT rejects a non-numeric increment',
    incrementFloat('a'),
    missing,
    '-ERR value is not a valid float',
  );
  rule(
    'INCRBYFLOAT rejects an infinite result',
    incrementFloat('inf'),
    missing,
    '-ERR increment would produce NaN or Infinity',
  );

  rule('EXPIRE is a no-op on a missing key', expire(laterMs), missing, 'none');
  rule('EXPIRE sets the expiry time', expire(laterMs), held('a'), `@${laterMs}`);
  rule('EXPIRE at the current time deletes the key', expire(nowMs), held('a'), 'delete');
  rule('EXPIRE in the past deletes the key', expire(-5), held('a'), 'delete');
  rule(
    'EXPIRE checks its condition before deleting the key',
    expire(5, { xx: true }),
    held('a'),
    'none',
  );
  rule(
    'EXPIRE NX applies to a key without an expiry',
    expire(laterMs, { nx: true }),
    held('a'),
    `@${laterMs}`,
  );
  rule(
    'EXPIRE NX skips a key that has an expiry',
    expire(laterMs, { nx: true }),
    held('a', laterMs),
    'none',
  );
  rule(
    'EXPIRE XX applies to a key that has an expiry',
    expire(laterMs + 1, { xx: true }),
    held('a', laterMs),
    `@${laterMs + 1}`,
  );
  rule(
    'EXPIRE GT ignores an equal expiry time',
    expire(laterMs, { gt: true }),
    held('a', laterMs),
    'none',
  );
  rule(
    'EXPIRE GT accepts a later expiry time',
    expire(laterMs + 1, { gt: true }),
    held('a', laterMs),
    `@${laterMs + 1}`,
  );
  rule(
    'EXPIRE GT treats a missing expiry as infinite',
    expire(laterMs, { gt: true }),
    held('a'),
    'none',
  );
  rule(
    'EXPIRE LT ignores an equal expiry time',
    expire(laterMs, { lt: true }),
    held('a', laterMs),
    'none',
  );
  rule(
    'EXPIRE LT accepts an earlier expiry time',
    expire(laterMs - 1, { lt: true }),
    held('a', laterMs),
    `@${laterMs - 1}`,
  );
  rule(
    'EXPIRE LT treats a missing expiry as infinite',
    expire(laterMs, { lt: true }),
    held('a'),
    `@${laterMs}`,
  );
  rule(
    'EXPIRE XX LT requires both conditions to hold',
    expire(laterMs, { xx: true, lt: true }),
    held('a'),
    'none',
  );

  rule('PERSIST removes the expiry', { kind: 'persist' }, held('a', laterMs), '@0');
  rule('PERSIST is a no-op on a key without an expiry', { kind: 'persist' }, held('a'), 'none');
  rule('PERSIST is a no-op on a missing key', { kind: 'persist' }, missing, 'none');

  rule('DEL removes an existing key', { kind: 'delete' }, held('a'), 'delete');
  rule('DEL is a no-op on a missing key', { kind: 'delete' }, missing, 'none');

  it('SET reuses the input buffer without copying it', () => {
    const value = bytes('shared');
    const effect = apply({ kind: 'set', bytes: value, expireAtMs: 0 });
    expect(effect.kind === 'value' && effect.bytes === value).to.equal(true);
  });
});
