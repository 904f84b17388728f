/**
 * The entries that a consumer group has received, as ID ranges per writer. Each entry's origin says
 * how far back its range extends, so a writer's consecutive entries form one range, and an entry
 * that has not arrived leaves a gap (rule: late stream entries).
 */

import { minStreamId, type StreamId } from './stream-id.ts';

/** Stored with each entry that is added in a ring. */
export interface EntryOrigin {
  /** The `preferenceIndex` of the node that added the entry. */
  readonly writer: number;
  /** The writer has no entry between this ID and the entry's own. */
  readonly after: StreamId;
}

/** One writer's entries with IDs in (after, last]. */
export interface WriterRange extends EntryOrigin {
  readonly last: StreamId;
}

export interface DeliveryHistory {
  /** The ID at which the group was created or last set. Entries up to it are never delivered. */
  readonly startId: StreamId;
  /** Disjoint, and sorted by writer and ID. */
  readonly ranges: readonly WriterRange[];
}

/** Beyond this many ranges, a writer's oldest gaps are closed if no entry can arrive in them any more. */
export const maxRangesPerWriter = 128;

export function wasDelivered(history: DeliveryHistory, writer: number, id: StreamId): boolean {
  const { ranges, startId } = history;
  if (id <= startId) return true;
  let [low, high] = [0, ranges.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    const range = ranges[middle] as WriterRange;
    if (range.writer < writer || (range.writer === writer && range.last < id)) low = middle + 1;
    else high = middle;
  }
  const found = ranges[low];
  return found?.writer === writer && found.after < id;
}

/** No entry with an ID below `settledId` can still be on its way. */
export function withDelivered(
  history: DeliveryHistory,
  added: readonly WriterRange[],
  settledId: StreamId = minStreamId,
): DeliveryHistory {
  const ranges: WriterRange[] = [];
  for (const range of history.ranges.concat(added).sort(compareRanges)) {
    const previous = ranges.at(-1);
    if (previous?.writer !== range.writer || previous.last < range.after) ranges.push(range);
    else if (previous.last < range.last) ranges[ranges.length - 1] = spanning(previous, range);
    const oldest = ranges.length - 1 - maxRangesPerWriter;
    if (oldest >= 0 && ranges[oldest]?.writer === range.writer) {
      const [first, second] = ranges.slice(oldest, oldest + 2) as [WriterRange, WriterRange];
      if (second.after < settledId) ranges.splice(oldest, 2, spanning(first, second));
    }
  }
  return { startId: history.startId, ranges };
}

/** Returns the highest ID, at most `limit`, up to which `current` includes all of `earlier`. */
export function includedUpTo(
  current: DeliveryHistory,
  earlier: DeliveryHistory,
  limit: StreamId,
): StreamId {
  if (current.startId !== earlier.startId) return current.startId;
  let upTo = limit;
  let at = 0;
  for (const { writer, after, last } of earlier.ranges) {
    const isBefore = (one: WriterRange): boolean =>
      one.writer < writer || (one.writer === writer && one.last <= after);
    while (at < current.ranges.length && isBefore(current.ranges[at] as WriterRange)) at += 1;
    const found = current.ranges[at];
    const end = found?.writer === writer && found.after <= after ? found.last : after;
    if (end < last && end < upTo) upTo = end;
  }
  return upTo < current.startId ? current.startId : upTo;
}

function spanning({ writer, after }: WriterRange, { last }: WriterRange): WriterRange {
  return { writer, after, last };
}

function compareRanges(a: WriterRange, b: WriterRange): number {
  return a.writer - b.writer || Number(a.after > b.after) - Number(a.after < b.after);
}
