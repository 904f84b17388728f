/** Runs examples/cart as its README describes. */

import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { until } from '../support/ring-process.ts';
import { root } from '../support/root.ts';
import { Child, createTempDirectory } from '../support/server-process.ts';

describe('the cart example', () => {
  let directory: string;
  let example: Child;
  const dataDirectories = () =>
    readdirSync(directory).filter((name) => name.startsWith('redynamo-cart-'));

  beforeEach(() => {
    directory = createTempDirectory();
    const command = ['npm', '--prefix', root, 'run', '--silent', 'example:cart'];
    example = new Child('env', [`TMPDIR=${directory}`, ...command]);
  });

  it('prints the merged cart shown in its README, and removes its data', async () => {
    const readme = readFileSync(join(root, 'examples/cart/README.md'), 'utf8');
    const { code, stdout, stderr } = await example.exited;
    expect(code, stderr).to.equal(0);
    expect(stdout).to.equal(/```text\n([^`]+)/.exec(readme)?.[1]);
    expect(dataDirectories()).to.deep.equal([]);
  });

  it('removes its data when it is interrupted', async () => {
    await until('the example has data', async () => dataDirectories().length > 0);
    expect((await example.kill('SIGINT')).code).to.not.equal(0);
    expect(dataDirectories()).to.deep.equal([]);
  });
});
