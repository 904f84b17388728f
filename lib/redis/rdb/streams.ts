/**
 * The RDB encoding of streams. Entries are stored in listpacks, each keyed by the ID of its first
 * entry and starting with the field names that most entries share.
 *
 *   listpack   entry count | deleted count | field count | field ... | 0 | entry ...
 *   entry      flags | ms and sequence relative to the first ID | field count, unless shared
 *              | (name, unless shared, value) ... | element count of this entry
 */
import { CodecError } from '../../base/byte-reader.ts';
import { fromMapKey, mapKey, ownedCopy } from '../../base/bytes.ts';
import { ListpackWriter } from './listpack-writer.ts';
import { readListpack } from './packed-lists.ts';
import type { RdbReader } from './rdb-reader.ts';
import type { RdbWriter } from './rdb-writer.ts';
import {
  type EntryId,
  lowestEntryId,
  type RdbGroup,
  type RdbPending,
  type RdbStream,
  releasedConsumer,
} from './value.ts';

type Entry = RdbStream['entries'][number];

const flags = { deleted: 1, sameFields: 2 } as const;
/** Limits for each listpack written, matching the Redis defaults. */
const maxPackEntries = 100;
const maxPackBytes = 4096;
const unknownCount = 2n ** 64n - 1n;
const idBytes = 16;

/**
 * Stream encoding versions, by the Redis release that introduced them: 1 (5.0), 2 (7.0), 3 (7.2), 4
 * (8.6) and 5 (8.8).
 */
export type StreamEncodingVersion = 1 | 2 | 3 | 4 | 5;

/** Describes the entries that precede a stream's trailer. */
export interface StreamExtent {
  readonly length: number;
  readonly firstId: EntryId | undefined;
  readonly topId: EntryId;
}

/** Everything in a stream besides its entries. */
export type StreamTrailer = Omit<RdbStream, 'entries'>;

export function readStream(reader: RdbReader, encoding: StreamEncodingVersion): RdbStream {
  const entries: Entry[] = [];
  for (let packs = reader.count(); packs > 0; packs -= 1)
    for (const entry of readStreamPack(reader)) entries.push(entry);
  const topId = entries.at(-1)?.id ?? lowestEntryId;
  const extent = { length: entries.length, firstId: entries[0]?.id, topId };
  return { entries, ...readStreamTrailer(reader, encoding, extent) };
}

export function readStreamPack(reader: RdbReader): Iterable<Entry> {
  const first = reader.string();
  if (first.length !== idBytes) throw reader.error('has a stream node with an invalid ID');
  return decodeEntries(first, reader.string());
}

export function readStreamTrailer(
  reader: RdbReader,
  encoding: StreamEncodingVersion,
  extent: StreamExtent,
): StreamTrailer {
  const length = reader.length();
  if (length !== extent.length)
    throw reader.error('has a stream that does not match its declared length');
  const lastId = readId(reader);
  if (encoding > 1) readId(reader);
  const maxDeletedId = encoding > 1 ? readId(reader) : lowestEntryId;
  const entriesAdded = encoding > 1 ? clamp(reader.longLength()) : length;
  const groups = readList(reader, () => {
    const group = readGroup(reader, encoding);
    return encoding > 1
      ? group
      : { ...group, entriesRead: estimateEntriesRead(group.lastId, extent, lastId) };
  });
  if (encoding > 3) skipProducers(reader);
  if (extent.topId > lastId || entriesAdded < length) {
    throw reader.error('has a stream whose entries exceed its last ID or entries-added count');
  }
  return { lastId, maxDeletedId, entriesAdded, groups };
}

/**
 * Derives a group's entries-read counter for old encodings that lack it, as Redis 7 does. Returns
 * undefined if it cannot be determined.
 */
function estimateEntriesRead(
  id: EntryId,
  { firstId: first, length }: StreamExtent,
  lastId: EntryId,
): number | undefined {
  if (first === undefined || id < first) return 0;
  if (id === first) return 1;
  return id === lastId ? length : undefined;
}

/** Skips the deduplication state of idempotent producers (XADD with IDMP). */
function skipProducers(reader: RdbReader): void {
  const skipLengths = (count: number): void => {
    for (let at = 0; at < count; at += 1) reader.longLength();
  };
  skipLengths(2);
  readList(reader, () => [
    reader.string(),
    readList(reader, () => [reader.string(), skipLengths(2)]),
  ]);
  skipLengths(2);
}

/** Clamps to a non-negative safe integer, because a dump can contain arbitrary counts and times. */
function clamp(number: bigint | number): number {
  return Math.max(0, Math.min(Number(number), Number.MAX_SAFE_INTEGER));
}

function* decodeEntries(first: Buffer, pack: Buffer): Generator<Entry> {
  const elements = readListpack(pack);
  let at = 0;
  const next = (): Buffer => {
    const element = elements[at];
    if (element === undefined) throw new CodecError('a stream listpack is truncated');
    at += 1;
    return element;
  };
  const number = (): bigint => parseInteger(next());
  const fieldsFor = (count: bigint): Buffer[] => {
    if (count < 0n || count > elements.length)
      throw new CodecError('a stream entry has an invalid field count');
    return Array.from({ length: Number(count) }, next);
  };
  number();
  number();
  const shared = fieldsFor(number());
  number();
  const [firstMs, firstSequence] = [first.readBigUInt64BE(0), first.readBigUInt64BE(8)];
  while (at < elements.length) {
    const entryFlags = Number(number());
    const id = encodeId(firstMs + number(), firstSequence + number());
    const fields =
      (entryFlags & flags.sameFields) === 0
        ? fieldsFor(number() * 2n)
        : shared.flatMap((name) => [name, next()]);
    number();
    if ((entryFlags & flags.deleted) === 0) yield { id, fields: fields.map(ownedCopy) };
  }
}

function readGroup(reader: RdbReader, encoding: StreamEncodingVersion): RdbGroup {
  const name = reader.text();
  const lastId = readId(reader);
  const read = encoding > 1 ? reader.longLength() : unknownCount;
  const deliveries = new Map(
    readList(reader, () => [
      mapKey(reader.bytes(idBytes)),
      { deliveredAtMs: clamp(reader.instantMs()), deliveries: clamp(reader.longLength()) },
    ]),
  );
  const pending: RdbPending[] = [];
  const readPending = (consumer: string): number => {
    const ids = readList(reader, () => mapKey(reader.bytes(idBytes)));
    for (const id of ids) {
      const delivery = deliveries.get(id);
      if (delivery === undefined)
        throw reader.error('has a consumer with an entry that is not pending in its group');
      pending.push({ id, consumer, ...delivery });
    }
    return ids.length;
  };
  const consumers = readList(reader, () => {
    const consumer = reader.text();
    const seenAtMs = clamp(reader.instantMs());
    if (encoding > 2) reader.instantMs();
    readPending(consumer);
    return { name: consumer, seenAtMs };
  });
  const released = encoding > 4 ? readPending(releasedConsumer) : 0;
  if (released > 0 && !consumers.some((consumer) => consumer.name === releasedConsumer)) {
    consumers.push({ name: releasedConsumer, seenAtMs: 0 });
  }
  const entriesRead = read === unknownCount ? undefined : clamp(read);
  return { name, lastId, entriesRead, pending, consumers };
}

export function writeStream(writer: RdbWriter, stream: RdbStream): void {
  const { entries } = stream;
  const packs = splitIntoPacks(entries);
  writer.writeLength(packs.length);
  for (const pack of packs) writeStreamPack(writer, pack);
  writeStreamTrailer(writer, stream, entries.length, entries[0]?.id ?? lowestEntryId);
}

/** For a writer that must announce the number of listpacks before it has seen the entries. */
export function entriesPerPack(averageEntryBytes: number): number {
  return Math.min(maxPackEntries, Math.ceil(maxPackBytes / averageEntryBytes));
}

export function writeStreamPack(writer: RdbWriter, pack: readonly Entry[]): void {
  const first = pack[0]?.id ?? lowestEntryId;
  const bytes = encodePack(first, pack);
  writer.writeLength(idBytes).bytes(fromMapKey(first)).writeLength(bytes.length).bytes(bytes);
}

export function writeStreamTrailer(
  writer: RdbWriter,
  { lastId, maxDeletedId, entriesAdded, groups }: StreamTrailer,
  length: number,
  firstId: EntryId,
): void {
  writer.writeLength(length);
  for (const id of [lastId, firstId, maxDeletedId]) writeId(writer, id);
  writer.writeLength(entriesAdded).writeLength(groups.length);
  for (const group of groups) writeGroup(writer, group);
}

function splitIntoPacks(entries: readonly Entry[]): readonly (readonly Entry[])[] {
  const packs: Entry[][] = [];
  let bytes = 0;
  for (const entry of entries) {
    const size = entry.fields.reduce((sum, field) => sum + field.length, 0);
    const last = packs.at(-1);
    if (last === undefined || last.length >= maxPackEntries || bytes + size > maxPackBytes) {
      packs.push([entry]);
      bytes = size;
    } else {
      last.push(entry);
      bytes += size;
    }
  }
  return packs;
}

function encodePack(firstId: EntryId, entries: readonly Entry[]): Buffer {
  const shared = (entries[0]?.fields ?? []).filter((_, at) => at % 2 === 0);
  const writer = new ListpackWriter();
  writer.integer(entries.length).integer(0).integer(shared.length);
  for (const name of shared) writer.string(name);
  writer.integer(0);
  const first = decodeId(firstId);
  for (const { id, fields } of entries) {
    const { ms, sequence } = decodeId(id);
    const isSame =
      fields.length === shared.length * 2 &&
      shared.every((name, at) => name.equals(fields[at * 2] as Buffer));
    writer.integer(isSame ? flags.sameFields : 0);
    writer.integer(BigInt.asIntN(64, ms - first.ms));
    writer.integer(BigInt.asIntN(64, sequence - first.sequence));
    if (!isSame) writer.integer(fields.length / 2);
    const written = isSame ? fields.filter((_, at) => at % 2 === 1) : fields;
    for (const field of written) writer.string(field);
    writer.integer(written.length + (isSame ? 3 : 4));
  }
  return writer.done();
}

function writeGroup(writer: RdbWriter, group: RdbGroup): void {
  const { name, lastId, entriesRead, pending, consumers } = group;
  writer.latin1String(name);
  writeId(writer, lastId);
  writer.longLength(entriesRead === undefined ? unknownCount : BigInt(entriesRead));
  writer.writeLength(pending.length);
  for (const { id, deliveredAtMs, deliveries } of pending) {
    writer.bytes(fromMapKey(id)).timeMs(deliveredAtMs).writeLength(deliveries);
  }
  writer.writeLength(consumers.length);
  const idsOf = new Map(consumers.map((consumer) => [consumer.name, [] as EntryId[]]));
  for (const { consumer, id } of pending) idsOf.get(consumer)?.push(id);
  for (const consumer of consumers) {
    const ids = idsOf.get(consumer.name) ?? [];
    writer.latin1String(consumer.name).timeMs(consumer.seenAtMs).writeLength(ids.length);
    for (const id of ids) writer.bytes(fromMapKey(id));
  }
}

function readId(reader: RdbReader): EntryId {
  return encodeId(reader.longLength(), reader.longLength());
}

function writeId(writer: RdbWriter, id: EntryId): void {
  const { ms, sequence } = decodeId(id);
  writer.longLength(ms).longLength(sequence);
}

function encodeId(ms: bigint, sequence: bigint): EntryId {
  const bytes = Buffer.allocUnsafe(idBytes);
  bytes.writeBigUInt64BE(BigInt.asUintN(64, ms), 0);
  bytes.writeBigUInt64BE(BigInt.asUintN(64, sequence), 8);
  return mapKey(bytes);
}

function decodeId(id: EntryId): { readonly ms: bigint; readonly sequence: bigint } {
  const bytes = fromMapKey(id);
  return { ms: bytes.readBigUInt64BE(0), sequence: bytes.readBigUInt64BE(8) };
}

function parseInteger(text: Buffer): bigint {
  const digits = text.toString('latin1');
  if (!/^-?\d{1,20}$/.test(digits)) throw new CodecError('a stream entry is malformed');
  return BigInt(digits);
}

function readList<T>(reader: RdbReader, read: () => T): T[] {
  const count = reader.count();
  const items: T[] = [];
  for (let at = 0; at < count; at += 1) items.push(read());
  return items;
}
