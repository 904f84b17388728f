/**
 * Computes a consumer group's `entries-read` and `lag` by the same rules as Redis. Entries are not
 * numbered, so the read counter can be incremented only while no entry ahead of the group has been
 * deleted. Otherwise it can be recovered only at either end of the stream.
 */
import type { GroupState } from './stream-format.ts';
import { minStreamId, type StreamId } from './stream-id.ts';

/** The stream statistics needed to derive an entry's logical position from its ID. */
export interface StreamStats {
  readonly length: number;
  readonly entriesAdded: number;
  readonly firstId: StreamId;
  readonly lastId: StreamId;
  readonly maxDeletedId: StreamId;
}

/** Returns the group's state after its next entry, `id`, has been delivered. */
export function advanceGroupState(
  stream: StreamStats,
  { entriesRead }: GroupState,
  id: StreamId,
): GroupState {
  const isCounterValid = entriesRead !== undefined && !hasGapsFrom(stream, id);
  return { lastId: id, entriesRead: isCounterValid ? entriesRead + 1 : entriesUpTo(stream, id) };
}

/**
 * Returns the number of entries not yet delivered to the group, or undefined if it cannot be
 * determined.
 */
export function consumerGroupLag(
  stream: StreamStats,
  { lastId, entriesRead }: GroupState,
): number | undefined {
  if (stream.entriesAdded === 0) return 0;
  const isCounterValid = entriesRead !== undefined && !hasGapsFrom(stream, lastId);
  const read = isCounterValid ? entriesRead : entriesUpTo(stream, lastId);
  return read === undefined ? undefined : stream.entriesAdded - read;
}

/**
 * Returns how many entries were ever added up to `id`, or undefined if that cannot be determined.
 */
function entriesUpTo(stream: StreamStats, id: StreamId): number | undefined {
  const { length, entriesAdded, firstId, lastId } = stream;
  if (entriesAdded === 0) return 0;
  if (length === 0 && id <= lastId) return entriesAdded;
  if (id >= lastId) return id === lastId ? entriesAdded : undefined;
  if (hasGapsFrom(stream, minStreamId) || id > firstId) return undefined;
  return entriesAdded - length + (id === firstId ? 1 : 0);
}

/**
 * True if an entry at or after `id` was deleted. Deletions before the first remaining entry do not
 * count.
 */
function hasGapsFrom({ length, firstId, maxDeletedId }: StreamStats, id: StreamId): boolean {
  return (
    length > 0 && maxDeletedId !== minStreamId && firstId <= maxDeletedId && id <= maxDeletedId
  );
}
