/**
 * The storage format of streams. The stream's metadata and each entry, group, consumer and pending
 * entry are separate collection elements, so no command rewrites a growing structure. The first
 * byte of both name and value is a type tag:
 *
 *   name                        value
 *   1                           1 | last id | highest id of a deleted entry | removed (7)
 *   2 | group                   2 | last id delivered | entries read + 1 (7); 0: unknown
 *   3 | length, group | name    3 | when the consumer was last seen (7)
 *   4 | length, group | id      4 | length, group | length, consumer | id | delivered at (7) |
 *                               deliveries (7)
 *   128 | id                    128 | bytes 3 to 8 of the id | length, field | length, value | ...
 *
 * IDs are 16 bytes, lengths are varints, integers are big-endian and times are Unix milliseconds.
 * In name order, the entries form one contiguous range at the very end, and each group's pending
 * entries form another. In value order, each consumer's pending entries are contiguous. An entry's
 * value starts with part of its ID only so that new entries sort last in value order too.
 *
 * `removed` counts deleted and trimmed entries; adding the stream's length gives `entries-added`.
 * This format is persisted, so it may only be extended by appending or with new tags.
 *
 * Rings also use these forms (docs/internals/streams.md):
 *
 *   0 | writer (2)              as for name 1, but only for that writer's sloppy removals
 *   2 | group                   as above | version 1 | start id | (writer (2) | after id | last id)*
 *   128 | id                    129 | bytes 3 to 8 of the id | writer (2) | after id | fields as above
 */

import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { fromMapKey, mapKey } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import type { Element } from '../../storage/engine/element-keys.ts';
import type { DeliveryHistory, EntryOrigin, WriterRange } from './delivery-history.ts';
import { minStreamId, type StreamId } from './stream-id.ts';

const tags = { facts: 1, group: 2, consumer: 3, pending: 4, entry: 128 } as const;
type ElementType = keyof typeof tags;

const idBytes = 16;
const numberBytes = 7;
const writerBytes = 2;
const originBytes = writerBytes + idBytes;
const rangeBytes = originBytes + idBytes;
const entryHeaderBytes = 7;
const entryWithOriginTag = 129;
const historyStart = 1 + idBytes + numberBytes;
const historyVersion = '\x01';
const tagChars: { readonly [role in ElementType]: string } = {
  facts: String.fromCharCode(tags.facts),
  group: String.fromCharCode(tags.group),
  consumer: String.fromCharCode(tags.consumer),
  pending: String.fromCharCode(tags.pending),
  entry: String.fromCharCode(tags.entry),
};

/** A prefix that selects a contiguous range of element names or values. */
export type ElementPrefix = string;

export const streamMetadataName: string = tagChars.facts;
export const groupPrefix: ElementPrefix = tagChars.group;
export const entryPrefix: ElementPrefix = tagChars.entry;
export const metadataDeltaPrefix: ElementPrefix = '\0';

export function metadataDeltaName(writer: number): string {
  return metadataDeltaPrefix + encodeU16(writer);
}

/** Group and consumer names are binary strings, like element names. */
export function groupElementName(group: string): string {
  return tagChars.group + group;
}

export function consumerPrefix(group: string): ElementPrefix {
  return tagChars.consumer + lengthPrefixed(group);
}

export function groupPendingPrefix(group: string): ElementPrefix {
  return tagChars.pending + lengthPrefixed(group);
}

/** Unlike the other prefixes, this one matches element values rather than names. */
export function consumerPendingPrefix(group: string, consumer: string): ElementPrefix {
  return tagChars.pending + lengthPrefixed(group) + lengthPrefixed(consumer);
}

/**
 * True if adding (`exists`) or removing this element should wake clients blocked on the key. For a
 * stream, only a new entry or a deleted group does; consumer group bookkeeping does not.
 */
export function wakesBlockedClients({ kind, name }: Element, exists: boolean): boolean {
  if (kind !== 'stream') return exists;
  return name[0] === (exists ? tags.entry : tags.group);
}

export function entryElementName(id: StreamId): string {
  return tagChars.entry + id;
}

/** Returns the part of an element name after the prefix: an ID, a group name or a consumer name. */
export function stripPrefix(name: string, prefix: ElementPrefix): string {
  return name.slice(prefix.length);
}

/** Returns the smallest string that sorts after every string with this prefix. */
export function prefixUpperBound(prefix: ElementPrefix): string {
  let last = prefix.length - 1;
  while (prefix.charCodeAt(last) === 0xff) last -= 1;
  return prefix.slice(0, last) + String.fromCharCode(prefix.charCodeAt(last) + 1);
}

/** Prepends the string's length as a varint. */
function lengthPrefixed(text: string): string {
  let length = '';
  let rest = text.length;
  for (; rest >= 128; rest = Math.floor(rest / 128)) {
    length += String.fromCharCode((rest % 128) | 128);
  }
  return length + String.fromCharCode(rest) + text;
}

/** Stream state that cannot be derived from the entries. */
export interface StreamMetadata {
  /** New IDs must be greater than this one, even if its entry has been deleted. */
  readonly lastId: StreamId;
  readonly maxDeletedId: StreamId;
  readonly removed: number;
}

export const emptyStreamMetadata: StreamMetadata = {
  lastId: minStreamId,
  maxDeletedId: minStreamId,
  removed: 0,
};

export function encodeStreamMetadata({ lastId, maxDeletedId, removed }: StreamMetadata): string {
  return tagChars.facts + lastId + maxDeletedId + encodeU56(removed);
}

export function decodeStreamMetadata(value: string): StreamMetadata {
  checkTag('facts', value);
  return {
    lastId: idAt(value, 1),
    maxDeletedId: idAt(value, 1 + idBytes),
    removed: decodeU56(value, 1 + 2 * idBytes),
  };
}

export interface GroupState {
  readonly lastId: StreamId;
  /** Undefined if the count cannot be determined. */
  readonly entriesRead: number | undefined;
  /** If absent, all entries up to `lastId` count as delivered. */
  readonly history?: DeliveryHistory;
}

export function encodeGroupState({ lastId, entriesRead, history }: GroupState): string {
  let value = tagChars.group + lastId + encodeU56(entriesRead === undefined ? 0 : entriesRead + 1);
  if (history === undefined) return value;
  value += historyVersion + history.startId;
  for (const { writer, after, last } of history.ranges) value += encodeU16(writer) + after + last;
  return value;
}

export function decodeGroupState(value: string): GroupState {
  checkTag('group', value);
  const lastId = idAt(value, 1);
  const read = decodeU56(value, 1 + idBytes);
  const entriesRead = read === 0 ? undefined : read - 1;
  if (value.length === historyStart) return { lastId, entriesRead };
  return { lastId, entriesRead, history: decodeHistory(value) };
}

function decodeHistory(value: string): DeliveryHistory {
  const start = historyStart + 1 + idBytes;
  if (value[historyStart] !== historyVersion || (value.length - start) % rangeBytes !== 0)
    throw unknownFormatError('group');
  const ranges: WriterRange[] = [];
  for (let at = start; at < value.length; at += rangeBytes) {
    const after = idAt(value, at + writerBytes);
    ranges.push({ writer: decodeU16(value, at), after, last: idAt(value, at + originBytes) });
  }
  return { startId: idAt(value, historyStart + 1), ranges };
}

export interface ConsumerTimes {
  readonly seenAtMs: number;
  /** When the consumer last received or claimed an entry, or 0 if it never has. */
  readonly activeAtMs: number;
}

/** The active time follows only if it differs. Releases that do not know it ignore it. */
export function encodeConsumer(seenAtMs: number, activeAtMs = seenAtMs): string {
  const active = activeAtMs === seenAtMs ? '' : encodeU56(activeAtMs);
  return tagChars.consumer + encodeU56(seenAtMs) + active;
}

export function decodeConsumer(value: string): ConsumerTimes {
  checkTag('consumer', value);
  const seenAtMs = decodeU56(value, 1);
  const activeAt = 1 + encodeU56(0).length;
  return { seenAtMs, activeAtMs: value.length > activeAt ? decodeU56(value, activeAt) : seenAtMs };
}

/** An entry that was delivered to a consumer but not yet acknowledged. */
export interface PendingEntry {
  readonly id: StreamId;
  readonly consumer: string;
  readonly deliveredAtMs: number;
  readonly deliveries: number;
}

export function encodePendingEntry(group: string, pending: PendingEntry): string {
  const { consumer, id, deliveredAtMs, deliveries } = pending;
  const times = encodeU56(deliveredAtMs) + encodeU56(deliveries);
  return consumerPendingPrefix(group, consumer) + id + times;
}

export function decodePendingEntry(value: string): PendingEntry {
  checkTag('pending', value);
  const [, groupEnd] = decodeLengthPrefixed(value, 1);
  const [consumer, at] = decodeLengthPrefixed(value, groupEnd);
  return {
    id: idAt(value, at),
    consumer,
    deliveredAtMs: decodeU56(value, at + idBytes),
    deliveries: decodeU56(value, at + idBytes + numberBytes),
  };
}

/** `fields` alternates between field names and values. */
export function encodeStreamEntry(
  id: StreamId,
  fields: readonly Buffer[],
  origin?: EntryOrigin,
): string {
  let bytes = 0;
  for (const field of fields) bytes += field.length + 2;
  const writer = new ByteWriter(bytes);
  for (const field of fields) writer.lengthPrefixed(field);
  const body = mapKey(writer.finish());
  if (origin === undefined) return tagChars.entry + id.slice(2, 8) + body;
  const header = String.fromCharCode(entryWithOriginTag) + id.slice(2, 8);
  return header + encodeU16(origin.writer) + origin.after + body;
}

/** Returns undefined unless the value is that of an entry with an origin. */
export function entryWriter(value: string): number | undefined {
  const hasOrigin =
    value.charCodeAt(0) === entryWithOriginTag && value.length >= entryHeaderBytes + originBytes;
  return hasOrigin ? decodeU16(value, entryHeaderBytes) : undefined;
}

export function decodeEntryOrigin(value: string): EntryOrigin | undefined {
  const writer = entryWriter(value);
  if (writer === undefined) return undefined;
  return { writer, after: idAt(value, entryHeaderBytes + writerBytes) };
}

export function decodeStreamEntry(value: string): readonly Buffer[] {
  const hasOrigin = entryWriter(value) !== undefined;
  if (!hasOrigin) checkTag('entry', value);
  const start = entryHeaderBytes + (hasOrigin ? originBytes : 0);
  if (value.length < start) throw unknownFormatError('entry');
  const bytes = fromMapKey(value);
  const reader = new ByteReader('an entry of a stream', bytes, start, bytes.length);
  const fields: Buffer[] = [];
  while (!reader.isAtEnd) fields.push(reader.bytes(reader.varint()));
  return fields;
}

function checkTag(role: ElementType, value: string): void {
  if (value.charCodeAt(0) !== tags[role]) throw unknownFormatError(role);
}

function unknownFormatError(role: ElementType): RedisError {
  return new RedisError(
    `ERR cannot decode the ${role} element of this stream: it uses the format of a later ` +
      'release',
  );
}

function idAt(value: string, at: number): StreamId {
  return value.slice(at, at + idBytes);
}

/** Encodes a safe integer as seven big-endian bytes. */
function encodeU56(value: number): string {
  const high = Math.floor(value / 2 ** 32);
  return String.fromCharCode(high >>> 16, (high >>> 8) & 255, high & 255) + encodeU32(value);
}

function encodeU32(value: number): string {
  const low = value >>> 0;
  return String.fromCharCode(low >>> 24, (low >>> 16) & 255, (low >>> 8) & 255, low & 255);
}

function encodeU16(value: number): string {
  return String.fromCharCode(value >>> 8, value & 255);
}

function decodeU16(text: string, at: number): number {
  return text.charCodeAt(at) * 256 + text.charCodeAt(at + 1);
}

function decodeU56(text: string, at: number): number {
  let value = 0;
  for (let next = at; next < at + numberBytes; next += 1) {
    value = value * 256 + text.charCodeAt(next);
  }
  return value;
}

/** Decodes a length-prefixed string and returns it with its end offset. */
function decodeLengthPrefixed(value: string, at: number): readonly [text: string, end: number] {
  let length = 0;
  let start = at;
  for (let scale = 1; ; scale *= 128) {
    const byte = value.charCodeAt(start);
    start += 1;
    length += (byte & 127) * scale;
    if (byte < 128) return [value.slice(start, start + length), start + length];
  }
}
