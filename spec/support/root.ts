/** Locates the repository root, regardless of where the compiled specs are. */
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';

function topOf(directory: string): string {
  return existsSync(join(directory, 'package.json')) ? directory : topOf(dirname(directory));
}

export const root = topOf(import.meta.dirname);

/** Arguments that let node run TypeScript files. */
export const runsTypeScript = ['--import', join(root, 'scripts/typescript.mjs')] as const;
