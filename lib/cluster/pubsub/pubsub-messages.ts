/**
 * Wire format of pub/sub between nodes. Both messages start with the sender's process ID and a
 * sequence number, so that a message overtaken on another link can be dropped:
 *
 *   u48 process | varint number
 *
 *   subscriptions   u8 reset (1: discard the sender's earlier subscriptions) | entries
 *                   entry: u8 1 | u8 kind | varint clients | name
 *   publish         entries: u8 1 | u8 kind | channel | message
 *
 * A 0 byte ends the entries. Names and messages are length-prefixed.
 */
import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { type ChannelKind, channelKinds, type TargetKind } from './channels.ts';

/** A message's position among all messages sent by one process. */
export interface Place {
  readonly process: number;
  readonly number: number;
}

export interface Wanted {
  readonly kind: ChannelKind;
  readonly name: Buffer;
  readonly clients: number;
}

export interface Subscriptions {
  readonly place: Place;
  readonly begins: boolean;
  readonly wanted: readonly Wanted[];
}

const usualBytes = 256;

export function encodeSubscriptions({ place, begins, wanted }: Subscriptions): Buffer {
  const writer = beginMessage(place).byte(begins ? 1 : 0);
  for (const { kind, name, clients } of wanted) {
    writer.byte(1).byte(channelKinds.indexOf(kind)).varint(clients).lengthPrefixed(name);
  }
  return writer.byte(0).finish();
}

/** Throws a `CodecError` on malformed input. The returned names are views of `body`. */
export function decodeSubscriptions(body: Buffer): Subscriptions {
  const reader = new ByteReader('subscriptions', body);
  const place = readPlace(reader);
  const begins = reader.byte() === 1;
  const wanted: Wanted[] = [];
  while (reader.byte() === 1) {
    const kind = readKind(reader);
    const clients = reader.varint();
    wanted.push({ kind, name: reader.bytes(reader.varint()), clients });
  }
  reader.expectEnd();
  return { place, begins, wanted };
}

/**
 * Starts a peer message. Add published messages with `appendPublished` and finish with
 * `finishPublishBatch`.
 */
export function beginMessage({ process, number }: Place): ByteWriter {
  return new ByteWriter(usualBytes).u48(process).varint(number);
}

export function addMessage(
  writer: ByteWriter,
  kind: TargetKind,
  channel: Buffer,
  message: Buffer,
): void {
  writer.byte(1).byte(channelKinds.indexOf(kind)).lengthPrefixed(channel).lengthPrefixed(message);
}

export function endMessages(writer: ByteWriter): Buffer {
  return writer.byte(0).finish();
}

/**
 * Decodes the whole batch, so malformed input throws a `CodecError` before anything is delivered.
 * The results are views of `body`.
 */
export function decodeMessages(body: Buffer): {
  readonly place: Place;
  readonly messages: readonly (readonly [TargetKind, channel: Buffer, message: Buffer])[];
} {
  const reader = new ByteReader('a publish batch', body);
  const place = readPlace(reader);
  const messages: (readonly [TargetKind, Buffer, Buffer])[] = [];
  while (reader.byte() === 1) {
    const kind = readKind(reader);
    if (kind === 'pattern') throw reader.error('names a pattern as a channel');
    const channel = reader.bytes(reader.varint());
    messages.push([kind, channel, reader.bytes(reader.varint())]);
  }
  reader.expectEnd();
  return { place, messages };
}

function readPlace(reader: ByteReader): Place {
  return { process: reader.u48(), number: reader.varint() };
}

function readKind(reader: ByteReader): ChannelKind {
  const kind = channelKinds[reader.byte()];
  if (kind === undefined) throw reader.error('has an unknown kind of channel');
  return kind;
}
