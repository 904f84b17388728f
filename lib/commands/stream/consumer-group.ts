/**
 * A stream consumer group. Each entry is delivered to one consumer and stays pending until it is
 * acknowledged. Pending entries are indexed by ID, both per group and per consumer.
 */

import { fromMapKey } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { isBulkRemoval, removeElements, removeSpans } from '../collections/bulk-removal.ts';
import type { CommandContext } from '../core/command.ts';
import { writeSilently } from '../transactions/content-stamps.ts';
import { withDelivered } from './delivery-history.ts';
import { findLateEntries, withRecountedReads } from './late-entries.ts';
import type { Stream } from './stream.ts';
import type { ConsumerTimes } from './stream-format.ts';
import {
  consumerPendingPrefix,
  consumerPrefix,
  decodeConsumer,
  decodeGroupState,
  decodePendingEntry,
  type ElementPrefix,
  encodeConsumer,
  encodeGroupState,
  encodePendingEntry,
  type GroupState,
  groupElementName,
  groupPendingPrefix,
  groupPrefix,
  type PendingEntry,
  stripPrefix,
} from './stream-format.ts';
import { higherStreamId, minStreamId, type StreamId } from './stream-id.ts';

export interface Consumer extends ConsumerTimes {
  readonly name: string;
}

/**
 * Minimum interval between updates of a consumer's seen time. It saves busy consumers a write per
 * call.
 */
const seenTimeResolutionMs = 100;
/** The same for a consumer that polls without receiving anything. */
const idleResolutionMs = 1000;

/** Returns undefined if the group does not exist. */
export function findConsumerGroup(stream: Stream, name: string): ConsumerGroup | undefined {
  return stream.hasGroup(name) ? new ConsumerGroup(stream, name) : undefined;
}

/**
 * Like `findConsumerGroup`, but throws NOGROUP if the group is missing. `suffix` is appended to the
 * error.
 */
export function requireConsumerGroup(
  stream: Stream,
  key: Buffer,
  name: string,
  suffix = '',
): ConsumerGroup {
  const group = findConsumerGroup(stream, name);
  if (group !== undefined) return group;
  const displayName = fromMapKey(name);
  throw new RedisError(`NOGROUP No such key '${key}' or consumer group '${displayName}'${suffix}`);
}

/** Formats the NOGROUP error of XGROUP and XINFO. */
export function noSuchGroupError(name: string, key: Buffer): string {
  return `NOGROUP No such consumer group '${fromMapKey(name)}' for key name '${key}'`;
}

/** Returns the stream's groups, sorted by name. */
export function listConsumerGroups(stream: Stream): readonly ConsumerGroup[] {
  const names = [...stream.withPrefix('name', groupPrefix)].map(({ name }) =>
    stripPrefix(name, groupPrefix),
  );
  return names.map((name) => new ConsumerGroup(stream, name));
}

export class ConsumerGroup {
  readonly name: string;
  readonly #stream: Stream;

  constructor(stream: Stream, name: string) {
    this.#stream = stream;
    this.name = name;
  }

  /** Includes the deliveries of all coordinators that read for the group concurrently. */
  get state(): GroupState {
    return this.joinSiblings(this.winningState);
  }

  /** Setting the state for the first time creates the group. */
  set state(state: GroupState) {
    writeSilently(this.#stream.elements, groupElementName(this.name), encodeGroupState(state));
  }

  /** The latest write of the state. It is cheaper than `state`, but may lack some deliveries. */
  get winningState(): GroupState {
    return decodeGroupState(this.#stream.elements.get(groupElementName(this.name)) ?? '');
  }

  /** Returns `winner` itself if there is nothing to join. */
  joinSiblings(winner: GroupState): GroupState {
    const stream = this.#stream;
    const element = groupElementName(this.name);
    let { lastId, history } = winner;
    if (history === undefined) return winner;
    for (const value of stream.elements.siblings(element).slice(1)) {
      const other = decodeGroupState(value);
      if (other.history?.startId !== history.startId) continue;
      lastId = higherStreamId(lastId, other.lastId);
      history = withDelivered(history, other.history.ranges);
    }
    if (history === winner.history) return winner;
    const merged = { lastId, entriesRead: undefined, history };
    return withRecountedReads(stream, merged, findLateEntries(stream, this.name, merged).length);
  }

  get consumerCount(): number {
    return this.#stream.count('name', consumerPrefix(this.name));
  }

  /** The group's consumers, sorted by name. */
  get consumers(): readonly Consumer[] {
    const prefix = consumerPrefix(this.name);
    return [...this.#stream.withPrefix('name', prefix)].map(({ name, value }) => ({
      name: stripPrefix(name, prefix),
      ...decodeConsumer(value),
    }));
  }

  hasConsumer(name: string): boolean {
    return this.#stream.elements.has(consumerPrefix(this.name) + name);
  }

  /**
   * Updates the consumer's seen time, and its active time if `isActive`. Creates the consumer if
   * necessary, and then returns true.
   */
  touchConsumer(name: string, nowMs: number, isActive = true): boolean {
    const { elements } = this.#stream;
    const element = consumerPrefix(this.name) + name;
    const value = elements.get(element);
    const before = value === undefined ? undefined : decodeConsumer(value);
    const { seenAtMs = 0, activeAtMs = 0 } = before ?? {};
    const isRecent = isActive
      ? Math.abs(nowMs - activeAtMs) < seenTimeResolutionMs
      : Math.abs(nowMs - seenAtMs) < idleResolutionMs;
    if (before === undefined || !isRecent)
      writeSilently(elements, element, encodeConsumer(nowMs, isActive ? nowMs : activeAtMs));
    return before === undefined;
  }

  /** Deletes the consumer and returns the number of pending entries that it had. */
  removeConsumer(call: CommandContext, key: Buffer, name: string): number {
    const stream = this.#stream;
    const { elements } = stream;
    const count = this.pendingCountFor(name);
    const owned = () => stream.withPrefix('value', consumerPendingPrefix(this.name, name));
    if (!isBulkRemoval(call, count)) for (const { name } of [...owned()]) this.#delete(name);
    else if (count < this.pendingCount)
      removeElements({ call, key, elements }, [...owned()], Number.POSITIVE_INFINITY);
    else this.#removeInBulk(call, key, [groupPendingPrefix(this.name)]);
    this.#delete(consumerPrefix(this.name) + name);
    return count;
  }

  get pendingCount(): number {
    return this.#stream.count('name', groupPendingPrefix(this.name));
  }

  pendingCountFor(consumer: string): number {
    return this.#stream.count('value', consumerPendingPrefix(this.name, consumer));
  }

  get lastPending(): PendingEntry | undefined {
    const last = this.#stream.last(groupPendingPrefix(this.name));
    return last === undefined ? undefined : decodePendingEntry(last.value);
  }

  *pending(from: StreamId = minStreamId): Generator<PendingEntry> {
    const found = this.#stream.withPrefix('name', groupPendingPrefix(this.name), from);
    for (const { value } of found) yield decodePendingEntry(value);
  }

  *pendingFor(consumer: string, from: StreamId = minStreamId): Generator<PendingEntry> {
    const prefix = consumerPendingPrefix(this.name, consumer);
    for (const { value } of this.#stream.withPrefix('value', prefix, from))
      yield decodePendingEntry(value);
  }

  pendingAt(id: StreamId): PendingEntry | undefined {
    const value = this.#stream.elements.get(groupPendingPrefix(this.name) + id);
    return value === undefined ? undefined : decodePendingEntry(value);
  }

  /** Makes the entry pending for the given consumer, replacing any previous owner. */
  deliver(pending: PendingEntry): void {
    const element = groupPendingPrefix(this.name) + pending.id;
    writeSilently(this.#stream.elements, element, encodePendingEntry(this.name, pending));
  }

  /** Returns whether the entry was pending. */
  acknowledge(id: StreamId): boolean {
    return this.#delete(groupPendingPrefix(this.name) + id);
  }

  /**
   * Deletes the group with its consumers and pending entries. The stream key continues to exist.
   */
  destroy(call: CommandContext, key: Buffer): void {
    const { metadata } = this.#stream;
    this.#stream.metadata = metadata;
    if (isBulkRemoval(call, this.pendingCount + this.consumerCount))
      this.#removeInBulk(call, key, [groupPendingPrefix(this.name), consumerPrefix(this.name)]);
    else this.clear();
    this.#delete(groupElementName(this.name));
  }

  /** Deletes the group's consumers and pending entries. */
  clear(): void {
    const parts = [groupPendingPrefix(this.name), consumerPrefix(this.name)];
    const found = parts.flatMap((part) => [...this.#stream.withPrefix('name', part)]);
    for (const { name } of found) this.#delete(name);
  }

  #removeInBulk(call: CommandContext, key: Buffer, prefixes: readonly ElementPrefix[]): void {
    const stream = this.#stream;
    const spans = prefixes.toSorted().map((prefix) => stream.spanOf('name', prefix));
    removeSpans({ call, key, elements: stream.elements }, 'name', spans, Number.POSITIVE_INFINITY);
  }

  /** Returns whether the element existed. */
  #delete(element: string): boolean {
    return writeSilently(this.#stream.elements, element, undefined) !== undefined;
  }
}
