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
import type { DataFiles, LogFile } from '../storage.ts';
import { frameNumber, lastSyncedFrameNumber, parseValidFrames, sealFrame } from './frame.ts';

const magic = 'redynamo log';
const format = 1;
const firstAt = 14;
const headerCrcAt = 20;
const headerBytes = 24;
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
interface RecoveredSegment {
  readonly name: string;
  /** Number of the first frame, or undefined if the segment header is corrupt. */
  readonly first: number | undefined;
  readonly frames: readonly Buffer[];
}

export interface RecoveredFrames {
  /** The frames to replay, oldest first. */
  readonly frames: readonly Buffer[];
  /** Descriptions of synced frames that are missing. */
  readonly problems: readonly string[];
  /**
   * Lower bound on the batches lost in a torn tail. A surviving frame proves that all earlier
   * frames had been written.
   */
  readonly tornBatches: number;
}

export class CommitLog {
  readonly #files: DataFiles;
  readonly #crc32: Crc32;
  readonly #fileBytes: number;
  readonly #segments: Segment[] = [];
  #recoveredNames: readonly string[] = [];
  #lastRemoval: Promise<void> | undefined;
  #filesCount = 0;
  #last = 0;
  #synced = 0;

  /** A new segment starts when the current one reaches `fileBytes`. */
  constructor(files: DataFiles, crc32: Crc32, fileBytes: number) {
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
  async recover(flushed: number, engineLostData: boolean): Promise<RecoveredFrames> {
    const names = (await this.#files.names()).filter((name) => namePattern.test(name));
    names.sort((a, b) => segmentNumber(a) - segmentNumber(b));
    const files: RecoveredSegment[] = [];
    for (const name of names) {
      files.push(this.#parseSegment(name, (await this.#files.read(name)) ?? emptyBytes));
    }
    this.#filesCount = Math.max(0, ...names.map(segmentNumber));
    this.#recoveredNames = names;
    const recovered = withoutTornTail(files, flushed);
    return engineLostData
      ? { ...recovered, frames: [...framesUpTo(flushed, files), ...recovered.frames] }
      : recovered;
  }

  /**
   * Must precede the replay. The previous process may have left frames in the page cache, and a power
   * failure during the replay would lose them after the engine has come to depend on them.
   */
  async syncRecovered(): Promise<void> {
    for (const name of this.#recoveredNames) await this.#files.sync(name);
  }

  /**
   * Deletes the recovered segments. The engine must have synced their valid frames, up to number
   * `flushed`.
   */
  async removeRecovered(flushed: number): Promise<void> {
    for (const name of this.#recoveredNames) await this.#files.remove(name);
    this.#recoveredNames = [];
    this.#last = flushed;
    this.#synced = flushed;
  }

  /** Numbers and checksums the frame, then writes it as `LogFile.append` does. */
  append(frame: Buffer): Promise<void> | undefined {
    sealFrame(frame, this.#last + 1, this.#synced, this.#crc32);
    const newest = this.#segments[this.#segments.length - 1];
    if (newest !== undefined && !newest.isComplete) return this.#appendTo(newest, frame);
    return this.#createSegment().then((segment) => this.#appendTo(segment, frame));
  }

  #appendTo(segment: Segment, frame: Buffer): Promise<void> | undefined {
    const appended = segment.file.append(frame);
    if (appended !== undefined) return appended.then(() => this.#onAppended(segment, frame));
    this.#onAppended(segment, frame);
    return undefined;
  }

  #onAppended(segment: Segment, frame: Buffer): void {
    segment.bytes += frame.length;
    segment.isComplete = segment.bytes >= this.#fileBytes;
    this.#last += 1;
    segment.last = this.#last;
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
  canTrim(number: number): boolean {
    const oldest = this.#segments[0];
    return oldest?.isComplete === true && oldest.last <= number;
  }

  async trim(number: number): Promise<void> {
    while (this.canTrim(number)) await this.#removeOldest();
  }

  /** Also waits for a segment that `trim` is deleting. */
  async removeAll(): Promise<void> {
    while (this.#segments.length > 0) await this.#removeOldest();
    await this.#lastRemoval;
  }

  /** Deletes the oldest segment once earlier deletions have finished. Fails if one of them failed. */
  #removeOldest(): Promise<void> {
    const { file, name } = this.#segments.shift() as Segment;
    this.#lastRemoval = Promise.all([this.#lastRemoval, file.close()]).then(() =>
      this.#files.remove(name),
    );
    return this.#lastRemoval;
  }

  async close(): Promise<void> {
    for (const { file } of this.#segments.splice(0)) await file.close();
  }

  async #createSegment(): Promise<Segment> {
    this.#filesCount += 1;
    const name = `commit-log-${this.#filesCount}`;
    const file = await this.#files.create(name);
    const header = Buffer.alloc(headerBytes);
    header.write(magic, 'latin1');
    header[magic.length] = format;
    writeU48(header, this.#last + 1, firstAt);
    header.writeUInt32LE(this.#crc32(header.subarray(0, headerCrcAt)), headerCrcAt);
    try {
      await file.append(header);
    } catch (error) {
      await file.close();
      throw error;
    }
    const segment = {
      name,
      file,
      bytes: headerBytes,
      isComplete: false,
      last: this.#last,
      synced: this.#last,
    };
    this.#segments.push(segment);
    return segment;
  }

  #parseSegment(name: string, bytes: Buffer): RecoveredSegment {
    const header = bytes.subarray(0, headerBytes);
    const isValid =
      header.length === headerBytes &&
      header.toString('latin1', 0, magic.length) === magic &&
      this.#crc32(header.subarray(0, headerCrcAt)) === header.readUInt32LE(headerCrcAt);
    if (isValid && header[magic.length] !== format) {
      const text = `${name} has format ${header[magic.length]}, which this version cannot read`;
      throw new StoreError('cannot-open', text);
    }
    const first = isValid ? readU48(header, firstAt) : undefined;
    return { name, first, frames: parseValidFrames(bytes, headerBytes, this.#crc32) };
  }
}

function segmentNumber(name: string): number {
  return Number(namePattern.exec(name)?.[1]);
}

/**
 * Returns the contiguous run of frames that ends at `last`. Replaying them only restores missing
 * rows, because the newest row of each key is applied last.
 */
function framesUpTo(last: number, files: readonly RecoveredSegment[]): readonly Buffer[] {
  const frames: Buffer[] = [];
  for (const frame of files.flatMap((file) => file.frames).reverse()) {
    const next = last - frames.length;
    if (frameNumber(frame) < next) break;
    if (frameNumber(frame) === next) frames.push(frame);
  }
  return frames.reverse();
}

function withoutTornTail(files: readonly RecoveredSegment[], flushed: number): RecoveredFrames {
  const all = files.flatMap((file) => file.frames);
  const synced = all.reduce((newest, frame) => Math.max(newest, lastSyncedFrameNumber(frame)), 0);
  const frames: Buffer[] = [];
  const problems: string[] = [];
  // Flushed segments are deleted, so the oldest remaining one may start at any frame up to the
  // first unflushed frame.
  let tornBatches = 0;
  let next = Math.min(files[0]?.first ?? flushed + 1, flushed + 1);
  for (const frame of all) {
    const number = frameNumber(frame);
    if (number !== next && number > flushed + 1) {
      const firstMissing = Math.max(next, flushed + 1);
      if (firstMissing > synced) {
        tornBatches = frameNumber(all.at(-1) ?? frame) - firstMissing;
        break;
      }
      problems.push(`the commit log is missing ${number - next} batches`);
    }
    if (number > flushed) frames.push(frame);
    next = number + 1;
  }
  return { frames, problems, tornBatches };
}
