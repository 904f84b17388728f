/**
 * Elements to draw from at random, in an array of any order. One that has been deleted stays until
 * it is drawn, and is thrown away then: neither a draw nor a change looks through the others, and
 * those that are left are equally likely.
 */
import type { Element } from './ordering.ts';

export class Sampler {
  readonly #elements: Element[];

  constructor(elements: Iterable<Element>) {
    this.#elements = [...elements];
  }

  /** The number of elements, deleted ones that are still held included. */
  get size(): number {
    return this.#elements.length;
  }

  add(element: Element): void {
    this.#elements.push(element);
  }

  /** `count` different ones, or all. `below(n)`: a random integer of 0..n-1. */
  sample(
    count: number,
    below: (limit: number) => number,
    isThere: (element: Element) => boolean,
  ): readonly Element[] {
    const elements = this.#elements;
    // Those that are drawn lie in front.
    let drawn = 0;
    while (drawn < count && drawn < elements.length) {
      const at = drawn + below(elements.length - drawn);
      const element = elements[at] as Element;
      if (isThere(element)) {
        elements[at] = elements[drawn] as Element;
        elements[drawn] = element;
        drawn += 1;
      } else {
        const last = elements.pop() as Element;
        if (at < elements.length) elements[at] = last;
      }
    }
    return elements.slice(0, drawn);
  }
}
