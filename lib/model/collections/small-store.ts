/** The elements of a small collection: a map in insertion order, and sorted arrays built on demand. */

import type { ElementPage, ElementStore } from './element-store.ts';
import { fieldExpiryOf } from './hash-fields.ts';
import {
  type Element,
  type ElementOrder,
  hashElementName,
  type RankIndex,
} from './pages/ordering.ts';

/** Approximate memory per element, excluding its name and value. */
const elementBytes = 130;

interface MutableElement {
  readonly name: string;
  value: string;
  readonly serial: number;
}

export class SmallStore implements ElementStore {
  /** Total length of the names and values. */
  textBytes = 0;
  readonly #seed: number;
  #byName = new Map<string, MutableElement>();
  #nextSerial = 0;
  /** True if a restored element has left the map out of insertion order. */
  #isOutOfOrder = false;
  #nameIndex: SortedArray | undefined;
  #valueIndex: SortedArray | undefined;
  #expiryIndex: SortedArray | undefined;

  constructor(seed: number) {
    this.#seed = seed;
  }

  get size(): number {
    return this.#byName.size;
  }

  /** Approximate memory usage. */
  get bytes(): number {
    return this.textBytes + this.size * elementBytes;
  }

  get primary(): RankIndex {
    return this.#valueIndex ?? this.ranked('name');
  }

  get expiring(): RankIndex | undefined {
    return this.#expiryIndex?.size === 0 ? undefined : this.#expiryIndex;
  }

  has(name: string): boolean {
    return this.#byName.has(name);
  }

  get(name: string): string | undefined {
    return this.#byName.get(name)?.value;
  }

  put(name: string, value: string, serial?: number): void {
    this.set(name, value, serial);
  }

  set(name: string, value: string, serial?: number): string | undefined {
    const element = this.#byName.get(name);
    if (element === undefined) {
      this.#isOutOfOrder ||= serial !== undefined;
      this.#add({ name, value, serial: serial ?? this.#nextSerial++ });
      return undefined;
    }
    const before = element.value;
    this.textBytes += value.length - before.length;
    this.#unindexValue(element);
    element.value = value;
    this.#indexValue(element);
    return before;
  }

  #add(element: MutableElement): void {
    this.#byName.set(element.name, element);
    this.textBytes += element.name.length + element.value.length;
    this.#nameIndex?.add(element);
    this.#indexValue(element);
  }

  #indexValue(element: Element): void {
    this.#valueIndex?.add(element);
    if (fieldExpiryOf(element.value) === 0) return;
    this.#expiryIndex ??= new SortedArray(isValueBefore, []);
    this.#expiryIndex.add(element);
  }

  #unindexValue(element: Element): void {
    this.#valueIndex?.remove(element);
    if (fieldExpiryOf(element.value) !== 0) this.#expiryIndex?.remove(element);
  }

  remove(name: string): void {
    this.take(name);
  }

  take(name: string): Element | undefined {
    const element = this.#byName.get(name);
    if (element === undefined) return undefined;
    this.#byName.delete(name);
    this.textBytes -= name.length + element.value.length;
    this.#nameIndex?.remove(element);
    this.#unindexValue(element);
    return element;
  }

  ranked(order: ElementOrder): RankIndex {
    if (order === 'name') {
      this.#nameIndex ??= new SortedArray(isNameBefore, this.#byName.values());
      return this.#nameIndex;
    }
    this.#valueIndex ??= new SortedArray(isValueBefore, this.#byName.values());
    return this.#valueIndex;
  }

  page(from: number, count: number): ElementPage {
    const hashed = [...this]
      .map((element) => ({ element, hash: hashElementName(element.name, this.#seed) }))
      .filter(({ hash }) => hash >= from)
      .sort((a, b) => a.hash - b.hash);
    const lastHash = hashed[count - 1]?.hash ?? Number.POSITIVE_INFINITY;
    const page = hashed.filter(({ hash }) => hash <= lastHash).map(({ element }) => element);
    return { next: hashed[page.length]?.hash ?? 0, page };
  }

  [Symbol.iterator](): IterableIterator<Element> {
    if (this.#isOutOfOrder) {
      this.#byName = new Map([...this.#byName].sort(([, a], [, b]) => a.serial - b.serial));
      this.#isOutOfOrder = false;
    }
    return this.#byName.values();
  }
}

type IsBefore = (a: Element, b: Element) => boolean;

const isNameBefore: IsBefore = (a, b) => a.name < b.name;
const isValueBefore: IsBefore = (a, b) =>
  a.value === b.value ? a.name < b.name : a.value < b.value;

class SortedArray implements RankIndex {
  onAdd: ((element: Element) => void) | undefined;
  readonly #isBefore: IsBefore;
  readonly #elements: Element[];

  constructor(isBefore: IsBefore, elements: Iterable<Element>) {
    this.#isBefore = isBefore;
    this.#elements = [...elements].sort((a, b) => (isBefore(a, b) ? -1 : 1));
  }

  get size(): number {
    return this.#elements.length;
  }

  add(element: Element): void {
    this.onAdd?.(element);
    const last = this.#elements.at(-1);
    if (last === undefined || this.#isBefore(last, element)) this.#elements.push(element);
    else this.#elements.splice(this.rankOf(element), 0, element);
  }

  remove(element: Element): void {
    if (this.#elements[0] === element) this.#elements.shift();
    else this.#elements.splice(this.rankOf(element), 1);
  }

  at(rank: number): Element | undefined {
    return rank < 0 ? undefined : this.#elements[rank];
  }

  nameAt(rank: number): string | undefined {
    return this.at(rank)?.name;
  }

  rankOf(element: Element): number {
    let from = 0;
    let to = this.#elements.length;
    while (from < to) {
      const middle = (from + to) >>> 1;
      if (this.#isBefore(this.#elements[middle] as Element, element)) from = middle + 1;
      else to = middle;
    }
    return from;
  }

  range(from = 0, to: number = this.size, reverse = false): IterableIterator<Element> {
    return this.slice(from, to, reverse).values();
  }

  slice(from: number, to: number, reverse = false): readonly Element[] {
    const elements = this.#elements.slice(Math.max(from, 0), Math.max(to, 0));
    return reverse ? elements.reverse() : elements;
  }

  previews(from: number, to: number, reverse = false): IterableIterator<Element> {
    return this.range(from, to, reverse);
  }
}
