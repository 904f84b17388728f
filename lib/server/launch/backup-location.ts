/** Opens `backup-dir` on the real file system. */

import { mkdir } from 'node:fs/promises';
import { dirname, resolve } from 'node:path';
import { DiskFiles, exists, syncDirectory } from '../../storage/engine/level/disk-files.ts';
import type { BackupLocation } from '../backup/backup-directory.ts';

/** No call blocks the event loop, because the directory may be a network mount that hangs. */
export function openBackupLocation(dataDirectory: string, backupDirectory: string): BackupLocation {
  const path = resolve(dataDirectory, backupDirectory);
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
