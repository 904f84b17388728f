/**
 * The stored identity of this node and its ring. The ring key, partition count, N and cluster name
 * are fixed when the ring is created, and a conflicting configuration is rejected. The number of
 * databases can change (server/node/database-count.ts).
 *
 *   identity = u8 version 1 | node id (20) | ring key (32) | partitions u32 | databases u16 |
 *              n u8 | cluster name (UTF-8)
 */
export const nodeIdBytes = 20;
export const ringKeyBytes = 32;
const identityVersion = 1;
const fixedBytes = 1 + nodeIdBytes + ringKeyBytes + 4 + 2 + 1;

/** Ring-wide configuration directives. Their order is part of the wire format: append only. */
export const ringDirectives = ['cluster-name', 'partitions', 'databases', 'quorum'] as const;

export interface RingSettings {
  readonly clusterName: string;
  readonly partitions: number;
  readonly databases: number;
  /** The configured replication factor. The effective N is capped by the number of members. */
  readonly n: number;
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
  const name = Buffer.from(identity.clusterName);
  const bytes = Buffer.alloc(fixedBytes + name.length);
  bytes[0] = identityVersion;
  let at = 1;
  at += identity.nodeId.copy(bytes, at);
  at += identity.ringKey.copy(bytes, at);
  at = bytes.writeUInt32BE(identity.partitions, at);
  at = bytes.writeUInt16BE(identity.databases, at);
  at = bytes.writeUInt8(identity.n, at);
  name.copy(bytes, at);
  return bytes;
}

export function decodeIdentity(bytes: Buffer): Identity {
  if (bytes[0] !== identityVersion || bytes.length < fixedBytes) {
    throw new IdentityError(
      `the identity of this node has format ${bytes[0] ?? 'none'}, but this version ` +
        `supports only ${identityVersion}`,
    );
  }
  const keyAt = 1 + nodeIdBytes;
  const restAt = keyAt + ringKeyBytes;
  return {
    nodeId: bytes.subarray(1, keyAt),
    ringKey: bytes.subarray(keyAt, restAt),
    partitions: bytes.readUInt32BE(restAt),
    databases: bytes.readUInt16BE(restAt + 4),
    n: bytes.readUInt8(restAt + 6),
    clusterName: bytes.toString('utf8', fixedBytes),
  };
}

/** Throws if a directive was set explicitly and contradicts the ring. */
export function checkRingSettings(
  identity: Identity,
  settings: RingSettings,
  isGiven: (directive: string) => boolean,
): void {
  const checks = [
    ['cluster-name', identity.clusterName, settings.clusterName],
    ['partitions', identity.partitions, settings.partitions],
    ['quorum', identity.n, settings.n],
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
