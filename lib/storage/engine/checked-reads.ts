/**
 * Reads rows of the map and checks each (rule: storage is not trusted). While the map is being
 * opened again, reads wait for it, but not for long.
 */
import { emptyBytes } from '../../base/bytes.ts';
import { StoreError } from '../../base/errors.ts';
import { Deferred, isLater, type Later } from '../../base/later.ts';
import type { System } from '../../base/runtime/ports.ts';
import { CorruptRows } from './corrupt-rows.ts';
import { parseDataKey } from './keys.ts';
import { isSound } from './row.ts';
import type { Cursor, Range, Snapshot, Storage } from './storage.ts';

export interface CheckedReadsPorts {
  /** Whether a batch has failed, so that the map is opened again. */
  isFenced(): boolean;
  /** Whether that has happened since. */
  isReopened(): boolean;
  /** A corrupt row was found that no scan has counted. */
  foundCorrupt(): void;
}

/** How long a read waits for the map to be reopened, which takes seconds on a full disk. */
const readWaitMs = 5000;
const loggedBytesMax = 256;

export class CheckedReads {
  readonly corrupt = new CorruptRows();
  readonly #storage: Storage;
  readonly #system: System;
  readonly #ports: CheckedReadsPorts;
  /** While the map is being reopened: settles when it can be read again. */
  #reopening: Deferred<void> | undefined;
  /** A read has waited for it in vain: others do not, so that other owners are asked in time. */
  #isOverdue = false;
  /** The key that the log has named last. */
  #lastNamed = emptyBytes;

  constructor(storage: Storage, system: System, ports: CheckedReadsPorts) {
    this.#storage = storage;
    this.#system = system;
    this.#ports = ports;
  }

  /** The map is about to be closed: reads wait until `goOn`. */
  wait(): void {
    this.#reopening ??= new Deferred();
  }

  /** Waiting reads start again at once, so the map must be open. */
  goOn(): void {
    const reopening = this.#reopening;
    this.#reopening = undefined;
    this.#isOverdue = false;
    reopening?.settle();
  }

  /** The sealed row. Throws, or fails later, with `corrupt`, `io` or `closed`. */
  get(key: Buffer, isUrgent?: boolean): Later<Buffer | undefined> {
    if (this.#reopening !== undefined) return this.#getOnceReopened(key);
    let row: Later<Buffer | undefined>;
    try {
      row = this.#storage.get(key, isUrgent);
    } catch (error) {
      return this.#afterFailure(key, error);
    }
    if (!isLater(row)) return this.#checked(key, row);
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

  /** Whether this sealed row is what was written under this key; counts it if not. */
  sound(key: Buffer, row: Buffer): boolean {
    if (this.isSound(key, row)) return true;
    if (this.foundCorrupt(key)) this.#ports.foundCorrupt();
    return false;
  }

  /** Counts this row and names it in the log; true if it was not known to be corrupt. */
  foundCorrupt(key: Buffer): boolean {
    const isNew = this.corrupt.note(key);
    if (isNew) this.#tellOf(key);
    return isNew;
  }

  isSound(key: Buffer, row: Buffer): boolean {
    return isSound(key, row, this.#system.hashes.crc32);
  }

  /** The key that the client knows, so that an operator can look at it or overwrite it. */
  #tellOf(rowKey: Buffer): void {
    const { log } = this.#system;
    try {
      const { db, key, element } = parseDataKey(rowKey);
      const head = rowKey.subarray(0, rowKey.length - element.length);
      // All parts of a key are found one after the other.
      if (element.length > 0 && head.equals(this.#lastNamed)) return;
      this.#lastNamed = Buffer.from(head);
      const message = element.length === 0 ? 'a key is corrupt' : 'parts of a key are corrupt';
      log.warning(message, { db, key: key.toString('utf8', 0, loggedBytesMax) });
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      log.warning('a row is corrupt', { row: rowKey.toString('hex', 0, loggedBytesMax) });
    }
  }

  #getOnceReopened(key: Buffer): Later<Buffer | undefined> {
    if (this.#ports.isReopened() && this.#reopening === undefined) return this.get(key);
    this.#reopening ??= new Deferred();
    const reopened = new Deferred<void>();
    const timer = this.#system.timers.after(this.#isOverdue ? 0 : readWaitMs, () => {
      this.#isOverdue = true;
      reopened.fail(beingReopened());
    });
    const settle = (): void => {
      timer.cancel();
      reopened.settle();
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

  #afterFailure(key: Buffer, error: unknown): Later<Buffer | undefined> {
    const code = error instanceof StoreError ? error.code : undefined;
    if (code === 'corrupt') {
      this.foundCorrupt(key);
      this.corrupt.wasRead(key, emptyBytes);
    }
    // The read came upon a map that is about to be opened again.
    if (code === 'closed' && this.#ports.isFenced()) return this.#getOnceReopened(key);
    throw error;
  }
}

function beingReopened(): StoreError {
  return new StoreError('io', 'it is being reopened');
}
