/**
 * Caches the element names of small, recently created or scanned collections. Opening a cursor
 * costs as much as twenty writes, and deleting a short-lived key such as a job or session would
 * need several: to remove its rows and to verify that none remain. A key that has already needed a
 * scan may get a long list, because each scan of a queue steps over all of LevelDB's uncompacted
 * tombstones.
 *
 * A list contains every element row of its key, live or dead, committed or not. A name is added
 * before its first row is submitted and removed once the row's deletion commits. Nothing is known
 * about a key without a list.
 */
import { fromMapKey, mapKey, readLatin1 } from '../../../base/bytes.ts';
import type { Put } from '../../engine/storage.ts';
import { headPlaceOf, type Place, placeOfStorageKey } from '../../records/place.ts';

/** Maximum number of names cached for a collection that has not been scanned. */
export const listedMax = 128;
/** A larger row makes a long list be dropped, because its rows are read hundreds at a time. */
const rowBytesMax = 8192;
/** A scan that finds more rows than this caches no names. Most such scans follow a DEL. */
const learntMax = 20_000;

/** Approximate memory overhead per list and per name. */
const listBytes = 200;
const nameBytes = 48;

interface List {
  /** The element suffixes (kind byte and name) of the storage keys. */
  readonly names: Set<string>;
  bytes: number;
  /** False while a scan is still populating the list. */
  isWhole: boolean;
  mayBeLong: boolean;
}

/** Receives each page of a scan over a collection's element rows. */
export type Learnt = (found: readonly Put[], isLast: boolean) => void;

export class ElementLists {
  readonly #bytesMax: number;
  /**
   * Two generations of lists, by key ID. When the young generation reaches half the budget, it
   * replaces the old one.
   */
  #young = new Map<string, List>();
  #old = new Map<string, List>();
  #youngBytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /**
   * Returns an upper bound on the key's element row count, or undefined if its names are not
   * cached.
   */
  countOf({ id }: Place): number | undefined {
    return this.#whole(id)?.size;
  }

  /**
   * Returns the sorted keys of all possible element rows, or undefined if the list is missing or
   * long.
   */
  placesOf(head: Place): readonly Place[] | undefined {
    const names = this.#whole(head.id);
    return names && names.size <= listedMax ? placesBelow(head, [...names].sort()) : undefined;
  }

  /** Like `recordKeysOf` for a list of any length, in insertion order and in pages of `count`. */
  pagesOf(head: Place, count: number): Iterable<readonly Place[]> | undefined {
    const names = this.#whole(head.id);
    return names && pagesBelow(head, [...names], count);
  }

  /** Starts a complete, empty list for a key that is known to have no elements. */
  begin({ id }: Place): void {
    this.#begin(id).isWhole = true;
  }

  /**
   * Starts tracking the key's new elements and returns a callback for scanned pages. The last page
   * completes the list.
   */
  learn(head: Place): Learnt {
    const list = this.#use(head.id) ?? this.#begin(head.id);
    list.mayBeLong = true;
    let count = 0;
    return (found, isLast) => {
      count += found.length;
      if (count > learntMax) {
        this.#drop(head.id);
        return;
      }
      for (const { key, value } of found) this.#add(head, key, value.length);
      list.isWhole ||= isLast;
    };
  }

  /** Adds an element's name. Call before its first row is submitted to storage. */
  add(element: Place, rowBytes: number): void {
    this.#add(headPlaceOf(element), element.storageKey, rowBytes);
  }

  /** Removes an element's name. Call once its row is deleted and no write to it is pending. */
  remove(element: Place): void {
    const head = headPlaceOf(element);
    const list = this.#use(head.id);
    if (list === undefined) return;
    const name = nameIn(element.storageKey, head);
    if (list.names.delete(name)) this.#weigh(list, -nameBytes - name.length);
  }

  clear(): void {
    this.#young.clear();
    this.#old.clear();
    this.#youngBytes = 0;
  }

  #whole(id: string): ReadonlySet<string> | undefined {
    const list = this.#young.get(id) ?? this.#old.get(id);
    return list?.isWhole === true ? list.names : undefined;
  }

  #begin(id: string): List {
    this.#drop(id);
    const list: List = { names: new Set(), bytes: 0, isWhole: false, mayBeLong: false };
    this.#young.set(id, list);
    this.#weigh(list, listBytes + id.length);
    return list;
  }

  #add(head: Place, storageKey: Buffer, rowBytes: number): void {
    const { id } = head;
    const list = this.#use(id);
    if (list === undefined) return;
    const name = nameIn(storageKey, head);
    if (list.names.has(name)) return;
    const bytes = nameBytes + name.length;
    const isFull = list.names.size >= listedMax && (!list.mayBeLong || rowBytes > rowBytesMax);
    if (isFull || list.bytes + bytes > this.#bytesMax / 4) this.#drop(id);
    else {
      list.names.add(name);
      this.#weigh(list, bytes);
    }
  }

  /** Returns the key's list and promotes it to the young generation. */
  #use(id: string): List | undefined {
    const young = this.#young.get(id);
    if (young !== undefined) return young;
    const old = this.#old.get(id);
    if (old === undefined) return undefined;
    this.#old.delete(id);
    this.#young.set(id, old);
    this.#youngBytes += old.bytes;
    return old;
  }

  #drop(id: string): void {
    this.#youngBytes -= this.#use(id)?.bytes ?? 0;
    this.#young.delete(id);
  }

  #weigh(young: List, bytes: number): void {
    young.bytes += bytes;
    this.#youngBytes += bytes;
    if (this.#youngBytes <= this.#bytesMax / 2) return;
    this.#old = this.#young;
    this.#young = new Map();
    this.#youngBytes = 0;
  }
}

function nameIn(storageKey: Buffer, head: Place): string {
  return readLatin1(storageKey, head.storageKey.length, storageKey.length);
}

function placesBelow({ storageKey }: Place, names: readonly string[]): readonly Place[] {
  const head = mapKey(storageKey);
  return names.map((name) => placeOfStorageKey(fromMapKey(head + name)));
}

function* pagesBelow(
  head: Place,
  names: readonly string[],
  count: number,
): Iterable<readonly Place[]> {
  for (let at = 0; at < names.length; at += count)
    yield placesBelow(head, names.slice(at, at + count));
}
