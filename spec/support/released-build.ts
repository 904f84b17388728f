/**
 * Builds an earlier release from the git history, for tests of mixed-version rings. Each release is
 * built once per checkout.
 */
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { root } from './root.ts';

const oldestRelease = '5394cea';
export const previousRelease = '52c81810';
const tools = join(root, 'node_modules', '.bin');
const program = join('dist', 'main.js');

/**
 * Returns the path of the release's entry script, or undefined if this checkout lacks the commit.
 */
export function buildRelease(commit: string = oldestRelease): string | undefined {
  // Build under `node_modules` so that the release can resolve its dependencies.
  const home = join(root, 'node_modules', '.cache', `redynamo-${commit}`);
  if (existsSync(join(home, program))) return join(home, program);
  const building = `${home}.${process.pid}`;
  try {
    git('cat-file', '-e', `${commit}^{commit}`);
  } catch {
    return undefined;
  }
  mkdirSync(building, { recursive: true });
  const isBundled = commit !== oldestRelease;
  const parts = ['lib', 'package.json', 'tsconfig.json', ...(isBundled ? ['scripts'] : [])];
  const archive = git('archive', '--format=tar', commit, ...parts);
  execFileSync('tar', ['-x', '-C', building], { input: archive });
  if (isBundled) bundle(building);
  else execFileSync(join(tools, 'tsc'), ['-p', join(building, 'lib')], { stdio: 'pipe' });
  rmSync(home, { recursive: true, force: true });
  renameSync(building, home);
  return join(home, program);
}

function bundle(cwd: string): void {
  // The script copies the type declarations, which are slow to generate and not needed here.
  mkdirSync(join(cwd, 'dist'), { recursive: true });
  writeFileSync(join(cwd, 'dist', 'index.d.ts'), '');
  const { PATH: path } = process.env;
  const env = { ...process.env, PATH: `${tools}${delimiter}${path}` };
  execFileSync('sh', ['scripts/bundle.sh'], { cwd, env, stdio: 'pipe' });
}

function git(...args: readonly string[]): Buffer {
  return execFileSync('git', args, { cwd: root, stdio: 'pipe', maxBuffer: 2 ** 28 });
}
