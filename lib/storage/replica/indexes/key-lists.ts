/**
 * Lists the keys of a database apart from the records, so that SCAN need not read past collection
 * elements and other databases. A database gets a list once a scan has found mostly such rows. That
 * scan fills the list as it goes, and from then on each new or purged key costs one more row.
 *
 *   k | db u8 | data key without its family byte   an entry, with an empty checksummed row
 *   i | 3                                          u8 version (1) | generation u48 |
 *                                                  (db u8 | complete below position (7)) each
 */
import { ByteReader, CodecError } from '../../../base/byte-reader.ts';
import { ByteWriter } from '../../../base/byte-writer.ts';
import { allocPooled, copyUnlessLarge, emptyBytes } from '../../../base/bytes.ts';
import { StoreError } from '../../../base/errors.ts';
import { isPromise, noop } from '../../../base/maybe-promise.ts';
import type { StoreChange } from '../../engine/batch-row.ts';
import { familyRange, hasClientKeyPrefix, keyFamilies } from '../../engine/keys.ts';
import { encodeMetadataRow } from '../../engine/node-metadata.ts';
import type { Crc32 } from '../../engine/row.ts';
import type { Cursor, KeyRange, StorageEntry } from '../../engine/storage.ts';
import type { Store } from '../../engine/store.ts';
import { liveKeysCounter } from '../../records/counters.ts';
import { parseRecordKey, type RecordKey } from '../../records/record-key.ts';
import { readRowPages } from '../rows/row-pages.ts';
import { nonEmpty, type RowStore } from '../rows/row-store.ts';
import { bodyOf } from './index-rows.ts';
import { deletion } from './page-files.ts';

const version = 1;
const stateKey = Buffer.of(keyFamilies.index, 3);
/** After this many new keys, a list is dropped if its database now has most of the records. */
const keysPerReview = 10_000;
const rowsPerDelete = 1000;

/** Thrown by a cursor after it has dropped a damaged list. The scan must be repeated. */
export class DamagedKeyList extends Error {}

export interface KeyList {
  /** The list has every key before this scan position. */
  completeBelow: number;
  added: number;
}

export class KeyLists {
  readonly #store: Store;
  readonly #rows: RowStore;
  readonly #crc32: Crc32;
  readonly #lists = new Map<number, KeyList>();
  /** The running removals of old entries. No list can be created meanwhile. */
  #clearing: Promise<void> | undefined;
  #isStopped = false;

  constructor(store: Store, rows: RowStore, crc32: Crc32) {
    this.#store = store;
    this.#rows = rows;
    this.#crc32 = crc32;
  }

  /** Must finish before any record is written. */
  async start(): Promise<void> {
    const store = this.#store;
    try {
      const row = await store.get(stateKey);
      if (row === undefined) return;
      const state = decodeKeyListState(bodyOf(row));
      if (state.generation === store.derived.generation)
        for (const [db, completeBelow] of state.lists)
          this.#lists.set(db, { completeBelow, added: 0 });
      else this.#save();
    } catch (error) {
      if (!(error instanceof StoreError || error instanceof CodecError)) throw error;
      this.#save();
    }
    const dropIfLost = (): void => {
      if (store.lostRecords > 0) for (const db of [...this.#lists.keys()]) this.#drop(db);
    };
    dropIfLost();
    store.verified.listen(dropIfLost, noop);
    this.#clearUnused();
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#clearing;
  }

  of(db: number): KeyList | undefined {
    return this.#lists.get(db);
  }

  /** Starts an empty list. Returns false if that is not possible at the moment. */
  async create(db: number): Promise<boolean> {
    if (this.#lists.has(db) || this.#clearing !== undefined || !this.#hasSpace()) return false;
    // No scan may extend the list until it can see the keys that were written before.
    const list = { completeBelow: -1, added: 0 };
    this.#lists.set(db, list);
    await this.#store.readable();
    list.completeBelow = 0;
    this.#save();
    return true;
  }

  /** Adds the data keys that a scan has found from `list.completeBelow` up to position `to`. */
  async extend(db: number, list: KeyList, keys: readonly Buffer[], to: number): Promise<void> {
    if (this.#lists.get(db) !== list || !this.#hasSpace()) return;
    const remaining = keys.filter((key) => this.#mayExist(parseRecordKey(key)));
    try {
      await this.#store.write(remaining.map((key) => this.#entry(db, key)));
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      return;
    }
    list.completeBelow = Math.max(list.completeBelow, to);
    this.#save();
  }

  /** Adds to `changes` if the write of a top-level key creates or deletes its row. */
  onWrite(
    changes: StoreChange[],
    { db, storageKey }: RecordKey,
    isNew: boolean,
    isDeleted: boolean,
  ): void {
    const list = this.#lists.size === 0 ? undefined : this.#lists.get(db);
    if (list === undefined || !(isNew || isDeleted)) return;
    changes.push(isDeleted ? deletion(entryKey(db, storageKey)) : this.#entry(db, storageKey));
    if (isDeleted || ++list.added % keysPerReview !== 0) return;
    if (2 * this.#store.counter(liveKeysCounter(db)) > this.#store.records) this.#drop(db);
  }

  /**
   * Returns the database's top-level rows in a range of data keys for which the list is complete. Keys
   * without the prefix are not read, and get an empty row.
   */
  cursor(db: number, { from, to }: KeyRange, prefix: Buffer = emptyBytes): Cursor {
    const end =
      to[0] === keyFamilies.data ? entryKey(db, to) : Buffer.of(keyFamilies.keyList, db, 0xff);
    const entries = this.#store.cursor({ from: entryKey(db, from), to: end });
    const next = async (count: number): Promise<readonly StorageEntry[]> => {
      const rows: StorageEntry[] = [];
      while (rows.length === 0) {
        const page = await this.#nextEntries(db, entries, count);
        if (page.length === 0) break;
        for (const entry of page) {
          const key = Buffer.from(entry.key.subarray(1));
          key[0] = keyFamilies.data;
          const read = hasClientKeyPrefix(key, prefix) ? this.#read(key) : emptyBytes;
          const value = isPromise(read) ? await read : read;
          if (value !== undefined) rows.push({ key, value });
        }
      }
      return rows;
    };
    return { next, close: () => entries.close() };
  }

  async #nextEntries(db: number, entries: Cursor, count: number): Promise<readonly StorageEntry[]> {
    try {
      const page = await entries.next(count);
      if (page.every(({ key, value }) => this.#store.verify(key, value))) return page;
    } catch (error) {
      if (!(error instanceof StoreError && error.code === 'corrupt')) throw error;
    }
    this.#drop(db);
    throw new DamagedKeyList();
  }

  /** Like a cursor, this leaves it to the caller to reject a corrupt row. */
  #read(key: Buffer): Buffer | undefined | PromiseLike<Buffer | undefined> {
    const asCorrupt = (error: unknown): Buffer => {
      if (!(error instanceof StoreError && error.code === 'corrupt')) throw error;
      return emptyBytes;
    };
    try {
      const cached = this.#rows.peek(parseRecordKey(key));
      if (cached !== undefined) return nonEmpty(copyUnlessLarge(cached));
      const row = this.#store.get(key);
      return isPromise(row) ? row.then((found) => found, asCorrupt) : row;
    } catch (error) {
      return asCorrupt(error);
    }
  }

  #mayExist(recordKey: RecordKey): boolean {
    return this.#rows.peekForUpdate(recordKey)?.length !== 0;
  }

  #entry(db: number, dataKey: Buffer): StoreChange {
    return encodeMetadataRow(entryKey(db, dataKey), emptyBytes, this.#crc32);
  }

  #hasSpace(): boolean {
    return this.#store.state !== 'fenced' && !this.#store.space.isFull;
  }

  #drop(db: number): void {
    if (!this.#lists.delete(db)) return;
    this.#save();
    this.#clearUnused();
  }

  #save(): void {
    const { derived } = this.#store;
    const lists = [...this.#lists].map(
      ([db, { completeBelow }]) => [db, Math.max(completeBelow, 0)] as const,
    );
    const bytes = encodeKeyListState({ generation: derived.generation, lists });
    derived.queue(encodeMetadataRow(stateKey, bytes, this.#crc32));
  }

  /** Entries that remain after a failure only cost a lookup each. */
  #clearUnused(): void {
    const clearing = Promise.resolve(this.#clearing)
      .then(() => this.#deleteUnused())
      .catch((error: unknown) => {
        if (!(error instanceof StoreError)) throw error;
      })
      .finally(() => {
        if (this.#clearing === clearing) this.#clearing = undefined;
      });
    this.#clearing = clearing;
  }

  async #deleteUnused(): Promise<void> {
    await this.#store.readable();
    const family = familyRange('keyList');
    let { from } = family;
    for (const db of [...[...this.#lists.keys()].sort((a, b) => a - b), undefined]) {
      const to = db === undefined ? family.to : Buffer.of(keyFamilies.keyList, db);
      for await (const { rows } of readRowPages(
        this.#store,
        { from, to, keysOnly: true },
        rowsPerDelete,
      )) {
        if (this.#isStopped) return;
        if (rows.length > 0) await this.#store.write(rows.map(({ key }) => deletion(key)));
      }
      from = Buffer.of(keyFamilies.keyList, db ?? 0, 0xff);
    }
  }
}

function entryKey(db: number, dataKey: Buffer): Buffer {
  const key = allocPooled(dataKey.length + 1);
  key.set(dataKey, 1);
  key[0] = keyFamilies.keyList;
  key[1] = db;
  return key;
}

export interface KeyListState {
  readonly generation: number;
  readonly lists: readonly (readonly [db: number, completeBelow: number])[];
}

export function encodeKeyListState({ generation, lists }: KeyListState): Buffer {
  const writer = new ByteWriter(16).byte(version).u48(generation);
  for (const [db, completeBelow] of lists) writer.byte(db).timestamp(completeBelow);
  return writer.finish();
}

export function decodeKeyListState(bytes: Buffer): KeyListState {
  const reader = new ByteReader('the state of the key lists', bytes);
  const found = reader.byte();
  if (found !== version) throw reader.error(`has unknown version ${found}`);
  const generation = reader.u48();
  const lists: [number, number][] = [];
  while (!reader.isAtEnd) lists.push([reader.byte(), reader.timestamp()]);
  return { generation, lists };
}
