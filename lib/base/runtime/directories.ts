/**
 * A replacement for Node's recursive `mkdir`, which loops forever if the file system returns ENOENT
 * although the parent exists, as /proc and automounters do.
 */
import { mkdirSync, statSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { isError } from '../errors.ts';
import { encodeLossless } from '../lossless-utf8.ts';

/**
 * Creates a directory and its parents, and throws the first file system error. `path` may contain
 * arbitrary bytes (see lossless-utf8.ts).
 */
export function makeDirectories(path: string, mode = 0o777): void {
  const name = encodeLossless(resolve(path));
  if (statSync(name, { throwIfNoEntry: false })?.isDirectory() === true) return;
  const parent = dirname(resolve(path));
  if (parent !== resolve(path)) makeDirectories(parent, mode);
  try {
    mkdirSync(name, { mode });
  } catch (error) {
    if (!(isError(error) && 'code' in error && error.code === 'EEXIST')) throw error;
    // Another process may have just created it. This throws if the path is a file or a dangling
    // symlink.
    statSync(encodeLossless(`${resolve(path)}/`));
  }
}
