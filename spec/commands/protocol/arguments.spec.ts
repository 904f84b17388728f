import { expect } from 'chai';
import * as fc from 'fast-check';
import {
  expiryForms,
  isKeyword,
  OptionReader,
  parseClampedInteger,
  parseDatabaseIndex,
  parseExpiry,
  parseExpiryAllowingPast,
  parseInt64Argument,
  parseIntegerInRange,
} from '../../../lib/commands/protocol/arguments.ts';
import { parseInteger } from '../../../lib/model/strings/integers.ts';

const bytes = (text: string): Buffer => Buffer.from(text);
const nowMs = 1_767_225_600_000;

describe('argument parsing', () => {
  it('round-trips every signed 64-bit integer', async () => {
    const int64 = fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n });
    await fc.assert(
      fc.property(int64, (value) => {
        expect(parseInt64Argument(bytes(String(value)))).to.equal(value);
        expect(BigInt(parseInteger(bytes(String(value))) ?? 'x')).to.equal(value);
      }),
    );
  });

  for (const text of ['', '-', '+1', ' 1', '1 ', '01', '-0', '-01', '1.0', '0x1', '1e3', 'x']) {
    it(`rejects '${text}' as an integer`, () => {
      expect(() => parseInt64Argument(bytes(text))).to.throw(
        'ERR value is not an integer or out of range',
      );
    });
  }

  it('rejects integers that overflow 64 bits, using the given error text', () => {
    for (const text of ['9223372036854775808', '-9223372036854775809', '99999999999999999999']) {
      expect(() => parseInt64Argument(bytes(text), 'ERR no')).to.throw('ERR no');
    }
  });

  it('clamps an index to the safe integer range', () => {
    expect(parseClampedInteger(bytes('9223372036854775807'))).to.equal(Number.MAX_SAFE_INTEGER);
    expect(parseClampedInteger(bytes('-9223372036854775808'))).to.equal(Number.MIN_SAFE_INTEGER);
    expect(parseClampedInteger(bytes('-9007199254740991'))).to.equal(Number.MIN_SAFE_INTEGER);
    expect(parseClampedInteger(bytes('-7'))).to.equal(-7);
  });

  it('rejects an integer outside the given bounds', () => {
    expect(parseIntegerInRange(bytes('3'), 1, 3)).to.equal(3);
    expect(() => parseIntegerInRange(bytes('4'), 1, 3, 'ERR no')).to.throw('ERR no');
    expect(() => parseIntegerInRange(bytes('0'), 1, 3)).to.throw('ERR value is not an integer');
  });

  it('returns different errors for an out-of-range and a non-numeric database index', () => {
    expect(parseDatabaseIndex(bytes('15'), 16)).to.equal(15);
    expect(() => parseDatabaseIndex(bytes('16'), 16)).to.throw('ERR DB index is out of range');
    expect(() => parseDatabaseIndex(bytes('-1'), 16)).to.throw('ERR DB index is out of range');
    expect(() => parseDatabaseIndex(bytes('x'), 16)).to.throw('ERR value is not an integer');
  });

  it('matches keywords case-insensitively, folding only letters', async () => {
    await fc.assert(
      fc.property(fc.stringMatching(/^[a-z-]{1,12}$/), fc.boolean(), (word, upper) => {
        expect(isKeyword(bytes(upper ? word.toUpperCase() : word), word)).to.equal(true);
        expect(isKeyword(bytes(`${word}x`), word)).to.equal(false);
      }),
    );
    expect(isKeyword(Buffer.from([0x0d]), '-')).to.equal(false);
    expect(isKeyword(bytes('@'), '`')).to.equal(false);
    expect(isKeyword(undefined, 'nx')).to.equal(false);
  });

  it('converts EX, PX, EXAT and PXAT to Unix milliseconds', () => {
    const at = (form: keyof typeof expiryForms, text: string): number =>
      parseExpiry({ form: expiryForms[form], text: bytes(text) }, nowMs, 'set');
    expect(at('ex', '10')).to.equal(nowMs + 10_000);
    expect(at('px', '10')).to.equal(nowMs + 10);
    expect(at('exat', '10')).to.equal(10_000);
    expect(at('pxat', '10')).to.equal(10);
  });

  it('rejects an expiry that is zero, negative or overflows 64-bit milliseconds', () => {
    for (const text of ['0', '-1', '9223372036854775807', '9223372036854775']) {
      const option = { form: expiryForms.ex, text: bytes(text) };
      expect(() => parseExpiry(option, nowMs, 'setex'), text).to.throw(
        "ERR invalid expire time in 'setex' command",
      );
    }
    const option = { form: expiryForms.px, text: bytes('9223372036854775807') };
    expect(() => parseExpiry(option, nowMs, 'getex')).to.throw('ERR invalid expire time');
  });

  it('accepts a time in the past for EXPIRE and clamps it to at least 1', () => {
    const at = (form: keyof typeof expiryForms, text: string): number =>
      parseExpiryAllowingPast({ form: expiryForms[form], text: bytes(text) }, nowMs, 'expire');
    expect(at('ex', '-1')).to.equal(nowMs - 1000);
    expect(at('pxat', '0')).to.equal(1);
    expect(at('exat', '-9223372036854775')).to.equal(1);
    expect(() => at('ex', '-9223372036854776')).to.throw("invalid expire time in 'expire'");
  });

  it('clamps an expiry after the year 10889 to the largest storable time', () => {
    const option = { form: expiryForms.pxat, text: bytes('9223372036854775807') };
    expect(parseExpiry(option, nowMs, 'set')).to.equal(2 ** 48 - 1);
  });

  it('parses options in any order and reports a missing value as a syntax error', () => {
    const options = new OptionReader(['SET', 'k', 'v', 'NX', 'pX', '5', 'EX'].map(bytes), 3);
    expect(options.take('xx')).to.equal(false);
    expect(options.take('nx')).to.equal(true);
    expect(options.expiry()).to.deep.equal({ form: expiryForms.px, text: bytes('5') });
    expect(() => options.expiry()).to.throw('ERR syntax error');
    expect(options.done).to.equal(true);
  });
});
