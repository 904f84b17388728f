/**
 * Reads rows from storage and verifies their checksums (rule: storage verification). While
 * storage is being reopened, reads wait with a timeout.
 */
import { emptyBytes } from '../../base/bytes.ts';
import { StoreError } from '../../base/errors.ts';
import { Deferred, isPromise, type MaybePromise } from '../../base/maybe-promise.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import { CorruptRows } from './corrupt-rows.ts';
import { parseDataKey } from './keys.ts';
import { isRowIntact } from './row.ts';
import type { Cursor, KeyRange, Snapshot, Storage } from './storage.ts';

export interface CheckedReadsDeps {
  /** True if a batch has failed and writes are blocked until storage is reopened. */
  isFenced(): boolean;
  /** True if storage has been reopened since the last failed batch. */
  isReopened(): boolean;
  /** Called when a read finds a corrupt row that no scan has counted yet. */
  onCorruptRow(): void;
}

/** How long a read waits for storage to reopen. Reopening can take seconds on a full disk. */
const readWaitMs = 5000;
const maxLoggedBytes = 256;

export class CheckedReads {
  readonly corrupt = new CorruptRows();
  readonly #storage: Storage;
  readonly #system: System;
  readonly #deps: CheckedReadsDeps;
  /** Set while storage is being reopened. Resolves when reads can resume. */
  #reopening: Deferred<void> | undefined;
  /**
   * Set once a read has timed out waiting for the reopen. Later reads then fail immediately, which
   * leaves time to ask other replicas.
   */
  #hasTimedOut = false;
  /** The key most recently logged as corrupt. */
  #lastLoggedKey = emptyBytes;

  constructor(storage: Storage, system: System, deps: CheckedReadsDeps) {
    this.#storage = storage;
    this.#system = system;
    this.#deps = deps;
  }

  /** Blocks reads until `resume`. Call before closing storage. */
  pause(): void {
    this.#reopening ??= new Deferred();
  }

  /** Retries the blocked reads immediately, so storage must already be open. */
  resume(): void {
    const reopening = this.#reopening;
    this.#reopening = undefined;
    this.#hasTimedOut = false;
    reopening?.resolve();
  }

  /** Returns the verified row. Throws or rejects with `corrupt`, `io` or `closed`. */
  get(key: Buffer, isUrgent?: boolean): MaybePromise<Buffer | undefined> {
    if (this.#reopening !== undefined) return this.#getOnceReopened(key);
    let row: MaybePromise<Buffer | undefined>;
    try {
      row = this.#storage.get(key, isUrgent);
    } catch (error) {
      return this.#handleReadError(key, error);
    }
    if (!isPromise(row)) return this.#verifyOrThrow(key, row);
    return row.then(
      (value) => this.#verifyOrThrow(key, value),
      (error: unknown) => this.#handleReadError(key, error),
    );
  }

  cursor(range: KeyRange): Cursor {
    this.#throwIfReopening();
    return this.#storage.cursor(range);
  }

  snapshot(): Snapshot {
    this.#throwIfReopening();
    return this.#storage.snapshot();
  }

  /**
   * Returns true if the row's checksum is valid for this key. Otherwise records the row as corrupt.
   */
  verify(key: Buffer, row: Buffer): boolean {
    if (this.isIntact(key, row)) return true;
    if (this.reportCorrupt(key)) this.#deps.onCorruptRow();
    return false;
  }

  /** Counts and logs a corrupt row. Returns true if the corruption was not already known. */
  reportCorrupt(key: Buffer): boolean {
    const isNew = this.corrupt.add(key);
    if (isNew) this.#logCorruptRow(key);
    return isNew;
  }

  isIntact(key: Buffer, row: Buffer): boolean {
    return isRowIntact(key, row, this.#system.hashes.crc32);
  }

  /**
   * Logs the client-visible key of a corrupt row so that an operator can inspect or overwrite it.
   */
  #logCorruptRow(rowKey: Buffer): void {
    const { log } = this.#system;
    try {
      const { db, key, element } = parseDataKey(rowKey);
      const parentKey = rowKey.subarray(0, rowKey.length - element.length);
      // The elements of a collection are found consecutively. Log the key only once.
      if (element.length > 0 && parentKey.equals(this.#lastLoggedKey)) return;
      this.#lastLoggedKey = Buffer.from(parentKey);
      const message =
        element.length === 0 ? 'a key is corrupt' : 'a collection has corrupt elements';
      log.warning(message, { db, key: key.toString('utf8', 0, maxLoggedBytes) });
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      log.warning('a row is corrupt', { row: rowKey.toString('hex', 0, maxLoggedBytes) });
    }
  }

  #getOnceReopened(key: Buffer): MaybePromise<Buffer | undefined> {
    if (this.#deps.isReopened() && this.#reopening === undefined) return this.get(key);
    this.#reopening ??= new Deferred();
    const reopened = new Deferred<void>();
    const timer = this.#system.timers.after(this.#hasTimedOut ? 0 : readWaitMs, () => {
      this.#hasTimedOut = true;
      reopened.reject(reopeningError());
    });
    const settle = (): void => {
      timer.cancel();
      reopened.resolve();
    };
    this.#reopening.listen(settle, settle);
    return reopened.then(() => this.get(key));
  }

  #throwIfReopening(): void {
    if (this.#reopening !== undefined) throw reopeningError();
  }

  #verifyOrThrow(key: Buffer, row: Buffer | undefined): Buffer | undefined {
    if (row === undefined || this.verify(key, row)) return row;
    this.corrupt.saveRow(key, row);
    throw new StoreError('corrupt', `key ${key.toString('hex', 0, 64)}`);
  }

  #handleReadError(key: Buffer, error: unknown): MaybePromise<Buffer | undefined> {
    const code = error instanceof StoreError ? error.code : undefined;
    if (code === 'corrupt') {
      this.reportCorrupt(key);
      this.corrupt.saveRow(key, emptyBytes);
    }
    // The read raced with storage being closed for a reopen.
    if (code === 'closed' && this.#deps.isFenced()) return this.#getOnceReopened(key);
    throw error;
  }
}

function reopeningError(): StoreError {
  return new StoreError('io', 'storage is being reopened');
}
