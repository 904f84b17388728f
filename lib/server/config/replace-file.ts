/** Atomic replacement of a file that an operator maintains: the configuration or the ACL file. */
import {
  chmodSync,
  chownSync,
  closeSync,
  existsSync,
  fsyncSync,
  openSync,
  realpathSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { dirname } from 'node:path';
import { decodeLossless, encodeLossless } from '../../base/lossless-utf8.ts';

/**
 * Calls `write` to fill a temporary file, which then replaces the file at `path`. Symbolic links
 * are followed, so only the directory of their target has to be writable.
 */
export function replaceFile(path: string, write: (temporary: string) => void): void {
  const exists = existsSync(encodeLossless(path));
  const target = exists
    ? decodeLossless(realpathSync.native(encodeLossless(path), 'buffer'))
    : path;
  const temporary = `${target}.rewrite`;
  rmSync(encodeLossless(temporary), { force: true });
  try {
    writeFileSync(encodeLossless(temporary), '', { mode: 0o600, flag: 'wx' });
    write(temporary);
    if (exists) copyPermissions(encodeLossless(target), encodeLossless(temporary));
    sync(temporary);
    renameSync(encodeLossless(temporary), encodeLossless(target));
    sync(dirname(target));
  } catch (error) {
    rmSync(encodeLossless(temporary), { force: true });
    throw error;
  }
}

/**
 * Copies the mode and, if possible, the owner, which only root can change. If the group cannot be
 * preserved, the new group gets no access.
 */
function copyPermissions(from: Buffer, to: Buffer): void {
  const { mode, uid, gid } = statSync(from);
  const keepsGroup = tryChown(to, uid, gid) || tryChown(to, -1, gid);
  chmodSync(to, keepsGroup ? mode : mode & ~0o070);
}

function tryChown(path: Buffer, uid: number, gid: number): boolean {
  try {
    chownSync(path, uid, gid);
    return true;
  } catch {
    return false;
  }
}

function sync(path: string): void {
  const file = openSync(encodeLossless(path), 'r');
  try {
    fsyncSync(file);
  } finally {
    closeSync(file);
  }
}
