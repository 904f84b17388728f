/**
 * Runs `npm pack` on a fresh clone, installs the tarball in an empty application, and tests the
 * executable, the library and the type declarations.
 */
import { cpSync, unlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { reservePorts } from '../support/ports.ts';
import { root } from '../support/root.ts';
import { createTempDirectory, run } from '../support/server-process.ts';

const application = `
import { type RedynamoNode, start } from 'redynamo';

const node: RedynamoNode = await start({ port: 0, bind: '127.0.0.1', dir: 'data', quorum: '1 1 1' });
const port: number = node.port;
await node.stop();
if (!(port > 0)) throw new Error('no port');
`;
const common = application.replace(/^const node/m, 'async () => {\n$&').concat('};');
const javascript = application.replaceAll(/type RedynamoNode, |: \w+(?= =)/g, '');
const commonJs = `
const { start } = require('redynamo');

start({ port: 0, bind: '127.0.0.1', dir: 'data' }).then((node) => node.stop());
`;
/**
 * Mimics Jest's sandbox, which has its own globals, so Node.js errors fail `instanceof Error`
 * there.
 */
const likeJest = `
const { runInNewContext } = require('node:vm');
const { readFileSync } = require('node:fs');

const file = require.resolve('redynamo');
const names = Object.getOwnPropertyNames(globalThis).filter((name) => /^[a-z]|URL|Text|Buffer|8Array/.test(name));
const globals = Object.fromEntries(names.map((name) => [name, globalThis[name]]));
const wrapped = '(module, exports, require, __filename) => {' + readFileSync(file) + '\\n}';
const module_ = { exports: {} };
runInNewContext(wrapped, globals)(module_, module_.exports, require, file);
module_.exports.start({ port: 0, bind: '127.0.0.1', dir: 'sandbox' }).then((node) => node.stop());
`;
const notBuilt = /^redynamo is not built, .*: npm ci && npm prune --omit=dev\n$/;
const generatedFolders = new Set(['node_modules', 'dist', 'coverage', 'data', '.git']);

describe('the npm package', () => {
  const folder = createTempDirectory();

  /** Runs a command in the application folder, asserts that it succeeds and returns its stdout. */
  async function runOrFail(...words: readonly string[]): Promise<string> {
    const exit = await run('sh', ['-c', 'cd "$0" && exec "$@"', folder, ...words]);
    expect(exit.code, `${words.join(' ')}\n${exit.stdout}${exit.stderr}`).to.equal(0);
    return exit.stdout;
  }

  /** Returns a PATH with a stub `npm ci` that works without the network. */
  async function fakeInstaller(): Promise<string> {
    const bin = createTempDirectory();
    const npm = (await runOrFail('sh', '-c', 'command -v npm')).trim();
    const install = `[ "$1" = ci ] && exec ln -s ${join(root, 'node_modules')} node_modules`;
    writeFileSync(join(bin, 'npm'), `#!/bin/sh\n${install}\nexec ${npm} "$@"\n`, { mode: 0o755 });
    return `${bin}:${process.env['PATH']}`;
  }

  before(async () => {
    const checkout = createTempDirectory();
    const isSource = (path: string): boolean => !generatedFolders.has(path.slice(root.length + 1));
    cpSync(root, checkout, { recursive: true, filter: isSource });
    const bare = await run('sh', ['-c', `cd ${checkout} && sh scripts/prepare.sh`]);
    expect(bare, 'without the compiler').to.include({ code: 0, stdout: '' });
    expect(bare.stderr).to.match(notBuilt);
    const start = ['npm', 'start', '--silent', '--prefix', checkout, '--', '--version'];
    const started = await run('env', [`PATH=${await fakeInstaller()}`, ...start]);
    expect(started.stdout, `npm start in a fresh clone: ${started.stderr}`).to.match(
      /^redynamo \d/,
    );
    expect(started.stderr).to.match(/^Installing the dependencies.*\nBuilding the server/);
    unlinkSync(join(checkout, 'node_modules'));
    const packed = await runOrFail('env', `PATH=${await fakeInstaller()}`, 'npm', 'pack', checkout);
    writeFileSync(join(folder, 'package.json'), '{}');
    const quiet = ['--prefer-offline', '--no-audit', '--no-fund', '--silent'];
    await runOrFail('npm', 'install', ...quiet, packed.trim().split('\n').at(-1) ?? '');
  });

  it('installs the redynamo executable', async () => {
    expect(await runOrFail('node_modules/.bin/redynamo', '--version')).to.match(/^redynamo \d/);
  });

  it('can be imported as an ES module and lets the process exit after stop()', async () => {
    writeFileSync(join(folder, 'application.mjs'), javascript);
    await runOrFail('node', 'application.mjs');
  });

  it('can be required from CommonJS, including in a Jest-style sandbox', async () => {
    for (const [name, text] of Object.entries({ commonJs, likeJest })) {
      writeFileSync(join(folder, `${name}.cjs`), text);
      await runOrFail('node', `${name}.cjs`);
    }
  });

  it('serves the web console when it is imported and when it is required', async () => {
    const port = await reservePorts(1);
    const script = `(async () => {
      for (const { start } of [await import('redynamo'), require('redynamo')]) {
        const node = await start({ port: 0, bind: '127.0.0.1', dir: 'data', 'metrics-port': ${port} });
        const options = { headers: { connection: 'close' } };
        const response = await fetch('http://127.0.0.1:${port}/console/main.js', options);
        console.log((await response.text()).includes('uplot'));
        await node.stop();
      }
    })();`;
    expect((await runOrFail('node', '-e', script)).match(/^true$/gm)).to.have.length(2);
  });

  it('can be bundled into an application with esbuild', async () => {
    writeFileSync(join(folder, 'application.mjs'), javascript);
    const bundler = join(root, 'node_modules', '.bin', 'esbuild');
    const others = ['classic-level', 'pino', 'prom-client'].map((name) => `--external:${name}`);
    const flags = ['--bundle', '--platform=node', '--format=esm', '--outfile=bundled.mjs'];
    await runOrFail(bundler, 'application.mjs', ...flags, ...others);
    await runOrFail('node', 'bundled.mjs');
  });

  for (const [module, resolution] of [
    ['nodenext', 'nodenext'],
    ['esnext', 'bundler'],
  ] as const) {
    it(`has self-contained type declarations under ${resolution} module resolution`, async () => {
      writeFileSync(join(folder, 'application.mts'), application);
      const compiler = join(root, 'node_modules', '.bin', 'tsc');
      const strict = ['--strict', '--noEmit', '--target', 'es2022', '--types', ''];
      const flags = ['--module', module, '--moduleResolution', resolution];
      writeFileSync(join(folder, 'common.cts'), common);
      await runOrFail(compiler, ...strict, ...flags, 'application.mts', 'common.cts');
    });
  }
});
