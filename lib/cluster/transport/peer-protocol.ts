/**
 * Peer protocol versions. Each side of a handshake advertises its highest version, and the link uses
 * the lower of the two. Protocol 2 adds partial replies and frames with several messages.
 *
 *   nonce = marker (5) | highest version u8 | random (10)
 *
 * The version is part of the nonce because protocol 1 rejects any other change to the handshake. Its
 * nonces are entirely random. The proofs cover both nonces, which prevents a forced downgrade.
 */
export const minPeerProtocol = 1;
export const maxPeerProtocol = 2;

const marker = Buffer.from('PROTO');

/** Returns a copy of a random nonce that advertises `protocol`. */
export function advertiseProtocol(nonce: Buffer, protocol: number): Buffer {
  return Buffer.concat([marker, Buffer.from([protocol]), nonce.subarray(marker.length + 1)]);
}

export function advertisedProtocol(nonce: Buffer): number {
  return marker.equals(nonce.subarray(0, marker.length)) ? nonce.readUInt8(marker.length) : 1;
}
