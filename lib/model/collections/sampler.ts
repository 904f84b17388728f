/**
 * Samples elements uniformly from an unordered array. Deletion is lazy: a deleted element is
 * discarded when it is next drawn, so neither sampling nor updates scan the array.
 */
import type { Element } from './ordering.ts';

export class ElementSampler {
  readonly #elements: Element[];

  constructor(elements: Iterable<Element>) {
    this.#elements = [...elements];
  }

  /** Number of entries, including deleted elements that have not been discarded yet. */
  get size(): number {
    return this.#elements.length;
  }

  add(element: Element): void {
    this.#elements.push(element);
  }

  /**
   * Returns up to `count` distinct live elements. `randomBelow` must return a random integer in [0,
   * limit).
   */
  sample(
    count: number,
    randomBelow: (limit: number) => number,
    isLive: (element: Element) => boolean,
  ): readonly Element[] {
    const elements = this.#elements;
    // Partial Fisher-Yates shuffle: drawn elements move to the front.
    let drawn = 0;
    while (drawn < count && drawn < elements.length) {
      const at = drawn + randomBelow(elements.length - drawn);
      const element = elements[at] as Element;
      if (isLive(element)) {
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
