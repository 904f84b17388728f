/**
 * The stored form of the region ledger, and the fields that region messages share.
 *
 *   ledger   u8 1 | table | u8 filled | time purged | list of (id u48 | time delivered
 *            | time received | time of contact)
 *            With a lead, the first byte is 2, and `time lead` follows the list.
 *   table    list of (id u48 | text name | u8 number | time admitted | u8 removed
 *            | list of address | time of the addresses)
 *   address  text host | varint port
 *   list     varint count | items
 *   text     varint length | UTF-8
 *   time     Unix milliseconds (7)
 */

import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { IdentityError } from '../membership/identity.ts';
import type { PeerAddress } from '../transport/transport.ts';
import { maxRegions, type RegionTable } from './table-core.ts';

/** Replication progress between this region and another, in link time. It never decreases. */
export interface RegionMarks {
  readonly id: number;
  /** The other region holds all writes that this one acknowledged before this time. */
  readonly deliveredUpToMs: number;
  /** This region holds all writes that the other one acknowledged before this time, on either clock. */
  readonly receivedUpToMs: number;
  /** The last heartbeat that both accepted. */
  readonly contactAtMs: number;
}

/** The list of regions and their replication progress. Every member stores a copy. */
export interface Ledger {
  readonly table: RegionTable;
  /** True once a new region has received the data of all others. */
  readonly isFilled: boolean;
  /** Tombstones that all regions had confirmed by this time may have been purged. */
  readonly purgedUpToMs: number;
  readonly marks: readonly RegionMarks[];
  /** How far link time is ahead of ring time. It is 0 until a clock steps back (rule: link time). */
  readonly leadMs: number;
}

const plainVersion = 1;
const leadVersion = 2;
const maxPort = 65_535;

export function encodeLedger({ table, isFilled, purgedUpToMs, marks, leadMs }: Ledger): Buffer {
  const writer = new ByteWriter(512).byte(leadMs === 0 ? plainVersion : leadVersion);
  writeTable(writer, table).byte(Number(isFilled)).timestamp(purgedUpToMs);
  writeList(writer, marks, ({ id, deliveredUpToMs, receivedUpToMs, contactAtMs }) =>
    writer.u48(id).timestamp(deliveredUpToMs).timestamp(receivedUpToMs).timestamp(contactAtMs),
  );
  return writeLead(writer, leadMs).finish();
}

/** Like `decodeLedger`, but a later format is reported to the operator instead of as damage. */
export function decodeStoredLedger(bytes: Buffer): Ledger {
  if (bytes.length === 0 || isKnownVersion(bytes[0])) return decodeLedger(bytes);
  throw new IdentityError(
    `the list of regions has format ${bytes[0]}, but this version supports only ${plainVersion} and ${leadVersion}`,
  );
}

export function decodeLedger(bytes: Buffer): Ledger {
  return readWhole('a region ledger', bytes, (reader) => {
    const version = reader.byte();
    if (!isKnownVersion(version)) throw reader.error(`has unknown format ${version}`);
    return {
      table: readTable(reader),
      isFilled: readFlag(reader),
      purgedUpToMs: reader.timeMs(),
      marks: readList(reader, () => ({
        id: reader.u48(),
        deliveredUpToMs: reader.timeMs(),
        receivedUpToMs: reader.timeMs(),
        contactAtMs: reader.timeMs(),
      })),
      leadMs: version === leadVersion ? readLead(reader) : 0,
    };
  });
}

function isKnownVersion(version: number | undefined): boolean {
  return version === plainVersion || version === leadVersion;
}

/** Omits a lead of 0. */
export function writeLead(writer: ByteWriter, leadMs: number): ByteWriter {
  return leadMs === 0 ? writer : writer.timestamp(leadMs);
}

export function readLead(reader: ByteReader): number {
  const leadMs = reader.timeMs();
  if (leadMs === 0) throw reader.notCanonical();
  return leadMs;
}

export function writeTable(writer: ByteWriter, table: RegionTable): ByteWriter {
  return writeList(writer, table, (region) => {
    writeText(writer.u48(region.id), region.name).byte(region.number);
    writer.timestamp(region.admittedAtMs).byte(Number(region.isRemoved));
    writeList(writer, region.addresses, (address) => writeAddress(writer, address));
    writer.timestamp(region.addressesAtMs);
  });
}

export function readTable(reader: ByteReader): RegionTable {
  const table = readList(reader, () => ({
    id: reader.u48(),
    name: readText(reader),
    number: reader.byte(),
    admittedAtMs: reader.timeMs(),
    isRemoved: readFlag(reader),
    addresses: readList(reader, () => readAddress(reader)),
    addressesAtMs: reader.timeMs(),
  }));
  if (table.some(({ number }) => number >= maxRegions))
    throw reader.error('has an invalid region number');
  return table;
}

export function writeAddress(writer: ByteWriter, { host, port }: PeerAddress): ByteWriter {
  return writeText(writer, host).varint(port);
}

export function readAddress(reader: ByteReader): PeerAddress {
  const address = { host: readText(reader), port: reader.varint() };
  if (address.port > maxPort) throw reader.error('has an invalid port');
  return address;
}

export function writeText(writer: ByteWriter, text: string): ByteWriter {
  return writer.lengthPrefixed(Buffer.from(text));
}

export function readText(reader: ByteReader): string {
  return reader.bytes(reader.varint()).toString();
}

export function readFlag(reader: ByteReader): boolean {
  const flag = reader.byte();
  if (flag > 1) throw reader.notCanonical();
  return flag === 1;
}

export function writeList<T>(
  writer: ByteWriter,
  items: readonly T[],
  write: (item: T) => unknown,
): ByteWriter {
  writer.varint(items.length);
  for (const item of items) write(item);
  return writer;
}

/** Does not preallocate, so a bogus count just runs out of input. */
export function readList<T>(reader: ByteReader, read: () => T): readonly T[] {
  const items: T[] = [];
  for (let left = reader.varint(); left > 0; left -= 1) items.push(read());
  return items;
}

export function readWhole<T>(subject: string, bytes: Buffer, read: (reader: ByteReader) => T): T {
  const reader = new ByteReader(subject, bytes);
  const value = read(reader);
  reader.expectEnd();
  return value;
}
