/** Converts between a collection's elements and its RDB representation. */
import type { Element } from '../../model/collections/ordering.ts';
import { assignListPositions } from '../../model/collections/positions.ts';
import { decodeScore, encodeScore } from '../../model/collections/scores.ts';
import type { RdbCollection, RdbGroup, RdbStream } from '../../redis/rdb/value.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import type { ElementKind } from '../../storage/engine/element-keys.ts';
import { listPaced, mapPaced } from '../collections/pacing.ts';
import { type Call, wallMsOf } from '../core/command.ts';
import { groupsOf } from '../stream/consumer-group.ts';
import { Stream } from '../stream/stream.ts';
import {
  consumersOf,
  consumerValue,
  entryName,
  entryValue,
  factsName,
  factsValue,
  groupName,
  groupValue,
  pendingOf,
  pendingValue,
} from '../stream/stream-elements.ts';

export function contentsOf(call: Call, elements: KeyElements): RdbCollection {
  const pairs = ({ name, value }: Element): [string, string] => [name, value];
  switch (elements.kind) {
    case 'hash':
      return { type: 'hash', fields: [...elements].map(pairs) };
    case 'set':
      return { type: 'set', members: [...elements].map(({ name }) => name) };
    case 'list': {
      const items = mapPaced(call, elements.ranked('name').range(), ({ value }) => value);
      return { type: 'list', items };
    }
    case 'sortedSet': {
      const members = elements.ranked('value').range();
      return {
        type: 'sortedSet',
        members: mapPaced(call, members, ({ name, value }) => [name, decodeScore(value)]),
      };
    }
    case 'stream':
      return { type: 'stream', ...streamContents(call, new Stream(elements)) };
  }
}

function streamContents(call: Call, stream: Stream): RdbStream {
  const { extent } = stream;
  return {
    entries: listPaced(call, stream.range()),
    lastId: extent.lastId,
    maxDeletedId: extent.maxDeletedId,
    entriesAdded: extent.entriesAdded,
    groups: groupsOf(stream).map((group) => ({
      name: group.name,
      ...group.state,
      pending: [...group.pending()],
      consumers: group.consumers,
    })),
  };
}

/** The type and elements of a collection restored from a dump. */
export interface Contents {
  readonly kind: ElementKind;
  readonly elements: readonly (readonly [name: string, value: string])[];
}

export function elementsFor(call: Call, value: RdbCollection): Contents {
  const mark = (): number => call.ports.system.random.u48();
  const kind = value.type;
  switch (value.type) {
    case 'hash':
      return { kind, elements: value.fields };
    case 'set':
      return { kind, elements: value.members.map((member) => [member, '']) };
    case 'list':
      return {
        kind,
        elements: listPaced(call, assignListPositions(value.items, wallMsOf(call), mark)),
      };
    case 'sortedSet':
      return {
        kind,
        elements: mapPaced(call, value.members, ([member, score]) => [member, encodeScore(score)]),
      };
    case 'stream':
      return { kind, elements: streamElements(call, value) };
  }
}

function streamElements(call: Call, stream: RdbStream): Contents['elements'] {
  const { entries, lastId, maxDeletedId, entriesAdded, groups } = stream;
  const removed = entriesAdded - entries.length;
  return [
    [factsName, factsValue({ lastId, maxDeletedId, removed })],
    ...mapPaced(
      call,
      entries,
      ({ id, fields }) => [entryName(id), entryValue(id, fields)] as const,
    ),
    ...groups.flatMap(groupElements),
  ];
}

function groupElements(group: RdbGroup): Contents['elements'] {
  const { name, consumers, pending } = group;
  return [
    [groupName(name), groupValue(group)],
    ...consumers.map(
      (consumer) => [consumersOf(name) + consumer.name, consumerValue(consumer.seenAtMs)] as const,
    ),
    ...pending.map((one) => [pendingOf(name) + one.id, pendingValue(name, one)] as const),
  ];
}
