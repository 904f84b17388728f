/**
 * Resolves paths in the data directory (`dir`) and detects data files that Redis has left there.
 */
import { closeSync, fsyncSync, openSync, readdirSync, readSync } from 'node:fs';
import { dirname, isAbsolute, resolve } from 'node:path';
import { emptyBytes } from '../../base/bytes.ts';
import { decodeLossless, encodeLossless, isValidUtf8Text } from '../../base/lossless-utf8.ts';
import { makeDirectories } from '../../base/runtime/directories.ts';
import { isOwnDumpFile } from '../../redis/rdb/dump-file.ts';
import type { Config } from './config.ts';

/**
 * Returns the path at which the storage engine opens `dir`. The engine accepts only UTF-8 paths. A
 * directory with any other name, which is possible only on Linux, is created here and accessed
 * through a descriptor that stays open until the process exits.
 */
export function resolveDataDirectory(config: Config): string {
  const path = resolve(config.text('dir'));
  if (isValidUtf8Text(path)) return path;
  makeDirectories(path, 0o700);
  const parent = openSync(encodeLossless(dirname(path)), 'r');
  fsyncSync(parent);
  closeSync(parent);
  return `/proc/self/fd/${openSync(encodeLossless(path), 'r')}`;
}

/**
 * Resolves the file path that a directive specifies. For a relative path, creates `dir` first with
 * mode 0700, so that creating the file cannot leave `dir` world-readable.
 */
export function resolveDirectivePath(
  config: Config,
  directive: 'aclfile' | 'logfile' | 'pidfile' | 'unixsocket',
): string {
  const name = config.text(directive);
  if (!isAbsolute(name) && config.baseDirectory !== '.') {
    try {
      makeDirectories(config.baseDirectory, 0o700);
    } catch {
      // Opening the file will also fail and report the cause.
    }
  }
  return resolve(config.baseDirectory, name);
}

/** The directives that name Redis' data files. */
const redisFiles = ['dbfilename', 'appenddirname', 'appendfilename'] as const;

/** Returns the names of the RDB and AOF files in `dir` that were written by Redis. */
export function findRedisDataFiles(config: Config): readonly string[] {
  const dir = config.text('dir');
  let names: readonly string[];
  try {
    names = readdirSync(encodeLossless(dir), 'buffer').map(decodeLossless);
  } catch {
    return [];
  }
  return redisFiles
    .map((name) => config.text(name))
    .filter((name) => names.includes(name) && !isOwnDumpFile(readFileHeader(`${dir}/${name}`)));
}

/**
 * Reads enough of a file to identify the program that wrote it. Returns an empty buffer if the file
 * is unreadable.
 */
function readFileHeader(path: string): Buffer {
  const header = Buffer.alloc(100);
  try {
    const file = openSync(encodeLossless(path), 'r');
    try {
      return header.subarray(0, readSync(file, header, 0, header.length, 0));
    } finally {
      closeSync(file);
    }
  } catch {
    return emptyBytes;
  }
}
