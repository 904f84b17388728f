/**
 * Peer protocol versions. Each side of a handshake advertises its highest version, and the link uses
 * the lower of the two. Releases before 0.3.0 use protocol 1 or 2 and are refused.
 *
 *   nonce = marker (5) | highest version u8 | random (10)
 *
 * The version is part of the nonce because protocol 1 rejects any other change to the handshake. Its
 * nonces are entirely random. The proofs cover both nonces, which prevents a forced downgrade.
 */
export const minPeerProtocol = 3;
export const maxPeerProtocol = 3;

/** Completes a sentence about a peer whose protocol is below `minPeerProtocol`. */
export const outdatedPeerText: string =
  'runs a release older than 0.3.0, which cannot share a ring with this version; upgrade all ' +
  'members one step at a time (5394cea -> 52c81810 -> 0.2.0, commit 28f47924 -> 0.3.0, commit ' +
  'fefb43f2 -> this version), or stop the whole ring and start every member on this version';

const marker = Buffer.from('PROTO');

/** Returns a copy of a random nonce that advertises `protocol`. */
export function advertiseProtocol(nonce: Buffer, protocol: number): Buffer {
  return Buffer.concat([marker, Buffer.from([protocol]), nonce.subarray(marker.length + 1)]);
}

export function advertisedProtocol(nonce: Buffer): number {
  return marker.equals(nonce.subarray(0, marker.length)) ? nonce.readUInt8(marker.length) : 1;
}
