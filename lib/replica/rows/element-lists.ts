/**
 * The names of the element rows of small keys that were made or read lately. A cursor costs as much
 * as twenty writes, and a job or a session that ends would need several: to remove its rows, and
 * to make sure that none is left.
 *
 * A list has every element of its key that the storage holds or has been handed, dead or alive.
 * A name is added before its first row is handed over, and taken out once the deletion of that row
 * is committed. A key without a list may have any.
 */
import { fromMapKey, mapKey, textIn } from '../../base/bytes.ts';
import { headPlaceOf, type Place, placeOfStorageKey } from '../../records/place.ts';

/** A key with more rows has no list. */
export const listedMax = 128;

/** The memory of a list and of a name beside their characters, roughly. */
const listBytes = 200;
const nameBytes = 32;

interface List {
  /** What stands behind the key in the storage keys of its elements. */
  readonly names: string[];
  bytes: number;
  /** False: the storage is still being read for it. */
  isWhole: boolean;
}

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
    return this.#whole(id)?.length;
  }

  /** Where the elements of a key may have rows, in their order; undefined: it has no list. */
  placesOf({ id, storageKey }: Place): readonly Place[] | undefined {
    const names = this.#whole(id)?.toSorted();
    if (names === undefined) return undefined;
    const head = mapKey(storageKey);
    return names.map((name) => placeOfStorageKey(fromMapKey(head + name)));
  }

  /** The key certainly has no element. */
  begin({ id }: Place): void {
    this.#begin(id).isWhole = true;
  }

  /**
   * Notes the elements that come to a key from now on. The answer takes the storage keys of all
   * that came before, and makes the list whole.
   */
  learn(head: Place): (found: readonly Buffer[]) => void {
    const list = this.#begin(head.id);
    return (found) => {
      for (const storageKey of found) this.#add(head, storageKey);
      list.isWhole = true;
    };
  }

  /** The first row of an element is about to be handed to the storage. */
  add(element: Place): void {
    this.#add(headPlaceOf(element), element.storageKey);
  }

  /** The row of an element is gone, and no other is on its way. */
  remove(element: Place): void {
    const head = headPlaceOf(element);
    const list = this.#use(head.id);
    if (list === undefined) return;
    const name = nameIn(element.storageKey, head);
    const at = list.names.indexOf(name);
    if (at < 0) return;
    list.names.splice(at, 1);
    this.#weigh(list, -nameBytes - name.length);
  }

  clear(): void {
    this.#young.clear();
    this.#old.clear();
    this.#youngBytes = 0;
  }

  #whole(id: string): readonly string[] | undefined {
    const list = this.#young.get(id) ?? this.#old.get(id);
    return list?.isWhole === true ? list.names : undefined;
  }

  #begin(id: string): List {
    this.#drop(id);
    const list: List = { names: [], bytes: 0, isWhole: false };
    this.#young.set(id, list);
    this.#weigh(list, listBytes + id.length);
    return list;
  }

  #add(head: Place, storageKey: Buffer): void {
    const { id } = head;
    const list = this.#use(id);
    if (list === undefined) return;
    const name = nameIn(storageKey, head);
    if (list.names.includes(name)) return;
    const bytes = nameBytes + name.length;
    if (list.names.length === listedMax || list.bytes + bytes > this.#bytesMax / 8) this.#drop(id);
    else {
      list.names.push(name);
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
