/** Stream operations, implemented on top of the key's collection elements. */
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

/** Whether elements are ordered by name or by value. */
type Order = 'name' | 'value';

export interface Entry {
  readonly id: StreamId;
  /** Alternating field names and values. */
  readonly fields: readonly Buffer[];
}

/**
 * The stream is rewritten, instead of deleting entries one by one, if that saves more than this
 * many writes. See `KeyElements.deleteAll`.
 */
const spareWrites = 1000;

const everything: IdRange = { from: lowestId, to: highestId };

export class Stream {
  readonly elements: KeyElements;

  constructor(elements: KeyElements) {
    this.elements = elements;
  }

  /** True if the key exists, even if the stream has no entries. */
  get isThere(): boolean {
    return this.elements.size > 0;
  }

  get length(): number {
    return this.elements.size - this.#rankOf(entries);
  }

  get hasGroups(): boolean {
    return this.count('name', groups) > 0;
  }

  /** Returns the number of entries with a lower ID. */
  countBefore(id: StreamId): number {
    return this.#rankOf(entryName(id)) - this.#rankOf(entries);
  }

  /** The ID of the first entry, or 0-0 if the stream is empty. */
  get firstId(): StreamId {
    const first = this.elements.ranked('name').at(this.#rankOf(entries));
    return first === undefined ? lowestId : restOf(first.name, entries);
  }

  /** The ID of the last entry, or 0-0 if the stream is empty. */
  get topId(): StreamId {
    const last = this.elements.outerName('last');
    return last?.startsWith(entries) ? restOf(last, entries) : lowestId;
  }

  /** The last generated ID, even if its entry has been deleted. */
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

  /** Appends an entry. `id` must be greater than `lastId`. */
  add(id: StreamId, fields: readonly Buffer[]): void {
    this.elements.set(entryName(id), entryValue(id, fields));
  }

  *range({ from, to }: IdRange = everything, reverse = false): Generator<Entry> {
    for (const { name, value } of this.#walk({ from, to }, reverse)) {
      yield { id: restOf(name, entries), fields: readEntry(value) };
    }
  }

  /** Returns the IDs of the `count` oldest entries. */
  first(count: number): readonly StreamId[] {
    const at = this.#rankOf(entries);
    const found = this.elements.range('name', at, at + count);
    return Array.from(found, ({ name }) => restOf(name, entries));
  }

  /**
   * Removes entries, which must exist. As in Redis, XDEL advances the maximum deleted ID
   * (`leaveGaps`), but trimming does not.
   */
  remove(ids: readonly StreamId[], leaveGaps: boolean): void {
    if (ids.length === 0) return;
    const { topId, facts } = this;
    const { lastId, maxDeletedId, removed } = facts;
    const highest = (a: StreamId, b: StreamId): StreamId => (a > b ? a : b);
    // Write the metadata first, so that the key survives the removal of its last entry.
    this.facts = {
      lastId: topId > lastId ? topId : lastId,
      maxDeletedId: leaveGaps ? ids.reduce(highest, maxDeletedId) : maxDeletedId,
      removed: removed + ids.length,
    };
    const named = ids.map((id) => ({ name: entryName(id) }));
    this.elements.deleteAll(named, spareWrites);
  }

  /**
   * Yields the elements whose name or value (per `order`) starts with the prefix, in that order.
   */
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

  /** Counts the elements whose name or value (per `order`) starts with the prefix. */
  count(order: Order, prefix: Prefix): number {
    return this.#rankOf(behind(prefix), order) - this.#rankOf(prefix, order);
  }

  #rankOf(text: string, order: Order = 'name'): number {
    if (order === 'name') return this.elements.rankOfName(text);
    return this.elements.ranked(order).rankOf({ name: '', value: text, hash: 0 });
  }

  #walk({ from, to }: IdRange, reverse = false): Iterable<Element> {
    const ranked = this.elements.ranked('name');
    // Appending a zero byte gives the next possible name, which makes `to` inclusive.
    const end = to === highestId ? ranked.size : this.#rankOf(`${entryName(to)}\0`);
    return this.elements.range('name', this.#rankOf(entryName(from)), end, reverse);
  }
}
