/**
 * The names of the element rows of small keys that were made or read lately. A cursor costs as much
 * as twenty writes, and a job or a session that ends would need several: to remove its rows, and
 * to make sure that none is left. A key whose rows had to be searched may have a long list: in a
 * queue each search would step over all rows that the engine has deleted and not dropped yet.
 *
 * A list has every element of its key that the storage holds or has been handed, dead or alive.
 * A name is added before its first row is handed over, and taken out once the deletion of that row
 * is committed. A key without a list may have any.
 */
import { fromMapKey, mapKey, textIn } from '../../../base/bytes.ts';
import type { Put } from '../../engine/storage.ts';
import { headPlaceOf, type Place, placeOfStorageKey } from '../../records/place.ts';

/** A list with more names is long. */
export const listedMax = 128;
/** A long list takes no larger rows: hundreds of its rows are read at a time. */
const rowBytesMax = 8192;
/** A key in which more rows are found gets no list: most such searches follow a DEL. */
const learntMax = 20_000;

/** The memory of a list and of a name beside their characters, roughly. */
const listBytes = 200;
const nameBytes = 48;

interface List {
  /** What stands behind the key in the storage keys of its elements. */
  readonly names: Set<string>;
  bytes: number;
  /** False: the storage is still being read for it. */
  isWhole: boolean;
  mayBeLong: boolean;
}

/** Takes the rows of all elements that a key had, page by page. */
export type Learnt = (found: readonly Put[], isLast: boolean) => void;

export class ElementLists {
  readonly #bytesMax: number;
  /** By the id of the key. When the young ones take half the memory, the old ones are dropped. */
  #young = new Map<string, List>();
  #old = new Map<string, List>();
  #youngBytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** How many rows the elements of a key have at most; undefined: it has no list. */
  countOf({ id }: Place): number | undefined {
    return this.#whole(id)?.size;
  }

  /** Where the elements of a key may have rows, in their order; undefined: it has no short list. */
  placesOf(head: Place): readonly Place[] | undefined {
    const names = this.#whole(head.id);
    return names && names.size <= listedMax ? placesBelow(head, [...names].sort()) : undefined;
  }

  /** The same for a list of any length, the oldest first, so many at a time. */
  pagesOf(head: Place, count: number): Iterable<readonly Place[]> | undefined {
    const names = this.#whole(head.id);
    return names && pagesBelow(head, [...names], count);
  }

  /** The key certainly has no element. */
  begin({ id }: Place): void {
    this.#begin(id).isWhole = true;
  }

  /** Notes the elements that come to a key from now on. The last page makes the list whole. */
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

  /** The first row of an element is about to be handed to the storage. */
  add(element: Place, rowBytes: number): void {
    this.#add(headPlaceOf(element), element.storageKey, rowBytes);
  }

  /** The row of an element is gone, and no other is on its way. */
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

  /** The list of a key, which is among the young ones afterwards. */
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
  return textIn(storageKey, head.storageKey.length, storageKey.length);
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
