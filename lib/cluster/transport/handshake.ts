/**
 * Mutual authentication of two nodes, completed before any frame is handled. This is a pure state
 * machine: it takes bytes and returns the next step.
 *
 *   dialler   hello      magic (4) | version u8 | nonce (16) | node id (20) | u8 n | name (n)
 *   acceptor  challenge  magic (4) | version u8 | 0 | nonce (16) | node id (20) | proof (32)
 *   dialler   response   0 | proof (32)
 *   acceptor  welcome    0 | token u48
 *
 *   proof = HMAC-SHA256(secret, role | version | both nonces | both ids | name | channel binding)
 *
 * `name` is the cluster name, and the dialler's values precede the acceptor's. The nonces prevent
 * replay and the role prevents reflection. To reject a link, a side sends a code from
 * `handshakeRefusals` in place of the 0; an unauthenticated node learns nothing else. The sides
 * strictly alternate, so any bytes beyond the expected message are a protocol violation.
 *
 * From protocol 3, an acceptor with two secrets sends 128 in place of the 0, and a proof for each.
 * The handshake succeeds if the sides have any secret in common. The channel binding, empty without
 * TLS, stops a third party with a valid certificate from relaying the proofs.
 */

import { assert } from '../../base/assert.ts';
import { emptyBytes, readU48, writeU48 } from '../../base/bytes.ts';
import { encodeLossless } from '../../base/lossless-utf8.ts';
import type { Hashes } from '../../base/runtime/interfaces.ts';
import { advertisedProtocol, minPeerProtocol, outdatedPeerText } from './peer-protocol.ts';

/** The version of these four messages. The nonces carry the version of the peer protocol. */
export const handshakeVersion = 2;
export const nonceBytes = 16;
const magic = Buffer.from('RDYN');
const idBytes = 20;
const proofBytes = 32;
export const maxClusterNameBytes = 255;

const versionAt = magic.length;
const nonceAt = versionAt + 1;
const nameLengthAt = nonceAt + nonceBytes + idBytes;
const statusAt = versionAt + 1;
const challengeBytes = statusAt + 1 + nonceBytes + idBytes + proofBytes;
const responseBytes = 1 + proofBytes;
const welcomeBytes = 1 + 6;
const statusOk = 0;
const statusTwoProofs = 128;
/** The first byte of a TLS connection. */
export const tlsHandshakeByte = 0x16;

/**
 * Reasons for rejecting a link. The codes are part of the wire format: append only. Code 0 is never
 * sent.
 */
export const handshakeRefusals = {
  stranger: { code: 0, text: 'it does not speak the peer protocol' },
  version: { code: 1, text: 'the versions of the peer protocol differ' },
  cluster: { code: 2, text: 'the cluster-names differ' },
  secret: { code: 3, text: 'the peer-secrets differ' },
  remote: { code: 4, text: 'without peer-secret only nodes of the same machine may connect' },
  plaintext: { code: 5, text: 'the link is not encrypted, but tls-cluster yes requires TLS' },
  encrypted: { code: 0, text: 'it tried TLS, but tls-cluster is off on this node' },
  /** Sent as `version`, which the outdated peer can decode. */
  outdated: { code: 1, text: `it ${outdatedPeerText}` as string },
} as const;

type Refusal = keyof typeof handshakeRefusals;

export interface HandshakeRefused {
  readonly kind: 'refused';
  /** Bytes to send before closing the link. May be empty. */
  readonly send: Buffer;
  readonly by: 'us' | 'peer';
  readonly refusal: Refusal;
  /** The other side's mismatching version or cluster name, for the log. */
  readonly theirs?: string;
  /** The ID of a peer that authenticated itself but whose protocol is too old. */
  readonly outdatedPeer?: Buffer;
}

export type HandshakeStep =
  | { readonly kind: 'more'; readonly send: Buffer }
  | {
      readonly kind: 'done';
      readonly send: Buffer;
      readonly peerId: Buffer;
      readonly token: number;
      readonly protocol: number;
      /** Identifies the link to both sides. */
      readonly linkId: Buffer;
    }
  | HandshakeRefused;

export interface Handshake {
  /** Returns this side's first message, which is empty for the acceptor. */
  opening(): Buffer;
  /** Processes received bytes. Must not be called after a `done` or `refused` step. */
  receive(bytes: Buffer): HandshakeStep;
  /** Called instead of `opening` to reject a connection that the security settings forbid. */
  refuse(refusal: Refusal): HandshakeRefused;
}

export interface HandshakeParty {
  readonly nodeId: Buffer;
  readonly clusterName: string;
  /** The one or two valid secrets, preferred one first. */
  readonly secrets: readonly string[];
  readonly channelBinding?: Buffer | undefined;
  /** A value that is unique to this handshake, from `advertiseProtocol`. */
  readonly nonce: Buffer;
  /** An authenticated peer with an older protocol is refused. */
  readonly minProtocol: number;
  readonly hashes: Pick<Hashes, 'hmacSha256' | 'equal'>;
}

interface Session {
  readonly diallerNonce: Buffer;
  readonly acceptorNonce: Buffer;
  readonly diallerId: Buffer;
  readonly acceptorId: Buffer;
}

function computeProof(
  role: 'D' | 'A',
  party: HandshakeParty,
  session: Session,
  secret: string,
): Buffer {
  return party.hashes.hmacSha256(
    encodeLossless(secret),
    Buffer.from([role.charCodeAt(0), handshakeVersion]),
    session.diallerNonce,
    session.acceptorNonce,
    session.diallerId,
    session.acceptorId,
    Buffer.from(party.clusterName),
    party.channelBinding ?? emptyBytes,
  );
}

/** Returns the first of this side's secrets that produces one of the other side's proofs. */
function findProvenSecret(
  role: 'D' | 'A',
  party: HandshakeParty,
  session: Session,
  proofs: readonly Buffer[],
): string | undefined {
  return party.secrets.find((secret) => {
    const expected = computeProof(role, party, session, secret);
    return proofs.some((proof) => party.hashes.equal(proof, expected));
  });
}

function validateParty(party: HandshakeParty): void {
  assert(party.nodeId.length === idBytes, 'a node ID must be 20 bytes');
  assert(party.nonce.length === nonceBytes, 'a nonce must be 16 bytes');
  assert(
    Buffer.byteLength(party.clusterName) <= maxClusterNameBytes,
    'cluster-name must be at most 255 bytes',
  );
}

function refuse(refusal: Refusal, send: Buffer, theirs?: string): HandshakeRefused {
  return { kind: 'refused', send, by: 'us', refusal, ...(theirs !== undefined && { theirs }) };
}

function agreedProtocol({ diallerNonce, acceptorNonce }: Session): number {
  return Math.min(advertisedProtocol(diallerNonce), advertisedProtocol(acceptorNonce));
}

function refuseOutdated(protocol: number, outdatedPeer: Buffer): HandshakeRefused {
  const send = Buffer.from([handshakeRefusals.outdated.code]);
  return { ...refuse('outdated', send, String(protocol)), outdatedPeer };
}

function refusedByPeer(code: number): HandshakeRefused {
  const found = Object.entries(handshakeRefusals).find(([, row]) => row.code === code);
  const refusal = (found?.[0] ?? 'stranger') as Refusal;
  return { kind: 'refused', send: emptyBytes, by: 'peer', refusal };
}

/** Encodes the rejection that an acceptor sends instead of a challenge. */
function refusalBytes(refusal: Refusal): Buffer {
  return Buffer.concat([magic, Buffer.from([handshakeVersion, handshakeRefusals[refusal].code])]);
}

/** The step returned while a message is incomplete. */
const needMore: HandshakeStep = { kind: 'more', send: emptyBytes };
const stranger = refuse('stranger', emptyBytes);

function beginsWithMagic(bytes: Buffer): boolean {
  const count = Math.min(bytes.length, magic.length);
  return bytes.compare(magic, 0, count, 0, count) === 0;
}

export class DiallerHandshake implements Handshake {
  readonly #party: HandshakeParty;
  #received = emptyBytes;
  /** Set once the acceptor's proof has been verified. */
  #session: Session | undefined;

  constructor(party: HandshakeParty) {
    validateParty(party);
    this.#party = party;
  }

  opening(): Buffer {
    const { nonce, nodeId, clusterName } = this.#party;
    const name = Buffer.from(clusterName);
    const version = Buffer.from([handshakeVersion]);
    return Buffer.concat([magic, version, nonce, nodeId, Buffer.from([name.length]), name]);
  }

  refuse(refusal: Refusal): HandshakeRefused {
    return refuse(refusal, emptyBytes);
  }

  receive(bytes: Buffer): HandshakeStep {
    this.#received = Buffer.concat([this.#received, bytes]);
    return this.#session === undefined ? this.#readChallenge() : this.#readWelcome(this.#session);
  }

  #readChallenge(): HandshakeStep {
    const received = this.#received;
    if (!beginsWithMagic(received)) return stranger;
    if (received.length <= statusAt) return needMore;
    const status = received[statusAt] as number;
    if (received[versionAt] !== handshakeVersion) {
      return refuse('version', emptyBytes, String(received[versionAt]));
    }
    if (status !== statusOk && status !== statusTwoProofs) return refusedByPeer(status);
    const expectedBytes = challengeBytes + (status === statusTwoProofs ? proofBytes : 0);
    if (received.length < expectedBytes) return needMore;
    if (received.length > expectedBytes) return stranger;
    const idAt = statusAt + 1 + nonceBytes;
    const session = {
      diallerNonce: this.#party.nonce,
      acceptorNonce: received.subarray(statusAt + 1, idAt),
      diallerId: this.#party.nodeId,
      acceptorId: received.subarray(idAt, idAt + idBytes),
    };
    const proofs = [
      received.subarray(idAt + idBytes, challengeBytes),
      received.subarray(-proofBytes),
    ];
    const secret = findProvenSecret('A', this.#party, session, proofs);
    if (secret === undefined) {
      return refuse('secret', Buffer.from([handshakeRefusals.secret.code]));
    }
    const protocol = agreedProtocol(session);
    if (protocol < this.#party.minProtocol) return refuseOutdated(protocol, session.acceptorId);
    this.#session = session;
    this.#received = emptyBytes;
    const ownProof = computeProof('D', this.#party, session, secret);
    return { kind: 'more', send: Buffer.concat([Buffer.from([statusOk]), ownProof]) };
  }

  #readWelcome(session: Session): HandshakeStep {
    const received = this.#received;
    const status = received[0];
    if (status !== undefined && status !== statusOk) return refusedByPeer(status);
    if (received.length < welcomeBytes) return needMore;
    if (received.length > welcomeBytes) return stranger;
    return {
      kind: 'done',
      send: emptyBytes,
      peerId: session.acceptorId,
      token: readU48(received, 1),
      protocol: agreedProtocol(session),
      linkId: session.diallerNonce,
    };
  }
}

export class AcceptorHandshake implements Handshake {
  readonly #party: HandshakeParty;
  readonly #token: () => number;
  #received = emptyBytes;
  #session: Session | undefined;

  /** `token` supplies the first clock token, which is sent in the welcome message. */
  constructor(party: HandshakeParty, token: () => number) {
    validateParty(party);
    this.#party = party;
    this.#token = token;
  }

  opening(): Buffer {
    return emptyBytes;
  }

  refuse(refusal: Refusal): HandshakeRefused {
    return refuse(refusal, refusalBytes(refusal));
  }

  receive(bytes: Buffer): HandshakeStep {
    this.#received = Buffer.concat([this.#received, bytes]);
    return this.#session === undefined ? this.#readHello() : this.#readResponse(this.#session);
  }

  #readHello(): HandshakeStep {
    const received = this.#received;
    const { clusterName, nodeId, nonce, secrets } = this.#party;
    if (received[0] === tlsHandshakeByte) return refuse('encrypted', emptyBytes);
    if (!beginsWithMagic(received)) return stranger;
    const version = received[versionAt];
    if (version === undefined) return needMore;
    if (version !== handshakeVersion) {
      return refuse('version', refusalBytes('version'), String(version));
    }
    const nameLength = received[nameLengthAt];
    if (nameLength === undefined) return needMore;
    const helloBytes = nameLengthAt + 1 + nameLength;
    if (received.length < helloBytes) return needMore;
    if (received.length > helloBytes) return stranger;
    const name = received.toString('utf8', nameLengthAt + 1);
    if (name !== clusterName) return refuse('cluster', refusalBytes('cluster'), name);
    const idAt = nonceAt + nonceBytes;
    const session = {
      diallerNonce: received.subarray(nonceAt, idAt),
      acceptorNonce: nonce,
      diallerId: received.subarray(idAt, nameLengthAt),
      acceptorId: nodeId,
    };
    this.#received = emptyBytes;
    this.#session = session;
    // An outdated peer must be able to authenticate, so that it can be told how to upgrade.
    const offered = secrets.slice(0, agreedProtocol(session) < minPeerProtocol ? 1 : 2);
    const proofs = offered.map((secret) => computeProof('A', this.#party, session, secret));
    const header = Buffer.from([handshakeVersion, proofs.length > 1 ? statusTwoProofs : statusOk]);
    return { kind: 'more', send: Buffer.concat([magic, header, nonce, nodeId, ...proofs]) };
  }

  #readResponse(session: Session): HandshakeStep {
    const received = this.#received;
    const status = received[0];
    if (status !== undefined && status !== statusOk) return refusedByPeer(status);
    if (received.length < responseBytes) return needMore;
    if (received.length > responseBytes) return stranger;
    if (findProvenSecret('D', this.#party, session, [received.subarray(1)]) === undefined) {
      return refuse('secret', Buffer.from([handshakeRefusals.secret.code]));
    }
    const protocol = agreedProtocol(session);
    if (protocol < this.#party.minProtocol) return refuseOutdated(protocol, session.diallerId);
    const welcome = Buffer.alloc(welcomeBytes);
    welcome[0] = statusOk;
    const token = this.#token();
    writeU48(welcome, token, 1);
    return {
      kind: 'done',
      send: welcome,
      peerId: session.diallerId,
      token,
      protocol,
      linkId: session.diallerNonce,
    };
  }
}
