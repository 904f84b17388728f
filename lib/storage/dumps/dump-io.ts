/** The file operations that saves and scheduled backups share. */

import { isError, RedisError } from '../../base/errors.ts';
import type { DataFiles } from '../engine/storage.ts';

/** Covers all auxiliary fields of a dump written by this server. */
const headerBytes = 256;

/** Writes and syncs a file, and returns its size. */
export async function writeDumpFile(
  files: DataFiles,
  name: string,
  chunks: AsyncIterable<Buffer>,
): Promise<number> {
  const file = await files.create(name);
  let bytes = 0;
  try {
    for await (const chunk of chunks) {
      await file.append(chunk);
      bytes += chunk.length;
    }
    await file.sync();
  } finally {
    await file.close();
  }
  return bytes;
}

export async function readDumpHeader(
  files: DataFiles,
  name: string,
  bytes: number = headerBytes,
): Promise<Buffer> {
  try {
    for await (const header of files.readChunks(name, bytes)) return header;
    return Buffer.alloc(0);
  } catch (error) {
    if (!isError(error)) throw error;
    throw new RedisError(`ERR cannot read the existing file ${name}: ${error.message}`);
  }
}
