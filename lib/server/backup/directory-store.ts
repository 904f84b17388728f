/** Keeps backups in a directory. Each is written under a temporary name, and renamed when it is synced. */

import { RedisError } from '../../base/errors.ts';
import { noop } from '../../base/maybe-promise.ts';
import { formatHumanSize } from '../../base/units.ts';
import { readDumpHeader, writeDumpFile } from '../../storage/dumps/dump-io.ts';
import type { DataFiles } from '../../storage/engine/storage.ts';
import { type BackupStore, headerBytes } from './backup-store.ts';

export interface BackupDirectory {
  readonly files: DataFiles;
  /** Creates the directory if it is missing. */
  prepare(): Promise<void>;
  sizeOf(name: string): Promise<number | undefined>;
}

export class DirectoryStore implements BackupStore {
  readonly #directory: BackupDirectory;
  readonly #minFreeBytes: () => number;

  /** A backup fails rather than leave less than `minFreeBytes`, because it may share the data's disk. */
  constructor(directory: BackupDirectory, minFreeBytes: () => number) {
    this.#directory = directory;
    this.#minFreeBytes = minFreeBytes;
  }

  async write(name: string, chunks: AsyncIterable<Buffer>): Promise<number> {
    const { files } = this.#directory;
    await this.#directory.prepare();
    try {
      const bytes = await writeDumpFile(files, temporaryName(name), this.#whileSpaceLasts(chunks));
      await files.rename(temporaryName(name), name);
      return bytes;
    } catch (error) {
      await this.discardUnfinished(name).catch(noop);
      throw error;
    }
  }

  async discardUnfinished(name: string): Promise<void> {
    if ((await this.sizeOf(temporaryName(name))) !== undefined)
      await this.remove(temporaryName(name));
  }

  sizeOf(name: string): Promise<number | undefined> {
    return this.#directory.sizeOf(name);
  }

  readHeader(name: string): Promise<Buffer> {
    return readDumpHeader(this.#directory.files, name, headerBytes);
  }

  remove(name: string): Promise<void> {
    return this.#directory.files.remove(name);
  }

  async *#whileSpaceLasts(chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
    for await (const chunk of chunks) {
      if ((await this.#directory.files.freeBytes()) - chunk.length < this.#minFreeBytes()) {
        throw new RedisError(
          `ERR backup-dir has less than ${formatHumanSize(this.#minFreeBytes())} of free space`,
        );
      }
      yield chunk;
    }
  }
}

function temporaryName(name: string): string {
  return `.${name}.tmp`;
}
