/** Fuzzes the masking of secrets against the command line parser. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { parseCommandLine } from '../../../lib/server/config/command-line.ts';
import { maskSecrets } from '../../../lib/server/launch/arguments.ts';

describe('masking secret arguments', () => {
  it('hides every value that the parser assigns to a secret directive', async () => {
    const word = fc.constantFrom(
      '--peer-secret',
      '--peer-secret=',
      '--peer-secret  ',
      '--peer-secret=<>',
      '--peer-secret\t<>',
      '--dir',
      '--dir=<>',
      '--<>',
      '<>',
      '-',
      '',
    );
    await fc.assert(
      fc.property(fc.array(word), (words) => {
        const args = ['--dir', ...words.map((text, at) => text.replace('<>', `<${at}>`))];
        const title = maskSecrets(args).join(' ');
        const secrets = parseCommandLine(args).directives.filter(
          ([name]) => name === 'peer-secret',
        );
        for (const secret of String(secrets).match(/<\d+>/g) ?? [])
          expect(title).not.to.include(secret);
        expect(title.length).to.be.at.most(args.join(' ').length);
      }),
      { numRuns: 2000 },
    );
  });
});
