/**
 * The keys of a collection's elements. Behind the data key of the collection (`head`) stands the
 * element: one byte for its kind, then its name. So the elements of a key are a range right behind
 * its head, and lie in the order of their names' bytes:
 *
 *   head                  the record of the key itself
 *   head | 1 | 'colour'   a field of a hash
 *   head | 1 | 'size'
 *
 * Behind them are crates, which hold thousands of elements each (model/collections/crates.ts), with the
 * dot of their fill (storage/records/fills.ts) and a number:
 *
 *   head | 6 | dot | 0 u32
 *   head | 6 | dot | 1 u32
 */
import { copyInto, copyText, emptyBytes, own, room, writeU32 } from '../../base/bytes.ts';
import { StoreError } from '../../base/errors.ts';
import { dotBytes, readDot, writeDots } from '../../model/causal/record-codec.ts';
import type { Dot } from '../../model/causal/version-vector.ts';
import { behindPrefix, headBytesOf, justAbove } from './keys.ts';
import type { Range } from './storage.ts';

/** Part of the stored format: append only. */
export const elementKinds = {
  hash: 1,
  set: 2,
  sortedSet: 3,
  list: 4,
  stream: 5,
} as const;

export type ElementKind = keyof typeof elementKinds;

/** Stands in the key of a crate where others have their kind. */
const crate = 6;
/** At the end of its key. */
export const crateNumberBytes = 4;

export interface Element {
  readonly kind: ElementKind;
  /** A view of the parsed bytes. */
  readonly name: Buffer;
}

const kindNames = new Map(
  Object.entries(elementKinds).map(([name, byte]) => [byte as number, name as ElementKind]),
);

/** The kind with this code; undefined: there is none. */
export function elementKindOf(code: number | undefined): ElementKind | undefined {
  return kindNames.get(code ?? 0);
}

/** `name`: its bytes, or what `mapKey` has made of them. */
export function elementKey(head: Buffer, kind: ElementKind, name: Buffer | string): Buffer {
  const bytes = room(head.length + 1 + name.length);
  copyInto(bytes, 0, head);
  bytes[head.length] = elementKinds[kind];
  if (typeof name === 'string') copyText(bytes, head.length + 1, name);
  else copyInto(bytes, head.length + 1, name);
  return bytes;
}

export function crateKey(head: Buffer, fill: Dot, index: number): Buffer {
  const bytes = room(head.length + 1 + dotBytes + crateNumberBytes);
  copyInto(bytes, 0, head);
  bytes[head.length] = crate;
  writeU32(bytes, index, writeDots(bytes, [fill], head.length + 1));
  return bytes;
}

export function fillOf(crateKey: Buffer, headBytes = headBytesOf(crateKey)): Dot {
  return readDot(crateKey, headBytes + 1);
}

/** Whether this is no element but a crate; `headBytes`: where the key goes on behind its head. */
export function isCrate(elementKey: Buffer, headBytes = headBytesOf(elementKey)): boolean {
  return elementKey[headBytes] === crate;
}

/** The crates of a fill, or of all. */
export function crateRange(head: Buffer, fill?: Dot): Range {
  const from =
    fill === undefined
      ? Buffer.concat([head, Buffer.of(crate)])
      : own(crateKey(head, fill, 0).subarray(0, -crateNumberBytes));
  return { from, to: behindPrefix(from) };
}

/** Whether a data key belongs to an element, and not to the key itself. */
export function isElement(dataKey: Buffer): boolean {
  return headBytesOf(dataKey) < dataKey.length;
}

/** The data key of the collection that an element belongs to, as a view. */
export function headOf(elementKey: Buffer): Buffer {
  return elementKey.subarray(0, headBytesOf(elementKey));
}

/** Throws `corrupt` if the bytes are the key of no element. */
export function parseElement(elementKey: Buffer): Element {
  const at = headBytesOf(elementKey);
  const kind = elementKindOf(elementKey[at]);
  if (kind === undefined) {
    throw new StoreError('corrupt', `no element: ${elementKey.toString('hex', 0, 64)}`);
  }
  return { kind, name: elementKey.subarray(at + 1) };
}

/**
 * The elements of a key: all, those of one kind, or those of one kind whose names are `from` or
 * above and below `to`. A cursor goes on behind the name `n` from `justAbove(n)`, or below it, in
 * reverse, with `to: n`.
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
