/**
 * The interface to the disk: an ordered map of bytes with atomic batches, and a few small files
 * beside it. `level-storage.ts` is the real implementation; the simulator's loses and damages data
 * as a disk may. Both pass `spec/contract/storage-contract.ts`. `store.ts` makes either of them
 * trustworthy, with checksums, batch rows and the fence.
 *
 * Bytes handed in are copied before the call returns; bytes handed out belong to the caller.
 * Every failure is a StoreError: `locked`, `cannot-open`, `corrupt`, `full`, `io` or `closed`.
 */
import type { StoreError } from '../../base/errors.ts';
import type { Later } from '../../base/later.ts';

export interface Put {
  readonly key: Buffer;
  readonly value: Buffer;
}

/** One change in a batch. Any object with `key` and `row` will do, so that none need be copied. */
export interface RowChange {
  readonly key: Buffer;
  /** undefined deletes the key, which need not exist. */
  readonly row: Buffer | undefined;
}

export interface Range {
  /** Inclusive. */
  readonly from: Buffer;
  /** Exclusive. */
  readonly to: Buffer;
  readonly reverse?: boolean;
  readonly keysOnly?: boolean;
}

/**
 * Entries ordered by key (keysOnly: empty values), as they were when the cursor was made. In a long
 * range of records they may be as they were when the cursor reached them.
 */
export interface Cursor {
  /** Up to `count` entries, maybe fewer than there are; an empty array is the end. */
  next(count: number): Promise<readonly Put[]>;
  close(): Promise<void>;
}

/** A state of the map at one moment. Close it soon: it holds old data on disk. */
export interface Snapshot {
  get(key: Buffer): Promise<Buffer | undefined>;
  cursor(range: Range): Cursor;
  close(): Promise<void>;
}

export interface Storage {
  /**
   * Opens or creates the map. `onFailure` is called when no more writes are possible until the map
   * was closed and opened again; earlier writes are safe, and can be read. If it is opened for
   * reads, it writes as little as possible on the way, and may fail batches with `full`.
   */
  open(onFailure?: OnFailure, purpose?: Purpose): Promise<OpenNotes>;
  /** Waits for a batch under way. May be called twice. */
  close(): Promise<void>;
  /**
   * The value, or undefined. May answer at once when the data is likely in memory. `isUrgent`: it
   * does so if it can at all, however slow the disk has been.
   */
  get(key: Buffer, isUrgent?: boolean): Later<Buffer | undefined>;
  /**
   * The value if it was written lately and is still in memory, as a view for this turn; undefined
   * if `get` must be asked, as for each that is too long to be borrowed (base/bytes.ts).
   */
  recent(key: Buffer): Buffer | 'deleted' | undefined;
  /**
   * Applies the changes atomically, in order. With `sync`, this and all earlier batches are on the
   * disk when it returns; without it the operating system has them. One call at a time.
   */
  batch(changes: readonly RowChange[], sync: boolean): Promise<void>;
  /**
   * Syncs every batch that had returned before the call. Further batches may be written meanwhile.
   */
  sync(): Promise<void>;
  cursor(range: Range): Cursor;
  snapshot(): Snapshot;
  /** Frees the space of deleted and replaced rows in a range; changes nothing else. */
  compact(range: Range): Promise<void>;
  /** Merges all earlier batches into the tables and removes the logs that held them. */
  checkpoint(): Promise<void>;
  /** Roughly how much temporary disk space a checkpoint or a reopening would need now. */
  checkpointBytes(): Promise<number>;
  /** Bytes on disk, roughly. */
  sizeBytes(): Promise<number>;
  /** Bytes of what failed work has left half done, which goes when the map is opened for reads. */
  remainsBytes(): Promise<number>;
  readonly files: SmallFiles;
}

/** A map with a log of its own, which an opening reads and begins anew (renewed-engine.ts). */
export interface Engine extends Storage {
  /** How long the history is that the next opening has to read. */
  historyBytes(): Promise<number>;
  /** Moves what is in the log to where no opening has to read it. */
  flush(): Promise<void>;
}

export type Purpose = 'reads' | 'writes';

export type OnFailure = (error: StoreError) => void;

/** What the engine reported while opening. */
export interface OpenNotes {
  readonly created: boolean;
  /** Lines of the engine's own log about data it dropped; empty when all was well. */
  readonly dropped: readonly string[];
  /** How many batches behind the last one are known to have been written, and are gone. */
  readonly tornOff?: number;
}

/** Files in the data directory: the clean-stop marker, the watermark, the logs, dumps, ... */
export interface SmallFiles {
  names(): Promise<readonly string[]>;
  read(name: string): Promise<Buffer | undefined>;
  /** Reads a file that may be too big for memory. Every piece but the last has `bytes` bytes. */
  pieces(name: string, bytes: number): AsyncIterable<Buffer>;
  /** Replaces the file atomically; with `sync` the new one is on the disk when it returns. */
  write(name: string, bytes: Buffer, sync: boolean): Promise<void>;
  /** Gives a file another name, in the place of the file that has it; durable when it returns. */
  rename(name: string, to: string): Promise<void>;
  /** Removes a file, which need not exist; this is on the disk when it returns. */
  remove(name: string): Promise<void>;
  /** How much room is left on the disk. */
  freeBytes(): Promise<number>;
  /**
   * Makes `name` occupy `bytes` of the disk, and the places of some files; fails with `full` if
   * they do not fit.
   */
  reserve(name: string, bytes: number): Promise<void>;
  /** Gives back what `reserve` has taken, if anything. */
  release(name: string): Promise<void>;
  /** Creates an empty file, replacing one of that name. */
  create(name: string): Promise<LogFile>;
}

/** A file that grows at its end. One call of `append` at a time. */
export interface LogFile {
  /** The operating system has the bytes when it returns. */
  append(bytes: Buffer): Promise<void>;
  /** Syncs everything that was appended before the call. */
  sync(): Promise<void>;
  close(): Promise<void>;
}
