/**
 * The fixed-size remainder of a collection whose elements were evicted. It has enough to count the
 * elements and to add new ones, so keys that grow side by side are not reloaded for every append.
 * Summaries are immutable: a transaction rolls back by restoring the previous one.
 */
import type { Elements } from '../../../model/collections/elements.ts';
import type { Element } from '../../../model/collections/ordering.ts';

export interface CollectionSummary {
  /** The code of the element kind (storage/engine/element-keys.ts). */
  readonly kind: number;
  /** Never 0: removing an element requires the full collection. */
  readonly size: number;
  /** Only for the kinds that are ordered by name: lists and streams. */
  readonly names: NameSummary | undefined;
}

export interface NameSummary {
  readonly first: string;
  readonly last: string;
  /** The value of the first element, if it is short. A stream keeps its metadata there. */
  readonly firstValue: string | undefined;
  /** Element counts by the first byte of the name, which separates the sections of a stream. */
  readonly sections: readonly Section[];
}

type Section = readonly [initial: string, count: number];

const maxFirstValueBytes = 64;

/** `elements` must not be empty. */
export function summarize(
  kind: number,
  elements: Elements,
  isOrderedByName: boolean,
): CollectionSummary {
  const { size } = elements;
  if (!isOrderedByName) return { kind, size, names: undefined };
  const ranked = elements.ranked('name');
  const at = (rank: number): Element => ranked.at(rank) as Element;
  const sections: Section[] = [];
  for (let start = 0; start < size; ) {
    const initial = at(start).name.charAt(0);
    const next = String.fromCharCode(initial.charCodeAt(0) + 1);
    const end = initial === '\xff' ? size : ranked.rankOf({ name: next, value: '', hash: 0 });
    sections.push([initial, end - start]);
    start = end;
  }
  const { name: first, value } = at(0);
  const names = { first, last: at(size - 1).name, firstValue: ifShort(value), sections };
  return { kind, size, names };
}

/** Returns the summary after an element has been added (`isNew`) or overwritten. */
export function summaryWithElement(
  { kind, size, names }: CollectionSummary,
  name: string,
  value: string,
  isNew: boolean,
): CollectionSummary {
  return {
    kind,
    size: isNew ? size + 1 : size,
    names: names && {
      first: name < names.first ? name : names.first,
      last: name > names.last ? name : names.last,
      firstValue: name <= names.first ? ifShort(value) : names.firstValue,
      sections: isNew ? incremented(names.sections, name.charAt(0)) : names.sections,
    },
  };
}

/** The number of names that sort before `name`, or undefined if the summary cannot tell. */
export function rankInSummary(
  { size, names }: CollectionSummary,
  name: string,
): number | undefined {
  if (names === undefined) return undefined;
  if (name <= names.first) return 0;
  if (name > names.last) return size;
  if (name.length > 1) return undefined;
  return names.sections.reduce((sum, [initial, count]) => (initial < name ? sum + count : sum), 0);
}

/** The memory that depends on the data. The cache adds a fixed overhead for each key. */
export function summaryBytes({ names }: CollectionSummary): number {
  return names === undefined ? 0 : names.first.length + names.last.length + maxFirstValueBytes;
}

function incremented(sections: readonly Section[], initial: string): readonly Section[] {
  const count = sections.find(([other]) => other === initial)?.[1] ?? 0;
  return [...sections.filter(([other]) => other !== initial), [initial, count + 1]];
}

function ifShort(value: string): string | undefined {
  return value.length <= maxFirstValueBytes ? value : undefined;
}
