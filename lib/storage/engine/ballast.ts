/**
 * A file that reserves disk space for emergencies, such as another program using up the free-space
 * reserve (disk-space.ts). It has two uses:
 *
 * - Opening LevelDB converts its log into tables. A process that starts with no free space removes
 *   the ballast so that it can serve reads.
 * - On a full disk, most of the ballast is freed so that deletes can run. A small file remains for
 *   the first use, which is enough because the log stays short on a full disk.
 *
 * An engine with larger logs and tables needs proportionally more. That part is a second file, which
 * is created only once the node has written enough to need it.
 */
import type { DataFiles, Storage } from './storage.ts';

const wholeName = 'ballast';
const remainderName = 'ballast-small';
const extraName = 'ballast-extra';

export class Ballast {
  readonly bytes: number;
  readonly #remainderBytes: number;
  readonly #storage: Storage;
  readonly #files: DataFiles;
  #isShrunk = false;
  #hasExtra = false;

  constructor(storage: Storage, bytes: number) {
    this.bytes = bytes;
    this.#remainderBytes = Math.floor(bytes / 6);
    this.#storage = storage;
    this.#files = storage.files;
  }

  get freedBytes(): number {
    return this.#isShrunk ? this.bytes - this.#remainderBytes : 0;
  }

  /** Creates the file at startup, unless the previous process had shrunk it. */
  async create(): Promise<void> {
    const names = await this.#files.names();
    this.#isShrunk = names.includes(remainderName);
    if (this.extraBytes === 0 && names.includes(extraName)) await this.#releaseExtra();
    if (!this.#isShrunk) await this.restore();
  }

  get extraBytes(): number {
    return this.bytes * ((this.#storage.sizeScale ?? 1) - 1);
  }

  /** Creates the second file, unless it exists or is not needed. */
  async extend(): Promise<void> {
    if (this.#hasExtra || this.extraBytes === 0) return;
    await this.#files.reserve(extraName, this.extraBytes);
    this.#hasExtra = true;
  }

  async #releaseExtra(): Promise<void> {
    this.#hasExtra = false;
    await this.#files.release(extraName);
  }

  /** Restores the ballast to its full size. Fails with `full` if there is not enough disk space. */
  async restore(): Promise<void> {
    await this.#files.reserve(wholeName, this.bytes);
    if (this.#isShrunk) await this.#files.release(remainderName);
    this.#isShrunk = false;
  }

  async remove(): Promise<void> {
    await this.#files.release(wholeName);
    await this.#files.release(remainderName);
    await this.#releaseExtra();
  }

  /**
   * Frees most of the ballast. Returns false and keeps it if there is too little data to delete, or
   * if the storage could not work off its backlog even then: trying would put reads at risk.
   */
  async shrink(): Promise<boolean> {
    const storage = this.#storage;
    const names = await this.#files.names();
    const remainsBytes = await storage.orphanedBytes();
    const availableBytes =
      (await this.#files.freeBytes()) +
      remainsBytes +
      (names.includes(wholeName) ? this.bytes : 0) +
      (names.includes(extraName) ? this.extraBytes : 0) -
      (names.includes(remainderName) ? 0 : this.#remainderBytes);
    if (availableBytes < (await storage.consolidationBytes()) + this.#remainderBytes) return false;
    if ((await storage.sizeBytes()) - remainsBytes < this.bytes / 2) return false;
    this.#isShrunk = true;
    if (names.includes(extraName)) await this.#releaseExtra();
    await this.#files.release(wholeName);
    await this.#files.reserve(remainderName, this.#remainderBytes);
    return true;
  }
}
