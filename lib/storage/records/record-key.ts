/**
 * A `RecordKey` identifies a record by its database, slot, keyed hash and storage key. Collection
 * elements sort directly after their parent key and share its slot and `hash32`.
 */

import type { ByteReader } from '../../base/byte-reader.ts';
import { ownedCopy, view } from '../../base/bytes.ts';
import { hashableKey } from '../../base/hashable.ts';
import { halfSipHash } from '../../base/keyed-hash.ts';
import type { Dot } from '../../model/causal/version-vector.ts';
import { clusterPlacement, type KeyPlacement } from '../../model/ring/key-placement.ts';
import { slotCount } from '../../model/ring/slots.ts';
import { chunkKey, type Element, type ElementKind, elementKey } from '../engine/element-keys.ts';
import {
  dataKey,
  matchesClientKey,
  maxShortKeyBytes,
  parseDataKey,
  parseKeyLocation,
  topLevelKeyLength,
} from '../engine/keys.ts';

export class RecordKey {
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
  meta: RecordKey | undefined;
  /** The cached collection to which this element's change has already been applied. */
  appliedTo: object | undefined;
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
  matches(db: number, key: Buffer): boolean {
    const { storageKey } = this;
    const { length } = storageKey;
    if (key.length <= maxShortKeyBytes) return matchesClientKey(storageKey, 0, length, db, key);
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
export class KeyLocator {
  readonly placement: KeyPlacement;
  readonly #k0: number;
  readonly #k1: number;
  #prehashedKeys: readonly Buffer[] = [];
  #prehashes = new Uint32Array(0);
  #prehashIndex = 0;
  /** The last result, cached because consecutive requests often use the same key. */
  #last: RecordKey | undefined;

  constructor(ringKey: Buffer, placement: KeyPlacement = clusterPlacement) {
    this.placement = placement;
    this.#k0 = ringKey.readUInt32LE(0);
    this.#k1 = ringKey.readUInt32LE(4);
  }

  /** Returns the `RecordKey` for a client key. `key` may be a borrowed buffer. */
  locate(db: number, key: Buffer): RecordKey {
    const last = this.#last;
    if (last?.matches(db, key) === true) {
      if (this.#prehashedKeys[this.#prehashIndex] === key) this.#prehashIndex += 1;
      return last;
    }
    const slot = this.placement.slotOf(key);
    const hash32 = this.hashOf(key);
    this.#last = new RecordKey(db, slot, hash32, dataKey({ slot, hash32, db }, key));
    return this.#last;
  }

  /** Like `locate`, but returns the key of `element` within the collection if one is given. */
  locateIn(db: number, key: Buffer, element: Element | undefined): RecordKey {
    const meta = this.locate(db, key);
    return element === undefined ? meta : elementRecordKey(meta, element.kind, element.name);
  }

  /** Hashes keys that will be located next, so that `locate` need not hash them again. */
  prehash(keys: readonly Buffer[]): Uint32Array {
    const hashes = new Uint32Array(keys.length);
    for (let at = 0; at < keys.length; at += 1) hashes[at] = this.#hash(keys[at] as Buffer);
    this.#prehashedKeys = keys;
    this.#prehashes = hashes;
    this.#prehashIndex = 0;
    return hashes;
  }

  /** Returns the `hash32` of a client key. */
  hashOf(key: Buffer): number {
    const at = this.#prehashIndex;
    if (this.#prehashedKeys[at] !== key) return this.#hash(key);
    this.#prehashIndex = at + 1;
    return this.#prehashes[at] as number;
  }

  #hash(key: Buffer): number {
    return halfSipHash(this.#k0, this.#k1, key);
  }
}

export function parseRecordKey(storageKey: Buffer): RecordKey {
  const { db, slot, hash32 } = parseKeyLocation(storageKey);
  const metaKeyBytes = topLevelKeyLength(storageKey);
  if (metaKeyBytes === storageKey.length) return new RecordKey(db, slot, hash32, storageKey);
  return new RecordKey(db, slot, hash32, storageKey, elementHash(hash32, storageKey, metaKeyBytes));
}

/**
 * Copies a record key for long-term use. The original would pin a pooled buffer shared with many
 * other operations.
 */
export function copyRecordKey({ storageKey }: RecordKey): RecordKey {
  return parseRecordKey(ownedCopy(storageKey));
}

/** Returns the record key of an element of collection `meta`. See `elementKey` for `name`. */
export function elementRecordKey(
  meta: RecordKey,
  kind: ElementKind,
  name: Buffer | string,
  isNew = false,
): RecordKey {
  return childRecordKey(meta, elementKey(meta.storageKey, kind, name), isNew);
}

/** Returns the record key for an element or chunk whose storage key extends that of `meta`. */
export function childRecordKey(meta: RecordKey, key: Buffer, isNew = false): RecordKey {
  const { db, slot, hash32 } = meta;
  const hash = elementHash(hash32, key, meta.storageKey.length);
  const recordKey = new RecordKey(db, slot, hash32, key, hash, isNew);
  recordKey.meta = meta;
  return recordKey;
}

/** Returns the record key for a new snapshot chunk of collection `meta`. */
export function chunkRecordKey(meta: RecordKey, snapshot: Dot, index: number): RecordKey {
  return childRecordKey(meta, chunkKey(meta.storageKey, snapshot, index), true);
}

/** Returns the key of the collection that contains the element. */
export function parentRecordKey(element: RecordKey): RecordKey {
  const { db, slot, hash32, storageKey } = element;
  element.meta ??= new RecordKey(
    db,
    slot,
    hash32,
    view(storageKey, 0, topLevelKeyLength(storageKey)),
  );
  return element.meta;
}

/** Lets an element reuse the parent key of `neighbor`, if both belong to the same collection. */
export function shareParentKey(recordKey: RecordKey, neighbor: RecordKey): void {
  if (!recordKey.isElement || recordKey.hash32 !== neighbor.hash32) return;
  const meta = neighbor.isElement ? parentRecordKey(neighbor) : neighbor;
  if (isElementOf(recordKey, meta)) recordKey.meta = meta;
}

/** Returns the ID of the top-level key, which for an element is its collection. */
export function topLevelKeyId(recordKey: RecordKey): string {
  return recordKey.isElement ? parentRecordKey(recordKey).id : recordKey.id;
}

export function isElementOf({ isElement, storageKey }: RecordKey, meta: RecordKey): boolean {
  const metaKeyBytes = meta.storageKey.length;
  if (!isElement || topLevelKeyLength(storageKey) !== metaKeyBytes) return false;
  return view(storageKey, 0, metaKeyBytes).equals(meta.storageKey);
}

const elementSalt = 0x5bd1e995;

/**
 * Seeded with the parent key's hash, which clients do not know, so they cannot force collisions.
 */
function elementHash(hash32: number, key: Buffer, metaKeyBytes: number): number {
  return halfSipHash(hash32, elementSalt, key, metaKeyBytes);
}

/** Reads a length-prefixed storage key from a peer message, copying its bytes. */
export function readRecordKey(reader: ByteReader): RecordKey {
  return validateRecordKey(reader, reader.copy(reader.varint()));
}

/** Like `readRecordKey`, but borrows the message's buffer instead of copying. */
export function readBorrowedRecordKey(reader: ByteReader): RecordKey {
  return validateRecordKey(reader, reader.bytes(reader.varint()));
}

/** Parses a storage key that `reader` has supplied. */
export function validateRecordKey(reader: ByteReader, storageKey: Buffer): RecordKey {
  const recordKey = parseRecordKey(storageKey);
  if (recordKey.slot >= slotCount) throw reader.error('has an invalid slot number');
  return recordKey;
}

/** Up to this many keys are checked for duplicates pairwise, which avoids building string ids. */
const pairwiseLimit = 8;

function hasOwnHash({ memoryHash }: RecordKey, at: number, all: readonly RecordKey[]): boolean {
  return all.findIndex((other) => other.memoryHash === memoryHash) === at;
}

export function distinctKeys(recordKeys: readonly RecordKey[]): readonly RecordKey[] {
  const { length } = recordKeys;
  if (length < 2 || (length <= pairwiseLimit && recordKeys.every(hasOwnHash))) return recordKeys;
  return [...new Map(recordKeys.map((recordKey) => [recordKey.id, recordKey])).values()];
}

export function distinctSlots(recordKeys: readonly RecordKey[]): readonly number[] {
  const only = recordKeys.length === 1 ? recordKeys[0] : undefined;
  return only === undefined ? [...new Set(recordKeys.map(({ slot }) => slot))] : [only.slot];
}
