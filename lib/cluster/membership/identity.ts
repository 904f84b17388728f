/**
 * The stored identity of this node and its ring. The ring key, partition count, N, colocated prefixes
 * and cluster name are fixed when the ring is created, and a conflicting configuration is rejected. The
 * number of databases can change (server/node/database-count.ts).
 *
 *   identity = u8 version | node id (20) | ring key (32) | partitions u32 | databases u16 | n u8
 *              | length-prefixed colocated prefixes, from version 2 | region id u48, in version 3
 *              | cluster name (UTF-8)
 *
 * A ring without colocated prefixes uses version 1, the only one that 0.3.0 reads. Only a ring that was
 * created with `region-seeds` uses version 3.
 */

import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { decodeLossless, encodeLossless } from '../../base/lossless-utf8.ts';

export const nodeIdBytes = 20;
export const ringKeyBytes = 32;
const plainVersion = 1;
const colocatedVersion = 2;
const regionVersion = 3;
const fixedBytes = 1 + nodeIdBytes + ringKeyBytes + 4 + 2 + 1;

/** Ring-wide configuration directives. */
export const ringDirectives = [
  'cluster-name',
  'partitions',
  'databases',
  'quorum',
  'colocated-prefixes',
] as const;

export interface RingSettings {
  readonly clusterName: string;
  readonly partitions: number;
  readonly databases: number;
  /** The configured replication factor. The effective N is capped by the number of members. */
  readonly n: number;
  /** Patterns for `KeyPlacement`, separated by spaces. */
  readonly colocatedPrefixes: string;
}

export interface Identity extends RingSettings {
  readonly nodeId: Buffer;
  /** The secret key for the ring's hashes and MACs. */
  readonly ringKey: Buffer;
  /** Set if the ring has inherited its key from another region. */
  readonly regionId?: number;
}

/** What a new ring inherits from the region that it joins. */
export type RingOrigin = Required<
  Pick<Identity, 'ringKey' | 'databases' | 'colocatedPrefixes' | 'regionId'>
>;

/** A problem with the node's identity or ring configuration that requires operator action. */
export class IdentityError extends Error {
  constructor(message: string) {
    super(message);
    this.name = 'IdentityError';
  }
}

export function encodeIdentity(identity: Identity): Buffer {
  const prefixes = encodeLossless(identity.colocatedPrefixes);
  const bytes = Buffer.alloc(fixedBytes);
  const { regionId } = identity;
  const unlinkedVersion = prefixes.length === 0 ? plainVersion : colocatedVersion;
  bytes[0] = regionId === undefined ? unlinkedVersion : regionVersion;
  let at = 1;
  at += identity.nodeId.copy(bytes, at);
  at += identity.ringKey.copy(bytes, at);
  at = bytes.writeUInt32BE(identity.partitions, at);
  at = bytes.writeUInt16BE(identity.databases, at);
  bytes.writeUInt8(identity.n, at);
  const writer = new ByteWriter(256).bytes(bytes);
  if (bytes[0] !== plainVersion) writer.lengthPrefixed(prefixes);
  if (regionId !== undefined) writer.u48(regionId);
  return writer.bytes(Buffer.from(identity.clusterName)).finish();
}

export function decodeIdentity(bytes: Buffer): Identity {
  const [version = 0] = bytes;
  if (version < plainVersion || version > regionVersion || bytes.length < fixedBytes) {
    throw new IdentityError(
      `the identity of this node has format ${bytes[0] ?? 'none'}, but this version ` +
        `supports only ${plainVersion} to ${regionVersion}`,
    );
  }
  const keyAt = 1 + nodeIdBytes;
  const restAt = keyAt + ringKeyBytes;
  const texts = new ByteReader('an identity', bytes, fixedBytes);
  return {
    nodeId: bytes.subarray(1, keyAt),
    ringKey: bytes.subarray(keyAt, restAt),
    partitions: bytes.readUInt32BE(restAt),
    databases: bytes.readUInt16BE(restAt + 4),
    n: bytes.readUInt8(restAt + 6),
    colocatedPrefixes: bytes[0] === plainVersion ? '' : decodeLossless(texts.bytes(texts.varint())),
    ...(version === regionVersion && { regionId: texts.u48() }),
    clusterName: texts.rest().toString(),
  };
}

/** Returns the identity of a new ring's first member. Throws if its settings contradict `origin`. */
export function createIdentity(
  own: RingSettings & Pick<Identity, 'nodeId'>,
  origin: RingOrigin | Pick<Identity, 'ringKey'>,
  isGiven: (directive: string) => boolean,
): Identity {
  const identity = { ...own, ...origin };
  checkRingSettings(identity, own, isGiven);
  return identity;
}

/** Throws if a directive was set explicitly and contradicts the ring. */
export function checkRingSettings(
  identity: RingSettings,
  settings: RingSettings,
  isGiven: (directive: string) => boolean,
): void {
  const checks = [
    ['cluster-name', identity.clusterName, settings.clusterName],
    ['partitions', identity.partitions, settings.partitions],
    ['quorum', identity.n, settings.n],
    ['colocated-prefixes', `"${identity.colocatedPrefixes}"`, `"${settings.colocatedPrefixes}"`],
  ] as const;
  for (const [directive, ring, configured] of checks) {
    if (ring !== configured && isGiven(directive)) {
      const label = directive === 'quorum' ? 'N of quorum' : directive;
      throw new IdentityError(
        `${label} is ${configured} in the configuration, but this ring was created with ${ring}`,
      );
    }
  }
}
