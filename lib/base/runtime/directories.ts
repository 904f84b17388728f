/**
 * Makes a directory and those above it. Node's own way of doing that never ends where a file system
 * refuses a name with ENOENT although the directory above is there, as /proc and automounters do.
 */
import { mkdirSync, statSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { bytesOf } from '../byte-text.ts';
import { isError } from '../errors.ts';

/** `path` may hold any bytes (byte-text.ts). Throws what the file system says of the first one. */
export function makeDirectories(path: string, mode = 0o777): void {
  const name = bytesOf(resolve(path));
  if (statSync(name, { throwIfNoEntry: false })?.isDirectory() === true) return;
  const above = dirname(resolve(path));
  if (above !== resolve(path)) makeDirectories(above, mode);
  try {
    mkdirSync(name, { mode });
  } catch (error) {
    if (!(isError(error) && 'code' in error && error.code === 'EEXIST')) throw error;
    // Another process may have made it just now. A file, or a link that leads nowhere, throws here.
    statSync(bytesOf(`${resolve(path)}/`));
  }
}
