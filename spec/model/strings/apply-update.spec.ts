import { expect } from 'chai';
import { applyUpdate } from '../../../lib/model/strings/apply-update.ts';
import type {
  ExpireCondition,
  Update,
  UpdateEffect,
  VisibleValue,
} from '../../../lib/model/strings/update.ts';

const nowMs = 1_800_000_000_000;
const laterMs = nowMs + 60_000;
const limits = { maxStringBytes: 1000 };

const stored = (text: string, expireAtMs = 0): VisibleValue => ({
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
function formatEffect(effect: UpdateEffect): string {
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

function testCase(
  title: string,
  update: Update,
  current: VisibleValue | undefined,
  effect: string,
): void {
  it(title, () => {
    expect(formatEffect(apply(update, current))).to.equal(effect);
  });
}

describe('string updates', () => {
  testCase('SET clears the existing expiry', set(), stored('a', laterMs), 'new@0');
  testCase('SET stores the given expiry', set({ expireAtMs: laterMs }), missing, `new@${laterMs}`);
  testCase(
    'SET KEEPTTL preserves the existing expiry',
    set({ expireAtMs: 'keep' }),
    stored('a', laterMs),
    `new@${laterMs}`,
  );
  testCase(
    'SET KEEPTTL creates a missing key without an expiry',
    set({ expireAtMs: 'keep' }),
    missing,
    'new@0',
  );
  testCase('SET NX creates a missing key', set({ condition: 'nx' }), missing, 'new@0');
  testCase(
    'SET NX does not overwrite an existing key',
    set({ condition: 'nx' }),
    stored(''),
    'none',
  );
  testCase('SET XX does not create a missing key', set({ condition: 'xx' }), missing, 'none');
  testCase('SET XX overwrites an existing key', set({ condition: 'xx' }), stored('a'), 'new@0');

  testCase('APPEND creates a missing key', append('ab'), missing, 'ab@0');
  testCase('APPEND of an empty string creates an empty key', append(''), missing, '@0');
  testCase('APPEND preserves the expiry', append('b'), stored('a', laterMs), `ab@${laterMs}`);
  testCase(
    'APPEND grows a value up to the size limit',
    append('b'),
    stored('a'.repeat(999)),
    `${'a'.repeat(999)}b@0`,
  );
  testCase('APPEND fails beyond the size limit', append('b'), stored('a'.repeat(1000)), tooLong);

  testCase('SETRANGE zero-pads a missing key', setRange(2, 'x'), missing, '\0\0x@0');
  testCase(
    'SETRANGE overwrites bytes inside a value',
    setRange(1, 'XY'),
    stored('abcd', laterMs),
    `aXYd@${laterMs}`,
  );
  testCase('SETRANGE extends a value', setRange(5, 'x'), stored('abc'), 'abc\0\0x@0');
  testCase('SETRANGE with an empty string does not create a key', setRange(5, ''), missing, 'none');
  testCase(
    'SETRANGE with an empty string is a no-op even beyond the size limit',
    setRange(5000, ''),
    stored('a'),
    'none',
  );
  testCase(
    'SETRANGE grows a value up to the size limit',
    setRange(999, 'x'),
    missing,
    `${'\0'.repeat(999)}x@0`,
  );
  testCase('SETRANGE fails beyond the size limit', setRange(1000, 'x'), missing, tooLong);

  testCase('SETBIT numbers bits from the most significant', setBit(0, 1), missing, '\x80@0');
  testCase('SETBIT creates a missing key even when setting 0', setBit(9, 0), missing, '\0\0@0');
  testCase('SETBIT clears a bit', setBit(7, 0), stored('\xff', laterMs), `\xfe@${laterMs}`);
  testCase('SETBIT extends a value', setBit(16, 1), stored('a'), 'a\0\x80@0');
  testCase(
    'SETBIT writes nothing if the bit already has that value',
    setBit(7, 1),
    stored('a'),
    'none',
  );
  testCase(
    'SETBIT fails beyond the size limit',
    setBit(8000, 1),
    missing,
    '-ERR bit offset is not an integer or out of range',
  );
  testCase(
    'SETBIT modifies a value that already exceeds the size limit',
    setBit(8007, 1),
    stored('\0'.repeat(1001)),
    `${'\0'.repeat(1000)}\x01@0`,
  );
  testCase(
    'SETBIT accepts the last bit within the size limit',
    setBit(7999, 1),
    missing,
    `${'\0'.repeat(999)}\x01@0`,
  );

  testCase('INCRBY treats a missing key as 0', increment(-3n), missing, '-3@0');
  testCase('INCRBY preserves the expiry', increment(1n), stored('41', laterMs), `42@${laterMs}`);
  testCase(
    'INCRBY can reach the maximum 64-bit integer',
    increment(1n),
    stored('9223372036854775806'),
    '9223372036854775807@0',
  );
  testCase('INCRBY fails on overflow', increment(1n), stored('9223372036854775807'), overflow);
  testCase('INCRBY fails on underflow', increment(-1n), stored('-9223372036854775808'), overflow);
  testCase('INCRBY rejects a value with leading zeros', increment(1n), stored('01'), noInteger);
  testCase('INCRBY rejects an empty value', increment(1n), stored(''), noInteger);
  testCase('INCRBY rejects a floating-point value', increment(1n), stored('1.0'), noInteger);

  testCase('INCRBYFLOAT treats a missing key as 0', incrementFloat('0.5'), missing, '0.5@0');
  testCase(
    'INCRBYFLOAT preserves the expiry',
    incrementFloat('0.1'),
    stored('10.50', laterMs),
    `10.6@${laterMs}`,
  );
  testCase(
    'INCRBYFLOAT rejects a non-numeric value',
    incrementFloat('1'),
    stored('a'),
    '-ERR value is not a valid float',
  );
  testCase(
    'INCRBYFLOAT rejects a non-numeric increment',
    incrementFloat('a'),
    missing,
    '-ERR value is not a valid float',
  );
  testCase(
    'INCRBYFLOAT rejects an infinite result',
    incrementFloat('inf'),
    missing,
    '-ERR increment would produce NaN or Infinity',
  );

  testCase('EXPIRE is a no-op on a missing key', expire(laterMs), missing, 'none');
  testCase('EXPIRE sets the expiry time', expire(laterMs), stored('a'), `@${laterMs}`);
  testCase('EXPIRE at the current time deletes the key', expire(nowMs), stored('a'), 'delete');
  testCase('EXPIRE in the past deletes the key', expire(-5), stored('a'), 'delete');
  testCase(
    'EXPIRE checks its condition before deleting the key',
    expire(5, { xx: true }),
    stored('a'),
    'none',
  );
  testCase(
    'EXPIRE NX applies to a key without an expiry',
    expire(laterMs, { nx: true }),
    stored('a'),
    `@${laterMs}`,
  );
  testCase(
    'EXPIRE NX skips a key that has an expiry',
    expire(laterMs, { nx: true }),
    stored('a', laterMs),
    'none',
  );
  testCase(
    'EXPIRE XX applies to a key that has an expiry',
    expire(laterMs + 1, { xx: true }),
    stored('a', laterMs),
    `@${laterMs + 1}`,
  );
  testCase(
    'EXPIRE GT ignores an equal expiry time',
    expire(laterMs, { gt: true }),
    stored('a', laterMs),
    'none',
  );
  testCase(
    'EXPIRE GT accepts a later expiry time',
    expire(laterMs + 1, { gt: true }),
    stored('a', laterMs),
    `@${laterMs + 1}`,
  );
  testCase(
    'EXPIRE GT treats a missing expiry as infinite',
    expire(laterMs, { gt: true }),
    stored('a'),
    'none',
  );
  testCase(
    'EXPIRE LT ignores an equal expiry time',
    expire(laterMs, { lt: true }),
    stored('a', laterMs),
    'none',
  );
  testCase(
    'EXPIRE LT accepts an earlier expiry time',
    expire(laterMs - 1, { lt: true }),
    stored('a', laterMs),
    `@${laterMs - 1}`,
  );
  testCase(
    'EXPIRE LT treats a missing expiry as infinite',
    expire(laterMs, { lt: true }),
    stored('a'),
    `@${laterMs}`,
  );
  testCase(
    'EXPIRE XX LT requires both conditions to hold',
    expire(laterMs, { xx: true, lt: true }),
    stored('a'),
    'none',
  );

  testCase('PERSIST removes the expiry', { kind: 'persist' }, stored('a', laterMs), '@0');
  testCase(
    'PERSIST is a no-op on a key without an expiry',
    { kind: 'persist' },
    stored('a'),
    'none',
  );
  testCase('PERSIST is a no-op on a missing key', { kind: 'persist' }, missing, 'none');

  testCase('DEL removes an existing key', { kind: 'delete' }, stored('a'), 'delete');
  testCase('DEL is a no-op on a missing key', { kind: 'delete' }, missing, 'none');

  it('SET reuses the input buffer without copying it', () => {
    const value = bytes('shared');
    const effect = apply({ kind: 'set', bytes: value, expireAtMs: 0 });
    expect(effect.kind === 'value' && effect.bytes === value).to.equal(true);
  });
});
