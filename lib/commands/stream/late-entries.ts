/**
 * Finds late entries: those behind a consumer group's last ID that are missing from its delivery
 * history (rule: late stream entries).
 *
 * The result depends only on stored data. To avoid a scan for every read, a node remembers how far
 * it has checked each group for as long as the stream stays cached.
 */

import type { Element, RankIndex } from '../../model/collections/pages/ordering.ts';
import { type DeliveryHistory, includedUpTo, wasDelivered } from './delivery-history.ts';
import type { Stream } from './stream.ts';
import { entryPrefix, entryWriter, type GroupState, stripPrefix } from './stream-format.ts';
import { minStreamId, previousStreamId, type StreamId } from './stream-id.ts';

/**
 * No cached entry up to `id` is missing from `history`. This holds even if that history is rolled
 * back or replaced, so marks need no undo.
 */
interface ScanMark {
  readonly history: DeliveryHistory;
  id: StreamId;
}

class ScanMarks {
  readonly byGroup = new Map<string, ScanMark>();
  /** An upper bound on the marks, so that an append need not visit each group. */
  highestId = minStreamId;

  rewindFor({ name, value }: Element): void {
    const writer = entryWriter(value);
    if (writer === undefined) return;
    const id = stripPrefix(name, entryPrefix);
    if (id > this.highestId) return;
    for (const mark of this.byGroup.values()) {
      if (id <= mark.id && !wasDelivered(mark.history, writer, id))
        mark.id = previousStreamId(id) ?? minStreamId;
    }
  }
}

/** Keyed by the stream's name index, which is replaced whenever the stream is reloaded. */
const marksByIndex = new WeakMap<RankIndex, ScanMarks>();

function marksOf(stream: Stream): ScanMarks {
  const index = stream.elements.ranked('name');
  let marks = marksByIndex.get(index);
  if (marks === undefined) {
    marks = new ScanMarks();
    marksByIndex.set(index, marks);
    index.onAdd = marks.rewindFor.bind(marks);
  }
  return marks;
}

/** Records that no entry up to `id` is missing from `history`. */
export function setScanMark(
  stream: Stream,
  group: string,
  history: DeliveryHistory,
  id: StreamId,
): void {
  const marks = marksOf(stream);
  const { byGroup } = marks;
  // Drop the marks of deleted groups once they are the majority.
  if (!byGroup.has(group) && byGroup.size > 2 * stream.groupCount) {
    for (const name of byGroup.keys()) if (!stream.hasGroup(name)) byGroup.delete(name);
  }
  byGroup.set(group, { history, id });
  if (id > marks.highestId) marks.highestId = id;
}

/** Returns the group's first `limit` late entries, in ID order. */
export function findLateEntries(
  stream: Stream,
  group: string,
  { history, lastId }: GroupState,
  limit = Number.POSITIVE_INFINITY,
): readonly Element[] {
  if (history === undefined) return [];
  const mark = marksOf(stream).byGroup.get(group);
  let checked = mark === undefined ? history.startId : includedUpTo(history, mark.history, mark.id);
  if (checked >= lastId) return [];
  const late: Element[] = [];
  for (const { name, value } of stream.entryPreviews({ from: checked, to: lastId })) {
    const id = stripPrefix(name, entryPrefix);
    const writer = entryWriter(value);
    if (writer !== undefined && !wasDelivered(history, writer, id)) {
      if (late.push({ name, value: stream.elements.get(name) as string }) >= limit) break;
    } else if (late.length === 0) checked = id;
  }
  setScanMark(stream, group, history, late.length === 0 ? lastId : checked);
  return late;
}

/**
 * Derives `entriesRead` from the entries that remain to be delivered. Redis' rules (group-lag.ts)
 * assume that all entries up to the last ID have been read.
 */
export function withRecountedReads(
  stream: Stream,
  state: GroupState,
  lateCount: number,
): GroupState {
  const unread = lateCount + stream.countAfter(state.lastId);
  return { ...state, entriesRead: stream.stats.entriesAdded - unread };
}
