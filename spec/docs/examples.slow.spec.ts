/** Executes the examples in the README and the manual, and checks the output that they show. */

import { expect } from 'chai';
import { describeIfInstalled } from '../support/server-process.ts';
import { blocksOf, expectedLinesOf, pagesIn, stepsOf } from './markdown.ts';
import { Terminal } from './terminal.ts';

const tutorials = [
  'README.md',
  ...pagesIn('docs/getting-started'),
  'docs/operating/importing-files.md',
];
const guides = pagesIn('docs/developing');

const notExecuted = [
  // This would run the test suite recursively.
  'npm test',
  // The two installation blocks need a registry. package.slow.spec.ts packs and installs the package.
  'npm pack',
  'npm install --global ./redynamo-0.4.0.tgz',
  'npm ci && npm install --global .',
  'npm ci && npm prune --omit=dev',
  'npm install --global "$(npm pack --silent "$URL")"',
  'npm install "$URL"',
];

const runningRedis = [
  'mkdir redis',
  'redis-server --bind 127.0.0.1 --port 6379 --dir redis --repl-diskless-sync-delay 0',
  'redis-cli SET greeting hello',
];

/** Commands that create the state that a page assumes. */
const prerequisites: Readonly<Record<string, readonly string[]>> = {
  'docs/getting-started/migrating-from-redis.md': runningRedis,
  'docs/operating/importing-files.md': runningRedis,
};

/** Contexts differ from run to run. */
function maskContexts(output: string): string {
  return output.replace(/"[\w-]{40,}"/g, '"CONTEXT"');
}

describe('examples in the manual', () => {
  it('exempts only commands that the manual contains', () => {
    const steps = tutorials.flatMap(blocksOf).flatMap(stepsOf);
    expect(steps.map(({ command }) => command)).to.include.members(notExecuted);
  });

  it('has an interpreter for every block in the developer guides', () => {
    const languages = new Set(guides.flatMap(blocksOf).map(({ language }) => language));
    expect([...languages]).to.have.members(['js', 'python']);
  });

  describeIfInstalled('redis-server', 'shell sessions', () => {
    let terminal: Terminal;
    beforeEach(async () => {
      terminal = await Terminal.open();
    });
    afterEach(() => terminal.close());

    for (const page of tutorials) {
      const steps = blocksOf(page).flatMap(stepsOf);
      if (steps.length === 0) continue;
      it(`${page} produces the output that it shows`, async () => {
        for (const command of prerequisites[page] ?? []) await terminal.run(command);
        for (const { command, output } of steps) {
          if (notExecuted.includes(command)) continue;
          const actual = maskContexts(await terminal.run(command));
          if (output !== undefined) expect(actual, command).to.equal(maskContexts(output));
        }
      });
    }
  });

  describe('programs, against a ring of three', () => {
    let terminal: Terminal;
    before(async () => {
      terminal = await Terminal.open();
      await terminal.run('npm run cluster -- 3 --cluster-enabled yes');
    });
    after(() => terminal.close());

    function testPrograms(language: string, interpreter: string, file: string): void {
      for (const page of guides) {
        const blocks = blocksOf(page).filter((block) => block.language === language);
        for (const [index, block] of blocks.entries()) {
          it(`runs example ${index + 1} of ${page}`, async () => {
            const source = block.code.replaceAll('6379', '7001');
            const output = await terminal.runProgram(interpreter, file, source);
            const expected = expectedLinesOf(block);
            if (expected.length > 0) expect(output.split('\n')).to.deep.equal(expected);
          });
        }
      }
    }

    describe('JavaScript', () => testPrograms('js', 'node', 'example.mjs'));
    describeIfInstalled('python3-redis', 'Python', () =>
      testPrograms('python', '/usr/bin/python3', 'example.py'),
    );
  });
});
