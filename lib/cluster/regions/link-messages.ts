/**
 * The requests that regions send each other, and the formats of those that maintain the link. The
 * common fields are in region-codec.ts.
 *
 *   describe   empty -> ring key (32) | varint databases | text colocated prefixes
 *   join       ring tag (8) | id u48 | text name | list of address -> table
 *   heartbeat  ring tag (8) | sender u48 | receiver u48 | table | times: now, start, delivered,
 *              complete, contact, purged | u8 filled | reap token u48 | text obstacle
 *              | list of flush timestamp | time lead, unless it is 0 -> a heartbeat
 */

import { ByteWriter } from '../../base/byte-writer.ts';
import { decodeLossless, encodeLossless } from '../../base/lossless-utf8.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import { maxDatabases } from '../../storage/records/flush-timestamps.ts';
import { type RingOrigin, ringKeyBytes } from '../membership/identity.ts';
import type { PeerAddress } from '../transport/transport.ts';
import {
  readAddress,
  readFlag,
  readLead,
  readList,
  readTable,
  readText,
  readWhole,
  writeAddress,
  writeLead,
  writeList,
  writeTable,
  writeText,
} from './region-codec.ts';
import type { RegionTable } from './table-core.ts';

/** Takes the place of the cluster name in a link's handshake, and so versions all its messages. */
export const linkProtocol = 'region link 1';

/** Part of the wire format. Peer messages do not use these numbers (peer-messages.ts). */
export const linkKinds = {
  /** Asks for the settings that a new region inherits. */
  describe: 150,
  /** Asks to add a region to the table. */
  join: 151,
  /** Exchanges the state of two regions. The requests below need an accepted heartbeat. */
  heartbeat: 152,
  /** Records to merge. This and the next three are in replication/regions/record-messages.ts. */
  records: 153,
  /** Asks for the Merkle leaves of the slots that differ. */
  compareSlots: 154,
  /** Asks whether a range of one collection has this hash. */
  compareRange: 155,
  /** Asks which of these versions the region lacks. */
  offer: 156,
  /** A step of the reaper, for the receiver to relay to its region. */
  reap: 157,
  /** Asks for a flush timestamp that is above all of the region's writes. */
  prepareFlush: 158,
  flush: 159,
  /** A message for the region's subscribers. */
  publish: 160,
} as const;

export interface JoinRequest {
  readonly ringTag: Buffer;
  readonly id: number;
  readonly name: string;
  readonly addresses: readonly PeerAddress[];
}

export interface Heartbeat {
  readonly ringTag: Buffer;
  readonly from: number;
  readonly to: number;
  readonly table: RegionTable;
  /** The sender's ring time. The other times are link time. */
  readonly nowMs: number;
  readonly leadMs: number;
  /** The latest start of one of the sender's members, which may have lost unsynced records. */
  readonly startedAtMs: number;
  /** These two come from the sender's `RegionMarks` for the receiver. */
  readonly deliveredUpToMs: number;
  readonly contactAtMs: number;
  /** The sender holds the writes that all other regions acknowledged before this time. */
  readonly completeUpToMs: number;
  readonly purgedUpToMs: number;
  readonly isFilled: boolean;
  /** Changes with the sender's layout and members, which voids the reaper's confirmations. */
  readonly reapToken: number;
  /** Why the sender cannot take part in reaping, or empty if it can. */
  readonly obstacle: string;
  readonly flushed: readonly Timestamp[];
}

const ringTagBytes = 8;

export function encodeOrigin(origin: Omit<RingOrigin, 'regionId'>): Buffer {
  const writer = new ByteWriter(64).bytes(origin.ringKey).varint(origin.databases);
  return writer.lengthPrefixed(encodeLossless(origin.colocatedPrefixes)).finish();
}

export function decodeOrigin(body: Buffer): Omit<RingOrigin, 'regionId'> {
  return readWhole('a description of a region', body, (reader) => {
    const ringKey = Buffer.from(reader.bytes(ringKeyBytes));
    const databases = reader.varint();
    if (databases < 1 || databases > maxDatabases)
      throw reader.error('has an invalid database count');
    return { ringKey, databases, colocatedPrefixes: decodeLossless(reader.bytes(reader.varint())) };
  });
}

export function encodeJoin({ ringTag, id, name, addresses }: JoinRequest): Buffer {
  const writer = writeText(new ByteWriter(128).bytes(ringTag).u48(id), name);
  return writeList(writer, addresses, (address) => writeAddress(writer, address)).finish();
}

export function decodeJoin(body: Buffer): JoinRequest {
  return readWhole('a request to join', body, (reader) => ({
    ringTag: reader.copy(ringTagBytes),
    id: reader.u48(),
    name: readText(reader),
    addresses: readList(reader, () => readAddress(reader)),
  }));
}

export function encodeTable(table: RegionTable): Buffer {
  return writeTable(new ByteWriter(256), table).finish();
}

export function decodeTable(body: Buffer): RegionTable {
  return readWhole('a region table', body, readTable);
}

export function encodeHeartbeat(beat: Heartbeat): Buffer {
  const writer = new ByteWriter(512).bytes(beat.ringTag).u48(beat.from).u48(beat.to);
  writeTable(writer, beat.table).timestamp(beat.nowMs).timestamp(beat.startedAtMs);
  writer.timestamp(beat.deliveredUpToMs).timestamp(beat.completeUpToMs);
  writer.timestamp(beat.contactAtMs).timestamp(beat.purgedUpToMs);
  writeText(writer.byte(Number(beat.isFilled)).u48(beat.reapToken), beat.obstacle);
  writeList(writer, beat.flushed, (timestamp) => writer.timestamp(timestamp));
  return writeLead(writer, beat.leadMs).finish();
}

export function decodeHeartbeat(body: Buffer): Heartbeat {
  return readWhole('a heartbeat', body, (reader) => ({
    ringTag: reader.copy(ringTagBytes),
    from: reader.u48(),
    to: reader.u48(),
    table: readTable(reader),
    nowMs: reader.timeMs(),
    startedAtMs: reader.timeMs(),
    deliveredUpToMs: reader.timeMs(),
    completeUpToMs: reader.timeMs(),
    contactAtMs: reader.timeMs(),
    purgedUpToMs: reader.timeMs(),
    isFilled: readFlag(reader),
    reapToken: reader.u48(),
    obstacle: readText(reader),
    flushed: readList(reader, () => reader.timestamp()),
    leadMs: reader.isAtEnd ? 0 : readLead(reader),
  }));
}
