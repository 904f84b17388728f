/**
 * Sort orders for collection elements. Cache misses dominate search time, so the index (rank-index.ts)
 * stores a numeric prefix of each sort key in a contiguous array and reads the element only when
 * prefixes are equal.
 *
 * Two orders suffice for all types, because names and values use order-preserving encodings:
 *
 *   name    list positions, stream IDs
 *   value   sorted set scores, with ties broken by name
 */

/** A collection element. The name and value are latin1 strings, one character per byte. */
export interface Element {
  readonly name: string;
  readonly value: string;
  /** A 32-bit hash of the name. It is signed, so that V8 stores it without a heap allocation. */
  readonly hash: number;
  /** Insertion sequence number. Absent if the store tracks iteration order by other means. */
  readonly serial?: number;
}

export type ElementOrder = 'name' | 'value';

/** Comparison and access functions for one sort order. `T` is a handle to a stored element. */
export interface Ordering<T> {
  /**
   * Returns a numeric prefix (below 2^53) of the sort key. Prefixes never contradict `compare`, but
   * different elements may share one.
   */
  prefixOf(element: Element): number;
  /** Like `prefixOf`, for a stored element. */
  prefixAt(item: T): number;
  /** Returns a negative number if `item` sorts before `element`. */
  compare(item: T, element: Element): number;
  read(item: T): Element;
  /** Tests the item's value without materializing the element. */
  hasValue(item: T, value: string): boolean;
  /** Loads the memory that `read` will access into the CPU cache (base/prefetch.ts). */
  prefetch(items: readonly T[]): void;
}

export function compareStrings(a: string, b: string): number {
  return a < b ? -1 : a === b ? 0 : 1;
}

export const sortPrefixByOrder: { readonly [order in ElementOrder]: (element: Element) => number } =
  {
    name: ({ name }) => sortPrefix(name),
    value: ({ value }) => sortPrefix(value),
  };

/** Returns the first 53 bits of the string, the most that a double holds exactly. */
function sortPrefix(text: string): number {
  return packPrefix(
    codeAt(text, 0),
    codeAt(text, 1),
    codeAt(text, 2),
    codeAt(text, 3),
    codeAt(text, 4),
    codeAt(text, 5),
    codeAt(text, 6),
  );
}

function codeAt(text: string, at: number): number {
  return at < text.length ? text.charCodeAt(at) & 0xff : 0;
}

/** Like `sortPrefix`, for a range of a buffer. */
export function sortPrefixOfBytes(bytes: Buffer, start: number, end: number): number {
  const byteAt = (at: number): number => (start + at < end ? (bytes[start + at] as number) : 0);
  return packPrefix(byteAt(0), byteAt(1), byteAt(2), byteAt(3), byteAt(4), byteAt(5), byteAt(6));
}

function packPrefix(
  a: number,
  b: number,
  c: number,
  d: number,
  e: number,
  f: number,
  g: number,
): number {
  return ((a << 16) | (b << 8) | c) * 2 ** 29 + ((d << 16) | (e << 8) | f) * 2 ** 5 + (g >>> 3);
}
