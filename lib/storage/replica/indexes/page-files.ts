/**
 * A page file is the range of rows that holds one collection's index. It is deleted in the
 * background once nothing refers to it, and after a crash at the next start.
 */
import { notLoaded, StoreError } from '../../../base/errors.ts';
import { isPromise, noop } from '../../../base/maybe-promise.ts';
import type { System } from '../../../base/runtime/interfaces.ts';
import type { StoreChange } from '../../engine/batch-row.ts';
import { keySuccessor } from '../../engine/keys.ts';
import { encodeMetadataRow } from '../../engine/node-metadata.ts';
import type { KeyRange } from '../../engine/storage.ts';
import type { Store } from '../../engine/store.ts';
import { readPage, readRowPages } from '../rows/row-pages.ts';
import { bodyOf, fileKey, fileRange, parseFileKey, sectionRange } from './index-rows.ts';

const rowsPerDelete = 1000;

export class PageFile {
  readonly id: number;
  nextPage: number;
  /** The number of directory entries, collections and snapshots that use the file. */
  users = 0;
  /** False until a row has been submitted, so that a short-lived file costs no I/O. */
  hasRows: boolean;
  /** The approximate size of its pages. */
  storedBytes = 0;
  /** The running checkpoint, if it will replace the header. */
  publishing: Promise<void> | undefined;
  #snapshots = 0;
  /** Pages that only a snapshot may still need. */
  #retired: number[] = [];

  constructor(id: number, nextPage: number, hasRows: boolean) {
    this.id = id;
    this.nextPage = nextPage;
    this.hasRows = hasRows;
  }

  pin(): void {
    this.#snapshots += 1;
  }

  unpin(): void {
    this.#snapshots -= 1;
  }

  /** Returns the deletes for these and earlier unused pages, unless a snapshot is open. */
  retire(pages: Iterable<number>): readonly StoreChange[] {
    for (const page of pages) this.#retired.push(page);
    if (this.#snapshots > 0) return [];
    return this.#retired.splice(0).map((page) => deletion(fileKey('page', this.id, page)));
  }
}

export class PageFiles {
  readonly #store: Store;
  readonly #system: System;
  readonly #inUse = new Map<number, PageFile>();
  /** Deletions run one at a time, because each cursor waits for the write buffer to be flushed. */
  #deleting: Promise<void> = Promise.resolve();
  #isStopped = false;

  constructor(store: Store, system: System) {
    this.#store = store;
    this.#system = system;
  }

  create(nextPage: number): PageFile {
    return new PageFile(this.#system.random.u48(), nextPage, false);
  }

  acquire(file: PageFile): void {
    file.users += 1;
    this.#inUse.set(file.id, file);
  }

  release(file: PageFile): void {
    file.users -= 1;
    if (file.users > 0) return;
    this.#inUse.delete(file.id);
    if (!file.hasRows) return;
    this.#inBackground(async () => {
      await this.#deleteFile(file.id);
      this.#store.countDerivedGarbage(file.storedBytes);
    });
  }

  /** Throws `notLoaded` while storage is being reopened, and a StoreError if the page is damaged. */
  read(file: PageFile, page: number): Buffer {
    const row = readRowNow(this.#store, fileKey('page', file.id, page));
    if (row === undefined) throw new StoreError('corrupt', `index page ${page} is missing`);
    return bodyOf(row);
  }

  encodePage(file: PageFile, page: number, bytes: Buffer): StoreChange {
    file.hasRows = true;
    return encodeMetadataRow(fileKey('page', file.id, page), bytes, this.#system.hashes.crc32);
  }

  /** Deletes the files that a previous process left unused. */
  deleteOrphans(): void {
    this.#inBackground(async () => {
      for (const section of ['journal', 'page'] as const) {
        const range = { ...sectionRange(section), keysOnly: true };
        while (!this.#isStopped) {
          const [first] = (await readPage(this.#store, range, 1)).rows;
          if (first === undefined) break;
          const file = parseFileKey(first.key)?.file;
          if (file !== undefined && !this.#inUse.has(file)) await this.#deleteFile(file);
          range.from = file === undefined ? keySuccessor(first.key) : fileRange(section, file).to;
        }
      }
    });
  }

  async deleteRange(range: KeyRange): Promise<void> {
    await this.#store.readable();
    for await (const { rows } of readRowPages(this.#store, range, rowsPerDelete)) {
      if (this.#isStopped || rows.length === 0) return;
      await this.#store.write(rows.map(({ key }) => deletion(key)));
    }
  }

  stop(): Promise<void> {
    this.#isStopped = true;
    return this.#deleting;
  }

  async #deleteFile(file: number): Promise<void> {
    await this.deleteRange(fileRange('page', file));
    await this.deleteRange(fileRange('journal', file));
  }

  /** If the work fails, the next start finds the orphaned rows. */
  #inBackground(work: () => Promise<void>): void {
    this.#deleting = this.#deleting
      .then(() => (this.#isStopped ? undefined : work()))
      .catch((error: unknown) => {
        if (!(error instanceof StoreError)) throw error;
      });
  }
}

export function deletion(key: Buffer): StoreChange {
  return { key, row: undefined, previous: undefined };
}

/** Reads synchronously, or throws `notLoaded` if storage is closed or being reopened. */
export function readRowNow(store: Store, key: Buffer): Buffer | undefined {
  try {
    const row = store.get(key, true);
    if (!isPromise(row)) return row;
    row.then(noop, noop);
  } catch (error) {
    if (!(error instanceof StoreError && error.code === 'closed')) throw error;
  }
  throw notLoaded;
}
