/**
 * The `discover` request, by which nodes without a ring learn of each other (see `ring-formation.ts`).
 *
 *   request  u8 1 | u8 is a proposal | address of the sender; an empty host is that of the link
 *   reply    u8 1 | u8 is available | varint count | contacts
 *   contact  u8 is required | text: node id, empty if unknown | address
 *   address  text: host | varint port
 */
import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import type { PeerAddress, PeerId } from '../transport/transport.ts';

export interface DiscoveryRequest {
  /** The sender is about to create a ring that includes the receiver. */
  readonly isProposal: boolean;
  readonly address: PeerAddress;
}

export interface Contact {
  /** Empty if unknown. */
  readonly id: PeerId;
  readonly address: PeerAddress;
  /** The node may have a ring already, so no other ring is created until it answers. */
  readonly isRequired: boolean;
}

export interface DiscoveryReply {
  /** False if the node has a ring, or could not store the proposal. */
  readonly isAvailable: boolean;
  readonly contacts: readonly Contact[];
}

export const unavailableDiscoveryReply: DiscoveryReply = { isAvailable: false, contacts: [] };

const format = 1;

export function encodeDiscoveryRequest({ isProposal, address }: DiscoveryRequest): Buffer {
  return writeAddress(new ByteWriter(64).byte(format).byte(Number(isProposal)), address).finish();
}

/** Throws a `CodecError` if the request is malformed. */
export function decodeDiscoveryRequest(bytes: Buffer): DiscoveryRequest {
  const reader = readerOf('a discovery request', bytes);
  const request = { isProposal: reader.byte() !== 0, address: readAddress(reader) };
  reader.expectEnd();
  return request;
}

export function encodeDiscoveryReply({ isAvailable, contacts }: DiscoveryReply): Buffer {
  const writer = new ByteWriter(256).byte(format).byte(Number(isAvailable)).varint(contacts.length);
  for (const { id, address, isRequired } of contacts) {
    writeAddress(writer.byte(Number(isRequired)).lengthPrefixed(Buffer.from(id, 'hex')), address);
  }
  return writer.finish();
}

/** Throws a `CodecError` if the reply is malformed. */
export function decodeDiscoveryReply(bytes: Buffer): DiscoveryReply {
  const reader = readerOf('a discovery reply', bytes);
  const isAvailable = reader.byte() !== 0;
  const contacts: Contact[] = [];
  for (let remaining = reader.varint(); remaining > 0; remaining -= 1) {
    const isRequired = reader.byte() !== 0;
    const id = reader.bytes(reader.varint()).toString('hex');
    contacts.push({ id, address: readAddress(reader), isRequired });
  }
  reader.expectEnd();
  return { isAvailable, contacts };
}

function readerOf(subject: string, bytes: Buffer): ByteReader {
  const reader = new ByteReader(subject, bytes);
  const found = reader.byte();
  if (found !== format) throw reader.error(`has the unknown format ${found}`);
  return reader;
}

function writeAddress(writer: ByteWriter, { host, port }: PeerAddress): ByteWriter {
  return writer.lengthPrefixed(Buffer.from(host)).varint(port);
}

function readAddress(reader: ByteReader): PeerAddress {
  const host = reader.bytes(reader.varint()).toString();
  const port = reader.varint();
  // Addresses are stored in the syntax of `seeds`.
  if (/[,[\]]/.test(host) || port < 1 || port > 65_535) throw reader.error('has a bad address');
  return { host, port };
}
