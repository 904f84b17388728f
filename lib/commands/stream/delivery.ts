/** Delivers stream entries to the consumers of a group. */

import type { Element } from '../../model/collections/pages/ordering.ts';
import { nullArray, type Reply } from '../../redis/resp/reply.ts';
import type { ConsumerGroup } from './consumer-group.ts';
import {
  type DeliveryHistory,
  maxRangesPerWriter,
  type WriterRange,
  withDelivered,
} from './delivery-history.ts';
import { advanceGroupState } from './group-lag.ts';
import { findLateEntries, setScanMark, withRecountedReads } from './late-entries.ts';
import { type Stream, type StreamEntry, toStreamEntry } from './stream.ts';
import {
  decodeEntryOrigin,
  entryPrefix,
  type GroupState,
  type PendingEntry,
  stripPrefix,
} from './stream-format.ts';
import { streamEntryReply } from './stream-handlers.ts';
import {
  createStreamId,
  formatStreamId,
  minStreamId,
  nextStreamId,
  type StreamId,
} from './stream-id.ts';

/** While no write is known to be missing, an entry reaches a quorum within this time. */
const maxLatenessMs = 90_000;

/** The consumer on whose behalf entries are read or claimed. */
export interface ConsumerContext {
  readonly stream: Stream;
  readonly group: ConsumerGroup;
  readonly consumer: string;
  readonly nowMs: number;
  /** True if an attempt that yields nothing creates the consumer too, as it does since Redis 7.2. */
  readonly countsAttempts: boolean;
  /** See `ClusterDeps.mayMissOldWrites`. */
  readonly mayMissOldWrites?: () => boolean;
  /** Emits a keyspace event for the stream. */
  notify(event: string): void;
}

/** Records an attempt to read or claim, and emits a keyspace event if that creates the consumer. */
export function markConsumerSeen(context: ConsumerContext, isActive = true): void {
  const { group, consumer, nowMs, notify, countsAttempts } = context;
  if ((isActive || countsAttempts) && group.touchConsumer(consumer, nowMs, isActive))
    notify('xgroup-createconsumer');
}

export function streamEntriesAfter(
  stream: Stream,
  id: StreamId,
  limit: number,
): readonly StreamEntry[] {
  return stream.entryElementsAfter(id, limit).map(toStreamEntry);
}

/**
 * Delivers entries that the group has not received yet, starting with late ones. They become pending
 * unless `noAck` is set. `self` is this node's `preferenceIndex`.
 */
export function deliverNewEntries(
  context: ConsumerContext,
  limit: number,
  noAck: boolean,
  self: number,
): readonly StreamEntry[] {
  const { stream, group, consumer, nowMs } = context;
  const winner = group.winningState;
  if (stream.topId <= winner.lastId && findLateEntries(stream, group.name, winner, 1).length === 0)
    return [];
  const before = group.joinSiblings(winner);
  const late = findLateEntries(stream, group.name, before, limit + 1);
  const hasMoreLate = late.length > limit;
  const elements = hasMoreLate
    ? late.slice(0, limit)
    : late.concat(stream.entryElementsAfter(before.lastId, limit - late.length));
  if (elements.length === 0) {
    // Another coordinator delivered them. Store that, so that the next poll returns early.
    group.state = before;
    return [];
  }
  markConsumerSeen(context);
  const found = elements.map(toStreamEntry);
  const { stats } = stream;
  // The read counter is corrected with the last late entry. Until then, XINFO derives it.
  let state = late.length > 0 && !hasMoreLate ? withRecountedReads(stream, before, 0) : before;
  for (const { id } of found) if (id > state.lastId) state = advanceGroupState(stats, state, id);
  const history = historyAfter(context, before, elements, self);
  if (history !== undefined) {
    state = { lastId: state.lastId, entriesRead: state.entriesRead, history };
    if (!hasMoreLate) setScanMark(stream, group.name, history, state.lastId);
  }
  group.state = state;
  if (noAck) return found;
  for (const { id } of found) group.deliver({ id, consumer, deliveredAtMs: nowMs, deliveries: 1 });
  return found;
}

/** A group has no history until it receives an entry with an origin. */
function historyAfter(
  context: ConsumerContext,
  { lastId, history }: GroupState,
  delivered: readonly Element[],
  self: number,
): DeliveryHistory | undefined {
  const added: WriterRange[] = [];
  for (const { name, value } of delivered) {
    const origin = decodeEntryOrigin(value);
    if (origin === undefined) continue;
    const { writer } = origin;
    // This node has all its own entries, so a gap among them can only be a removal.
    const after = writer === self ? minStreamId : origin.after;
    if (writer === self && added.at(-1)?.writer === self) added.pop();
    added.push({ writer, after, last: stripPrefix(name, entryPrefix) });
  }
  if (added.length === 0) return history;
  const known = history ?? { startId: lastId, ranges: [] };
  if (
    known.ranges.length + added.length <= maxRangesPerWriter ||
    context.mayMissOldWrites?.() !== false
  )
    return withDelivered(known, added);
  const settledMs = Math.max(0, context.nowMs - maxLatenessMs);
  return withDelivered(known, added, createStreamId(BigInt(settledMs), 0n));
}

/** Redelivers the consumer's pending entries with IDs greater than `afterId`. */
export function redeliverPending(
  context: ConsumerContext,
  afterId: StreamId,
  limit: number,
): Reply {
  const { stream, group, consumer, nowMs } = context;
  markConsumerSeen(context, !context.countsAttempts);
  const from = nextStreamId(afterId);
  const found = from === undefined ? [] : takeFirst(group.pendingFor(consumer, from), limit);
  return found.map((pending: PendingEntry) => {
    const entry = stream.get(pending.id);
    if (entry === undefined) return [formatStreamId(pending.id), nullArray];
    group.deliver({ ...pending, deliveredAtMs: nowMs, deliveries: pending.deliveries + 1 });
    return streamEntryReply(entry);
  });
}

/**
 * Claims the group's pending entries that have been idle for `minIdleMs`, longest first. Each reply
 * also has the idle time and the number of earlier deliveries.
 */
export function claimIdleEntries(
  context: ConsumerContext,
  minIdleMs: number,
  limit: number,
): readonly Reply[] {
  const { stream, group, consumer, nowMs } = context;
  const idle: PendingEntry[] = [];
  for (const pending of group.pending())
    if (nowMs - pending.deliveredAtMs >= minIdleMs && stream.has(pending.id)) idle.push(pending);
  if (idle.length > 0) markConsumerSeen(context);
  idle.sort((a, b) => a.deliveredAtMs - b.deliveredAtMs);
  return takeFirst(idle, limit).map(({ id, deliveredAtMs, deliveries }) => {
    const { fields } = stream.get(id) as StreamEntry;
    group.deliver({ id, consumer, deliveredAtMs: nowMs, deliveries: deliveries + 1 });
    return [formatStreamId(id), fields, nowMs - deliveredAtMs, deliveries];
  });
}

/** Returns the first `limit` items, or all of them if there are fewer. */
export function takeFirst<T>(all: Iterable<T>, limit: number): readonly T[] {
  const found: T[] = [];
  if (limit > 0) for (const item of all) if (found.push(item) >= limit) break;
  return found;
}
