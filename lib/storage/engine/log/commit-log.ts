/**
 * The commit log: batches that the engine may not have on the disk yet, as frames (frame.ts) in
 * files `commit-log-<n>`. A file is removed once the engine has all of it on the disk.
 *
 *   file = 'redynamo log' | format (1) | 0 | number of its first frame u48 | crc32 u32 | frames
 *
 * If frames are missing after the last synced one, a power cut has torn the tail: neither these nor
 * later frames were acknowledged as durable, so all are dropped, and counted as far as later ones
 * show them. If a frame is missing before that, the log is damaged: this is reported, and later
 * frames count.
 */
import { emptyBytes, readU48, writeU48 } from '../../../base/bytes.ts';
import { StoreError } from '../../../base/errors.ts';
import type { Crc32 } from '../row.ts';
import type { LogFile, SmallFiles } from '../storage.ts';
import { frameNumber, frameSynced, sealFrame, soundFrames } from './frame.ts';

const magic = 'redynamo log';
const format = 1;
const firstAt = 14;
const headCrcAt = 20;
const headBytes = 24;
const namePattern = /^commit-log-(\d+)$/;

/** A file that this process writes or has written. */
interface Segment {
  readonly name: string;
  readonly file: LogFile;
  bytes: number;
  /** No more frames are appended to it. */
  isComplete: boolean;
  /** The number of its newest frame, and of the newest one on the disk. */
  last: number;
  synced: number;
}

/** A file that an earlier process has left. */
interface LeftFile {
  readonly name: string;
  /** Number of its first frame; undefined: its head is damaged. */
  readonly first: number | undefined;
  readonly frames: readonly Buffer[];
}

export interface LeftFrames {
  /** Oldest first. */
  readonly frames: readonly Buffer[];
  /** Descriptions of synced frames that are missing. */
  readonly problems: readonly string[];
  /** How many batches the torn tail has had at least: each was written before the next began. */
  readonly tornOff: number;
}

export class CommitLog {
  readonly #files: SmallFiles;
  readonly #crc32: Crc32;
  readonly #fileBytes: number;
  readonly #segments: Segment[] = [];
  #left: readonly string[] = [];
  #filesCount = 0;
  #last = 0;
  #synced = 0;

  /** `fileBytes`: above it a new file begins. */
  constructor(files: SmallFiles, crc32: Crc32, fileBytes: number) {
    this.#files = files;
    this.#crc32 = crc32;
    this.#fileBytes = fileBytes;
  }

  get bytes(): number {
    return this.#segments.reduce((sum, { bytes }) => sum + bytes, 0);
  }

  /**
   * Reads the frames after number `moved`, and those before it too if the engine `lacks` some of
   * them. Append nothing until `removeLeft` has returned.
   */
  async readLeft(moved: number, lacks: boolean): Promise<LeftFrames> {
    const names = (await this.#files.names()).filter((name) => namePattern.test(name));
    names.sort((a, b) => numberOf(a) - numberOf(b));
    const files: LeftFile[] = [];
    for (const name of names) {
      files.push(this.#parsed(name, (await this.#files.read(name)) ?? emptyBytes));
    }
    this.#filesCount = Math.max(0, ...names.map(numberOf));
    this.#left = names;
    const left = withoutTornTail(files, moved);
    return lacks ? { ...left, frames: [...framesUpTo(moved, files), ...left.frames] } : left;
  }

  /**
   * Removes the files that were read: the engine has their valid frames, up to number `moved`, on
   * the disk.
   */
  async removeLeft(moved: number): Promise<void> {
    for (const name of this.#left) await this.#files.remove(name);
    this.#left = [];
    this.#last = moved;
    this.#synced = moved;
  }

  /** Seals the frame and hands it to the operating system. */
  async append(frame: Buffer): Promise<void> {
    const number = this.#last + 1;
    sealFrame(frame, number, this.#synced, this.#crc32);
    const newest = this.#segments.at(-1);
    const isFull = newest === undefined || newest.isComplete;
    const segment = isFull ? await this.#begin() : newest;
    await segment.file.append(frame);
    segment.bytes += frame.length;
    segment.isComplete = segment.bytes >= this.#fileBytes;
    segment.last = number;
    this.#last = number;
  }

  /** Makes the next frame start a new file. Must not be called during an append. */
  rotate(): void {
    const newest = this.#segments.at(-1);
    if (newest !== undefined) newest.isComplete = true;
  }

  /** Syncs everything that was appended before the call. */
  async sync(): Promise<void> {
    const last = this.#last;
    for (const segment of [...this.#segments]) {
      const newest = segment.last;
      // The frames of a file that was removed meanwhile are in the engine.
      if (segment.synced >= newest || !this.#segments.includes(segment)) continue;
      await segment.file.sync();
      segment.synced = Math.max(segment.synced, newest);
    }
    this.#synced = Math.max(this.#synced, last);
  }

  /** Whether a file could go if the engine had all frames up to this one on the disk. */
  mayForget(number: number): boolean {
    const oldest = this.#segments[0];
    return oldest?.isComplete === true && oldest.last <= number;
  }

  async forget(number: number): Promise<void> {
    while (this.mayForget(number)) await this.#removeOldest();
  }

  async forgetAll(): Promise<void> {
    while (this.#segments.length > 0) await this.#removeOldest();
  }

  async #removeOldest(): Promise<void> {
    const oldest = this.#segments.shift();
    await oldest?.file.close();
    if (oldest !== undefined) await this.#files.remove(oldest.name);
  }

  async close(): Promise<void> {
    for (const { file } of this.#segments.splice(0)) await file.close();
  }

  async #begin(): Promise<Segment> {
    this.#filesCount += 1;
    const name = `commit-log-${this.#filesCount}`;
    const file = await this.#files.create(name);
    const head = Buffer.alloc(headBytes);
    head.write(magic, 'latin1');
    head[magic.length] = format;
    writeU48(head, this.#last + 1, firstAt);
    head.writeUInt32LE(this.#crc32(head.subarray(0, headCrcAt)), headCrcAt);
    try {
      await file.append(head);
    } catch (error) {
      await file.close();
      throw error;
    }
    const segment = {
      name,
      file,
      bytes: headBytes,
      isComplete: false,
      last: this.#last,
      synced: this.#last,
    };
    this.#segments.push(segment);
    return segment;
  }

  #parsed(name: string, bytes: Buffer): LeftFile {
    const head = bytes.subarray(0, headBytes);
    const isSound =
      head.length === headBytes &&
      head.toString('latin1', 0, magic.length) === magic &&
      this.#crc32(head.subarray(0, headCrcAt)) === head.readUInt32LE(headCrcAt);
    if (isSound && head[magic.length] !== format) {
      const text = `${name} has format ${head[magic.length]}, which this version cannot read`;
      throw new StoreError('cannot-open', text);
    }
    const first = isSound ? readU48(head, firstAt) : undefined;
    return { name, first, frames: soundFrames(bytes, headBytes, this.#crc32) };
  }
}

function numberOf(name: string): number {
  return Number(namePattern.exec(name)?.[1]);
}

/**
 * Those that lead to this number without a gap. Written again they change nothing but what is
 * missing: the newest row of each key comes last.
 */
function framesUpTo(last: number, files: readonly LeftFile[]): readonly Buffer[] {
  const frames: Buffer[] = [];
  for (const frame of files.flatMap((file) => file.frames).reverse()) {
    const next = last - frames.length;
    if (frameNumber(frame) < next) break;
    if (frameNumber(frame) === next) frames.push(frame);
  }
  return frames.reverse();
}

function withoutTornTail(files: readonly LeftFile[], moved: number): LeftFrames {
  const all = files.flatMap((file) => file.frames);
  const synced = all.reduce((newest, frame) => Math.max(newest, frameSynced(frame)), 0);
  const frames: Buffer[] = [];
  const problems: string[] = [];
  // Files are removed once the engine has them, so the first one may begin at any number up to the
  // next.
  let tornOff = 0;
  let next = Math.min(files[0]?.first ?? moved + 1, moved + 1);
  for (const frame of all) {
    const number = frameNumber(frame);
    if (number !== next && number > moved + 1) {
      const firstMissing = Math.max(next, moved + 1);
      if (firstMissing > synced) {
        tornOff = frameNumber(all.at(-1) ?? frame) - firstMissing;
        break;
      }
      problems.push(`the commit log lacks ${number - next} of its batches`);
    }
    if (number > moved) frames.push(frame);
    next = number + 1;
  }
  return { frames, problems, tornOff };
}
