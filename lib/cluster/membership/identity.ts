/**
 * The stored identity of this node and its ring. The ring key, partition count, N, colocated prefixes
 * and cluster name are fixed when the ring is created, and a conflicting configuration is rejected. The
 * number of databases can change (server/node/database-count.ts).
 *
 *   identity = u8 version | node id (20) | ring key (32) | partitions u32 | databases u16 | n u8
 *              | length-prefixed colocated prefixes, in version 2 | cluster name (UTF-8)
 *
 * A ring without colocated prefixes uses version 1, the only one that 0.3.0 reads.
 */

import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { decodeLossless, encodeLossless } from '../../base/lossless-utf8.ts';

export const nodeIdBytes = 20;
export const ringKeyBytes = 32;
const plainVersion = 1;
const colocatedVersion = 2;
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
}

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
  bytes[0] = prefixes.length === 0 ? plainVersion : colocatedVersion;
  let at = 1;
  at += identity.nodeId.copy(bytes, at);
  at += identity.ringKey.copy(bytes, at);
  at = bytes.writeUInt32BE(identity.partitions, at);
  at = bytes.writeUInt16BE(identity.databases, at);
  bytes.writeUInt8(identity.n, at);
  const writer = new ByteWriter(256).bytes(bytes);
  if (prefixes.length > 0) writer.lengthPrefixed(prefixes);
  return writer.bytes(Buffer.from(identity.clusterName)).finish();
}

export function decodeIdentity(bytes: Buffer): Identity {
  if ((bytes[0] !== plainVersion && bytes[0] !== colocatedVersion) || bytes.length < fixedBytes) {
    throw new IdentityError(
      `the identity of this node has format ${bytes[0] ?? 'none'}, but this version ` +
        `supports only ${plainVersion} and ${colocatedVersion}`,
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
    clusterName: texts.rest().toString(),
  };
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
