/** Delivers stream entries to the consumers of a group. */
import { nullArray, type Reply } from '../../redis/resp/reply.ts';
import type { ConsumerGroup } from './consumer-group.ts';
import { advanceGroupState } from './group-lag.ts';
import type { Stream, StreamEntry } from './stream.ts';
import type { PendingEntry } from './stream-format.ts';
import { streamEntryReply } from './stream-handlers.ts';
import { formatStreamId, maxStreamId, nextStreamId, type StreamId } from './stream-id.ts';

/** The consumer on whose behalf entries are read or claimed. */
export interface ConsumerContext {
  readonly stream: Stream;
  readonly group: ConsumerGroup;
  readonly consumer: string;
  readonly nowMs: number;
  /** Emits a keyspace event for the stream. */
  notify(event: string): void;
}

/** Updates the consumer's seen time, and emits a keyspace event if that creates the consumer. */
export function markConsumerSeen({ group, consumer, nowMs, notify }: ConsumerContext): void {
  if (group.touchConsumer(consumer, nowMs)) notify('xgroup-createconsumer');
}

export function streamEntriesAfter(
  stream: Stream,
  id: StreamId,
  limit: number,
): readonly StreamEntry[] {
  const from = nextStreamId(id);
  return from === undefined ? [] : takeFirst(stream.range({ from, to: maxStreamId }), limit);
}

/**
 * Delivers entries that the group has not received yet. They become pending unless `noAck` is set.
 */
export function deliverNewEntries(
  context: ConsumerContext,
  limit: number,
  noAck: boolean,
): readonly StreamEntry[] {
  const { stream, group, consumer, nowMs } = context;
  const { state } = group;
  const found = streamEntriesAfter(stream, state.lastId, limit);
  if (found.length === 0) return found;
  markConsumerSeen(context);
  const { stats } = stream;
  group.state = found.reduce((before, { id }) => advanceGroupState(stats, before, id), state);
  if (noAck) return found;
  for (const { id } of found) group.deliver({ id, consumer, deliveredAtMs: nowMs, deliveries: 1 });
  return found;
}

/** Redelivers the consumer's pending entries with IDs greater than `afterId`. */
export function redeliverPending(
  context: ConsumerContext,
  afterId: StreamId,
  limit: number,
): Reply {
  const { stream, group, consumer, nowMs } = context;
  markConsumerSeen(context);
  const from = nextStreamId(afterId);
  const found = from === undefined ? [] : takeFirst(group.pendingFor(consumer, from), limit);
  return found.map((pending: PendingEntry) => {
    const entry = stream.get(pending.id);
    if (entry === undefined) return [formatStreamId(pending.id), nullArray];
    group.deliver({ ...pending, deliveredAtMs: nowMs, deliveries: pending.deliveries + 1 });
    return streamEntryReply(entry);
  });
}

/** Returns the first `limit` items, or all of them if there are fewer. */
export function takeFirst<T>(all: Iterable<T>, limit: number): readonly T[] {
  const found: T[] = [];
  if (limit > 0) for (const item of all) if (found.push(item) >= limit) break;
  return found;
}
