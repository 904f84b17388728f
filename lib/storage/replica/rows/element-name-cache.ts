/**
 * Caches the element names of small, recently created or scanned collections. Opening a cursor
 * costs as much as twenty writes, and deleting a short-lived key such as a job or session would
 * need several: to remove its rows and to verify that none remain. A key that has already needed a
 * scan may get a long list, because each scan of a queue steps over all of LevelDB's uncompacted
 * tombstones.
 *
 * A list contains every element row of its key, live or dead, committed or not. A name is added
 * before its first row is submitted and removed once the row's deletion commits. Nothing is known
 * about a key without a list. Short lists that have not been used recently move to the record cache.
 *
 * A key whose last row has gone is remembered apart from the lists and for longer, because a ring
 * checks it again when it purges the tombstone, minutes later.
 */
import { allocPooled, copyInto, readLatin1, writeLatin1 } from '../../../base/bytes.ts';
import { LinkedMap } from '../../../base/linked-map.ts';
import type { StorageEntry } from '../../engine/storage.ts';
import { childRecordKey, parentRecordKey, type RecordKey } from '../../records/record-key.ts';
import type { PackedNameLists } from './packed-name-lists.ts';

/** Maximum number of names cached for a collection that has not been scanned. */
export const maxCachedElementNames = 128;
/** A larger row makes a long list be dropped, because its rows are read hundreds at a time. */
const maxRowBytes = 8192;
/** A scan that finds more rows than this caches no names. Most such scans follow a DEL. */
const maxScannedRows = 20_000;

/** Approximate memory overhead per list and per name. */
const listBytes = 200;
const nameBytes = 48;

/** Lists are packed above this share of the budget, so that few have to be dropped at its limit. */
const packingShare = 1 / 2;

const noNames: ReadonlySet<string> = new Set();

interface List {
  readonly id: string;
  readonly hash32: number;
  /** The element suffixes (kind byte and name) of the storage keys. */
  readonly names: Set<string>;
  bytes: number;
  /** False while a scan is still populating the list. */
  isComplete: boolean;
  mayBeLong: boolean;
}

/** Receives each page of a scan over a collection's element rows. */
export type ScannedPageHandler = (found: readonly StorageEntry[], isLast: boolean) => void;

export class ElementNameCache {
  readonly #maxBytes: number;
  readonly #packed: PackedNameLists;
  /** By key ID, in order of last use. */
  readonly #lists = new LinkedMap<string, List>();
  #bytes = 0;
  /** Two generations of the IDs of keys without elements, with the same budget. */
  #youngEmpty = new Set<string>();
  #oldEmpty = new Set<string>();
  #youngEmptyBytes = 0;

  constructor(maxBytes: number, packed: PackedNameLists) {
    this.#maxBytes = maxBytes;
    this.#packed = packed;
  }

  /**
   * Returns an upper bound on the key's element row count, or undefined if its names are not
   * cached.
   */
  countOf(meta: RecordKey): number | undefined {
    return this.#completeNames(meta)?.size;
  }

  /**
   * Returns the sorted keys of all possible element rows, or undefined if the list is missing or
   * long.
   */
  recordKeysOf(meta: RecordKey): readonly RecordKey[] | undefined {
    const names = this.#completeNames(meta);
    return names && names.size <= maxCachedElementNames
      ? toRecordKeys(meta, [...names].sort())
      : undefined;
  }

  /** Like `recordKeysOf` for a list of any length, in insertion order and in pages of `count`. */
  pagesOf(meta: RecordKey, count: number): Iterable<readonly RecordKey[]> | undefined {
    const names = this.#completeNames(meta);
    return names && toPages(meta, [...names], count);
  }

  /** Starts a complete, empty list for a key that is known to have no elements. */
  startEmpty(meta: RecordKey): void {
    this.#create(meta).isComplete = true;
  }

  /**
   * Starts tracking the key's new elements and returns a callback for scanned pages. The last page
   * completes the list.
   */
  startScan(meta: RecordKey): ScannedPageHandler {
    const list = this.#touch(meta) ?? this.#create(meta);
    list.mayBeLong = true;
    let count = 0;
    return (found, isLast) => {
      count += found.length;
      if (count > maxScannedRows) {
        this.#drop(meta);
        return;
      }
      for (const { key, value } of found) this.#add(meta, key, value.length);
      list.isComplete ||= isLast;
      this.#noteIfEmpty(list);
    };
  }

  /** Adds an element's name. Call before its first row is submitted to storage. */
  add(element: RecordKey, rowBytes: number): void {
    const meta = parentRecordKey(element);
    if (this.#forgetEmpty(meta.id) && this.#touch(meta) === undefined) this.startEmpty(meta);
    this.#add(meta, element.storageKey, rowBytes);
  }

  /** Removes an element's name. Call once its row is deleted and no write to it is pending. */
  remove(element: RecordKey): void {
    const meta = parentRecordKey(element);
    const list = this.#touch(meta);
    if (list === undefined) return;
    const name = nameIn(element.storageKey, meta);
    if (list.names.delete(name)) this.#addBytes(list, -nameBytes - name.length);
    this.#noteIfEmpty(list);
  }

  #noteIfEmpty(list: List): void {
    const { id } = list;
    if (list.names.size > 0 || !list.isComplete || this.#lists.get(id) !== list) return;
    this.#youngEmpty.add(id);
    this.#youngEmptyBytes += nameBytes + id.length;
    if (this.#youngEmptyBytes <= this.#maxBytes / 2) return;
    this.#oldEmpty = this.#youngEmpty;
    this.#youngEmpty = new Set();
    this.#youngEmptyBytes = 0;
  }

  /** Returns true if the key was known to have no elements. */
  #forgetEmpty(id: string): boolean {
    const wasYoung = this.#youngEmpty.delete(id);
    return this.#oldEmpty.delete(id) || wasYoung;
  }

  /** Moves old lists to the record cache. This invalidates any row views obtained from that cache. */
  pack(): void {
    while (this.#bytes > this.#maxBytes * packingShare) {
      const list = this.#lists.oldest?.value as List;
      const { isComplete, names } = list;
      this.#delete(list);
      if (isComplete && names.size > 0 && names.size <= maxCachedElementNames)
        this.#packed.put(list, names);
    }
  }

  clear(): void {
    this.#lists.clear();
    this.#bytes = 0;
    this.#packed.clear();
    this.#youngEmpty.clear();
    this.#oldEmpty.clear();
    this.#youngEmptyBytes = 0;
  }

  #completeNames(meta: RecordKey): ReadonlySet<string> | undefined {
    const list = this.#touch(meta);
    if (list?.isComplete === true) return list.names;
    return this.#youngEmpty.has(meta.id) || this.#oldEmpty.has(meta.id) ? noNames : undefined;
  }

  #create(meta: RecordKey): List {
    this.#drop(meta);
    return this.#insert(meta, undefined);
  }

  #insert({ id, hash32 }: RecordKey, known: Set<string> | undefined): List {
    const names = known ?? new Set<string>();
    const isComplete = known !== undefined;
    const list: List = { id, hash32, names, bytes: 0, isComplete, mayBeLong: false };
    let bytes = listBytes + id.length;
    for (const { length } of names) bytes += nameBytes + length;
    this.#lists.set(id, list);
    this.#addBytes(list, bytes);
    return list;
  }

  #add(meta: RecordKey, storageKey: Buffer, rowBytes: number): void {
    const list = this.#touch(meta);
    if (list === undefined) return;
    const name = nameIn(storageKey, meta);
    if (list.names.has(name)) return;
    const bytes = nameBytes + name.length;
    const isFull =
      list.names.size >= maxCachedElementNames && (!list.mayBeLong || rowBytes > maxRowBytes);
    if (isFull || list.bytes + bytes > this.#maxBytes / 4) this.#delete(list);
    else {
      list.names.add(name);
      this.#addBytes(list, bytes);
    }
  }

  /** Returns the key's list and makes it the newest. A key has either a list or a packed one. */
  #touch(meta: RecordKey): List | undefined {
    const list = this.#lists.get(meta.id);
    if (list !== undefined) {
      this.#lists.set(meta.id, list);
      return list;
    }
    const names = this.#packed.take(meta);
    return names && this.#insert(meta, names);
  }

  #drop(meta: RecordKey): void {
    const list = this.#touch(meta);
    if (list !== undefined) this.#delete(list);
  }

  #delete({ id, bytes }: List): void {
    this.#lists.delete(id);
    this.#bytes -= bytes;
  }

  #addBytes(newest: List, bytes: number): void {
    newest.bytes += bytes;
    this.#bytes += bytes;
    while (this.#bytes > this.#maxBytes && this.#lists.size > 1)
      this.#delete(this.#lists.oldest?.value as List);
  }
}

function nameIn(storageKey: Buffer, meta: RecordKey): string {
  return readLatin1(storageKey, meta.storageKey.length, storageKey.length);
}

function toRecordKeys(meta: RecordKey, names: readonly string[]): readonly RecordKey[] {
  const prefix = meta.storageKey;
  return names.map((name) => {
    const key = allocPooled(prefix.length + name.length);
    copyInto(key, 0, prefix);
    writeLatin1(key, prefix.length, name);
    return childRecordKey(meta, key);
  });
}

function* toPages(
  meta: RecordKey,
  names: readonly string[],
  count: number,
): Iterable<readonly RecordKey[]> {
  for (let at = 0; at < names.length; at += count)
    yield toRecordKeys(meta, names.slice(at, at + count));
}
