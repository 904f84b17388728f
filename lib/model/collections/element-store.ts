/** The interface shared by the two representations of a collection (elements.ts). */
import type { Element, ElementOrder, RankIndex } from './pages/ordering.ts';

export interface ElementPage {
  /** The cursor of the next page, or 0 at the end. */
  readonly next: number;
  readonly page: readonly Element[];
}

export interface ElementStore extends Iterable<Element> {
  readonly size: number;
  /** An index that contains all elements, in any order. */
  readonly primary: RankIndex;
  /** The fields of a hash that expire, earliest first, or undefined if none does. */
  readonly expiring: RankIndex | undefined;
  has(name: string): boolean;
  get(name: string): string | undefined;
  /** Adds or replaces an element without reading its previous value. */
  put(name: string, value: string, serial?: number): void;
  /** Adds or replaces an element, and returns its previous value. */
  set(name: string, value: string): string | undefined;
  /** Removes an element without reading its value. */
  remove(name: string): void;
  /** Removes and returns an element. */
  take(name: string): Element | undefined;
  ranked(order: ElementOrder): RankIndex;
  /** Returns about `count` elements whose name hashes are at least `from`. */
  page(from: number, count: number): ElementPage;
}
