/**
 * Reads rows from storage and verifies their checksums (rule: storage verification). While
 * storage is being reopened, reads wait with a timeout.
 */
import { emptyBytes } from '../../base/bytes.ts';
import { StoreError } from '../../base/errors.ts';
import { Deferred, isPromise, type MaybePromise } from '../../base/later.ts';
import type { System } from '../../base/runtime/ports.ts';
import { CorruptRows } from './corrupt-rows.ts';
import { parseDataKey } from './keys.ts';
import { isSound } from './row.ts';
import type { Cursor, Range, Snapshot, Storage } from './storage.ts';

export interface CheckedReadsPorts {
  /** True if a batch has failed and writes are blocked until storage is reopened. */
  isFenced(): boolean;
  /** True if storage has been reopened since the last failed batch. */
  isReopened(): boolean;
  /** Called when a read finds a corrupt row that no scan has counted yet. */
  foundCorrupt(): void;
}

/** How long a read waits for storage to reopen. Reopening can take seconds on a full disk. */
const readWaitMs = 5000;
const loggedBytesMax = 256;

export class CheckedReads {
  readonly corrupt = new CorruptRows();
  readonly #storage: Storage;
  readonly #system: System;
  readonly #ports: CheckedReadsPorts;
  /** Set while storage is being reopened. Resolves when reads can resume. */
  #reopening: Deferred<void> | undefined;
  /**
   * Set once a read has timed out waiting for the reopen. Later reads then fail immediately, which
   * leaves time to ask other replicas.
   */
  #isOverdue = false;
  /** The key most recently logged as corrupt. */
  #lastNamed = emptyBytes;

  constructor(storage: Storage, system: System, ports: CheckedReadsPorts) {
    this.#storage = storage;
    this.#system = system;
    this.#ports = ports;
  }

  /** Blocks reads until `resume`. Call before closing storage. */
  wait(): void {
    this.#reopening ??= new Deferred();
  }

  /** Retries the blocked reads immediately, so storage must already be open. */
  goOn(): void {
    const reopening = this.#reopening;
    this.#reopening = undefined;
    this.#isOverdue = false;
    reopening?.resolve();
  }

  /** Returns the verified row. Throws or rejects with `corrupt`, `io` or `closed`. */
  get(key: Buffer, isUrgent?: boolean): MaybePromise<Buffer | undefined> {
    if (this.#reopening !== undefined) return this.#getOnceReopened(key);
    let row: MaybePromise<Buffer | undefined>;
    try {
      row = this.#storage.get(key, isUrgent);
    } catch (error) {
      return this.#afterFailure(key, error);
    }
    if (!isPromise(row)) return this.#checked(key, row);
    return row.then(
      (value) => this.#checked(key, value),
      (error: unknown) => this.#afterFailure(key, error),
    );
  }

  cursor(range: Range): Cursor {
    this.#refuseWhileReopening();
    return this.#storage.cursor(range);
  }

  snapshot(): Snapshot {
    this.#refuseWhileReopening();
    return this.#storage.snapshot();
  }

  /**
   * Returns true if the row's checksum is valid for this key. Otherwise records the row as corrupt.
   */
  sound(key: Buffer, row: Buffer): boolean {
    if (this.isSound(key, row)) return true;
    if (this.foundCorrupt(key)) this.#ports.foundCorrupt();
    return false;
  }

  /** Counts and logs a corrupt row. Returns true if the corruption was not already known. */
  foundCorrupt(key: Buffer): boolean {
    const isNew = this.corrupt.note(key);
    if (isNew) this.#tellOf(key);
    return isNew;
  }

  isSound(key: Buffer, row: Buffer): boolean {
    return isSound(key, row, this.#system.hashes.crc32);
  }

  /**
   * Logs the client-visible key of a corrupt row so that an operator can inspect or overwrite it.
   */
  #tellOf(rowKey: Buffer): void {
    const { log } = this.#system;
    try {
      const { db, key, element } = parseDataKey(rowKey);
      const head = rowKey.subarray(0, rowKey.length - element.length);
      // The elements of a collection are found consecutively. Log the key only once.
      if (element.length > 0 && head.equals(this.#lastNamed)) return;
      this.#lastNamed = Buffer.from(head);
      const message =
        element.length === 0 ? 'a key is corrupt' : 'a collection has corrupt elements';
      log.warning(message, { db, key: key.toString('utf8', 0, loggedBytesMax) });
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      log.warning('a row is corrupt', { row: rowKey.toString('hex', 0, loggedBytesMax) });
    }
  }

  #getOnceReopened(key: Buffer): MaybePromise<Buffer | undefined> {
    if (this.#ports.isReopened() && this.#reopening === undefined) return this.get(key);
    this.#reopening ??= new Deferred();
    const reopened = new Deferred<void>();
    const timer = this.#system.timers.after(this.#isOverdue ? 0 : readWaitMs, () => {
      this.#isOverdue = true;
      reopened.fail(beingReopened());
    });
    const settle = (): void => {
      timer.cancel();
      reopened.resolve();
    };
    this.#reopening.listen(settle, settle);
    return reopened.then(() => this.get(key));
  }

  #refuseWhileReopening(): void {
    if (this.#reopening !== undefined) throw beingReopened();
  }

  #checked(key: Buffer, row: Buffer | undefined): Buffer | undefined {
    if (row === undefined || this.sound(key, row)) return row;
    this.corrupt.wasRead(key, row);
    throw new StoreError('corrupt', `key ${key.toString('hex', 0, 64)}`);
  }

  #afterFailure(key: Buffer, error: unknown): MaybePromise<Buffer | undefined> {
    const code = error instanceof StoreError ? error.code : undefined;
    if (code === 'corrupt') {
      this.foundCorrupt(key);
      this.corrupt.wasRead(key, emptyBytes);
    }
    // The read raced with storage being closed for a reopen.
    if (code === 'closed' && this.#ports.isFenced()) return this.#getOnceReopened(key);
    throw error;
  }
}

function beingReopened(): StoreError {
  return new StoreError('io', 'storage is being reopened');
}
