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
 * (model/collections/crates.ts). A chunk is keyed by the dot of its base snapshot
 * (storage/records/fills.ts) and an index:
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
import { dotBytes, readDot, writeDots } from '../../model/causal/record-codec.ts';
import type { Dot } from '../../model/causal/version-vector.ts';
import { behindPrefix, headBytesOf, justAbove } from './keys.ts';
import type { Range } from './storage.ts';

/** These codes are stored on disk. Add new ones, but never change existing ones. */
export const elementKinds = {
  hash: 1,
  set: 2,
  sortedSet: 3,
  list: 4,
  stream: 5,
} as const;

export type ElementKind = keyof typeof elementKinds;

/** The kind byte that marks a chunk key. */
const crate = 6;
/** Size of the index at the end of a chunk key. */
export const crateNumberBytes = 4;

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
export function elementKey(head: Buffer, kind: ElementKind, name: Buffer | string): Buffer {
  const bytes = allocPooled(head.length + 1 + name.length);
  copyInto(bytes, 0, head);
  bytes[head.length] = elementKinds[kind];
  if (typeof name === 'string') writeLatin1(bytes, head.length + 1, name);
  else copyInto(bytes, head.length + 1, name);
  return bytes;
}

export function crateKey(head: Buffer, fill: Dot, index: number): Buffer {
  const bytes = allocPooled(head.length + 1 + dotBytes + crateNumberBytes);
  copyInto(bytes, 0, head);
  bytes[head.length] = crate;
  writeU32(bytes, index, writeDots(bytes, [fill], head.length + 1));
  return bytes;
}

export function fillOf(crateKey: Buffer, headBytes = headBytesOf(crateKey)): Dot {
  return readDot(crateKey, headBytes + 1);
}

/**
 * True if the key belongs to a snapshot chunk rather than an element. `metaKeyBytes` is the length
 * of the collection's key prefix.
 */
export function isCrate(elementKey: Buffer, headBytes = headBytesOf(elementKey)): boolean {
  return elementKey[headBytes] === crate;
}

/**
 * Returns the key range of one snapshot's chunks, or of all the collection's chunks if `snapshot`
 * is omitted.
 */
export function crateRange(head: Buffer, fill?: Dot): Range {
  const from =
    fill === undefined
      ? Buffer.concat([head, Buffer.of(crate)])
      : ownedCopy(crateKey(head, fill, 0).subarray(0, -crateNumberBytes));
  return { from, to: behindPrefix(from) };
}

/** True if the data key addresses a collection element rather than a top-level key. */
export function isElement(dataKey: Buffer): boolean {
  return headBytesOf(dataKey) < dataKey.length;
}

/** Returns the data key of the collection that contains the element, without copying. */
export function headOf(elementKey: Buffer): Buffer {
  return elementKey.subarray(0, headBytesOf(elementKey));
}

/** Throws `corrupt` if the bytes are not an element key. */
export function parseElement(elementKey: Buffer): Element {
  const at = headBytesOf(elementKey);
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
  head: Buffer,
  kind?: ElementKind,
  { from, to }: { readonly from?: Buffer; readonly to?: Buffer } = {},
): Range {
  if (kind === undefined) return { from: justAbove(head), to: behindPrefix(head) };
  const first = elementKey(head, kind, emptyBytes);
  return {
    from: from === undefined ? first : elementKey(head, kind, from),
    to: to === undefined ? behindPrefix(first) : elementKey(head, kind, to),
  };
}
