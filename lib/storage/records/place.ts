/**
 * A `RecordKey` identifies a record by its database, slot, keyed hash and storage key. Collection
 * elements sort directly after their parent key and share its slot and `hash32`.
 */

import type { ByteReader } from '../../base/byte-reader.ts';
import { ownedCopy, view } from '../../base/bytes.ts';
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
  /**
   * Hash for in-memory lookups. It equals `hash32` for a top-level key and differs for each
   * element.
   */
  readonly memoryHash: number;
  readonly isElement: boolean;
  /** True if the element name was just generated, so no row can exist for it yet. */
  readonly isNew: boolean;
  /** For an element, the cached key of its collection. */
  head: Place | undefined;
  /** The cached collection to which this element's change has already been applied. */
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

  /** True if this identifies the given top-level client key. */
  isOf(db: number, key: Buffer): boolean {
    const { storageKey } = this;
    const { length } = storageKey;
    if (key.length <= quickKeyBytesMax) return isKeyOf(storageKey, 0, length, db, key);
    return this.db === db && this.key.equals(key) && !this.isElement;
  }

  /** The client-visible key name. For an element, this is the name of its collection. */
  get key(): Buffer {
    return parseDataKey(this.storageKey).key;
  }

  /** A string form of the storage key, for use in Maps. */
  get id(): string {
    this.#id ??= hashableKey(this.storageKey);
    return this.#id;
  }
}

/**
 * Maps client keys to `RecordKey`s. The hash is keyed with the ring's secret so that clients cannot
 * force collisions.
 */
export class Locator {
  readonly #k0: number;
  readonly #k1: number;
  #ahead: readonly Buffer[] = [];
  #aheadHashes = new Uint32Array(0);
  #aheadAt = 0;
  /** The last result, cached because consecutive requests often use the same key. */
  #last: Place | undefined;

  constructor(ringKey: Buffer) {
    this.#k0 = ringKey.readUInt32LE(0);
    this.#k1 = ringKey.readUInt32LE(4);
  }

  /** Returns the `RecordKey` for a client key. `key` may be a borrowed buffer. */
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

  /** Like `locate`, but returns the key of `element` within the collection if one is given. */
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

  /** Returns the `hash32` of a client key. */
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

/**
 * Copies a record key for long-term use. The original would pin a pooled buffer shared with many
 * other operations.
 */
export function lastingPlace({ storageKey }: Place): Place {
  return placeOfStorageKey(ownedCopy(storageKey));
}

/** Returns the record key of an element of collection `meta`. See `elementKey` for `name`. */
export function placeOfElement(
  head: Place,
  kind: ElementKind,
  name: Buffer | string,
  isNew = false,
): Place {
  return placeBehind(head, elementKey(head.storageKey, kind, name), isNew);
}

/** Returns the record key for an element or chunk whose storage key extends that of `meta`. */
export function placeBehind(head: Place, key: Buffer, isNew = false): Place {
  const { db, slot, hash32 } = head;
  const hash = elementHash(hash32, key, head.storageKey.length);
  const place = new Place(db, slot, hash32, key, hash, isNew);
  place.head = head;
  return place;
}

/** Returns the record key for a new snapshot chunk of collection `meta`. */
export function placeOfCrate(head: Place, fill: Dot, index: number): Place {
  return placeBehind(head, crateKey(head.storageKey, fill, index), true);
}

/** Returns the key of the collection that contains the element. */
export function headPlaceOf(element: Place): Place {
  const { db, slot, hash32, storageKey } = element;
  element.head ??= new Place(db, slot, hash32, view(storageKey, 0, headBytesOf(storageKey)));
  return element.head;
}

/** Returns the ID of the top-level key, which for an element is its collection. */
export function keyIdOf(place: Place): string {
  return place.isElement ? headPlaceOf(place).id : place.id;
}

export function isElementOf({ isElement, storageKey }: Place, head: Place): boolean {
  const headEnd = head.storageKey.length;
  if (!isElement || headBytesOf(storageKey) !== headEnd) return false;
  return view(storageKey, 0, headEnd).equals(head.storageKey);
}

const elementSalt = 0x5bd1e995;

/**
 * Seeded with the parent key's hash, which clients do not know, so they cannot force collisions.
 */
function elementHash(hash32: number, key: Buffer, headBytes: number): number {
  return halfSipHash(hash32, elementSalt, key, headBytes);
}

/** Reads a length-prefixed storage key from a peer message, copying its bytes. */
export function readPlace(reader: ByteReader): Place {
  return placeNamed(reader, reader.copy(reader.varint()));
}

/** Like `readRecordKey`, but borrows the message's buffer instead of copying. */
export function viewPlace(reader: ByteReader): Place {
  return placeNamed(reader, reader.bytes(reader.varint()));
}

function placeNamed(reader: ByteReader, storageKey: Buffer): Place {
  const place = placeOfStorageKey(storageKey);
  if (place.slot >= slotCount) throw reader.error('has an invalid slot number');
  return place;
}
