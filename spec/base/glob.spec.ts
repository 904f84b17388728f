import { expect } from 'chai';
import * as fc from 'fast-check';
import { globMatches, literalPrefixOf } from '../../lib/base/glob.ts';

function matches(pattern: string, text: string, ignoreCase = false): boolean {
  return globMatches(Buffer.from(pattern, 'latin1'), Buffer.from(text, 'latin1'), ignoreCase);
}

/** A naive, exponential-time reference matcher for `*` and `?`. */
function referenceMatch(pattern: string, text: string): boolean {
  if (pattern === '') return text === '';
  if (pattern[0] === '*') {
    return (
      referenceMatch(pattern.slice(1), text) ||
      (text !== '' && referenceMatch(pattern, text.slice(1)))
    );
  }
  const fits = text !== '' && (pattern[0] === '?' || pattern[0] === text[0]);
  return fits && referenceMatch(pattern.slice(1), text.slice(1));
}

describe('glob', () => {
  const cases: readonly (readonly [pattern: string, fits: string[], fails: string[]])[] = [
    ['', [''], ['a']],
    ['*', ['a', 'ab'], ['']],
    ['**', ['a', 'ab'], ['']],
    ['h?llo', ['hello', 'h\xffllo'], ['hllo', 'heello', 'Hello']],
    ['h*llo', ['hllo', 'heeeello'], ['hell', 'ahllo']],
    ['*a*b', ['ab', 'xaxbxb'], ['aba', 'b']],
    ['h[ae]llo', ['hello', 'hallo'], ['hillo', 'hllo']],
    ['h[^e]llo', ['hallo'], ['hello', 'hllo']],
    ['h[a-c]llo', ['hallo', 'hcllo'], ['hdllo']],
    ['h[c-a]llo', ['hbllo'], ['hdllo']],
    ['[\\]]', [']'], ['\\']],
    ['[\\-a]', ['-', 'a'], ['\\']],
    ['[a', ['a'], ['b']],
    ['[', [], ['', 'a', '[']],
    ['[^', ['a'], ['']],
    ['[]a', [], ['a', ']a', ']']],
    ['[a-]', ['a', ']', '`'], ['-', 'b']],
    ['\\*', ['*'], ['a', '\\*']],
    ['\\', ['\\'], ['a']],
    ['a\\', ['a\\'], ['a']],
    ['*\\?', ['a?', '?'], ['ab']],
    ['\xe9*', ['\xe9\x00'], ['e']],
  ];
  for (const [pattern, fits, fails] of cases) {
    it(`interprets the pattern ${JSON.stringify(pattern)} as Redis does`, () => {
      for (const text of fits) expect(matches(pattern, text), text).to.equal(true);
      for (const text of fails) expect(matches(pattern, text), text).to.equal(false);
    });
  }

  it('ignores the case of ASCII letters when asked to', () => {
    expect(matches('HeLLo[A-C]?', 'hEllObX', true)).to.equal(true);
    expect(matches('hello', 'HELLO')).to.equal(false);
    expect(matches('\xc9', '\xe9', true)).to.equal(false);
  });

  it('agrees with a reference matcher on random wildcard patterns', async () => {
    const word = fc.string({ unit: fc.constantFrom('a', 'b'), maxLength: 8 });
    const pattern = fc.string({ unit: fc.constantFrom('a', 'b', '*', '?'), maxLength: 8 });
    await fc.assert(
      fc.property(pattern, word, (glob, text) => {
        const fits = text === '' ? glob === '' : referenceMatch(glob, text);
        expect(matches(glob, text)).to.equal(fits);
      }),
      { numRuns: 2000 },
    );
  });

  it('accepts arbitrary bytes as a pattern', async () => {
    const bytes = fc.uint8Array({ maxLength: 20 }).map((array) => Buffer.from(array));
    await fc.assert(
      fc.property(bytes, bytes, fc.boolean(), (pattern, text, ignoreCase) => {
        expect(globMatches(pattern, text, ignoreCase)).to.be.a('boolean');
      }),
    );
  });

  it('avoids exponential backtracking on a pattern with many stars', () => {
    expect(matches('a*'.repeat(500).concat('b'), 'a'.repeat(1000))).to.equal(false);
    expect(matches('*[a-z]'.repeat(200).concat('!'), 'a'.repeat(1000))).to.equal(false);
  });
});

describe('literalPrefixOf', () => {
  it('returns the bytes before the first special one', () => {
    const prefixOf = (pattern: string) => String(literalPrefixOf(Buffer.from(pattern)));
    const patterns = ['user:*', 'a?c*', 'a[bc]', 'a\\*', '*a', 'plain'];
    expect(patterns.map(prefixOf)).to.deep.equal(['user:', 'a', 'a', 'a', '', 'plain']);
  });
});
