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
import { type ChannelKind, channelKinds, type PublishKind } from './channels.ts';

/** A message's position among all messages sent by one process. */
export interface MessageSequence {
  readonly process: number;
  readonly number: number;
}

export interface SubscriberCount {
  readonly kind: ChannelKind;
  readonly name: Buffer;
  readonly clients: number;
}

export interface SubscriptionUpdate {
  readonly sequence: MessageSequence;
  readonly isReset: boolean;
  readonly counts: readonly SubscriberCount[];
}

const initialCapacity = 256;

export function encodeSubscriptions({ sequence, isReset, counts }: SubscriptionUpdate): Buffer {
  const writer = beginPubSubMessage(sequence).byte(isReset ? 1 : 0);
  for (const { kind, name, clients } of counts) {
    writer.byte(1).byte(channelKinds.indexOf(kind)).varint(clients).lengthPrefixed(name);
  }
  return writer.byte(0).finish();
}

/** Throws a `CodecError` on malformed input. The returned names are views of `body`. */
export function decodeSubscriptions(body: Buffer): SubscriptionUpdate {
  const reader = new ByteReader('subscriptions', body);
  const sequence = readSequence(reader);
  const isReset = reader.byte() === 1;
  const counts: SubscriberCount[] = [];
  while (reader.byte() === 1) {
    const kind = readKind(reader);
    const clients = reader.varint();
    counts.push({ kind, name: reader.bytes(reader.varint()), clients });
  }
  reader.expectEnd();
  return { sequence, isReset, counts };
}

/**
 * Starts a peer message. Add published messages with `appendPublished` and finish with
 * `finishPublishBatch`.
 */
export function beginPubSubMessage({ process, number }: MessageSequence): ByteWriter {
  return new ByteWriter(initialCapacity).u48(process).varint(number);
}

export function appendPublished(
  writer: ByteWriter,
  kind: PublishKind,
  channel: Buffer,
  message: Buffer,
): void {
  writer.byte(1).byte(channelKinds.indexOf(kind)).lengthPrefixed(channel).lengthPrefixed(message);
}

export function finishPublishBatch(writer: ByteWriter): Buffer {
  return writer.byte(0).finish();
}

/**
 * Decodes the whole batch, so malformed input throws a `CodecError` before anything is delivered.
 * The results are views of `body`.
 */
export function decodePublishBatch(body: Buffer): {
  readonly sequence: MessageSequence;
  readonly messages: readonly (readonly [PublishKind, channel: Buffer, message: Buffer])[];
} {
  const reader = new ByteReader('a publish batch', body);
  const sequence = readSequence(reader);
  const messages: (readonly [PublishKind, Buffer, Buffer])[] = [];
  while (reader.byte() === 1) {
    const kind = readKind(reader);
    if (kind === 'pattern') throw reader.error('names a pattern as a channel');
    const channel = reader.bytes(reader.varint());
    messages.push([kind, channel, reader.bytes(reader.varint())]);
  }
  reader.expectEnd();
  return { sequence, messages };
}

function readSequence(reader: ByteReader): MessageSequence {
  return { process: reader.u48(), number: reader.varint() };
}

function readKind(reader: ByteReader): ChannelKind {
  const kind = channelKinds[reader.byte()];
  if (kind === undefined) throw reader.error('has an unknown kind of channel');
  return kind;
}
