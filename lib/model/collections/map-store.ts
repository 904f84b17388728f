/** Element storage for small collections: one object per element, in a map keyed by name. */
import { consumePrefetched } from '../../base/prefetch.ts';
import type { ElementStore } from './element-store.ts';
import { compareTexts, type Element, type Order, type Ordering, prefixes } from './ordering.ts';
import { Sampler } from './sampler.ts';

/** Approximate memory per element, excluding its name and value. */
const overheadBytes = 140;
/** The sampler is discarded when its deleted elements outnumber the live ones by more than this. */
const spareElements = 1000;

interface Changeable extends Element {
  value: string;
}

const compares: { readonly [order in Order]: (a: Element, b: Element) => number } = {
  name: (a, b) => compareTexts(a.name, b.name),
  value: (a, b) => compareTexts(a.value, b.value) || compareTexts(a.name, b.name),
};

const itself = (element: Element): Element => element;
const hasValue = (element: Element, value: string): boolean => element.value === value;

/** Loads the elements into the CPU cache, since adjacent ranks are scattered in memory. */
function fetch(elements: readonly Element[]): void {
  let sum = 0;
  for (const { name } of elements) sum += name.length;
  consumePrefetched(sum);
}

const orderings = Object.fromEntries(
  Object.entries(compares).map(([order, compare]) => {
    const prefixOf = prefixes[order as Order];
    return [order, { prefixOf, prefixAt: prefixOf, compare, read: itself, hasValue, fetch }];
  }),
) as { readonly [order in Order]: Ordering<Changeable> };

export class MapStore implements ElementStore<Changeable> {
  #byName = new Map<string, Changeable>();
  #lastSerial = 0;
  /** True if a restored element has left the map out of insertion order. */
  #isShuffled = false;
  /** Created on the first call to `sample`. */
  #sampler: Sampler | undefined;
  #textBytes = 0;

  get size(): number {
    return this.#byName.size;
  }

  get bytes(): number {
    return this.#textBytes + this.size * overheadBytes;
  }

  find(name: string): Changeable | undefined {
    return this.#byName.get(name);
  }

  get(name: string): string | undefined {
    return this.#byName.get(name)?.value;
  }

  valueOf({ value }: Element): string {
    return value;
  }

  read(element: Changeable): Element {
    return element;
  }

  add(element: Element): Changeable {
    const { serial = this.#lastSerial } = element;
    if (serial < this.#lastSerial) this.#isShuffled = true;
    else this.#lastSerial = serial;
    this.#byName.set(element.name, element);
    this.#textBytes += element.name.length + element.value.length;
    this.#sampler?.add(element);
    if ((this.#sampler?.size ?? 0) > 2 * this.size + spareElements) this.#sampler = undefined;
    return element;
  }

  change(element: Changeable, value: string): void {
    this.#textBytes += value.length - element.value.length;
    element.value = value;
  }

  remove(element: Changeable): void {
    this.#byName.delete(element.name);
    this.#textBytes -= element.name.length + element.value.length;
  }

  ordering(order: Order): Ordering<Changeable> {
    return orderings[order];
  }

  within(from: number, to: number): readonly Element[] {
    return [...this].filter(({ hash }) => hash >= from && hash < to);
  }

  sample(count: number, below: (limit: number) => number): readonly Element[] {
    this.#sampler ??= new Sampler(this.#byName.values());
    return this.#sampler.sample(
      count,
      below,
      (element) => this.#byName.get(element.name) === element,
    );
  }

  [Symbol.iterator](): IterableIterator<Changeable> {
    if (this.#isShuffled) {
      const entries = [...this.#byName].sort(([, a], [, b]) => (a.serial ?? 0) - (b.serial ?? 0));
      this.#byName = new Map(entries);
      this.#isShuffled = false;
    }
    return this.#byName.values();
  }
}
