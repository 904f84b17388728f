/**
 * The program of an earlier release, built from the history of this repository, for specs in which
 * its nodes and those of this build are one ring. It is built once for each checkout.
 */
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { root } from './root.ts';

const firstRelease = '5394cea';
export const previousRelease = '52c81810';
const tools = join(root, 'node_modules', '.bin');
const program = join('dist', 'main.js');

/** Its entry; undefined: this checkout lacks the history. */
export function releasedProgram(commit: string = firstRelease): string | undefined {
  // Under `node_modules`, so that the packages are found from there.
  const home = join(root, 'node_modules', '.cache', `redynamo-${commit}`);
  if (existsSync(join(home, program))) return join(home, program);
  const building = `${home}.${process.pid}`;
  try {
    git('cat-file', '-e', `${commit}^{commit}`);
  } catch {
    return undefined;
  }
  mkdirSync(building, { recursive: true });
  const isBundled = commit !== firstRelease;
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
