/**
 * The commit log holds batches that may not be durable in the engine yet, as frames (frame.ts) in
 * segment files named `commit-log-<n>`. A segment is deleted once the engine has synced all its
 * batches.
 *
 *   file = 'redynamo log' | format (1) | 0 | first frame number u48 | crc32 u32 | frames
 *
 * A gap after the last synced frame is a torn tail from a power failure. Nothing from the gap
 * onward was acknowledged as durable, so recovery drops it all and uses the later frames only to
 * count the loss. A gap before that point is corruption: recovery reports it and still applies the
 * later frames.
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

/** A log segment created by this process. */
interface Segment {
  readonly name: string;
  readonly file: LogFile;
  bytes: number;
  /** True once the segment accepts no more frames. */
  isComplete: boolean;
  /** Numbers of the last frame appended to this segment and the last frame synced. */
  last: number;
  synced: number;
}

/** A log segment found on disk during recovery. */
interface LeftFile {
  readonly name: string;
  /** Number of the first frame, or undefined if the segment header is corrupt. */
  readonly first: number | undefined;
  readonly frames: readonly Buffer[];
}

export interface LeftFrames {
  /** The frames to replay, oldest first. */
  readonly frames: readonly Buffer[];
  /** Descriptions of synced frames that are missing. */
  readonly problems: readonly string[];
  /**
   * Lower bound on the batches lost in a torn tail. A surviving frame proves that all earlier
   * frames had been written.
   */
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

  /** A new segment starts when the current one reaches `fileBytes`. */
  constructor(files: SmallFiles, crc32: Crc32, fileBytes: number) {
    this.#files = files;
    this.#crc32 = crc32;
    this.#fileBytes = fileBytes;
  }

  get bytes(): number {
    return this.#segments.reduce((sum, { bytes }) => sum + bytes, 0);
  }

  /**
   * Reads the frames after number `flushed`, plus the earlier ones if `engineLostData` is set. Do
   * not append until `removeRecovered` has returned.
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
   * Deletes the recovered segments. The engine must have synced their valid frames, up to number
   * `flushed`.
   */
  async removeLeft(moved: number): Promise<void> {
    for (const name of this.#left) await this.#files.remove(name);
    this.#left = [];
    this.#last = moved;
    this.#synced = moved;
  }

  /** Numbers and checksums the frame, then writes it without syncing. */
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
      // Skip segments that were deleted in the meantime: their frames are already in the engine.
      if (segment.synced >= newest || !this.#segments.includes(segment)) continue;
      await segment.file.sync();
      segment.synced = Math.max(segment.synced, newest);
    }
    this.#synced = Math.max(this.#synced, last);
  }

  /** True if a segment could be deleted once the engine has synced all frames up to `number`. */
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
 * Returns the contiguous run of frames that ends at `last`. Replaying them only restores missing
 * rows, because the newest row of each key is applied last.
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
  // Flushed segments are deleted, so the oldest remaining one may start at any frame up to the
  // first unflushed frame.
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
      problems.push(`the commit log is missing ${number - next} batches`);
    }
    if (number > moved) frames.push(frame);
    next = number + 1;
  }
  return { frames, problems, tornOff };
}
