/**
 * Encoding of the Paxos messages for layout changes and of the acceptor's persistent state.
 *
 *   proposal  id (8) | varint length, layout | info of each member, in layout order
 *   ballot    varint round | node id (20)
 *   request   u8 1 | prepare: u8 1 | varint version | ballot
 *                    accept:  u8 2 | varint version | ballot | proposal
 *                    decided: u8 3 | varint version | proposal
 *   reply     u8 1 | u8 0 yes | u8 accepted, if 1: ballot | proposal
 *                    u8 1 no: varint round that was promised instead
 *                    u8 2 the acceptor has a newer layout
 *                    u8 3 the acceptor lacks the proposer's layout
 *   state     u8 1 | varint version | ballot promised | u8 accepted, if 1: ballot | proposal
 */
import { assert } from '../../base/assert.ts';
import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { ownedCopy } from '../../base/bytes.ts';
import { decodeLayout, encodeLayout, type Layout } from '../../model/ring/layout.ts';
import type { Member } from '../gossip/member.ts';
import { readMemberInfo, writeMemberInfo } from '../gossip/member-info.ts';
import { nodeIdBytes } from './identity.ts';
import type { Acceptor, Ballot, Vote } from './paxos.ts';

export const proposalIdBytes = 8;

/** A proposed next layout. */
export interface Proposal {
  /** A random ID that identifies this proposal. */
  readonly id: Buffer;
  readonly layout: Layout;
  /** members[i].id === layout.members[i] */
  readonly members: readonly Member[];
}

/** A Paxos request. `version` is the layout version being agreed on. */
export type BallotRequest =
  | { readonly kind: 'prepare'; readonly version: number; readonly ballot: Ballot }
  | { readonly kind: 'accept'; readonly version: number; readonly vote: Vote<Proposal> }
  | { readonly kind: 'decided'; readonly version: number; readonly proposal: Proposal };

export type BallotReply =
  | { readonly kind: 'yes'; readonly accepted: Vote<Proposal> | undefined }
  | { readonly kind: 'no'; readonly round: number }
  | { readonly kind: 'newer' }
  | { readonly kind: 'older' };

/** The acceptor state that is persisted on disk. */
export interface BallotState extends Acceptor<Proposal> {
  readonly version: number;
}

const format = 1;
/** Part of the wire format: append only. */
const requestKinds = { prepare: 1, accept: 2, decided: 3 } as const;
const replyKinds = { yes: 0, no: 1, newer: 2, older: 3 } as const;

export function encodeBallotRequest(request: BallotRequest): Buffer {
  const writer = new ByteWriter(64)
    .byte(format)
    .byte(requestKinds[request.kind])
    .varint(request.version);
  if (request.kind === 'prepare') writeBallot(writer, request.ballot);
  else if (request.kind === 'accept') writeVote(writer, request.vote);
  else writeProposal(writer, request.proposal);
  return writer.finish();
}

/**
 * Like all decoders in this file, throws a `CodecError` on malformed input and retains no reference
 * to `bytes`.
 */
export function decodeBallotRequest(bytes: Buffer): BallotRequest {
  const reader = createReader('a Paxos request', bytes);
  const kind = reader.byte();
  const version = reader.varint();
  const request = readRequest(reader, kind, version);
  reader.expectEnd();
  return request;
}

function readRequest(reader: ByteReader, kind: number, version: number): BallotRequest {
  if (kind === requestKinds.prepare)
    return { kind: 'prepare', version, ballot: readBallot(reader) };
  if (kind === requestKinds.accept) {
    const vote = readVote(reader);
    checkVersion(reader, vote.value, version);
    return { kind: 'accept', version, vote };
  }
  if (kind !== requestKinds.decided) throw reader.error(`has unknown type ${kind}`);
  const proposal = readProposal(reader);
  checkVersion(reader, proposal, version);
  return { kind: 'decided', version, proposal };
}

export function encodeBallotReply(reply: BallotReply): Buffer {
  const writer = new ByteWriter(64).byte(format).byte(replyKinds[reply.kind]);
  if (reply.kind === 'yes') writeOptionalVote(writer, reply.accepted);
  else if (reply.kind === 'no') writer.varint(reply.round);
  return writer.finish();
}

export function decodeBallotReply(bytes: Buffer): BallotReply {
  const reader = createReader('a Paxos reply', bytes);
  const reply = readReply(reader, reader.byte());
  reader.expectEnd();
  return reply;
}

function readReply(reader: ByteReader, kind: number): BallotReply {
  if (kind === replyKinds.yes) return { kind: 'yes', accepted: readOptionalVote(reader) };
  if (kind === replyKinds.no) return { kind: 'no', round: reader.varint() };
  if (kind === replyKinds.newer) return { kind: 'newer' };
  if (kind === replyKinds.older) return { kind: 'older' };
  throw reader.error(`has unknown type ${kind}`);
}

export function encodeBallotState({ version, promised, accepted }: BallotState): Buffer {
  const writer = new ByteWriter(64).byte(format).varint(version);
  writeBallot(writer, promised);
  writeOptionalVote(writer, accepted);
  return writer.finish();
}

export function decodeBallotState(bytes: Buffer): BallotState {
  const reader = createReader('a ballot', bytes);
  const version = reader.varint();
  const state = { version, promised: readBallot(reader), accepted: readOptionalVote(reader) };
  reader.expectEnd();
  return state;
}

function createReader(subject: string, bytes: Buffer): ByteReader {
  const reader = new ByteReader(subject, bytes);
  const found = reader.byte();
  if (found !== format) throw reader.error(`has unknown format ${found}`);
  return reader;
}

function checkVersion(reader: ByteReader, { layout }: Proposal, version: number): void {
  if (layout.version !== version) throw reader.error('has a mismatched layout version');
}

function writeBallot(writer: ByteWriter, { round, node }: Ballot): void {
  writer.varint(round).bytes(Buffer.from(node, 'hex'));
}

function readBallot(reader: ByteReader): Ballot {
  return { round: reader.varint(), node: reader.bytes(nodeIdBytes).toString('hex') };
}

function writeVote(writer: ByteWriter, { ballot, value }: Vote<Proposal>): void {
  writeBallot(writer, ballot);
  writeProposal(writer, value);
}

function readVote(reader: ByteReader): Vote<Proposal> {
  return { ballot: readBallot(reader), value: readProposal(reader) };
}

function writeOptionalVote(writer: ByteWriter, vote: Vote<Proposal> | undefined): void {
  writer.byte(vote === undefined ? 0 : 1);
  if (vote !== undefined) writeVote(writer, vote);
}

function readOptionalVote(reader: ByteReader): Vote<Proposal> | undefined {
  const isPresent = reader.byte();
  if (isPresent > 1) throw reader.notCanonical();
  return isPresent === 1 ? readVote(reader) : undefined;
}

function writeProposal(writer: ByteWriter, { id, layout, members }: Proposal): void {
  assert(id.length === proposalIdBytes, 'a proposal must have an 8-byte ID');
  assert(
    members.length === layout.members.length,
    'a proposal must describe every member of its layout',
  );
  writer.bytes(id).lengthPrefixed(encodeLayout(layout));
  for (const [index, member] of members.entries()) {
    assert(member.id === layout.members[index], 'members must be in layout order');
    writeMemberInfo(writer, member);
  }
}

function readProposal(reader: ByteReader): Proposal {
  const id = ownedCopy(reader.bytes(proposalIdBytes));
  const layout = decodeLayout(reader.bytes(reader.varint()));
  const members = layout.members.map((member) => ({ id: member, ...readMemberInfo(reader) }));
  return { id, layout, members };
}
