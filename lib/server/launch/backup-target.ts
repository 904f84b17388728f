/** Opens `backup-dir`, on the real file system or in a bucket. */

import { statSync } from 'node:fs';
import { mkdir } from 'node:fs/promises';
import { dirname, resolve } from 'node:path';
import { DiskFiles, exists, syncDirectory } from '../../storage/engine/level/disk-files.ts';
import type { BackupTarget } from '../backup/backup-store.ts';
import { type BackupDirectory, DirectoryStore } from '../backup/directory-store.ts';
import { asPrefix, parseS3Url } from '../backup/s3-url.ts';
import { withGzip } from './gzip.ts';
import { S3Store } from './s3-store.ts';

export function openBackupTarget(dataDirectory: string, backupDirectory: string): BackupTarget {
  const url = parseS3Url(backupDirectory);
  return {
    openStore: (minFreeBytes) =>
      withGzip(
        url === undefined
          ? new DirectoryStore(openDirectory(resolve(dataDirectory, backupDirectory)), minFreeBytes)
          : new S3Store(asPrefix(url), process.env),
      ),
    identifyDataDirectory: () => identify(dataDirectory),
  };
}

/**
 * The device number is left out, because it can change at every boot. So is the birth time, which some
 * systems report as the time of the last change.
 */
function identify(path: string): string {
  return String(statSync(path, { bigint: true }).ino);
}

/** No call blocks the event loop, because the directory may be a network mount that hangs. */
function openDirectory(path: string): BackupDirectory {
  const files = new DiskFiles(path, { mayBlock: false });
  return { files, prepare: () => createDirectory(path), sizeOf: (name) => files.size(name) };
}

async function createDirectory(path: string): Promise<void> {
  if (await exists(path)) return;
  await createDirectory(dirname(path));
  await mkdir(path, 0o700).catch(async (error: unknown) => {
    // Another node may share the directory.
    if (!(await exists(path))) throw error;
  });
  await syncDirectory(dirname(path));
}
