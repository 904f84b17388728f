/**
 * File system access for everything in the data directory that LevelDB does not manage. A file is
 * replaced by writing a temporary file and renaming it; the rename is durable only once the
 * directory is synced. Callers must not write the same file concurrently.
 */

import {
  closeSync,
  fdatasync,
  fstatSync,
  fsync,
  openSync,
  readSync,
  write,
  writeSync,
} from 'node:fs';
import {
  type FileHandle,
  mkdir,
  open,
  readdir,
  readFile,
  rename,
  rm,
  stat,
  statfs,
  writeFile,
} from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { promisify } from 'node:util';
import { emptyBytes } from '../../../base/bytes.ts';
import { isError, StoreError } from '../../../base/errors.ts';
import { makeDirectories } from '../../../base/runtime/directories.ts';
import type { Timer, Timers } from '../../../base/runtime/interfaces.ts';
import type { DataFiles, LogFile } from '../storage.ts';
import { AppendLatency } from './append-latency.ts';

/** Syncs by file descriptor, because `FileHandle.sync` does not work under Yarn Plug'n'Play. */
const syncFile = promisify(fsync);
const syncData = promisify(fdatasync);

const zeros = Buffer.alloc(1024 * 1024);
/** The unit of `blocks` in the result of `stat`, on every file system. */
const statBlockBytes = 512;
/**
 * The disk counts as full with fewer free inodes than this. LevelDB creates fewer files when it
 * opens.
 */
const minFreeInodes = 32;
/** Number of inodes to reserve, which is enough to open storage for reads. */
const reservedInodes = 12;
const maxDescriptors = 64;
/** A deleted file keeps its disk space while it is open. */
const maxOpenMs = 100;

/** Reads parts of files that another thread may delete. A missing file gives undefined. */
export class RandomAccessFiles {
  readonly #directory: string;
  readonly #timers: Timers;
  /** Opening a file costs three times as much as reading a block of it. */
  readonly #descriptors = new Map<string, number>();
  #timer: Timer | undefined;

  constructor(directory: string, timers: Timers) {
    this.#directory = directory;
    this.#timers = timers;
  }

  read(name: string, offset: number, length: number): Promise<Buffer | undefined> {
    const bytes = Buffer.allocUnsafeSlow(length);
    const read = withFile(join(this.#directory, name), 'r', async (file) =>
      bytes.subarray(0, (await file.read(bytes, 0, length, offset)).bytesRead),
    );
    return ignoreMissing(read, undefined);
  }

  /** The result may be a part of `scratch`. */
  readSync(name: string, offset: number, length: number, scratch?: Buffer): Buffer | undefined {
    try {
      return readRange(this.#descriptors.get(name) ?? this.#open(name), offset, length, scratch);
    } catch (error) {
      return throwUnlessMissing(error);
    }
  }

  /** Overwrites one byte in place, without syncing it. */
  patchSync(name: string, offset: number, byte: number): void {
    try {
      const fd = openSync(join(this.#directory, name), 'r+');
      try {
        writeSync(fd, Buffer.of(byte), 0, 1, offset);
      } finally {
        closeSync(fd);
      }
    } catch (error) {
      throwUnlessMissing(error);
    }
  }

  closeAll(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    for (const fd of this.#descriptors.values()) closeSync(fd);
    this.#descriptors.clear();
  }

  #open(name: string): number {
    if (this.#descriptors.size === maxDescriptors) this.closeAll();
    const fd = openSync(`${this.#directory}/${name}`, 'r');
    this.#descriptors.set(name, fd);
    this.#timer ??= this.#timers.after(maxOpenMs, () => this.closeAll());
    return fd;
  }
}

/** A file to which another thread appends. Its end is in the page cache, so reads are synchronous. */
export class GrowingFile {
  readonly #fd: number;
  readonly #probe = Buffer.alloc(1);

  constructor(fd: number) {
    this.#fd = fd;
  }

  isLongerThan(bytes: number): boolean {
    return readSync(this.#fd, this.#probe, 0, 1, bytes) > 0;
  }

  readFrom(offset: number): Buffer {
    return readRange(this.#fd, offset, fstatSync(this.#fd).size - offset);
  }

  close(): void {
    closeSync(this.#fd);
  }
}

export class DiskFiles implements DataFiles {
  readonly #directory: string;
  readonly #appendLatency: AppendLatency;

  /** Unless `mayBlock`, the disk always counts as slow, so appends use the thread pool. */
  constructor(directory: string, { mayBlock = true } = {}) {
    this.#directory = directory;
    this.#appendLatency = new AppendLatency(mayBlock);
  }

  read(name: string): Promise<Buffer | undefined> {
    const path = join(this.#directory, name);
    return ignoreMissing(withPathInError(path, readFile(path)), undefined);
  }

  /** Returns the file size, or undefined if the file does not exist. */
  async size(name: string): Promise<number | undefined> {
    return (await ignoreMissing(stat(join(this.#directory, name)), undefined))?.size;
  }

  follow(name: string): GrowingFile {
    return new GrowingFile(openSync(join(this.#directory, name), 'r'));
  }

  async *readChunks(name: string, bytes: number): AsyncGenerator<Buffer> {
    const file = await open(join(this.#directory, name), 'r').catch((error: unknown) => {
      throw toStoreError(error);
    });
    try {
      for (;;) {
        const piece = Buffer.alloc(bytes);
        let length = 0;
        for (let read = -1; read !== 0 && length < bytes; length += read) {
          read = (await file.read(piece, length, bytes - length)).bytesRead;
        }
        if (length > 0) yield piece.subarray(0, length);
        if (length < bytes) return;
      }
    } catch (error) {
      throw toStoreError(error);
    } finally {
      await file.close();
    }
  }

  names(): Promise<readonly string[]> {
    return ignoreMissing(readdir(this.#directory), []);
  }

  async write(name: string, bytes: Buffer, sync: boolean): Promise<void> {
    const path = join(this.#directory, name);
    const temporary = `${path}.tmp`;
    try {
      await withFile(temporary, 'w', async (file) => {
        await file.writeFile(bytes);
        if (sync) await syncFile(file.fd);
      });
      await rename(temporary, path);
      if (sync) await syncDirectory(this.#directory);
    } catch (error) {
      await discard(temporary);
      throw toStoreError(error);
    }
  }

  async sync(name: string): Promise<void> {
    try {
      await syncPath(join(this.#directory, name));
      await syncDirectory(this.#directory);
    } catch (error) {
      throw toStoreError(error);
    }
  }

  async rename(name: string, to: string): Promise<void> {
    try {
      await rename(join(this.#directory, name), join(this.#directory, to));
      await syncDirectory(this.#directory);
    } catch (error) {
      throw toStoreError(error);
    }
  }

  async remove(name: string): Promise<void> {
    try {
      await rm(join(this.#directory, name), { force: true });
      await syncDirectory(this.#directory);
    } catch (error) {
      throw toStoreError(error);
    }
  }

  async freeBytes(): Promise<number> {
    try {
      const { bavail, bsize, files, ffree } = await statfs(this.#directory);
      // `files` is 0 on file systems that have no inode limit.
      const isOutOfInodes = files > 0 && ffree < minFreeInodes;
      return isOutOfInodes ? 0 : bavail * bsize;
    } catch (error) {
      throw toStoreError(error);
    }
  }

  async reserve(name: string, bytes: number): Promise<void> {
    const path = join(this.#directory, name);
    await this.#reserveInodes(inodeReserveDirectory(path));
    try {
      const present = await ignoreMissing(stat(path), undefined);
      if (present?.size === bytes && present.blocks * statBlockBytes >= bytes) return;
      await withFile(path, 'w', async (file) => {
        for (let left = bytes; left > 0; left -= zeros.length) {
          await file.writeFile(zeros.subarray(0, left));
        }
        await syncFile(file.fd);
      });
      await syncDirectory(this.#directory);
    } catch (error) {
      await discard(path);
      throw toStoreError(error);
    }
  }

  /**
   * Reserves inodes by creating empty files. After a failure, the files created so far are kept.
   */
  async #reserveInodes(folder: string): Promise<void> {
    try {
      await mkdir(folder, { recursive: true, mode: 0o700 });
      const present = (await readdir(folder)).length;
      for (let count = present; count < reservedInodes; count += 1) {
        await writeFile(join(folder, `${count}`), '', { mode: 0o600 });
      }
    } catch (error) {
      throw toStoreError(error);
    }
  }

  async release(name: string): Promise<void> {
    try {
      await rm(inodeReserveDirectory(join(this.#directory, name)), {
        recursive: true,
        force: true,
      });
    } catch (error) {
      throw toStoreError(error);
    }
    await this.remove(name);
  }

  async create(name: string): Promise<LogFile> {
    try {
      const file = await open(join(this.#directory, name), 'w', 0o600);
      return new DiskLogFile(file, this.#directory, this.#appendLatency);
    } catch (error) {
      throw toStoreError(error);
    }
  }
}

/**
 * Returns the directory of empty files that accompanies a space reservation, since a disk may run
 * out of inodes before bytes.
 */
function inodeReserveDirectory(path: string): string {
  return `${path}-files`;
}

class DiskLogFile implements LogFile {
  readonly #file: FileHandle;
  readonly #directory: string;
  readonly #appendLatency: AppendLatency;
  #isDirectorySynced = false;
  #syncs = 0;
  /**
   * Resolves when no fsync is in flight. `close` waits for this because a closed file descriptor
   * may be reused.
   */
  #syncsDone = Promise.resolve();

  constructor(file: FileHandle, directory: string, appendLatency: AppendLatency) {
    this.#file = file;
    this.#directory = directory;
    this.#appendLatency = appendLatency;
  }

  append(bytes: Buffer): Promise<void> | undefined {
    const startMs = performance.now();
    // During an fsync, an append may have to wait for it.
    if (this.#syncs > 0 || !this.#appendLatency.mayBlock(startMs)) return this.#appendInPool(bytes);
    try {
      for (let at = 0; at < bytes.length;)
        at += writeSync(this.#file.fd, bytes, at, bytes.length - at);
    } catch (error) {
      return Promise.reject(toStoreError(error));
    }
    const endMs = performance.now();
    this.#appendLatency.record(endMs - startMs, endMs);
    return undefined;
  }

  async #appendInPool(bytes: Buffer): Promise<void> {
    const idleMs = performance.nodeTiming.idleTime;
    try {
      for (let at = 0; at < bytes.length;)
        at += await writeAsync(this.#file.fd, bytes, at, bytes.length - at);
    } catch (error) {
      throw toStoreError(error);
    }
    this.#appendLatency.record(performance.nodeTiming.idleTime - idleMs, performance.now());
  }

  async sync(): Promise<void> {
    this.#syncs += 1;
    const synced = syncData(this.#file.fd);
    const others = this.#syncsDone;
    const settled = (): Promise<void> => others;
    this.#syncsDone = synced.then(settled, settled);
    try {
      await synced;
      if (!this.#isDirectorySynced) await syncDirectory(this.#directory);
      this.#isDirectorySynced = true;
    } catch (error) {
      throw toStoreError(error);
    } finally {
      this.#syncs -= 1;
    }
  }

  async close(): Promise<void> {
    await this.#syncsDone;
    await this.#file.close();
  }
}

/** `fs.write` with a callback costs half as much as the method of a FileHandle. */
function writeAsync(fd: number, bytes: Buffer, start: number, length: number): Promise<number> {
  return new Promise((settle, fail) => {
    write(fd, bytes, start, length, null, (error, written) => {
      if (error === null) settle(written);
      else fail(error);
    });
  });
}

/** Creates the directory, readable by its owner only, and syncs its name. */
export async function makeDirectory(path: string): Promise<void> {
  makeDirectories(path, 0o700);
  await syncDirectory(dirname(resolve(path)));
}

/** Syncs a directory. Ignores EINVAL, which virtual file systems such as /proc return. */
export function syncDirectory(path: string): Promise<void> {
  return syncPath(path).catch((error: unknown) => {
    if (!(isError(error) && 'code' in error && error.code === 'EINVAL')) throw error;
  });
}

/**
 * Syncs the files in `directory` that match `names`, ignoring any that are deleted concurrently.
 */
export async function syncFiles(directory: string, names: RegExp): Promise<void> {
  for (const name of await readdir(directory)) {
    if (names.test(name)) await ignoreMissing(syncPath(join(directory, name)), undefined);
  }
}

export async function directoryBytes(path: string): Promise<number> {
  let sum = 0;
  for (const name of await ignoreMissing(readdir(path), [])) {
    const file = await ignoreMissing(stat(join(path, name)), undefined);
    sum += file?.size ?? 0;
  }
  return sum;
}

export interface DirectoryEntry {
  readonly name: string;
  readonly isDirectory: boolean;
  readonly modifiedAtMs: number;
}

/** Follows symbolic links. Empty if the directory does not exist. */
export async function listDirectory(path: string): Promise<readonly DirectoryEntry[]> {
  const entries: DirectoryEntry[] = [];
  for (const name of await ignoreMissing(readdir(path), [])) {
    // A broken link is still listed, so that reading it reports the problem.
    const found = await stat(join(path, name)).catch(() => undefined);
    const modifiedAtMs = found?.mtimeMs ?? Number.POSITIVE_INFINITY;
    entries.push({ name, isDirectory: found?.isDirectory() === true, modifiedAtMs });
  }
  return entries;
}

export function removeDirectory(path: string): Promise<void> {
  return ignoreMissing(rm(path, { recursive: true, force: true }), undefined);
}

export async function exists(path: string): Promise<boolean> {
  return (await ignoreMissing(stat(path), undefined)) !== undefined;
}

/**
 * Returns up to `maxBytes` from the end of a file as latin1 text, or an empty string if the file
 * does not exist.
 */
export async function readFileTail(path: string, maxBytes: number): Promise<string> {
  const size = (await ignoreMissing(stat(path), undefined))?.size ?? 0;
  if (size === 0) return '';
  return withFile(path, 'r', async (file) => {
    const tail = Buffer.alloc(Math.min(size, maxBytes));
    const { bytesRead } = await file.read(tail, 0, tail.length, size - tail.length);
    return tail.toString('latin1', 0, bytesRead);
  });
}

/** Converts any failure of the engine or the file system into a StoreError. */
export function toStoreError(error: unknown): StoreError {
  if (error instanceof StoreError) return error;
  const cause = isError(error) && isError(error.cause) ? error.cause : error;
  const text = isError(cause) ? cause.message : String(cause);
  const code = isError(cause) && 'code' in cause ? String(cause.code) : '';
  if (code === 'LEVEL_LOCKED') return new StoreError('locked', undefined, error);
  if (code === 'LEVEL_CORRUPTION') return new StoreError('corrupt', text, error);
  if (closedCodes.has(code)) return new StoreError('closed', undefined, error);
  if (/ENOSPC|EDQUOT/.test(code) || /No space left|quota exceeded/i.test(text)) {
    return new StoreError('full', undefined, error);
  }
  return new StoreError('io', text, error);
}

const closedCodes = new Set([
  'LEVEL_DATABASE_NOT_OPEN',
  'LEVEL_ITERATOR_NOT_OPEN',
  'LEVEL_BATCH_NOT_OPEN',
  'LEVEL_SNAPSHOT_NOT_OPEN',
  'LEVEL_STATUS_NOT_OPEN',
]);

async function withFile<T>(
  path: string,
  flags: 'r' | 'w',
  use: (file: FileHandle) => Promise<T>,
): Promise<T> {
  const file = await open(path, flags, 0o600);
  try {
    return await withPathInError(path, use(file));
  } finally {
    await file.close();
  }
}

/** Adds the path to the error message, because errors on an open file handle do not include it. */
async function withPathInError<T>(path: string, work: Promise<T>): Promise<T> {
  try {
    return await work;
  } catch (error) {
    if (isError(error) && !error.message.includes(path)) error.message += ` '${path}'`;
    throw error;
  }
}

function syncPath(path: string): Promise<void> {
  return withFile(path, 'r', (file) => syncFile(file.fd));
}

/** Removes a partially written file to free its space, ignoring errors. */
async function discard(path: string): Promise<void> {
  await rm(path, { force: true }).catch(() => undefined);
}

async function ignoreMissing<T, U>(work: Promise<T>, fallback: U): Promise<T | U> {
  try {
    return await work;
  } catch (error) {
    throwUnlessMissing(error);
    return fallback;
  }
}

function throwUnlessMissing(error: unknown): undefined {
  if (!(isError(error) && 'code' in error && error.code === 'ENOENT')) throw toStoreError(error);
}

function readRange(fd: number, offset: number, length: number, scratch = emptyBytes): Buffer {
  const bytes = length <= scratch.length ? scratch : Buffer.allocUnsafeSlow(length);
  return bytes.subarray(0, readSync(fd, bytes, 0, length, offset));
}
