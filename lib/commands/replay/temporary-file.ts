/** Files in the data directory that hold received data until it is imported. */

import { RedisError } from '../../base/errors.ts';
import { noop } from '../../base/maybe-promise.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import type { LogFile } from '../../storage/engine/storage.ts';
import type { DiskDeps } from '../core/deps.ts';

export interface TemporaryFileDeps {
  readonly disk: Pick<DiskDeps, 'files'>;
  readonly system: System;
}

/** Free space that temporary files leave for the node's own writes. */
const reservedBytes = 128 * 1024 * 1024;

export function isTemporaryFile(name: string): boolean {
  return /^redynamo-import-[0-9a-f]{16}\.tmp$/.test(name);
}

/** Removes the files that a crash left behind. */
export async function removeTemporaryFiles({ disk }: TemporaryFileDeps): Promise<void> {
  for (const name of await disk.files.names())
    if (isTemporaryFile(name)) await disk.files.remove(name);
}

export class TemporaryFile {
  readonly name: string;
  readonly #files: DiskDeps['files'];
  #open: Promise<LogFile> | undefined;

  constructor({ disk, system }: TemporaryFileDeps) {
    this.name = `redynamo-import-${system.random.bytes(8).toString('hex')}.tmp`;
    this.#files = disk.files;
  }

  /** Calls must not overlap. */
  async append(bytes: Buffer): Promise<void> {
    this.#open ??= this.#files.create(this.name);
    const file = await this.#open;
    if ((await this.#files.freeBytes()) < bytes.length + reservedBytes)
      throw new RedisError('MISCONF not enough disk space in dir for the data to import');
    await file.append(bytes);
  }

  /** Call after the last `append`. */
  async close(): Promise<void> {
    const open = this.#open;
    this.#open = undefined;
    await (await open)?.close();
  }

  /** Never fails: a file that remains is removed at the next start. */
  async remove(): Promise<void> {
    await this.close().catch(noop);
    await this.#files.remove(this.name).catch(noop);
  }
}
