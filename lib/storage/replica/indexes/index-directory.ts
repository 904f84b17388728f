/**
 * Lists the collections that have an index on disk, and journals the writes to their elements.
 *
 * Invariant: an index agrees with every element row whose name is not in its journal. A name is
 * stored no later than the row, whether or not the collection is in memory (rule: derived indexes).
 */
import { CodecError } from '../../../base/byte-reader.ts';
import { StoreError } from '../../../base/errors.ts';
import { noop } from '../../../base/maybe-promise.ts';
import type { System } from '../../../base/runtime/interfaces.ts';
import { encodeMetadataRow } from '../../engine/node-metadata.ts';
import type { Store } from '../../engine/store.ts';
import { KeyTable } from '../../records/key-table.ts';
import { copyRecordKey, parseRecordKey, type RecordKey } from '../../records/record-key.ts';
import { readRowPages } from '../rows/row-pages.ts';
import {
  bodyOf,
  dataKeyOfHeader,
  decodeHeader,
  decodeJournal,
  encodeHeader,
  encodeJournal,
  fileKey,
  fileRange,
  headerKey,
  type IndexHeader,
  type IndexState,
  needsRebuild,
  parseFileKey,
  sectionRange,
} from './index-rows.ts';
import { deletion, PageFile, type PageFiles } from './page-files.ts';

const rowsPerRead = 1000;

export class IndexEntry {
  readonly id: string;
  readonly hash32: number;
  readonly meta: RecordKey;
  readonly file: PageFile;
  /** The stored journal rows are [journalStart, journalEnd). */
  journalStart: number;
  journalEnd: number;
  /** The names that the next batch will store. */
  pending: string[] = [];
  /** Approximate number of names since the last checkpoint began. */
  journalLength = 0;

  constructor(meta: RecordKey, file: PageFile, journalStart: number) {
    this.meta = copyRecordKey(meta);
    this.id = this.meta.id;
    this.hash32 = meta.hash32;
    this.file = file;
    this.journalStart = journalStart;
    this.journalEnd = journalStart;
  }
}

/** A checkpoint that will replace the header once its pages are stored. */
export interface Publication {
  readonly entry: IndexEntry;
  readonly header: IndexHeader;
}

export interface StoredIndex {
  readonly header: IndexHeader;
  /** The elements that may have changed since, as keys without the collection's key. */
  readonly changed: readonly string[];
}

export class IndexDirectory {
  readonly #store: Store;
  readonly #system: System;
  readonly #files: PageFiles;
  readonly #entries = new KeyTable<IndexEntry>();
  #withPending: IndexEntry[] = [];

  constructor(store: Store, system: System, files: PageFiles) {
    this.#store = store;
    this.#system = system;
    this.#files = files;
    store.derived.beforeBatch = () => this.#storeJournals();
  }

  get size(): number {
    return this.#entries.entries.length;
  }

  get(meta: RecordKey): IndexEntry | undefined {
    return this.#entries.get(meta);
  }

  /** Must finish before any element is written. */
  async load(): Promise<void> {
    const headers = new Map<number, { entry: IndexEntry; header: IndexHeader }>();
    try {
      for await (const { rows } of readRowPages(this.#store, sectionRange('header'), rowsPerRead)) {
        for (const { key, value } of rows) {
          const header = this.#decodeIfCurrent(key, value);
          if (header === undefined) this.#store.derived.queue(deletion(key));
          else headers.set(header.file, { entry: this.#restore(key, header), header });
        }
      }
      const journals = { ...sectionRange('journal'), keysOnly: true };
      for await (const { rows } of readRowPages(this.#store, journals, rowsPerRead)) {
        for (const { file, number } of rows.flatMap(({ key }) => parseFileKey(key) ?? [])) {
          const entry = headers.get(file)?.entry;
          if (entry === undefined || number < entry.journalEnd) continue;
          entry.journalEnd = number + 1;
          entry.journalLength += 1;
        }
      }
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      // Headers that could not be read must not be used after a later start.
      this.#store.derived.generation = this.#system.random.u48();
      this.discardAll();
      return;
    }
    // A crash during a checkpoint leaves pages that the header does not know.
    for (const { entry, header } of headers.values()) {
      if (entry.journalLength === 0 || this.#store.state === 'fenced') continue;
      await this.#files
        .deleteRange(fileRange('page', header.file, header.nextPage))
        .catch(ignoreStoreError);
    }
  }

  #decodeIfCurrent(key: Buffer, row: Buffer): IndexHeader | undefined {
    try {
      if (!this.#store.verify(key, row)) return undefined;
      const header = decodeHeader(bodyOf(row));
      const isCurrent = header.generation === this.#store.derived.generation;
      return isCurrent && !needsRebuild(bodyOf(row), header) ? header : undefined;
    } catch (error) {
      if (!(error instanceof CodecError)) throw error;
      return undefined;
    }
  }

  #restore(key: Buffer, header: IndexHeader): IndexEntry {
    const file = new PageFile(header.file, header.nextPage, true);
    file.storedBytes = header.storedBytes;
    this.#store.countDerivedBytes(header.storedBytes);
    return this.#add(parseRecordKey(dataKeyOfHeader(key)), file, header.journalStart);
  }

  #add(meta: RecordKey, file: PageFile, journalStart: number): IndexEntry {
    const entry = new IndexEntry(meta, file, journalStart);
    this.#entries.add(entry);
    this.#files.acquire(file);
    return entry;
  }

  /** Call before the element's row is submitted. */
  journal(entry: IndexEntry, element: string): void {
    entry.journalLength += 1;
    if (entry.pending.push(element) === 1) this.#withPending.push(entry);
  }

  #storeJournals(): void {
    if (this.#withPending.length === 0) return;
    for (const entry of this.#withPending) {
      if (entry.pending.length === 0) continue;
      const key = fileKey('journal', entry.file.id, entry.journalEnd);
      this.#queue(key, encodeJournal(entry.pending));
      entry.file.hasRows = true;
      entry.journalEnd += 1;
      entry.pending = [];
    }
    this.#withPending = [];
  }

  /** Call in the tick in which `state` is frozen. Later writes are journaled. */
  beginCheckpoint(meta: RecordKey, file: PageFile, state: IndexState): Publication {
    if (this.get(meta)?.file !== file) this.discard(meta);
    // A file that is listed again must not reuse the numbers of its old journal rows, which advance
    // at most as fast as those of batches.
    const entry = this.get(meta) ?? this.#add(meta, file, this.#store.lastBatch + 2);
    const { generation } = this.#store.derived;
    const { journalEnd: journalStart } = entry;
    entry.journalLength = 0;
    return {
      entry,
      header: { ...state, generation, journalStart, file: file.id, nextPage: file.nextPage },
    };
  }

  /**
   * Replaces the header, and atomically deletes the journal rows and pages that it makes obsolete.
   * Returns false if the index was discarded in the meantime.
   */
  async publish({ entry, header }: Publication, unusedPages: readonly number[]): Promise<boolean> {
    if (this.get(entry.meta) !== entry) return false;
    const { derived } = this.#store;
    this.#queue(headerKey(entry.meta.storageKey), encodeHeader(header));
    for (const change of entry.file.retire(unusedPages)) derived.queue(change);
    for (; entry.journalStart < header.journalStart; entry.journalStart += 1)
      derived.queue(deletion(fileKey('journal', header.file, entry.journalStart)));
    try {
      await this.#store.write([]);
    } catch (error) {
      // The header will be stored later, possibly after the previous one has been opened again.
      if (this.get(entry.meta) === entry) this.discard(entry.meta);
      throw error;
    }
    return true;
  }

  /**
   * Reads the header and journal, which then cover every write submitted before this call. Returns
   * undefined if there is no header yet. Rejects with a StoreError or CodecError if they are damaged.
   */
  async read(entry: IndexEntry): Promise<StoredIndex | undefined> {
    await entry.file.publishing;
    await this.#store.readable();
    const { file, journalEnd, meta } = entry;
    const changed = [...entry.pending];
    const bytes = await this.#read(headerKey(meta.storageKey));
    const header = bytes && decodeHeader(bytes);
    if (header?.file !== file.id) return undefined;
    for (let number = header.journalStart; number < journalEnd; number += 1) {
      const journal = await this.#read(fileKey('journal', file.id, number));
      if (journal === undefined)
        throw new StoreError('corrupt', `index journal row ${number} is missing`);
      for (const element of decodeJournal(journal)) changed.push(element);
    }
    entry.journalLength = changed.length;
    return { header, changed };
  }

  async #read(key: Buffer): Promise<Buffer | undefined> {
    const pending = this.#store.derived.pending(key);
    const row = pending === undefined ? await this.#store.get(key) : pending.row;
    return row && bodyOf(row);
  }

  /** Removes the key's index, if it has one. The next load builds it again from the rows. */
  discard(meta: RecordKey): void {
    const entry = this.get(meta);
    if (entry === undefined) return;
    this.#entries.delete(meta);
    entry.pending = [];
    this.#store.derived.queue(deletion(headerKey(entry.meta.storageKey)));
    this.#store.write([]).listen(noop, noop);
    this.#files.release(entry.file);
  }

  discardAll(): void {
    for (const { meta } of [...this.#entries.entries]) this.discard(meta);
  }

  #queue(key: Buffer, bytes: Buffer): void {
    this.#store.derived.queue(encodeMetadataRow(key, bytes, this.#system.hashes.crc32));
  }
}

function ignoreStoreError(error: unknown): void {
  if (!(error instanceof StoreError)) throw error;
}
