/**
 * Where the elements of a collection are kept: as objects in a map while they are few, else as
 * bytes in slabs. `T` stands for one that is there.
 */
import type { Element, Order, Ordering } from './ordering.ts';

export interface ElementStore<T> extends Iterable<T> {
  readonly size: number;
  /** The memory that they take, roughly. */
  readonly bytes: number;
  find(name: string): T | undefined;
  /** The value of the element with this name. */
  get(name: string): string | undefined;
  valueOf(item: T): string;
  /** What it is now: it may change with the element. */
  read(item: T): Element;
  /** There must be none of this name. The store may keep the object. */
  add(element: Element): T;
  change(item: T, value: string): void;
  remove(item: T): void;
  ordering(order: Order): Ordering<T>;
  /** The elements with hashes from `from` up to, not including, `to`. */
  within(from: number, to: number): readonly Element[];
  /**
   * `count` different elements, or all, each as likely as any other. `below(n)`: a random integer
   * of 0..n-1.
   */
  sample(count: number, below: (limit: number) => number): readonly Element[];
}
