/** The places to which `redynamo backup` can write: a local file, or an object in a bucket. */

import { randomBytes } from 'node:crypto';
import { realpathSync, rmSync, statSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { writeDumpFile } from '../../storage/dumps/dump-io.ts';
import { DiskFiles } from '../../storage/engine/level/disk-files.ts';
import { datedBackupName } from '../backup/backup-store.ts';
import { formatS3Url, isS3Url } from '../backup/s3-url.ts';
import { listDatedBackups, openBucket } from './bucket.ts';
import { isUrl } from './endpoint.ts';
import { ToolError } from './errors.ts';
import type { Tool } from './tool.ts';

export interface BackupFlags {
  readonly gzip?: boolean;
  readonly keep?: number;
}

export interface BackupDestination {
  /** As the user knows it, and as an absolute path or URL. */
  readonly shown: string;
  readonly path: string;
  readonly exists: boolean;
  /** Returns the size. An existing backup is replaced only after the last chunk. */
  write(chunks: AsyncIterable<Buffer>): Promise<number>;
  /** Applies `--keep`, and returns the names of the deleted backups. */
  prune(): Promise<readonly string[]>;
}

const keepNeedsPrefix = '--keep needs an S3 URL that ends with a slash';

export async function openDestination(
  tool: Tool,
  target: string,
  flags: BackupFlags,
): Promise<BackupDestination> {
  if (flags.keep === 0) throw new ToolError('--keep must be at least 1', 'usage');
  if (isS3Url(target)) return openObject(tool, target, flags);
  if (isUrl(target)) throw new ToolError('expected a file name or an s3:// URL', 'usage');
  if (flags.keep !== undefined) throw new ToolError(keepNeedsPrefix, 'usage');
  return openFile(tool, target);
}

function openFile(tool: Tool, file: string): BackupDestination {
  const { path, exists } = inspectFile(file);
  const write = async (chunks: AsyncIterable<Buffer>): Promise<number> => {
    const files = new DiskFiles(dirname(path));
    const temporary = `.redynamo-${randomBytes(8).toString('hex')}.tmp`;
    tool.onEnd(() => rmSync(join(dirname(path), temporary), { force: true }));
    const bytes = await writeDumpFile(files, temporary, chunks);
    await files.rename(temporary, basename(path));
    return bytes;
  };
  return { shown: file, path, exists, write, prune: async () => [] };
}

/** Follows a symbolic link, and rejects a target that a rename would destroy. */
function inspectFile(file: string): { readonly path: string; readonly exists: boolean } {
  if (file === '-' || file === '') {
    throw new ToolError(
      'expected a file name; for standard output, use redis-cli --rdb -',
      'usage',
    );
  }
  const found = statSync(file, { throwIfNoEntry: false });
  if (found?.isFile()) return { path: realpathSync(file), exists: true };
  if (found !== undefined || file.endsWith('/'))
    throw new ToolError(`${file} is not a regular file`);
  if (statSync(dirname(file), { throwIfNoEntry: false }) === undefined) {
    throw new ToolError(`the directory ${dirname(file)} does not exist`);
  }
  return { path: resolve(file), exists: false };
}

/** Under a prefix, the backup gets a dated name. */
async function openObject(
  tool: Tool,
  url: string,
  { gzip = false, keep }: BackupFlags,
): Promise<BackupDestination> {
  const { location, store } = openBucket(tool, url);
  if (keep !== undefined && location.name !== '') throw new ToolError(keepNeedsPrefix, 'usage');
  const name = location.name || datedBackupName(Date.now(), randomBytes(4).toString('hex'), gzip);
  const path = formatS3Url({ ...location, name });
  const prune = async (): Promise<readonly string[]> => {
    if (keep === undefined) return [];
    const others = (await listDatedBackups(store)).filter((other) => other !== name);
    const surplus = others.slice(0, Math.max(0, others.length - (keep - 1)));
    for (const old of surplus) await store.remove(old);
    return surplus;
  };
  const exists = location.name !== '' && (await store.sizeOf(name)) !== undefined;
  return { shown: path, path, exists, write: (chunks) => store.write(name, chunks), prune };
}
