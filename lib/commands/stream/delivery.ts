/** How entries come to the consumers of a group. */
import { nullArray, type Reply } from '../../redis/resp/reply.ts';
import type { ConsumerGroup } from './consumer-group.ts';
import { entryReply } from './on-stream.ts';
import { advanced } from './progress.ts';
import type { Entry, Stream } from './stream.ts';
import type { Pending } from './stream-elements.ts';
import { highestId, idAfter, type StreamId, shownId } from './stream-id.ts';

/** A consumer that asks for entries. */
export interface Asking {
  readonly stream: Stream;
  readonly group: ConsumerGroup;
  readonly consumer: string;
  readonly nowMs: number;
  /** Tells of a change by its keyspace event. */
  tell(event: string): void;
}

/** Notes that the consumer has come, which may be the first time. */
export function meet({ group, consumer, nowMs, tell }: Asking): void {
  if (group.see(consumer, nowMs)) tell('xgroup-createconsumer');
}

export function entriesBehind(stream: Stream, id: StreamId, countMax: number): readonly Entry[] {
  const from = idAfter(id);
  return from === undefined ? [] : firstOf(stream.range({ from, to: highestId }), countMax);
}

/** What no consumer of the group has had. It becomes pending, unless `isSettled` says otherwise. */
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

/** What the consumer has had behind this id and has not acknowledged: it is delivered once more. */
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

/** The first ones, at most `countMax`. */
export function firstOf<T>(all: Iterable<T>, countMax: number): readonly T[] {
  const found: T[] = [];
  if (countMax > 0) for (const one of all) if (found.push(one) >= countMax) break;
  return found;
}
