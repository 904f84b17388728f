/**
 * The references of consumer groups to a stream's entries. A policy decides what happens when an
 * entry that a group still refers to is deleted:
 *
 *   KEEPREF  the entry is deleted and stays pending
 *   DELREF   the entry is deleted and is no longer pending in any group
 *   ACKED    the entry is kept until every group has received and acknowledged it
 */
import type { OptionReader } from '../protocol/arguments.ts';
import { type ConsumerGroup, listConsumerGroups } from './consumer-group.ts';
import { findLateEntries } from './late-entries.ts';
import type { Stream } from './stream.ts';
import { entryPrefix, stripPrefix } from './stream-format.ts';
import { maxStreamId, type StreamId } from './stream-id.ts';

export const referencePolicies = ['keepref', 'delref', 'acked'] as const;
export type ReferencePolicy = (typeof referencePolicies)[number];

export function takeReferencePolicy(options: OptionReader): ReferencePolicy | undefined {
  return referencePolicies.find((word) => options.take(word));
}

export class EntryReferences {
  /** Some group has not received the entries after this ID. */
  readonly deliveredUpTo: StreamId;
  readonly #stream: Stream;
  readonly #groups: readonly ConsumerGroup[];
  /** Entries that arrived behind a group's last ID, and that it has not received yet. */
  readonly #late = new Set<StreamId>();

  constructor(stream: Stream) {
    this.#stream = stream;
    this.#groups = listConsumerGroups(stream);
    let lowest = maxStreamId;
    for (const { name, state } of this.#groups) {
      if (state.lastId < lowest) lowest = state.lastId;
      for (const late of findLateEntries(stream, name, state))
        this.#late.add(stripPrefix(late.name, entryPrefix));
    }
    this.deliveredUpTo = lowest;
  }

  /** True if some group has yet to receive or to acknowledge the entry. */
  has(id: StreamId): boolean {
    if (id > this.deliveredUpTo || this.#late.has(id)) return true;
    return this.#groups.some((group) => group.pendingAt(id) !== undefined);
  }

  release(id: StreamId): void {
    for (const group of this.#groups) group.acknowledge(id);
  }

  /** Releases the stream's first `count` entries. */
  releaseOldest(count: number): void {
    const stream = this.#stream;
    for (const group of this.#groups) {
      const ids: StreamId[] = [];
      for (const { id } of group.pending(stream.firstId)) {
        if (stream.countBefore(id) >= count) break;
        if (stream.has(id)) ids.push(id);
      }
      for (const id of ids) group.acknowledge(id);
    }
  }
}
