import { expect } from 'chai';
import { splitInline } from '../../../lib/redis/resp/inline.ts';

function words(line: string): string[] | undefined {
  return splitInline(Buffer.from(line, 'latin1'))?.map((word) => word.toString('latin1'));
}

describe('inline commands', () => {
  const rows: readonly [rule: string, line: string, expected: string[] | undefined][] = [
    ['splits on whitespace', ' SET\ta \x0b b\r', ['SET', 'a', 'b']],
    [
      'does not end an argument at a vertical tab or form feed',
      'a\x0bb c\x0c',
      ['a\x0bb', 'c\x0c'],
    ],
    ['returns no arguments for a blank line', ' \t\r', []],
    ['preserves whitespace inside quotes', 'SET "a b" \'c d\'', ['SET', 'a b', 'c d']],
    ['preserves empty quoted arguments', 'SET "" \'\'', ['SET', '', '']],
    [
      'decodes escape sequences inside double quotes',
      '"\\n\\r\\t\\b\\a\\\\\\"\\q"',
      ['\n\r\t\b\x07\\"q'],
    ],
    ['decodes \\xHH with upper-case or lower-case digits', '"\\x00\\xfF\\x4a"', ['\x00\xffJ']],
    ['treats \\x without two hex digits as a literal x', '"\\x4g"', ['x4g']],
    ['decodes only the escaped quote inside single quotes', "'a\\'b\\n\\q'", ["a'b\\n\\q"]],
    ['accepts an opening quote in the middle of an argument', 'a"b c"', ['ab c']],
    ['rejects text directly after a closing double quote', '"a"b', undefined],
    ['rejects text directly after a closing single quote', "'a'b", undefined],
    ['rejects an unterminated double quote', 'GET "a', undefined],
    ['rejects an unterminated single quote', "GET 'a", undefined],
    ['does not treat an escaped quote as the closing quote', '"a\\"', undefined],
    ['treats a backslash outside quotes as a literal', 'a\\nb', ['a\\nb']],
    ['accepts non-printable bytes', '\x00\x01 \xff', ['\x00\x01', '\xff']],
  ];
  for (const [rule, line, expected] of rows) {
    it(rule, () => {
      expect(words(line)).to.deep.equal(expected);
    });
  }
});
