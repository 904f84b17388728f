/** Locates the repository root, regardless of where the compiled specs are. */
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';

function findRoot(directory: string): string {
  return existsSync(join(directory, 'package.json')) ? directory : findRoot(dirname(directory));
}

export const root = findRoot(import.meta.dirname);
