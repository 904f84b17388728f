/**
 * Encoding of the messages with which nodes introduce themselves, offer a ring and ask to join one.
 *
 *   introduction  u8 2 | u8 flags | member info | ring tag (8) if the sender has a ring |
 *                 text: member expected at the receiver's address | text: host that was dialled
 *   offer         u8 2 | varint length | identity, with the receiver's node id | ring
 *   join          u8 2 | id (20) | member info | settings: text, varints partitions, databases, n
 *                 | u8 bitmask of explicit settings, plus `versionBits` and `upgradedBit`
 *                 | text: the member to replace | text: colocated prefixes, only if they are explicit
 *
 * The ring tag identifies a ring without revealing its key.
 */

import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { decodeLossless, encodeLossless } from '../../base/lossless-utf8.ts';
import type { Hashes } from '../../base/runtime/interfaces.ts';
import { type MemberInfo, readMemberInfo, writeMemberInfo } from '../gossip/member-info.ts';
import type { PeerId } from '../transport/transport.ts';
import {
  checkRingSettings,
  decodeIdentity,
  encodeIdentity,
  nodeIdBytes,
  type RingSettings,
  ringDirectives,
} from './identity.ts';
import type { RingMembership } from './ring-rows.ts';
import { decodeRingTable, encodeRingTable } from './ring-table.ts';

export interface Introduction {
  /** An empty host means the address at which the sender was reached. */
  readonly info: MemberInfo;
  /** True if the sender is configured to create a ring. */
  readonly bootstrap: boolean;
  /** True if the sender runs 0.3.0. */
  readonly isOutdated?: boolean;
  /** Undefined if the sender has no ring yet. */
  readonly ring: RingStatus | undefined;
  /**
   * Name of the member that the sender expected at the receiver's address. Empty if there is no
   * such conflict.
   */
  readonly expectedMember: string;
  /**
   * The host that the sender dialled, which the receiver may not know itself. Empty if it did not
   * dial.
   */
  readonly yourHost: string;
}

interface RingStatus {
  readonly tag: Buffer;
  /** True if the receiver is a member of the sender's ring. */
  readonly listsYou: boolean;
  /** True if the receiver has been removed from the sender's ring. */
  readonly removedYou: boolean;
}

export interface JoinRequest {
  readonly id: PeerId;
  readonly info: MemberInfo;
  readonly settings: RingSettings;
  /** The ring directives that the joining node's configuration sets explicitly. */
  readonly given: readonly string[];
  /** Name or ID of the dead member to replace, or an empty string. */
  readonly replace: string;
  /** True if the joining node runs 0.3.0. */
  readonly isOutdated?: boolean;
}

const format = 2;
const tagBytes = 8;
/** Version 0.3.0 admits a node only if its request has these bits, which rule out older releases. */
const versionBits = 128 | 64 | 32;
/** Set by 0.4.0 and later, in a join request and among the flags of an introduction. */
const upgradedBit = 16;
const flags = { bootstrap: 1, inRing: 2, listsYou: 4, removedYou: 8 } as const;
/** The directives of a join request's bitmask, in the order of their bits. */
const maskedDirectives = ['cluster-name', 'partitions', 'databases', 'quorum'] as const;

export function ringTagOf(ringKey: Buffer, hashes: Hashes): Buffer {
  return hashes.sha256(ringKey).subarray(0, tagBytes);
}

export function encodeIntroduction(introduction: Introduction): Buffer {
  const { info, bootstrap, ring, expectedMember, yourHost } = introduction;
  const writer = new ByteWriter(96)
    .byte(format)
    .byte(
      (introduction.isOutdated ? 0 : upgradedBit) |
        (bootstrap ? flags.bootstrap : 0) |
        (ring === undefined ? 0 : flags.inRing) |
        (ring?.listsYou === true ? flags.listsYou : 0) |
        (ring?.removedYou === true ? flags.removedYou : 0),
    );
  writeMemberInfo(writer, info);
  if (ring !== undefined) writer.bytes(ring.tag);
  return writer
    .lengthPrefixed(Buffer.from(expectedMember))
    .lengthPrefixed(Buffer.from(yourHost))
    .finish();
}

/** Throws a `CodecError` on malformed input. The result does not reference `bytes`. */
export function decodeIntroduction(bytes: Buffer): Introduction {
  const reader = new ByteReader('an introduction', bytes);
  checkFormat(reader);
  const bits = reader.byte();
  const info = readMemberInfo(reader);
  const inRing = (bits & flags.inRing) !== 0;
  const ring = inRing
    ? {
        tag: Buffer.from(reader.bytes(tagBytes)),
        listsYou: (bits & flags.listsYou) !== 0,
        removedYou: (bits & flags.removedYou) !== 0,
      }
    : undefined;
  const expectedMember = reader.bytes(reader.varint()).toString();
  const yourHost = reader.bytes(reader.varint()).toString();
  reader.expectEnd();
  const bootstrap = (bits & flags.bootstrap) !== 0;
  return { info, bootstrap, ring, expectedMember, yourHost, ...outdatedIn(bits) };
}

export function encodeRingOffer({ identity, ring }: RingMembership): Buffer {
  const [identityBytes, ringBytes] = [encodeIdentity(identity), encodeRingTable(ring)];
  return new ByteWriter(identityBytes.length + ringBytes.length + 8)
    .byte(format)
    .lengthPrefixed(identityBytes)
    .bytes(ringBytes)
    .finish();
}

/**
 * Throws a `CodecError` or `IdentityError` on malformed input. The result contains views of
 * `bytes`.
 */
export function decodeRingOffer(bytes: Buffer): RingMembership {
  const reader = new ByteReader('a ring offer', bytes);
  checkFormat(reader);
  const identity = decodeIdentity(reader.bytes(reader.varint()));
  return { identity, ring: decodeRingTable(reader.rest()) };
}

export function encodeJoinRequest(request: JoinRequest): Buffer {
  const { id, info, settings, given, replace } = request;
  const bits = maskedDirectives.map((name, at) => (given.includes(name) ? 1 << at : 0));
  const { clusterName, partitions, databases, n } = settings;
  const writer = new ByteWriter(128).byte(format).bytes(Buffer.from(id, 'hex'));
  writeMemberInfo(writer, info);
  writer
    .lengthPrefixed(Buffer.from(clusterName))
    .varint(partitions)
    .varint(databases)
    .varint(n)
    .byte(
      bits.reduce((mask, bit) => mask | bit, versionBits | (request.isOutdated ? 0 : upgradedBit)),
    )
    .lengthPrefixed(Buffer.from(replace));
  if (given.includes('colocated-prefixes'))
    writer.lengthPrefixed(encodeLossless(settings.colocatedPrefixes));
  return writer.finish();
}

/** Throws a `CodecError` on malformed input. */
export function decodeJoinRequest(bytes: Buffer): JoinRequest {
  const reader = new ByteReader('a join request', bytes);
  checkFormat(reader);
  const text = (): string => reader.bytes(reader.varint()).toString();
  const id = reader.bytes(nodeIdBytes).toString('hex');
  const info = readMemberInfo(reader);
  const clusterName = text();
  const [partitions, databases, n] = [reader.varint(), reader.varint(), reader.varint()];
  const mask = reader.byte();
  const replace = text();
  const given: string[] = maskedDirectives.filter((_, at) => (mask & (1 << at)) !== 0);
  if (!reader.isAtEnd) given.push('colocated-prefixes');
  const colocatedPrefixes = reader.isAtEnd ? '' : decodeLossless(reader.bytes(reader.varint()));
  reader.expectEnd();
  const settings = { clusterName, partitions, databases, n, colocatedPrefixes };
  return { id, info, settings, given, replace, ...outdatedIn(mask) };
}

function outdatedIn(bits: number): { readonly isOutdated?: true } {
  return (bits & upgradedBit) === 0 ? { isOutdated: true } : {};
}

/**
 * Lists the explicit settings for a join request to this member. One that runs 0.3.0 has no colocated
 * prefixes and cannot check them, so this function does. Throws an `IdentityError`.
 */
export function directivesToCheck(
  { isOutdated }: Introduction,
  settings: RingSettings,
  isGiven: (directive: string) => boolean,
): readonly string[] {
  if (isOutdated) checkRingSettings({ ...settings, colocatedPrefixes: '' }, settings, isGiven);
  return (isOutdated ? maskedDirectives : ringDirectives).filter((name) => isGiven(name));
}

function checkFormat(reader: ByteReader): void {
  const found = reader.byte();
  if (found !== format) throw reader.error(`has unknown format ${found}`);
}
