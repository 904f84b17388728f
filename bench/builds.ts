/** Locates or compiles other Redynamo builds to compare with the current one. */
import { spawnSync } from 'node:child_process';
import { statSync } from 'node:fs';
import { resolve } from 'node:path';
import { buildRelease } from '../spec/support/released-build.ts';
import { root } from '../spec/support/root.ts';

export interface Build {
  readonly label: string;
  /** Path of the entry script. */
  readonly program: string;
}

/** Resolves `[label=]commit` or `[label=]path/to/dist/main.js`, the `index`th such option. */
export function resolveBuild(text: string, index: number): Build {
  const [, label, source = ''] = /^(?:([\w.-]+)=)?(.*)$/s.exec(text) ?? [];
  if (statSync(source, { throwIfNoEntry: false })?.isFile()) {
    return { label: label ?? `build${index + 1}`, program: resolve(source) };
  }
  // Builds are cached by name, so a branch must be resolved to its current commit.
  const args = ['rev-parse', '--verify', '--short=7', `${source}^{commit}`];
  const { status, stdout } = spawnSync('git', args, { cwd: root, encoding: 'utf8' });
  const program = status === 0 ? buildRelease(stdout.trim()) : undefined;
  if (program === undefined) {
    throw new Error(`--build takes a commit or the path of a dist/main.js, got ${text}`);
  }
  return { label: label ?? source, program };
}
