/**
 * Builds an earlier release from the git history, for tests of mixed-version rings. Each release is
 * built once per checkout.
 */

import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { root } from './root.ts';

export const oldestRelease = '5394cea';
/** The last release that uses peer protocol 1. */
export const protocol1Release = '52c81810';
/** Version 0.2.0, which uses peer protocol 2. */
export const protocol2Release = '28f47924';
/** Version 0.3.0, the only release that can share a ring with this build. */
export const latestRelease = 'fefb43f2';
const tools = join(root, 'node_modules', '.bin');
const program = join('dist', 'main.js');

/**
 * Returns the path of the release's entry script, or undefined if this checkout lacks the commit.
 * If `CI` is set, a missing commit is an error.
 */
export function buildRelease(commit: string): string | undefined {
  const isBundled = commit !== oldestRelease;
  const home = buildOnce(commit, commit, isBundled ? ['scripts'] : [], (dir) => {
    if (isBundled) bundle(dir);
    else execFileSync(join(tools, 'tsc'), ['--noCheck', '-p', join(dir, 'lib')], { stdio: 'pipe' });
  });
  return home && join(home, program);
}

/** Like `buildRelease`, for a module that has the exports of the release's source `files`. */
export function buildReleaseModule(commit: string, files: readonly string[]): string | undefined {
  const contents = files.map((file) => `export * from './${file}';`).join('\n');
  const digest = createHash('sha1').update(contents).digest('hex').slice(0, 8);
  const home = buildOnce(`${commit}-${digest}`, commit, ['spec'], (cwd) => {
    const options = ['--bundle', '--packages=external', '--platform=node', '--format=esm'];
    const args = [...options, '--target=node26', `--outfile=${program}`];
    execFileSync(join(tools, 'esbuild'), args, { cwd, input: contents, stdio: 'pipe' });
  });
  return home && join(home, program);
}

/** Extracts `lib` and `folders` from the commit, builds them and returns their directory. */
function buildOnce(
  name: string,
  commit: string,
  folders: readonly string[],
  build: (dir: string) => void,
): string | undefined {
  // Build under `node_modules` so that the release can resolve its dependencies.
  const home = join(root, 'node_modules', '.cache', `redynamo-${name}`);
  if (existsSync(join(home, program))) return home;
  const building = `${home}.${process.pid}`;
  try {
    git('cat-file', '-e', `${commit}^{commit}`);
  } catch (cause) {
    const { CI: isCi } = process.env;
    if (isCi) throw new Error(`the git history does not include release ${commit}`, { cause });
    return undefined;
  }
  mkdirSync(building, { recursive: true });
  const parts = ['lib', 'package.json', 'tsconfig.json', ...folders];
  const archive = git('archive', '--format=tar', commit, ...parts);
  execFileSync('tar', ['-x', '-C', building], { input: archive });
  build(building);
  // A test file that runs in parallel may have finished the same build, and be using it.
  if (existsSync(join(home, program))) rmSync(building, { recursive: true });
  else {
    rmSync(home, { recursive: true, force: true });
    renameSync(building, home);
  }
  return home;
}

/** Builds the server in a copy of the source tree. */
export function bundle(cwd: string): void {
  // The script copies the type declarations, which are slow to generate and not needed here.
  mkdirSync(join(cwd, 'dist'), { recursive: true });
  writeFileSync(join(cwd, 'dist', 'index.d.ts'), '');
  const { PATH: path } = process.env;
  const env = { ...process.env, PATH: `${tools}${delimiter}${path}` };
  const consoleScript = join(cwd, 'scripts', 'bundle-console.mjs');
  if (existsSync(consoleScript))
    execFileSync(process.execPath, [consoleScript], { cwd, env, stdio: 'pipe' });
  execFileSync('sh', ['scripts/bundle.sh'], { cwd, env, stdio: 'pipe' });
}

function git(...args: readonly string[]): Buffer {
  return execFileSync('git', args, { cwd: root, stdio: 'pipe', maxBuffer: 2 ** 28 });
}
