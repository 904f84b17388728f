/**
 * The entries that a consumer group has received, as ID ranges per writer. Each entry's origin says
 * how far back its range extends, so a writer's consecutive entries form one range, and an entry
 * that has not arrived leaves a gap (rule: late stream entries).
 */

import type { StreamId } from './stream-id.ts';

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

/** Beyond this, a writer's oldest gap is closed, and entries that arrive in it are not delivered. */
export const maxRangesPerWriter = 128;

export function wasDelivered(history: DeliveryHistory, writer: number, id: StreamId): boolean {
  return (
    id <= history.startId ||
    history.ranges.some((range) => range.writer === writer && range.after < id && id <= range.last)
  );
}

export function withDelivered(
  history: DeliveryHistory,
  added: readonly WriterRange[],
): DeliveryHistory {
  const ranges: WriterRange[] = [];
  for (const range of history.ranges.concat(added).sort(compareRanges)) {
    const previous = ranges.at(-1);
    if (previous?.writer !== range.writer || previous.last < range.after) ranges.push(range);
    else if (previous.last < range.last) ranges[ranges.length - 1] = spanning(previous, range);
    const oldest = ranges.length - 1 - maxRangesPerWriter;
    if (oldest >= 0 && ranges[oldest]?.writer === range.writer) {
      const [first, second] = ranges.slice(oldest, oldest + 2) as [WriterRange, WriterRange];
      ranges.splice(oldest, 2, spanning(first, second));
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
  for (const { writer, after, last } of earlier.ranges) {
    const end =
      current.ranges.find((one) => one.writer === writer && one.after <= after && after < one.last)
        ?.last ?? after;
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
