/**
 * In-memory storage for a collection's elements: a map of objects for small collections, or byte
 * slabs for large ones. `T` is a handle to a stored element.
 */
import type { Element, ElementOrder, Ordering } from './ordering.ts';

export interface ElementStore<T> extends Iterable<T> {
  readonly size: number;
  /** Approximate memory usage in bytes. */
  readonly bytes: number;
  find(name: string): T | undefined;
  /** The value of the element with this name. */
  get(name: string): string | undefined;
  valueOf(item: T): string;
  /** Returns the element for a handle. The returned object may be mutated by later updates. */
  read(item: T): Element;
  /** Adds an element whose name must not exist yet. The store may retain the object. */
  add(element: Element): T;
  update(item: T, value: string): void;
  remove(item: T): void;
  ordering(order: ElementOrder): Ordering<T>;
  /** Returns the elements whose hashes are in [from, to). */
  inHashRange(from: number, to: number): readonly Element[];
  /**
   * Returns up to `count` distinct elements, chosen uniformly at random. `randomBelow` must return
   * a random integer in [0, limit).
   */
  sample(count: number, randomBelow: (limit: number) => number): readonly Element[];
}
