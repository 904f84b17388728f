/**
 * The place of a record: its slot, its keyed hash, and its key in the storage. The elements of a
 * collection lie behind the key that they belong to, and share its slot and `hash32`.
 */

import type { ByteReader } from '../../base/byte-reader.ts';
import { own, view } from '../../base/bytes.ts';
import { hashableKey } from '../../base/hashable.ts';
import { halfSipHash } from '../../base/keyed-hash.ts';
import type { Dot } from '../../model/causal/version-vector.ts';
import { slotCount, slotOf } from '../../model/ring/slots.ts';
import { crateKey, type Element, type ElementKind, elementKey } from '../engine/element-keys.ts';
import {
  dataKey,
  headBytesOf,
  isKeyOf,
  parseDataKey,
  placeOfDataKey,
  quickKeyBytesMax,
} from '../engine/keys.ts';

export class Place {
  readonly db: number;
  readonly slot: number;
  readonly hash32: number;
  readonly storageKey: Buffer;
  /** What finds the record in memory; as `hash32`, but different for each element of a key. */
  readonly memoryHash: number;
  readonly isElement: boolean;
  /** Its name was made up just now, so nothing can be stored there. */
  readonly isNew: boolean;
  /** The key that an element belongs to, if that was at hand. */
  head: Place | undefined;
  /** The collection in memory that has the change of this element already. */
  changedIn: object | undefined;
  #id: string | undefined;

  constructor(
    db: number,
    slot: number,
    hash32: number,
    storageKey: Buffer,
    elementHash: number | undefined = undefined,
    isNew = false,
  ) {
    this.db = db;
    this.slot = slot;
    this.hash32 = hash32;
    this.storageKey = storageKey;
    this.isElement = elementHash !== undefined;
    this.isNew = isNew;
    this.memoryHash = elementHash ?? hash32;
  }

  /** Whether it is that of this client's key. */
  isOf(db: number, key: Buffer): boolean {
    const { storageKey } = this;
    const { length } = storageKey;
    if (key.length <= quickKeyBytesMax) return isKeyOf(storageKey, 0, length, db, key);
    return this.db === db && this.key.equals(key) && !this.isElement;
  }

  /** The client's name of the key, also if this is an element of it. */
  get key(): Buffer {
    return parseDataKey(this.storageKey).key;
  }

  /** Stands for the storage key in Maps. */
  get id(): string {
    this.#id ??= hashableKey(this.storageKey);
    return this.#id;
  }
}

/**
 * Makes places. The hash is keyed by the ring key, so that clients cannot cause collisions on
 * purpose.
 */
export class Locator {
  readonly #k0: number;
  readonly #k1: number;
  #ahead: readonly Buffer[] = [];
  #aheadHashes = new Uint32Array(0);
  #aheadAt = 0;
  /** Requests on one key come in runs. */
  #last: Place | undefined;

  constructor(ringKey: Buffer) {
    this.#k0 = ringKey.readUInt32LE(0);
    this.#k1 = ringKey.readUInt32LE(4);
  }

  /** `key` is borrowed. */
  locate(db: number, key: Buffer): Place {
    const last = this.#last;
    if (last?.isOf(db, key) === true) {
      if (this.#ahead[this.#aheadAt] === key) this.#aheadAt += 1;
      return last;
    }
    const slot = slotOf(key);
    const hash32 = this.hashOf(key);
    this.#last = new Place(db, slot, hash32, dataKey({ slot, hash32, db }, key));
    return this.#last;
  }

  /** As `locate`; `element`: the place of this element of the key. */
  locateIn(db: number, key: Buffer, element: Element | undefined): Place {
    const head = this.locate(db, key);
    return element === undefined ? head : placeOfElement(head, element.kind, element.name);
  }

  /** Hashes keys that will be located next, so that `locate` need not hash them again. */
  hashAhead(keys: readonly Buffer[]): Uint32Array {
    const hashes = new Uint32Array(keys.length);
    for (let at = 0; at < keys.length; at += 1) hashes[at] = this.#hash(keys[at] as Buffer);
    this.#ahead = keys;
    this.#aheadHashes = hashes;
    this.#aheadAt = 0;
    return hashes;
  }

  /** The `hash32` of its place. */
  hashOf(key: Buffer): number {
    const at = this.#aheadAt;
    if (this.#ahead[at] !== key) return this.#hash(key);
    this.#aheadAt = at + 1;
    return this.#aheadHashes[at] as number;
  }

  #hash(key: Buffer): number {
    return halfSipHash(this.#k0, this.#k1, key);
  }
}

export function placeOfStorageKey(storageKey: Buffer): Place {
  const { db, slot, hash32 } = placeOfDataKey(storageKey);
  const headBytes = headBytesOf(storageKey);
  if (headBytes === storageKey.length) return new Place(db, slot, hash32, storageKey);
  return new Place(db, slot, hash32, storageKey, elementHash(hash32, storageKey, headBytes));
}

/** To be kept for any time: the bytes of others lie in a page with those of many operations. */
export function lastingPlace({ storageKey }: Place): Place {
  return placeOfStorageKey(own(storageKey));
}

/** An element of the key at `head`. `name`: as in `elementKey`. */
export function placeOfElement(
  head: Place,
  kind: ElementKind,
  name: Buffer | string,
  isNew = false,
): Place {
  return placeBehind(head, elementKey(head.storageKey, kind, name), isNew);
}

/** Of a storage key that goes on behind that of `head`, whatever with. */
export function placeBehind(head: Place, key: Buffer, isNew = false): Place {
  const { db, slot, hash32 } = head;
  const hash = elementHash(hash32, key, head.storageKey.length);
  const place = new Place(db, slot, hash32, key, hash, isNew);
  place.head = head;
  return place;
}

/** A new crate of the key at `head`. */
export function placeOfCrate(head: Place, fill: Dot, index: number): Place {
  return placeBehind(head, crateKey(head.storageKey, fill, index), true);
}

/** The key that an element belongs to. */
export function headPlaceOf(element: Place): Place {
  const { db, slot, hash32, storageKey } = element;
  element.head ??= new Place(db, slot, hash32, view(storageKey, 0, headBytesOf(storageKey)));
  return element.head;
}

/** The id of a key, for its elements too. */
export function keyIdOf(place: Place): string {
  return place.isElement ? headPlaceOf(place).id : place.id;
}

export function isElementOf({ isElement, storageKey }: Place, head: Place): boolean {
  const headEnd = head.storageKey.length;
  if (!isElement || headBytesOf(storageKey) !== headEnd) return false;
  return view(storageKey, 0, headEnd).equals(head.storageKey);
}

const elementSalt = 0x5bd1e995;

/** Clients do not know the hash of the key, so they cannot cause collisions on purpose. */
function elementHash(hash32: number, key: Buffer, headBytes: number): number {
  return halfSipHash(hash32, elementSalt, key, headBytes);
}

/**
 * Reads a place from a message: the length of the storage key, then the key. The place owns its
 * bytes.
 */
export function readPlace(reader: ByteReader): Place {
  return placeNamed(reader, reader.copy(reader.varint()));
}

/** As `readPlace`, but the place borrows the bytes. */
export function viewPlace(reader: ByteReader): Place {
  return placeNamed(reader, reader.bytes(reader.varint()));
}

function placeNamed(reader: ByteReader, storageKey: Buffer): Place {
  const place = placeOfStorageKey(storageKey);
  if (place.slot >= slotCount) throw reader.error('names no slot');
  return place;
}
