/**
 * What an order goes by. Most of the time of a search goes into waiting for memory, so the
 * beginnings of what is compared lie side by side as numbers (ranked.ts), and an element itself is
 * looked at only where they are equal.
 *
 * Two orders are enough for all types, because names and values are made so that their bytes have
 * the order that is needed:
 *
 *   name    positions of a list, ids of a stream
 *   value   scores of a sorted set, then names
 */

/** An element of a collection: its bytes as text, one character for each (latin1). */
export interface Element {
  readonly name: string;
  readonly value: string;
  /** Any 32 bits that follow from the name. */
  readonly hash: number;
  /** Counts the elements of a collection as they came; left out: its store has its own way. */
  readonly serial?: number;
}

export type Order = 'name' | 'value';

/** `T` stands for an element that is there. */
export interface Ordering<T> {
  /**
   * A number below 2^53 that never has another order than `compare`; it may be equal where that
   * differs.
   */
  prefixOf(element: Element): number;
  /** The same of one that is there. */
  prefixAt(item: T): number;
  /** Below 0: the first one comes before the other. */
  compare(item: T, element: Element): number;
  read(item: T): Element;
  /** Whether it has this value, for which it need not be read. */
  hasValue(item: T, value: string): boolean;
  /** Reads ahead what `read` will need (base/prefetch.ts). */
  fetch(items: readonly T[]): void;
}

export function compareTexts(a: string, b: string): number {
  return a < b ? -1 : a === b ? 0 : 1;
}

export const prefixes: { readonly [order in Order]: (element: Element) => number } = {
  name: ({ name }) => firstBits(name),
  value: ({ value }) => firstBits(value),
};

/** The first 53 bits, as many as a number holds. */
function firstBits(text: string): number {
  return bitsOf(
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

/** The same of text as bytes. */
export function firstBitsIn(bytes: Buffer, start: number, end: number): number {
  const byteAt = (at: number): number => (start + at < end ? (bytes[start + at] as number) : 0);
  return bitsOf(byteAt(0), byteAt(1), byteAt(2), byteAt(3), byteAt(4), byteAt(5), byteAt(6));
}

function bitsOf(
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
