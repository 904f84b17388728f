/**
 * The storage interface: an ordered key-value store with atomic batches, plus a few auxiliary
 * files. `level-storage.ts` is the production implementation, and the simulator has one that
 * injects data loss and corruption. Both pass `spec/contract/storage-contract.ts`. `store.ts` adds
 * checksums, loss detection and write fencing on top.
 *
 * Input buffers may be reused once a call has completed, and returned buffers belong to the caller. Every
 * failure is a `StoreError`: `locked`, `cannot-open`, `corrupt`, `full`, `io` or `closed`.
 */
import type { StoreError } from '../../base/errors.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';

export interface StorageEntry {
  readonly key: Buffer;
  readonly value: Buffer;
}

/**
 * A put or delete in a batch. Any object with `key` and `row` is accepted, so callers need not copy
 * their own.
 */
export interface RowChange {
  readonly key: Buffer;
  /** The new value, or undefined to delete the key. The key need not exist. */
  readonly row: Buffer | undefined;
}

export interface KeyRange {
  /** Inclusive. */
  readonly from: Buffer;
  /** Exclusive. */
  readonly to: Buffer;
  readonly reverse?: boolean;
  readonly keysOnly?: boolean;
  /** Set if only top-level keys are needed. Element rows may then be omitted or stale. */
  readonly skipsElements?: boolean;
  /** A hint that the rows will probably be deleted soon. */
  readonly precedesRemoval?: boolean;
}

/**
 * Iterates in key order over the entries as of the cursor's creation. In a long range of records,
 * it may instead see entries as of the time it reaches them. Values are empty if `keysOnly` is set.
 */
export interface Cursor {
  /** Returns up to `count` entries. Only an empty array marks the end; a short page does not. */
  next(count: number): Promise<readonly StorageEntry[]>;
  close(): Promise<void>;
}

/** A point-in-time view of storage. Close it promptly, because it pins old data on disk. */
export interface Snapshot {
  get(key: Buffer): Promise<Buffer | undefined>;
  cursor(range: KeyRange): Cursor;
  close(): Promise<void>;
}

export interface Storage {
  /**
   * Opens or creates the database. `onFailure` is called when storage must be reopened before it
   * can accept more writes; earlier writes remain safe and readable. Opening for reads writes as
   * little as possible, and batches may then fail with `full`.
   */
  open(onFailure?: StorageFailureHandler, mode?: OpenMode): Promise<OpenResult>;
  /** Waits for any in-flight batch, then closes storage. Safe to call twice. */
  close(): Promise<void>;
  /**
   * Returns the value, or undefined if the key is absent. May return synchronously when the data is
   * likely to be cached. With `isUrgent`, it reads synchronously whenever possible, even if the
   * disk has been slow.
   */
  get(key: Buffer, isUrgent?: boolean): MaybePromise<Buffer | undefined>;
  /**
   * Returns a recently written value that is still in memory, as a view valid for the current tick.
   * Returns undefined if the caller must use `get`, which is always the case for values too large
   * to borrow (base/bytes.ts).
   */
  recent(key: Buffer): Buffer | 'deleted' | undefined;
  /**
   * Applies the changes atomically and in order. With `sync`, this and all earlier batches are
   * durable on return; otherwise they have only been handed to the OS. Calls must not overlap.
   * Returns undefined if the batch has succeeded at once.
   */
  batch(changes: readonly RowChange[], sync: boolean): Promise<void> | undefined;
  /**
   * Syncs every batch that had returned before the call. Further batches may be written meanwhile.
   */
  sync(): Promise<void>;
  cursor(range: KeyRange): Cursor;
  snapshot(): Snapshot;
  /** Frees the space of deleted and replaced rows in a range; changes nothing else. */
  compact(range: KeyRange): Promise<void>;
  /** Merges all earlier batches into the tables and removes the logs that held them. */
  consolidate(): Promise<void>;
  /** Estimates the temporary disk space needed to run `consolidate` or to reopen the storage. */
  consolidationBytes(): Promise<number>;
  /** Returns the approximate size on disk. */
  sizeBytes(): Promise<number>;
  /**
   * Returns the size of the files left by unfinished compactions. Opening for reads deletes them.
   */
  orphanedBytes(): Promise<number>;
  /**
   * Converts a few rows to a form that earlier releases cannot read (inline/inline-engine.ts). Returns
   * false if there was nothing to do. May overlap with other calls.
   */
  convertRows?(): Promise<boolean>;
  /**
   * Sets the listener for damage that may hide rows, but does not keep the engine from reading. The
   * read that finds it fails with `io`, unless it scans a snapshot.
   */
  onDamage?(listener: (problem: string) => void): void;
  /**
   * Registers a listener that is called before the engine reads or writes a large row. Copying such a
   * row blocks the event loop, so a ring member warns its peers first.
   */
  onLargeRow?(listener: (bytes: number) => void): void;
  /**
   * The size of the engine's logs and tables as a multiple of their minimum, which is the default. It
   * is known once storage has been opened.
   */
  readonly sizeScale?: number | undefined;
  readonly files: DataFiles;
}

/**
 * A storage engine with its own manifest and log, which it replays and resets on open
 * (reopening-engine.ts).
 */
export interface StorageEngine extends Storage {
  batch(changes: readonly RowChange[], sync: boolean): Promise<void>;
  /** Returns the size of the manifest that the next open must replay. */
  manifestBytes(): Promise<number>;
  /**
   * Writes the contents of the engine's log to tables, so that the next open need not replay them.
   */
  flush(): Promise<void>;
}

export type OpenMode = 'reads' | 'writes';

export type StorageFailureHandler = (error: StoreError) => void;

/** Recovery results reported when storage is opened. */
export interface OpenResult {
  readonly created: boolean;
  /** Messages about data that was dropped during recovery. Normally empty. */
  readonly dropped: readonly string[];
  /** Number of batches known to have been written but lost from the end of the log. */
  readonly tornBatches?: number;
}

/**
 * Access to files in the data directory, such as the shutdown marker, watermark, commit log and
 * dumps.
 */
export interface DataFiles {
  names(): Promise<readonly string[]>;
  read(name: string): Promise<Buffer | undefined>;
  /** Reads a file that may be too big for memory. Every piece but the last has `bytes` bytes. */
  readChunks(name: string, bytes: number): AsyncIterable<Buffer>;
  /** Replaces the file atomically. With `sync`, the new contents are durable on return. */
  write(name: string, bytes: Buffer, sync: boolean): Promise<void>;
  /** Makes an existing file durable, even if another process wrote it. */
  sync(name: string): Promise<void>;
  /** Renames a file, replacing any file named `to`. The rename is durable on return. */
  rename(name: string, to: string): Promise<void>;
  /** Removes a file if it exists. The removal is durable on return. */
  remove(name: string): Promise<void>;
  /** Returns the free disk space. */
  freeBytes(): Promise<number>;
  /**
   * Reserves `bytes` of disk space and a few inodes under `name`. Fails with `full` if they are not
   * available.
   */
  reserve(name: string, bytes: number): Promise<void>;
  /** Frees a reservation made by `reserve`, if there is one. */
  release(name: string): Promise<void>;
  /** Creates an empty file, replacing one of that name. */
  create(name: string): Promise<LogFile>;
}

/** An append-only file. Calls to `append` must not overlap. */
export interface LogFile {
  /** Hands the bytes to the OS without syncing them. Returns undefined if that has succeeded at once. */
  append(bytes: Buffer): Promise<void> | undefined;
  /** Syncs everything that was appended before the call. */
  sync(): Promise<void>;
  close(): Promise<void>;
}
