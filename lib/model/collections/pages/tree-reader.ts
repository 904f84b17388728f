/** Searches a counted B+tree by key and by rank. counted-tree.ts adds the changes. */
import type { Element, RankIndex } from './ordering.ts';
import type { Page, PageValue, TreeFormat } from './page.ts';
import type { PageReader } from './pager.ts';

export interface TreeRoot {
  /** The root's page number, or 0 if the tree is empty. */
  readonly root: number;
  readonly size: number;
}

export const emptyTree: TreeRoot = { root: 0, size: 0 };

export class TreeReader implements RankIndex, TreeRoot {
  root: number;
  size: number;
  onAdd: ((element: Element) => void) | undefined;
  readonly format: TreeFormat;
  readonly #pages: PageReader;
  /** The position, within its leaf, of the rank that was last passed to `#leafAt`. */
  #offset = 0;

  constructor(pages: PageReader, format: TreeFormat, { root, size }: TreeRoot) {
    this.#pages = pages;
    this.format = format;
    this.root = root;
    this.size = size;
  }

  /** Returns the value for a name, in a tree that does not compare values. */
  find(name: string): PageValue | undefined {
    if (this.root === 0) return undefined;
    const { format } = this;
    const prefix = format.prefixOf(name, '');
    let page = this.#pages.get(this.root, format);
    while (page.children !== undefined)
      page = this.#pages.get(page.children[childFor(page, prefix, name, '')] as number, format);
    const at = lowerBound(page, prefix, name, '');
    return page.names[at] === name ? page.values[at] : undefined;
  }

  /** Returns the whole value of an entry. */
  resolve(name: string, value: PageValue): string {
    return typeof value === 'string' ? value : this.#pages.readValue(name);
  }

  rankOf({ name, value }: Element): number {
    return this.rankOfKey(this.format.prefixOf(name, value), name, value);
  }

  rankOfKey(prefix: number, name: string, value: string): number {
    if (this.root === 0) return 0;
    let rank = 0;
    let page = this.#pages.get(this.root, this.format);
    while (page.children !== undefined) {
      const child = childFor(page, prefix, name, value);
      const counts = page.counts as number[];
      for (let at = 0; at < child; at += 1) rank += counts[at] as number;
      page = this.#pages.get(page.children[child] as number, this.format);
    }
    return rank + lowerBound(page, prefix, name, value);
  }

  at(rank: number): Element | undefined {
    if (rank < 0 || rank >= this.size) return undefined;
    return this.#element(this.#leafAt(rank), this.#offset);
  }

  nameAt(rank: number): string | undefined {
    if (rank < 0 || rank >= this.size) return undefined;
    return this.#leafAt(rank).names[this.#offset];
  }

  range(from = 0, to: number = this.size, reverse = false): IterableIterator<Element> {
    return this.#iterate(from, to, reverse, (leaf, at) => this.#element(leaf, at));
  }

  previews(from: number, to: number, reverse = false): IterableIterator<Element> {
    return this.#iterate(from, to, reverse, previewAt);
  }

  slice(from: number, to: number, reverse = false): readonly Element[] {
    const elements: Element[] = [];
    const end = Math.min(to, this.size);
    for (let rank = Math.max(from, 0); rank < end;) {
      const leaf = this.#leafAt(rank);
      for (let at = this.#offset; at < leaf.length && rank < end; at += 1, rank += 1)
        elements.push(this.#element(leaf, at));
    }
    return reverse ? elements.reverse() : elements;
  }

  *#iterate(
    from: number,
    to: number,
    reverse: boolean,
    read: (leaf: Page, at: number) => Element,
  ): Generator<Element> {
    const [first, end] = [Math.max(from, 0), Math.min(to, this.size)];
    const step = reverse ? -1 : 1;
    for (let rank = reverse ? end - 1 : first; rank >= first && rank < Math.min(end, this.size);) {
      const leaf = this.#leafAt(rank);
      for (let at = this.#offset; at >= 0 && at < leaf.length; at += step, rank += step) {
        if (rank < first || rank >= end) return;
        yield read(leaf, at);
      }
    }
  }

  #element(leaf: Page, at: number): Element {
    const name = leaf.names[at] as string;
    return { name, value: this.resolve(name, leaf.values[at] as PageValue) };
  }

  /** Counts from the nearer end of each branch, because queues use both ends. */
  #leafAt(rank: number): Page {
    let offset = rank;
    let total = this.size;
    let page = this.#pages.get(this.root, this.format);
    while (page.children !== undefined) {
      const counts = page.counts as number[];
      let child = 0;
      if (2 * offset < total) {
        for (; offset >= (counts[child] as number); child += 1) offset -= counts[child] as number;
      } else {
        offset -= total;
        for (child = counts.length; offset < 0; offset += counts[child] as number) child -= 1;
      }
      total = counts[child] as number;
      page = this.#pages.get(page.children[child] as number, this.format);
    }
    this.#offset = offset;
    return page;
  }
}

function previewAt(leaf: Page, at: number): Element {
  const value = leaf.values[at] as PageValue;
  const name = leaf.names[at] as string;
  return { name, value: typeof value === 'string' ? value : value.preview };
}

/** Returns the position of the first entry that does not sort before the key. */
export function lowerBound(
  page: Page,
  prefix: number,
  name: string,
  value: string,
  first = 0,
): number {
  const { prefixes } = page;
  let from = first;
  let to = prefixes.length;
  while (from < to) {
    const middle = (from + to) >>> 1;
    const found = prefixes[middle] as number;
    if (found === prefix ? isBefore(page, middle, name, value) : found < prefix) from = middle + 1;
    else to = middle;
  }
  return from;
}

/** Returns the position of the child whose range contains the key. */
export function childFor(branch: Page, prefix: number, name: string, value: string): number {
  const at = lowerBound(branch, prefix, name, value, 1);
  return isKeyAt(branch, at, prefix, name, value) ? at : at - 1;
}

export function isKeyAt(
  page: Page,
  at: number,
  prefix: number,
  name: string,
  value: string,
): boolean {
  if (at >= page.length || page.prefixes[at] !== prefix || page.names[at] !== name) return false;
  return !page.format.comparesValues || page.values[at] === value;
}

/** Compares an entry with a key that has the same prefix. */
function isBefore(page: Page, at: number, name: string, value: string): boolean {
  if (page.format.comparesValues && page.values[at] !== value)
    return (page.values[at] as string) < value;
  return (page.names[at] as string) < name;
}
