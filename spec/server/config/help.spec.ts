import { expect } from 'chai';
import { directives } from '../../../lib/server/config/directives.ts';
import { formatHelp } from '../../../lib/server/config/help.ts';
import { toolCommandNames } from '../../../lib/server/launch/invocation.ts';

const [common = '', all = ''] = [false, true].map((listsAll) =>
  formatHelp({ version: '1.2.3', toolCommands: toolCommandNames, listsAll }),
);
const optionsIn = (text: string) => [...text.matchAll(/^ {2}--(\S+)/gm)].map((match) => match[1]);
const names = directives.map(({ name }) => name);

describe('the help text of the server', () => {
  it('fits in 80 columns, and its short form in 32 lines', () => {
    expect(`${common}${all}`.split('\n').filter(({ length }) => length > 80)).to.deep.equal([]);
    expect(common.trimEnd().split('\n').length).to.be.at.most(32);
  });

  it('names only existing directives, with their defaults', () => {
    expect(optionsIn(common)).to.have.length.above(10);
    expect(names).to.include.members(optionsIn(common));
    expect(common).to.match(/--cache-bytes .*\(256mb\)$/m);
  });

  it('describes every directive in its long form', () => {
    expect(optionsIn(all)).to.deep.equal(names);
    const unwrapped = all.replace(/\n +/g, ' ');
    for (const { name, summary } of directives)
      expect(unwrapped).to.include(`--${name} ${summary}`);
  });
});
