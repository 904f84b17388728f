/** Delivers stream entries to the consumers of a group. */
import { nullArray, type Reply } from '../../redis/resp/reply.ts';
import type { ConsumerGroup } from './consumer-group.ts';
import { entryReply } from './on-stream.ts';
import { advanced } from './progress.ts';
import type { Entry, Stream } from './stream.ts';
import type { Pending } from './stream-elements.ts';
import { highestId, idAfter, type StreamId, shownId } from './stream-id.ts';

/** The consumer on whose behalf entries are read or claimed. */
export interface Asking {
  readonly stream: Stream;
  readonly group: ConsumerGroup;
  readonly consumer: string;
  readonly nowMs: number;
  /** Emits a keyspace event for the stream. */
  tell(event: string): void;
}

/** Updates the consumer's seen time, and emits a keyspace event if that creates the consumer. */
export function meet({ group, consumer, nowMs, tell }: Asking): void {
  if (group.see(consumer, nowMs)) tell('xgroup-createconsumer');
}

export function entriesBehind(stream: Stream, id: StreamId, countMax: number): readonly Entry[] {
  const from = idAfter(id);
  return from === undefined ? [] : firstOf(stream.range({ from, to: highestId }), countMax);
}

/**
 * Delivers entries that the group has not received yet. They become pending unless `noAck` is set.
 */
export function deliverNew(asking: Asking, countMax: number, isSettled: boolean): readonly Entry[] {
  const { stream, group, consumer, nowMs } = asking;
  const { state } = group;
  const found = entriesBehind(stream, state.lastId, countMax);
  if (found.length === 0) return found;
  meet(asking);
  const { extent } = stream;
  group.state = found.reduce((before, { id }) => advanced(extent, before, id), state);
  if (isSettled) return found;
  for (const { id } of found) group.deliver({ id, consumer, deliveredAtMs: nowMs, deliveries: 1 });
  return found;
}

/** Redelivers the consumer's pending entries with IDs greater than `afterId`. */
export function deliverAgain(asking: Asking, behind: StreamId, countMax: number): Reply {
  const { stream, group, consumer, nowMs } = asking;
  meet(asking);
  const from = idAfter(behind);
  const found = from === undefined ? [] : firstOf(group.pendingWith(consumer, from), countMax);
  return found.map((pending: Pending) => {
    const entry = stream.get(pending.id);
    if (entry === undefined) return [shownId(pending.id), nullArray];
    group.deliver({ ...pending, deliveredAtMs: nowMs, deliveries: pending.deliveries + 1 });
    return entryReply(entry);
  });
}

/** Returns the first `limit` items, or all of them if there are fewer. */
export function firstOf<T>(all: Iterable<T>, countMax: number): readonly T[] {
  const found: T[] = [];
  if (countMax > 0) for (const one of all) if (found.push(one) >= countMax) break;
  return found;
}
