/** A stream as commands see and change it, over the elements of its key. */
import type { Element } from '../../model/collections/ordering.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import type { Extent } from './progress.ts';
import {
  behind,
  entries,
  entryName,
  entryValue,
  type Facts,
  factsName,
  factsValue,
  groups,
  noFacts,
  type Prefix,
  readEntry,
  readFacts,
  restOf,
} from './stream-elements.ts';
import { highestId, type IdRange, lowestId, type StreamId } from './stream-id.ts';

/** The orders of elements that streams use. */
type Order = 'name' | 'value';

export interface Entry {
  readonly id: StreamId;
  /** Names and values in turn. */
  readonly fields: readonly Buffer[];
}

/** See `KeyElements.deleteAll`. */
const spareWrites = 1000;

const everything: IdRange = { from: lowestId, to: highestId };

export class Stream {
  readonly elements: KeyElements;

  constructor(elements: KeyElements) {
    this.elements = elements;
  }

  /** Also without entries. */
  get isThere(): boolean {
    return this.elements.size > 0;
  }

  get length(): number {
    return this.elements.size - this.#rankOf(entries);
  }

  get hasGroups(): boolean {
    return this.count('name', groups) > 0;
  }

  /** How many entries come before this id. */
  countBefore(id: StreamId): number {
    return this.#rankOf(entryName(id)) - this.#rankOf(entries);
  }

  /** The id of the first entry; the lowest id: there is none. */
  get firstId(): StreamId {
    const first = this.elements.ranked('name').at(this.#rankOf(entries));
    return first === undefined ? lowestId : restOf(first.name, entries);
  }

  /** The id of the last entry; the lowest id: there is none. */
  get topId(): StreamId {
    const last = this.elements.outerName('last');
    return last?.startsWith(entries) ? restOf(last, entries) : lowestId;
  }

  /** The last id that was given out, whatever has become of its entry. */
  get lastId(): StreamId {
    const { topId } = this;
    const { lastId } = this.facts;
    return topId > lastId ? topId : lastId;
  }

  get extent(): Extent {
    const { length, firstId, topId, facts } = this;
    const { maxDeletedId, removed } = facts;
    const lastId = topId > facts.lastId ? topId : facts.lastId;
    return { length, firstId, lastId, maxDeletedId, entriesAdded: length + removed };
  }

  get facts(): Facts {
    const value = this.elements.get(factsName);
    return value === undefined ? noFacts : readFacts(value);
  }

  set facts(facts: Facts) {
    this.elements.set(factsName, factsValue(facts));
  }

  has(id: StreamId): boolean {
    return this.elements.has(entryName(id));
  }

  get(id: StreamId): Entry | undefined {
    const value = this.elements.get(entryName(id));
    return value === undefined ? undefined : { id, fields: readEntry(value) };
  }

  /** The id is above `lastId`. */
  add(id: StreamId, fields: readonly Buffer[]): void {
    this.elements.set(entryName(id), entryValue(id, fields));
  }

  *range({ from, to }: IdRange = everything, reverse = false): Generator<Entry> {
    for (const { name, value } of this.#walk({ from, to }, reverse)) {
      yield { id: restOf(name, entries), fields: readEntry(value) };
    }
  }

  /** The ids of the first entries. */
  first(count: number): readonly StreamId[] {
    const at = this.#rankOf(entries);
    const found = this.elements.range('name', at, at + count);
    return Array.from(found, ({ name }) => restOf(name, entries));
  }

  /**
   * Removes entries that are there. Redis counts what XDEL has deleted as gaps, and not what was
   * trimmed at the beginning.
   */
  remove(ids: readonly StreamId[], leaveGaps: boolean): void {
    if (ids.length === 0) return;
    const { topId, facts } = this;
    const { lastId, maxDeletedId, removed } = facts;
    const highest = (a: StreamId, b: StreamId): StreamId => (a > b ? a : b);
    // First, because the stream goes on without entries.
    this.facts = {
      lastId: topId > lastId ? topId : lastId,
      maxDeletedId: leaveGaps ? ids.reduce(highest, maxDeletedId) : maxDeletedId,
      removed: removed + ids.length,
    };
    const named = ids.map((id) => ({ name: entryName(id) }));
    this.elements.deleteAll(named, spareWrites);
  }

  /** The elements whose names or values begin with the prefix, in the order of those. */
  *beginning(order: Order, prefix: Prefix, from = ''): Generator<Element> {
    const first = this.#rankOf(prefix + from, order);
    const end = this.#rankOf(behind(prefix), order);
    yield* this.elements.range(order, first, end);
  }

  /** The last element whose name begins with the prefix. */
  last(prefix: Prefix): Element | undefined {
    const element = this.elements.ranked('name').at(this.#rankOf(behind(prefix)) - 1);
    return element?.name.startsWith(prefix) ? element : undefined;
  }

  /** How many elements have names or values that begin with the prefix. */
  count(order: Order, prefix: Prefix): number {
    return this.#rankOf(behind(prefix), order) - this.#rankOf(prefix, order);
  }

  #rankOf(text: string, order: Order = 'name'): number {
    if (order === 'name') return this.elements.rankOfName(text);
    return this.elements.ranked(order).rankOf({ name: '', value: text, hash: 0 });
  }

  #walk({ from, to }: IdRange, reverse = false): Iterable<Element> {
    const ranked = this.elements.ranked('name');
    // Right behind the name of the last one.
    const end = to === highestId ? ranked.size : this.#rankOf(`${entryName(to)}\0`);
    return this.elements.range('name', this.#rankOf(entryName(from)), end, reverse);
  }
}
