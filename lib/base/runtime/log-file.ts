/**
 * Where the lines of the log go: a file, or a descriptor that is open already. Writing never fails.
 * What cannot be written now (a full disk, a directory that is gone, a pipe that is full or has no
 * reader) waits, up to a limit, for the next line or the next second.
 *
 * A file is opened anew as soon as its name leads elsewhere, so a rotation needs no signal.
 */
import { closeSync, constants, fstatSync, openSync, statSync, writeSync } from 'node:fs';
import { dirname } from 'node:path';
import { bytesOf } from '../byte-text.ts';
import { isError } from '../errors.ts';
import { makeDirectories } from './directories.ts';

const waitingBytesMax = 1024 * 1024;
const retryMs = 1000;
/** At its end; a named pipe that nothing reads, or that is full, refuses instead of waiting. */
const openFlags =
  constants.O_WRONLY | constants.O_APPEND | constants.O_CREAT | constants.O_NONBLOCK;

/** A file that is open, and what tells it from another one that has taken its name. */
interface OpenFile {
  readonly descriptor: number;
  readonly device: number;
  readonly inode: number;
}

export class LogFile {
  readonly #path: string | undefined;
  readonly #onRecovered: (linesLost: number) => void;
  #file: OpenFile | undefined;
  #waiting: Buffer[] = [];
  #waitingBytes = 0;
  #linesLost = 0;
  #fault: Error | undefined;
  #retry: NodeJS.Timeout | undefined;
  #isClosed = false;

  /**
   * `target`: a path, or an open descriptor. `onRecovered` hears how many lines did not fit among
   * those that waited, once these are written.
   */
  constructor(target: string | number, onRecovered: (linesLost: number) => void) {
    this.#onRecovered = onRecovered;
    if (typeof target === 'string') this.#path = target;
    else this.#file = { descriptor: target, device: 0, inode: 0 };
    this.#flush();
  }

  /** Why lines have to wait; undefined: they are written. */
  get fault(): Error | undefined {
    return this.#fault;
  }

  write(line: string): void {
    if (this.#isClosed) return;
    const bytes = Buffer.from(line);
    if (this.#waitingBytes + bytes.length > waitingBytesMax) this.#linesLost += 1;
    else {
      this.#waiting.push(bytes);
      this.#waitingBytes += bytes.length;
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
      this.#writeWaiting(this.#currentFile().descriptor);
      this.#fault = undefined;
    } catch (error) {
      this.#fault = isError(error) ? error : new Error(String(error));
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

  /** The rest of a line that was written in part stays first. */
  #writeWaiting(descriptor: number): void {
    for (let first = this.#waiting[0]; first !== undefined; first = this.#waiting[0]) {
      const written = writeSync(descriptor, first);
      this.#waitingBytes -= written;
      if (written < first.length) this.#waiting[0] = first.subarray(written);
      else this.#waiting.shift();
    }
  }

  /** Where the name cannot be followed, the file that is open goes on. */
  #currentFile(): OpenFile {
    if (this.#path === undefined && this.#file !== undefined) return this.#file;
    try {
      this.#file = fileAt(this.#path ?? '', this.#file);
    } catch (error) {
      if (this.#file === undefined) throw error;
    }
    return this.#file;
  }
}

/** `current`, if that is still what the path leads to; else it is closed and another one opened. */
function fileAt(path: string, current: OpenFile | undefined): OpenFile {
  const name = bytesOf(path);
  const found = statSync(name, { throwIfNoEntry: false });
  if (current !== undefined && found?.ino === current.inode && found.dev === current.device) {
    return current;
  }
  makeDirectories(dirname(path));
  const descriptor = openSync(name, openFlags);
  if (current !== undefined) closeSync(current.descriptor);
  const { dev, ino } = fstatSync(descriptor);
  return { descriptor, device: dev, inode: ino };
}
