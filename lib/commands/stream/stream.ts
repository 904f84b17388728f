/** Stream operations, implemented on top of the key's collection elements. */

import type { Element } from '../../model/collections/pages/ordering.ts';
import type { RankSpan } from '../../model/collections/selection.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import { removeSpans } from '../collections/bulk-removal.ts';
import type { CommandContext } from '../core/command.ts';
import { writeSilently } from '../transactions/content-stamps.ts';
import type { EntryOrigin } from './delivery-history.ts';
import type { StreamStats } from './group-lag.ts';
import {
  decodeStreamEntry,
  decodeStreamMetadata,
  type ElementPrefix,
  emptyStreamMetadata,
  encodeStreamEntry,
  encodeStreamMetadata,
  entryElementName,
  entryPrefix,
  groupElementName,
  groupPrefix,
  metadataDeltaName,
  metadataDeltaPrefix,
  prefixUpperBound,
  type StreamMetadata,
  streamMetadataName,
  stripPrefix,
} from './stream-format.ts';
import {
  higherStreamId,
  maxStreamId,
  minStreamId,
  type StreamId,
  type StreamIdRange,
} from './stream-id.ts';

/** Whether elements are ordered by name or by value. */
type Order = 'name' | 'value';

export interface StreamEntry {
  readonly id: StreamId;
  /** Alternating field names and values. */
  readonly fields: readonly Buffer[];
}

/**
 * The stream is rewritten, instead of deleting entries one by one, if that saves more than this
 * many writes. See `KeyElements.deleteAll`.
 */
const rewriteThreshold = 1000;

const fullRange: StreamIdRange = { from: minStreamId, to: maxStreamId };

export class Stream {
  readonly elements: KeyElements;

  constructor(elements: KeyElements) {
    this.elements = elements;
  }

  /** True if the key exists, even if the stream has no entries. */
  get exists(): boolean {
    return this.elements.size > 0;
  }

  get length(): number {
    return this.elements.size - this.#rankOf(entryPrefix);
  }

  get groupCount(): number {
    return this.count('name', groupPrefix);
  }

  hasGroup(name: string): boolean {
    return this.elements.has(groupElementName(name));
  }

  /** Returns the number of entries with a lower ID. */
  countBefore(id: StreamId): number {
    return this.#rankOf(entryElementName(id)) - this.#rankOf(entryPrefix);
  }

  /** Returns the number of entries with a higher ID. */
  countAfter(id: StreamId): number {
    return this.elements.size - this.#rankAfter(id);
  }

  /** The ID of the first entry, or 0-0 if the stream is empty. */
  get firstId(): StreamId {
    const first = this.#nameAt(this.#rankOf(entryPrefix));
    return first === undefined ? minStreamId : stripPrefix(first, entryPrefix);
  }

  /** The ID of the last entry, or 0-0 if the stream is empty. */
  get topId(): StreamId {
    const last = this.#nameAt(this.elements.size - 1);
    return last?.startsWith(entryPrefix) ? stripPrefix(last, entryPrefix) : minStreamId;
  }

  /** The last generated ID, even if its entry has been deleted. */
  get lastId(): StreamId {
    const { topId } = this;
    const { lastId } = this.metadata;
    return topId > lastId ? topId : lastId;
  }

  get stats(): StreamStats {
    const { length, firstId, topId, metadata } = this;
    const { maxDeletedId, removed } = metadata;
    const lastId = topId > metadata.lastId ? topId : metadata.lastId;
    return { length, firstId, lastId, maxDeletedId, entriesAdded: length + removed };
  }

  get metadata(): StreamMetadata {
    // The metadata sorts before everything except its deltas.
    const first = this.#nameAt(0);
    if (first === undefined || first > streamMetadataName) return emptyStreamMetadata;
    const stored = this.#metadataAt(streamMetadataName);
    if (first === streamMetadataName) return stored;
    return this.#deltas().reduce(
      (sum, { value }) => addMetadata(sum, decodeStreamMetadata(value)),
      stored,
    );
  }

  /** WATCH ignores changes to the metadata and to consumer groups, as in Redis. */
  set metadata(metadata: StreamMetadata) {
    writeSilently(this.elements, streamMetadataName, encodeStreamMetadata(metadata));
    if (this.#nameAt(0) === streamMetadataName) return;
    for (const { name } of this.#deltas()) writeSilently(this.elements, name, undefined);
  }

  #metadataAt(name: string): StreamMetadata {
    const value = this.elements.get(name);
    return value === undefined ? emptyStreamMetadata : decodeStreamMetadata(value);
  }

  #deltas(): readonly Element[] {
    return [...this.withPrefix('name', metadataDeltaPrefix)];
  }

  has(id: StreamId): boolean {
    return this.elements.has(entryElementName(id));
  }

  get(id: StreamId): StreamEntry | undefined {
    const value = this.elements.get(entryElementName(id));
    return value === undefined ? undefined : { id, fields: decodeStreamEntry(value) };
  }

  /** Appends an entry. `id` must be greater than `lastId`. */
  add(id: StreamId, fields: readonly Buffer[], origin: EntryOrigin | undefined): void {
    this.elements.set(entryElementName(id), encodeStreamEntry(id, fields, origin));
  }

  *range({ from, to }: StreamIdRange = fullRange, reverse = false): Generator<StreamEntry> {
    for (const element of this.entryElements({ from, to }, reverse)) yield toStreamEntry(element);
  }

  /** Like `range`, but does not decode the entries. */
  entryElements({ from, to }: StreamIdRange = fullRange, reverse = false): Iterable<Element> {
    return this.elements.range('name', ...this.ranksOf({ from, to }), reverse);
  }

  /** Returns the ranks of these entries among all elements. */
  ranksOf({ from, to }: StreamIdRange): readonly [first: number, end: number] {
    const end = to === maxStreamId ? this.elements.size : this.#rankAfter(to);
    return [this.#rankOf(entryElementName(from)), end];
  }

  /** Like `entryElements`, but the values may be cut short. */
  entryPreviews({ from, to }: StreamIdRange): Iterable<Element> {
    return this.elements.previews(
      'name',
      this.#rankOf(entryElementName(from)),
      this.#rankAfter(to),
    );
  }

  /** Returns the first `limit` entries with a higher ID, without decoding them. */
  entryElementsAfter(id: StreamId, limit: number): readonly Element[] {
    const from = this.#rankAfter(id);
    const to = Math.min(from + limit, this.elements.size);
    return [...this.elements.range('name', from, to)];
  }

  /** Removes the `count` oldest entries, which must exist. */
  trim(call: CommandContext, key: Buffer, count: number): void {
    const { elements, topId } = this;
    this.metadata = addMetadata(this.metadata, {
      lastId: topId,
      maxDeletedId: minStreamId,
      removed: count,
    });
    const first = this.#rankOf(entryPrefix);
    removeSpans({ call, key, elements }, 'name', [[first, first + count]], rewriteThreshold);
  }

  /**
   * Removes entries, which must exist. As in Redis, XDEL advances the maximum deleted ID
   * (`leaveGaps`), but trimming does not.
   */
  remove(ids: readonly StreamId[], leaveGaps: boolean): void {
    if (ids.length === 0) return;
    // Write the metadata first, so that the key survives the removal of its last entry.
    this.metadata = addMetadata(this.metadata, this.#removalOf(ids, leaveGaps));
    const named = ids.map((id) => ({ name: entryElementName(id) }));
    this.elements.deleteAll(named, rewriteThreshold);
  }

  /**
   * XDEL without a read quorum. This node's metadata may be stale and would overwrite the current
   * one, so the change goes into a delta, which the next write of the metadata absorbs.
   */
  removeSloppily(ids: readonly StreamId[], writer: number): void {
    if (ids.length === 0) return;
    const name = metadataDeltaName(writer);
    const delta = addMetadata(this.#metadataAt(name), this.#removalOf(ids, true));
    writeSilently(this.elements, name, encodeStreamMetadata(delta));
    for (const id of ids) this.elements.delete(entryElementName(id));
  }

  #removalOf(ids: readonly StreamId[], leaveGaps: boolean): StreamMetadata {
    const maxDeletedId = leaveGaps ? ids.reduce(higherStreamId) : minStreamId;
    return { lastId: this.topId, maxDeletedId, removed: ids.length };
  }

  /**
   * Yields the elements whose name or value (per `order`) starts with the prefix, in that order.
   */
  *withPrefix(order: Order, prefix: ElementPrefix, from = ''): Generator<Element> {
    const first = this.#rankOf(prefix + from, order);
    const end = this.#rankOf(prefixUpperBound(prefix), order);
    yield* this.elements.range(order, first, end);
  }

  /** The last element whose name begins with the prefix. */
  last(prefix: ElementPrefix): Element | undefined {
    const element = this.elements.ranked('name').at(this.#rankOf(prefixUpperBound(prefix)) - 1);
    return element?.name.startsWith(prefix) ? element : undefined;
  }

  /** Counts the elements whose name or value (per `order`) starts with the prefix. */
  count(order: Order, prefix: ElementPrefix): number {
    const [first, end] = this.spanOf(order, prefix);
    return end - first;
  }

  /** Returns the ranks of the elements that `count` counts. */
  spanOf(order: Order, prefix: ElementPrefix): RankSpan {
    return [this.#rankOf(prefix, order), this.#rankOf(prefixUpperBound(prefix), order)];
  }

  #rankOf(text: string, order: Order = 'name'): number {
    const key = order === 'name' ? { name: text, value: '' } : { name: '', value: text };
    return this.elements.ranked(order).rankOf(key);
  }

  #nameAt(rank: number): string | undefined {
    return this.elements.ranked('name').nameAt(rank);
  }

  #rankAfter(id: StreamId): number {
    // Appending a zero byte gives the next possible name.
    return this.#rankOf(`${entryElementName(id)}\0`);
  }
}

export function toStreamEntry({ name, value }: Element): StreamEntry {
  return { id: stripPrefix(name, entryPrefix), fields: decodeStreamEntry(value) };
}

function addMetadata(a: StreamMetadata, b: StreamMetadata): StreamMetadata {
  return {
    lastId: higherStreamId(a.lastId, b.lastId),
    maxDeletedId: higherStreamId(a.maxDeletedId, b.maxDeletedId),
    removed: a.removed + b.removed,
  };
}
