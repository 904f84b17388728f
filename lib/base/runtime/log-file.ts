/**
 * Writes log lines to a file or an open descriptor, and never throws. If a write fails (full disk,
 * missing directory, or a pipe that is full or has no reader), lines are buffered up to a limit and
 * retried with the next line or after a second.
 *
 * The file is reopened whenever its path refers to a different inode, so log rotation needs no
 * signal.
 */
import { closeSync, constants, fstatSync, openSync, statSync, writeSync } from 'node:fs';
import { dirname } from 'node:path';
import { isError } from '../errors.ts';
import { encodeLossless } from '../lossless-utf8.ts';
import { makeDirectories } from './directories.ts';

const maxBufferedBytes = 1024 * 1024;
const retryMs = 1000;
/**
 * Non-blocking append, so that a named pipe that is full or has no reader fails instead of
 * blocking.
 */
const openFlags =
  constants.O_WRONLY | constants.O_APPEND | constants.O_CREAT | constants.O_NONBLOCK;

/** An open file, with the device and inode that are used to detect rotation. */
interface OpenFile {
  readonly descriptor: number;
  readonly device: number;
  readonly inode: number;
}

export class LogFile {
  readonly #path: string | undefined;
  readonly #onRecovered: (linesLost: number) => void;
  #file: OpenFile | undefined;
  #buffered: Buffer[] = [];
  #bufferedBytes = 0;
  #linesLost = 0;
  #writeError: Error | undefined;
  #retry: NodeJS.Timeout | undefined;
  #isClosed = false;

  /**
   * `target` is a path or an open descriptor. If the buffer overflowed, `onRecovered` receives the
   * number of dropped lines once writing works again.
   */
  constructor(target: string | number, onRecovered: (linesLost: number) => void) {
    this.#onRecovered = onRecovered;
    if (typeof target === 'string') this.#path = target;
    else this.#file = { descriptor: target, device: 0, inode: 0 };
    this.#flush();
  }

  /** The error that currently prevents writing, if any. */
  get writeError(): Error | undefined {
    return this.#writeError;
  }

  write(line: string): void {
    if (this.#isClosed) return;
    const bytes = Buffer.from(line);
    if (this.#bufferedBytes + bytes.length > maxBufferedBytes) this.#linesLost += 1;
    else {
      this.#buffered.push(bytes);
      this.#bufferedBytes += bytes.length;
    }
    this.#flush();
  }

  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#retry);
    if (this.#path !== undefined && this.#file !== undefined) closeSync(this.#file.descriptor);
    this.#file = undefined;
  }

  #flush(): void {
    try {
      this.#writeBuffered(this.#currentFile().descriptor);
      this.#writeError = undefined;
    } catch (error) {
      this.#writeError = isError(error) ? error : new Error(String(error));
      this.#retry ??= setTimeout(() => {
        this.#retry = undefined;
        this.#flush();
      }, retryMs).unref();
      return;
    }
    const linesLost = this.#linesLost;
    this.#linesLost = 0;
    if (linesLost > 0) this.#onRecovered(linesLost);
  }

  /** After a partial write, the remainder of the line stays at the front of the buffer. */
  #writeBuffered(descriptor: number): void {
    for (let first = this.#buffered[0]; first !== undefined; first = this.#buffered[0]) {
      const written = writeSync(descriptor, first);
      this.#bufferedBytes -= written;
      if (written < first.length) this.#buffered[0] = first.subarray(written);
      else this.#buffered.shift();
    }
  }

  /** Reopens the file if it was rotated. If that fails, keeps using the old descriptor. */
  #currentFile(): OpenFile {
    if (this.#path === undefined && this.#file !== undefined) return this.#file;
    try {
      this.#file = reopenIfRotated(this.#path ?? '', this.#file);
    } catch (error) {
      if (this.#file === undefined) throw error;
    }
    return this.#file;
  }
}

/** Returns `current` if `path` still refers to it. Otherwise opens `path` and closes `current`. */
function reopenIfRotated(path: string, current: OpenFile | undefined): OpenFile {
  const name = encodeLossless(path);
  const stats = statSync(name, { throwIfNoEntry: false });
  if (current !== undefined && stats?.ino === current.inode && stats.dev === current.device) {
    return current;
  }
  makeDirectories(dirname(path));
  const descriptor = openSync(name, openFlags);
  if (current !== undefined) closeSync(current.descriptor);
  const { dev, ino } = fstatSync(descriptor);
  return { descriptor, device: dev, inode: ino };
}
