/** Converts between a collection's elements and its RDB representation. */

import { assert } from '../../base/assert.ts';
import { encodeField, fieldExpiryOf, fieldValueOf } from '../../model/collections/hash-fields.ts';
import { assignListPositions } from '../../model/collections/list-positions.ts';
import type { Element } from '../../model/collections/pages/ordering.ts';
import { decodeScore, encodeScore } from '../../model/collections/scores.ts';
import type { StreamTrailer } from '../../redis/rdb/streams.ts';
import type { RdbElements, RdbField } from '../../redis/rdb/value.ts';
import {
  type RdbCollection,
  type RdbGroup,
  type RdbStream,
  releasedConsumer,
} from '../../redis/rdb/value.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import type { ElementKind } from '../../storage/engine/element-keys.ts';
import { collectWithHeartbeats, mapWithHeartbeats } from '../collections/heartbeat-loops.ts';
import { type CommandContext, listTiebreakers, wallMsOf } from '../core/command.ts';
import { type ConsumerGroup, listConsumerGroups } from '../stream/consumer-group.ts';
import { findLateEntries, withRecountedReads } from '../stream/late-entries.ts';
import { Stream } from '../stream/stream.ts';
import {
  consumerPrefix,
  encodeConsumer,
  encodeGroupState,
  encodePendingEntry,
  encodeStreamEntry,
  encodeStreamMetadata,
  entryElementName,
  entryPrefix,
  groupElementName,
  groupPendingPrefix,
  streamMetadataName,
  stripPrefix,
} from '../stream/stream-format.ts';

export function rdbTypeOf({ kind }: KeyElements): RdbCollection['type'] {
  assert(kind !== 'string', 'a string in segments must be dumped as a whole');
  return kind;
}

export function toRdbCollection(call: CommandContext, elements: KeyElements): RdbCollection {
  const kind = rdbTypeOf(elements);
  if (kind === 'stream') {
    const stream = new Stream(elements);
    return {
      type: kind,
      entries: collectWithHeartbeats(call, stream.range()),
      ...streamTrailer(stream),
    };
  }
  if (kind === 'hash' || kind === 'set') return toRdbElements(kind, [...elements]);
  const ranked = elements.ranked(kind === 'list' ? 'name' : 'value');
  return toRdbElements(kind, collectWithHeartbeats(call, ranked.range()));
}

export function toRdbElements(
  type: RdbElements['type'],
  elements: readonly Element[],
): RdbElements {
  switch (type) {
    case 'hash':
      return { type, fields: elements.map(toRdbField) };
    case 'set':
      return { type, members: elements.map(({ name }) => name) };
    case 'list':
      return { type, items: elements.map(({ value }) => value) };
    case 'sortedSet':
      return { type, members: elements.map(({ name, value }) => [name, decodeScore(value)]) };
  }
}

function toRdbField({ name, value }: Element): RdbField {
  const expireAtMs = fieldExpiryOf(value);
  return expireAtMs === 0 ? [name, fieldValueOf(value)] : [name, fieldValueOf(value), expireAtMs];
}

export function streamTrailer(stream: Stream): StreamTrailer {
  const { entriesAdded, lastId, maxDeletedId } = stream.stats;
  const groups = listConsumerGroups(stream).map((group) => groupContents(stream, group));
  return { lastId, maxDeletedId, entriesAdded, groups };
}

/**
 * RDB cannot express an undelivered entry behind a group's last ID. Such entries are exported as
 * pending without an owner, so that they can be claimed.
 */
function groupContents(stream: Stream, group: ConsumerGroup): RdbGroup {
  const { name, state } = group;
  const pending = [...group.pending()];
  const consumers = [...group.consumers];
  const late = findLateEntries(stream, name, state)
    .map((element) => stripPrefix(element.name, entryPrefix))
    .filter((id) => group.pendingAt(id) === undefined);
  const { lastId, entriesRead } = late.length > 0 ? withRecountedReads(stream, state, 0) : state;
  if (late.length > 0) {
    const consumer = releasedConsumer;
    for (const id of late) pending.push({ id, consumer, deliveredAtMs: 0, deliveries: 0 });
    pending.sort((a, b) => (a.id < b.id ? -1 : 1));
    if (!group.hasConsumer(consumer))
      consumers.unshift({ name: consumer, seenAtMs: 0, activeAtMs: 0 });
  }
  return { name, lastId, entriesRead, pending, consumers };
}

/** The type and elements of a collection restored from a dump. */
export interface CollectionContents {
  readonly kind: ElementKind;
  readonly elements: readonly (readonly [name: string, value: string])[];
}

/** The list items or stream entries in earlier pieces of a value, and when the first one arrived. */
export interface PrecedingPieces {
  readonly count: number;
  readonly sinceMs: number;
}

export function fromRdbCollection(
  call: CommandContext,
  value: RdbCollection,
  preceding?: PrecedingPieces,
): CollectionContents {
  const mark = listTiebreakers(call);
  const kind = value.type;
  switch (value.type) {
    case 'hash':
      return {
        kind,
        elements: value.fields.map(([name, text, atMs = 0]) => [name, encodeField(text, atMs)]),
      };
    case 'set':
      return { kind, elements: value.members.map((member) => [member, '']) };
    case 'list':
      return {
        kind,
        elements: collectWithHeartbeats(
          call,
          assignListPositions(
            value.items,
            preceding?.sinceMs ?? wallMsOf(call),
            mark,
            preceding?.count,
          ),
        ),
      };
    case 'sortedSet':
      return {
        kind,
        elements: mapWithHeartbeats(call, value.members, ([member, score]) => [
          member,
          encodeScore(score),
        ]),
      };
    case 'stream':
      return { kind, elements: streamElements(call, value, preceding?.count ?? 0) };
  }
}

function streamElements(
  call: CommandContext,
  stream: RdbStream,
  preceding: number,
): CollectionContents['elements'] {
  const { entries, lastId, maxDeletedId, entriesAdded, groups } = stream;
  const removed = Math.max(0, entriesAdded - entries.length - preceding);
  return [
    [streamMetadataName, encodeStreamMetadata({ lastId, maxDeletedId, removed })],
    ...mapWithHeartbeats(
      call,
      entries,
      ({ id, fields }) => [entryElementName(id), encodeStreamEntry(id, fields)] as const,
    ),
    ...groups.flatMap(groupElements),
  ];
}

function groupElements(group: RdbGroup): CollectionContents['elements'] {
  const { name, consumers, pending } = group;
  return [
    [groupElementName(name), encodeGroupState(group)],
    ...consumers.map(
      (consumer) =>
        [consumerPrefix(name) + consumer.name, encodeConsumer(consumer.seenAtMs)] as const,
    ),
    ...pending.map(
      (entry) => [groupPendingPrefix(name) + entry.id, encodePendingEntry(name, entry)] as const,
    ),
  ];
}
