/** A set of elements that a command has chosen. It stays meaningful while the collection changes. */
import { toHashableString } from '../../base/hashable.ts';
import type { Elements } from './elements.ts';
import type { Element, ElementOrder, RankIndex } from './pages/ordering.ts';

/** The half-open range of ranks [from, to). It is empty if `to` <= `from`. */
export type RankSpan = readonly [from: number, to: number];

export interface Selection {
  /** The number of elements at the time of the choice. */
  readonly count: number;
  has(element: Element): boolean;
  /** The index in which `spans` applies. */
  indexIn(elements: Elements): RankIndex;
  /** Returns ascending spans of ranks in which every element is selected. */
  spans(index: RankIndex): readonly RankSpan[];
  /**
   * Returns the names that only one of the two selections includes, or undefined if they are more
   * than `limit`.
   */
  differences(other: Selection, elements: Elements, limit: number): readonly string[] | undefined;
}

export const noSelection: Selection = {
  count: 0,
  has: () => false,
  indexIn: (elements) => elements.primary,
  spans: () => [],
  differences: () => undefined,
};

/** Ranges in one sort order, remembered by their first and last elements. */
export class RangeSelection implements Selection {
  readonly count: number;
  readonly #order: ElementOrder;
  readonly #bounds: readonly (readonly [first: Element, last: Element])[];

  /** The spans must be ascending, disjoint and not empty. */
  constructor(ranked: RankIndex, order: ElementOrder, spans: readonly RankSpan[]) {
    const at = (rank: number): Element => ({ ...(ranked.at(rank) as Element) });
    this.count = spans.reduce((sum, [from, to]) => sum + to - from, 0);
    this.#order = order;
    this.#bounds = spans.map(([from, to]) => [at(from), at(to - 1)]);
  }

  has(element: Element): boolean {
    return this.#bounds.some(
      ([first, last]) => !this.#isBefore(element, first) && !this.#isBefore(last, element),
    );
  }

  #isBefore(a: Element, b: Element): boolean {
    return this.#order === 'value' && a.value !== b.value ? a.value < b.value : a.name < b.name;
  }

  indexIn(elements: Elements): RankIndex {
    return elements.ranked(this.#order);
  }

  spans(index: RankIndex): readonly RankSpan[] {
    // Appending a zero byte gives the next possible name.
    return this.#bounds.map(([first, { name, value }]) => [
      index.rankOf(first),
      index.rankOf({ name: `${name}\0`, value }),
    ]);
  }

  differences(other: Selection, elements: Elements, limit: number): readonly string[] | undefined {
    if (!(other instanceof RangeSelection) || other.#order !== this.#order) return undefined;
    const index = this.indexIn(elements);
    // Each edge toggles whether the two selections differ.
    const edges = [...this.spans(index), ...other.spans(index)].flat().sort((a, b) => a - b);
    const names: string[] = [];
    for (let at = 0; at < edges.length; at += 2) {
      const [from = 0, to = 0] = edges.slice(at);
      if (names.length + to - from > limit) return undefined;
      for (const { name } of index.previews(from, to)) names.push(name);
    }
    return names;
  }
}

type Named = Pick<Element, 'name'>;

/** A command that runs again usually selects the same names, and then builds no second index of them. */
export class NameSelection implements Selection {
  readonly #selected: readonly Named[];
  readonly #heartbeat: () => void;
  #index: ReadonlySet<string> | undefined;

  /** The names must be distinct. `heartbeat` is called for each step of a loop over them. */
  constructor(selected: readonly Named[], heartbeat: () => void) {
    this.#selected = selected;
    this.#heartbeat = heartbeat;
  }

  get count(): number {
    return this.#selected.length;
  }

  has({ name }: Named): boolean {
    this.#index ??= this.#buildIndex();
    return this.#index.has(toHashableString(name));
  }

  #buildIndex(): ReadonlySet<string> {
    const index = new Set<string>();
    for (const { name } of this.#selected) {
      this.#heartbeat();
      index.add(toHashableString(name));
    }
    return index;
  }

  indexIn(elements: Elements): RankIndex {
    return elements.primary;
  }

  spans(): readonly RankSpan[] {
    return [];
  }

  differences(other: Selection, _: Elements, limit: number): readonly string[] | undefined {
    if (!(other instanceof NameSelection)) return undefined;
    if (this.#hasSameSequence(other)) return [];
    const names = [...this.#namesMissingIn(other), ...other.#namesMissingIn(this)];
    return names.length > limit ? undefined : names;
  }

  #hasSameSequence(other: NameSelection): boolean {
    if (this.count !== other.count) return false;
    return this.#selected.every(({ name }, at) => name === other.#selected[at]?.name);
  }

  #namesMissingIn(other: NameSelection): readonly string[] {
    const names: string[] = [];
    for (const element of this.#selected) {
      this.#heartbeat();
      if (!other.has(element)) names.push(element.name);
    }
    return names;
  }
}

const elementsPerBatch = 250;
const bytesPerBatch = 256 * 1024;

/**
 * Yields the elements that are not selected, in batches that may be empty. An element that does not
 * change is yielded exactly once, even if others change between batches.
 */
export function* unselectedBatches(
  source: Elements,
  skipped: Selection,
): Generator<readonly Element[]> {
  // A small collection may move to pages, which changes its order.
  if (source.paged === undefined) {
    yield [...source].filter((element) => !skipped.has(element));
    return;
  }
  const index = skipped.indexIn(source);
  for (let rank = 0; ;) {
    let end = index.size;
    for (const [from, to] of skipped.spans(index)) {
      if (from <= rank) rank = Math.max(rank, to);
      else end = Math.min(end, from);
    }
    const batch: Element[] = [];
    let bytes = 0;
    for (const element of index.range(rank, Math.min(end, rank + elementsPerBatch))) {
      batch.push(element);
      bytes += element.name.length + element.value.length;
      if (bytes > bytesPerBatch) break;
    }
    const last = batch.at(-1);
    if (last === undefined) return;
    yield batch.filter((element) => !skipped.has(element));
    rank = index.rankOf(last);
    if (index.nameAt(rank) === last.name) rank += 1;
  }
}
