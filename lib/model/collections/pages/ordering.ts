/**
 * Sort orders for collection elements. Names and values use order-preserving encodings, so three
 * orders suffice for all types:
 *
 *   name    list positions, stream IDs
 *   value   sorted set scores and pending stream entries, with ties broken by name
 *   hash    a keyed hash of the name, which gives HSCAN and its relatives a numeric cursor
 */

/** A collection element. The name and value are latin1 strings, one character per byte. */
export interface Element {
  readonly name: string;
  readonly value: string;
  /** Insertion sequence number. Only small collections have one. */
  readonly serial?: number;
}

/** The orders in which commands access elements by rank. */
export type ElementOrder = 'name' | 'value';

/** Access by rank. The results are valid until the collection changes. */
export interface RankIndex {
  readonly size: number;
  /** Called before an element is inserted. The callback must not read or modify this index. */
  onAdd: ((element: Element) => void) | undefined;
  /** Returns the element at `rank`, or undefined if the rank is out of range. */
  at(rank: number): Element | undefined;
  /** Like `at`, but does not read the value. */
  nameAt(rank: number): string | undefined;
  /** Returns the number of elements that sort before `element`, which need not be in the index. */
  rankOf(element: Element): number;
  /** Yields the elements with ranks in [from, to), in descending order if `reverse` is set. */
  range(from?: number, to?: number, reverse?: boolean): IterableIterator<Element>;
  /** Like `range`, but returns an array. */
  slice(from: number, to: number, reverse?: boolean): readonly Element[];
  /** Like `range`, but cheaper: a long value may be cut after `previewBytes`. */
  previews(from: number, to: number, reverse?: boolean): IterableIterator<Element>;
}

export const previewBytes = 32;

/**
 * Yields the ranks of the elements equal to `value` among the first `count` elements, or the last
 * `count` if `reverse` is set.
 */
export function* ranksOfValue(
  ranked: RankIndex,
  value: string,
  reverse = false,
  count: number = ranked.size,
): Generator<number> {
  const { size } = ranked;
  const preview = value.slice(0, previewBytes);
  let rank = reverse ? size - 1 : 0;
  for (const found of ranked.previews(
    reverse ? size - count : 0,
    reverse ? size : count,
    reverse,
  )) {
    const mayBeCut = found.value.length === previewBytes;
    if (
      mayBeCut ? found.value === preview && ranked.at(rank)?.value === value : found.value === value
    )
      yield rank;
    rank += reverse ? -1 : 1;
  }
}

/** Returns the first 53 bits of the string, the most that a double holds exactly. */
export function sortPrefix(text: string): number {
  const high = (codeAt(text, 0) << 16) | (codeAt(text, 1) << 8) | codeAt(text, 2);
  const middle = (codeAt(text, 3) << 16) | (codeAt(text, 4) << 8) | codeAt(text, 5);
  return high * 2 ** 29 + middle * 2 ** 5 + (codeAt(text, 6) >>> 3);
}

function codeAt(text: string, at: number): number {
  return at < text.length ? text.charCodeAt(at) & 0xff : 0;
}

/** `seed` is secret, so clients cannot craft collisions. Index pages depend on this function. */
export function hashElementName(name: string, seed: number): number {
  let hash = seed;
  for (let at = 0; at < name.length; at += 1) {
    hash = Math.imul(hash ^ name.charCodeAt(at), 0x5bd1e995);
    hash ^= hash >>> 15;
  }
  return Math.imul(hash ^ (hash >>> 13), 0x85ebca6b) >>> 0;
}
