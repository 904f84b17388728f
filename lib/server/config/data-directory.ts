/** `dir`: the path by which the storage reaches it, and what another server has left there. */
import { closeSync, fsyncSync, openSync, readdirSync, readSync } from 'node:fs';
import { dirname, isAbsolute, resolve } from 'node:path';
import { bytesOf, isPlain, textOf } from '../../base/byte-text.ts';
import { emptyBytes } from '../../base/bytes.ts';
import { makeDirectories } from '../../base/runtime/directories.ts';
import { isOwnFile } from '../../redis/rdb/dump-file.ts';
import type { Config } from './config.ts';

/**
 * The engine takes names in UTF-8 only. A directory with another one is made here and reached by a
 * descriptor, for as long as the process lives; only Linux has such names.
 */
export function dataDirectory(config: Config): string {
  const path = resolve(config.text('dir'));
  if (isPlain(path)) return path;
  makeDirectories(path, 0o700);
  const parent = openSync(bytesOf(dirname(path)), 'r');
  fsyncSync(parent);
  closeSync(parent);
  return `/proc/self/fd/${openSync(bytesOf(path), 'r')}`;
}

/** The file that a directive names. One in `dir` must not make that readable for all. */
export function fileOf(
  config: Config,
  directive: 'aclfile' | 'logfile' | 'pidfile' | 'unixsocket',
): string {
  const name = config.text(directive);
  if (!isAbsolute(name) && config.home !== '.') {
    try {
      makeDirectories(config.home, 0o700);
    } catch {
      // Opening the file fails too, and says why.
    }
  }
  return resolve(config.home, name);
}

/** By these directives Redis names its files. */
const redisFiles = ['dbfilename', 'appenddirname', 'appendfilename'] as const;

/** Names of files in which a Redis has left its data. */
export function redisDataIn(config: Config): readonly string[] {
  const dir = config.text('dir');
  let names: readonly string[];
  try {
    names = readdirSync(bytesOf(dir), 'buffer').map(textOf);
  } catch {
    return [];
  }
  return redisFiles
    .map((name) => config.text(name))
    .filter((name) => names.includes(name) && !isOwnFile(headOf(`${dir}/${name}`)));
}

/** Enough of a file to tell which program wrote it; empty where it cannot be read. */
function headOf(path: string): Buffer {
  const head = Buffer.alloc(100);
  try {
    const file = openSync(bytesOf(path), 'r');
    try {
      return head.subarray(0, readSync(file, head, 0, head.length, 0));
    } finally {
      closeSync(file);
    }
  } catch {
    return emptyBytes;
  }
}
