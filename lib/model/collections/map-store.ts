/** Element storage for small collections: one object per element, in a map keyed by name. */
import { consumePrefetched } from '../../base/prefetch.ts';
import type { ElementStore } from './element-store.ts';
import {
  compareStrings,
  type Element,
  type ElementOrder,
  type Ordering,
  sortPrefixByOrder,
} from './ordering.ts';
import { ElementSampler } from './sampler.ts';

/** Approximate memory per element, excluding its name and value. */
const overheadBytes = 140;
/** The sampler is discarded when its deleted elements outnumber the live ones by more than this. */
const samplerSlack = 1000;

interface MutableElement extends Element {
  value: string;
}

const comparators: { readonly [order in ElementOrder]: (a: Element, b: Element) => number } = {
  name: (a, b) => compareStrings(a.name, b.name),
  value: (a, b) => compareStrings(a.value, b.value) || compareStrings(a.name, b.name),
};

const identity = (element: Element): Element => element;
const hasValue = (element: Element, value: string): boolean => element.value === value;

/** Loads the elements into the CPU cache, since adjacent ranks are scattered in memory. */
function prefetch(elements: readonly Element[]): void {
  let sum = 0;
  for (const { name } of elements) sum += name.length;
  consumePrefetched(sum);
}

const orderings = Object.fromEntries(
  Object.entries(comparators).map(([order, compare]) => {
    const prefixOf = sortPrefixByOrder[order as ElementOrder];
    return [order, { prefixOf, prefixAt: prefixOf, compare, read: identity, hasValue, prefetch }];
  }),
) as { readonly [order in ElementOrder]: Ordering<MutableElement> };

export class MapStore implements ElementStore<MutableElement> {
  #byName = new Map<string, MutableElement>();
  #lastSerial = 0;
  /** True if a restored element has left the map out of insertion order. */
  #isOutOfOrder = false;
  /** Created on the first call to `sample`. */
  #sampler: ElementSampler | undefined;
  #textBytes = 0;

  get size(): number {
    return this.#byName.size;
  }

  get bytes(): number {
    return this.#textBytes + this.size * overheadBytes;
  }

  find(name: string): MutableElement | undefined {
    return this.#byName.get(name);
  }

  get(name: string): string | undefined {
    return this.#byName.get(name)?.value;
  }

  valueOf({ value }: Element): string {
    return value;
  }

  read(element: MutableElement): Element {
    return element;
  }

  add(element: Element): MutableElement {
    const { serial = this.#lastSerial } = element;
    if (serial < this.#lastSerial) this.#isOutOfOrder = true;
    else this.#lastSerial = serial;
    this.#byName.set(element.name, element);
    this.#textBytes += element.name.length + element.value.length;
    this.#sampler?.add(element);
    if ((this.#sampler?.size ?? 0) > 2 * this.size + samplerSlack) this.#sampler = undefined;
    return element;
  }

  update(element: MutableElement, value: string): void {
    this.#textBytes += value.length - element.value.length;
    element.value = value;
  }

  remove(element: MutableElement): void {
    this.#byName.delete(element.name);
    this.#textBytes -= element.name.length + element.value.length;
  }

  ordering(order: ElementOrder): Ordering<MutableElement> {
    return orderings[order];
  }

  inHashRange(from: number, to: number): readonly Element[] {
    return [...this].filter(({ hash }) => hash >>> 0 >= from && hash >>> 0 < to);
  }

  sample(count: number, randomBelow: (limit: number) => number): readonly Element[] {
    this.#sampler ??= new ElementSampler(this.#byName.values());
    return this.#sampler.sample(
      count,
      randomBelow,
      (element) => this.#byName.get(element.name) === element,
    );
  }

  [Symbol.iterator](): IterableIterator<MutableElement> {
    if (this.#isOutOfOrder) {
      const entries = [...this.#byName].sort(([, a], [, b]) => (a.serial ?? 0) - (b.serial ?? 0));
      this.#byName = new Map(entries);
      this.#isOutOfOrder = false;
    }
    return this.#byName.values();
  }
}
