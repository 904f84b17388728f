/**
 * Storage keys for collection elements. An element key is the collection's data key (`meta`),
 * followed by a kind byte and the element name. A collection's elements therefore form a contiguous
 * range directly after its metadata record, sorted bytewise by name:
 *
 *   meta                  the metadata record
 *   meta | 1 | 'colour'   a hash field
 *   meta | 1 | 'size'
 *
 * The elements are followed by chunks, which hold thousands of elements each
 * (model/collections/chunks.ts). A chunk is keyed by the dot of its base snapshot
 * (storage/records/base-snapshots.ts) and an index:
 *
 *   meta | 6 | dot | 0 u32
 *   meta | 6 | dot | 1 u32
 */
import {
  allocPooled,
  copyInto,
  emptyBytes,
  ownedCopy,
  writeLatin1,
  writeU32,
} from '../../base/bytes.ts';
import { StoreError } from '../../base/errors.ts';
import { segmentsKind } from '../../model/causal/record.ts';
import { dotBytes, readDot, writeDots } from '../../model/causal/record-codec.ts';
import type { Dot } from '../../model/causal/version-vector.ts';
import {
  keyFamilies,
  keyLengthOffset,
  keySuccessor,
  prefixUpperBound,
  topLevelKeyLength,
} from './keys.ts';
import type { KeyRange } from './storage.ts';

/** These codes are stored on disk. Add new ones, but never change existing ones. */
export const elementKinds = {
  hash: 1,
  set: 2,
  sortedSet: 3,
  list: 4,
  stream: 5,
  /** Segments (model/strings/segments.ts). Unlike other elements, they follow the chunks. */
  string: segmentsKind as typeof segmentsKind,
} as const;

export type ElementKind = keyof typeof elementKinds;

/** The kind byte that marks a chunk key. */
const chunkKind = 6;
/** Size of the index at the end of a chunk key. */
export const chunkIndexBytes = 4;

export interface Element {
  readonly kind: ElementKind;
  /** Shares memory with the parsed key. */
  readonly name: Buffer;
}

const kindNames = new Map(
  Object.entries(elementKinds).map(([name, byte]) => [byte as number, name as ElementKind]),
);

/** Returns the element kind for a stored code, or undefined if the code is unknown. */
export function elementKindOf(code: number | undefined): ElementKind | undefined {
  return kindNames.get(code ?? 0);
}

/** Builds an element's storage key. `name` is either raw bytes or a string from `mapKey`. */
export function elementKey(metaKey: Buffer, kind: ElementKind, name: Buffer | string): Buffer {
  const bytes = allocPooled(metaKey.length + 1 + name.length);
  copyInto(bytes, 0, metaKey);
  bytes[metaKey.length] = elementKinds[kind];
  if (typeof name === 'string') writeLatin1(bytes, metaKey.length + 1, name);
  else copyInto(bytes, metaKey.length + 1, name);
  return bytes;
}

export function chunkKey(metaKey: Buffer, snapshot: Dot, index: number): Buffer {
  const bytes = allocPooled(metaKey.length + 1 + dotBytes + chunkIndexBytes);
  copyInto(bytes, 0, metaKey);
  bytes[metaKey.length] = chunkKind;
  writeU32(bytes, index, writeDots(bytes, [snapshot], metaKey.length + 1));
  return bytes;
}

export function snapshotDotOf(chunkKey: Buffer, metaKeyBytes = topLevelKeyLength(chunkKey)): Dot {
  return readDot(chunkKey, metaKeyBytes + 1);
}

/**
 * True if the key belongs to a snapshot chunk rather than an element. `metaKeyBytes` is the length
 * of the collection's key prefix.
 */
export function isChunkKey(
  elementKey: Buffer,
  metaKeyBytes = topLevelKeyLength(elementKey),
): boolean {
  return elementKey[metaKeyBytes] === chunkKind;
}

/**
 * Returns the key range of one snapshot's chunks, or of all the collection's chunks if `snapshot`
 * is omitted.
 */
export function chunkRange(metaKey: Buffer, snapshot?: Dot): KeyRange {
  const from =
    snapshot === undefined
      ? Buffer.concat([metaKey, Buffer.of(chunkKind)])
      : ownedCopy(chunkKey(metaKey, snapshot, 0).subarray(0, -chunkIndexBytes));
  return { from, to: prefixUpperBound(from) };
}

/** True if the data key addresses a collection element rather than a top-level key. */
export function isElementKey(dataKey: Buffer): boolean {
  return topLevelKeyLength(dataKey) < dataKey.length;
}

/** Returns the data key of the collection that contains the element, without copying. */
export function collectionKeyOf(elementKey: Buffer): Buffer {
  return elementKey.subarray(0, topLevelKeyLength(elementKey));
}

/**
 * Returns the collection's data key if `key` is that of an element, chunk or inline row. Returns
 * undefined for any other key, including a malformed one.
 */
export function parentKeyOf(key: Buffer): Buffer | undefined {
  // The bounds of a range of slots are too short to be keys.
  if (key[0] !== keyFamilies.data || key.length <= keyLengthOffset) return undefined;
  try {
    const length = topLevelKeyLength(key);
    return length < key.length ? key.subarray(0, length) : undefined;
  } catch (error) {
    if (!(error instanceof StoreError)) throw error;
    return undefined;
  }
}

/** Throws `corrupt` if the bytes are not an element key. */
export function parseElementKey(elementKey: Buffer): Element {
  const at = topLevelKeyLength(elementKey);
  const kind = elementKindOf(elementKey[at]);
  if (kind === undefined) {
    throw new StoreError('corrupt', `invalid element key ${elementKey.toString('hex', 0, 64)}`);
  }
  return { kind, name: elementKey.subarray(at + 1) };
}

/**
 * Returns the key range of a collection's elements, optionally limited to one kind and to names in
 * [`from`, `to`). To resume a scan after name `n`, pass `keySuccessor(n)` as `from`; for a reverse
 * scan, pass `n` as `to`.
 */
export function elementRange(
  metaKey: Buffer,
  kind?: ElementKind,
  { from, to }: { readonly from?: Buffer; readonly to?: Buffer } = {},
): KeyRange {
  if (kind === undefined) return { from: keySuccessor(metaKey), to: prefixUpperBound(metaKey) };
  const first = elementKey(metaKey, kind, emptyBytes);
  return {
    from: from === undefined ? first : elementKey(metaKey, kind, from),
    to: to === undefined ? prefixUpperBound(first) : elementKey(metaKey, kind, to),
  };
}
