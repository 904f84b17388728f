/**
 * Wire format of ordered commit.
 *
 *   message    u8 version (1) | list of settled proposal ids u48 | u8 operation | arguments
 *     settle     nothing
 *     prepare    claim | u8 isRepeated | list of retried slots | varint lookBackMs | list of request ids
 *     confirm    claim
 *     accept     u8 isDecisive | proposal
 *     learn      varint layout | proposal id u48 | proposal, unless the receiver has accepted it
 *     recover    claim | list of proposals
 *   claim      varint layout | list of (varint slot | ballot u48)
 *   proposal   id u48 | claim | list of hidden slots | length-prefixed payload (payload.ts)
 *
 *   response   u8 status | details
 *     ok         optional list of slots with direct commits that the sender may lack
 *     preempted  floor u48 | list of promised ballots u48, one for each slot
 *     vote       u8 hasHashes | u8 mayHaveLost | varint memoryMs
 *                | list of (varint layout | ballot u48 | hash (8) | varint quietMs), one for each slot
 *                | list of (u8 isChosen | proposal) | length-prefixed receipts (receipt-log.ts)
 *
 * A list starts with a varint count.
 */

import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { sameBytes } from '../../base/bytes.ts';
import type { Hash64 } from '../../base/keyed-hash.ts';
import { slotCount } from '../../model/ring/slots.ts';
import type { RequestId } from '../operations/request-identity.ts';
import type { Claim, Proposal, Rank } from './acceptor-core.ts';

export interface Prepare {
  readonly op: 'prepare';
  readonly claim: Claim;
  /** True if the sender has won these ballots already, and only wants a current vote. */
  readonly isRepeated: boolean;
  /** Slots on which a request is about to be retried, so that its earlier attempts are obsolete. */
  readonly retriedSlots: readonly number[];
  /** The receipts to return. None of them is older than `lookBackMs`. */
  readonly lookUps: readonly RequestId[];
  readonly lookBackMs: number;
}

export type OrderedRequest =
  | Prepare
  /** Only carries the settled ids. */
  | { readonly op: 'settle' }
  /** Checks that the sender still holds the slots that it has read. */
  | { readonly op: 'confirm'; readonly claim: Claim }
  /** With `isDecisive`, the receiver completes a majority and so applies the proposal at once. */
  | { readonly op: 'accept'; readonly proposal: Proposal; readonly isDecisive: boolean }
  /** Accepts the ballots of the claim and all the proposals, which use those ballots, or nothing. */
  | { readonly op: 'recover'; readonly claim: Claim; readonly proposals: readonly Proposal[] }
  /** Applies a chosen proposal. `layout` is the sender's. */
  | {
      readonly op: 'learn';
      readonly layout: number;
      readonly id: number;
      readonly proposal: Proposal | undefined;
    };

export interface OrderedMessage {
  /** Proposals that a majority has applied. */
  readonly settled: readonly number[];
  readonly request: OrderedRequest;
}

/** The rank of the last accepted proposal, and the Merkle hash of the slot. */
export interface SlotReport extends Rank, Hash64 {
  /** The time since a request was last retried on the slot. */
  readonly quietMs: number;
}

export interface ReportedProposal {
  readonly proposal: Proposal;
  readonly isChosen: boolean;
}

export interface Vote {
  readonly status: 'vote';
  readonly hasHashes: boolean;
  /** True if the voter may have lost data that it had acknowledged. */
  readonly mayHaveLost: boolean;
  /** The voter has the receipts of everything that it applied within this time. */
  readonly memoryMs: number;
  readonly slots: readonly SlotReport[];
  readonly proposals: readonly ReportedProposal[];
  readonly receipts: Buffer;
}

export type OrderedResponse =
  | Vote
  | { readonly status: 'preempted'; readonly floor: number; readonly promised: readonly number[] }
  | { readonly status: 'ok'; readonly unfencedSlots?: readonly number[] }
  | { readonly status: 'other-layout' | 'unknown-proposal' };

const version = 1;
const ops = ['settle', 'prepare', 'confirm', 'accept', 'learn', 'recover'] as const;
const statuses = ['ok', 'vote', 'preempted', 'other-layout', 'unknown-proposal'] as const;
const maxDurationMs = 2 ** 31 - 1;

export const ok: OrderedResponse = { status: 'ok' };
const encodedOk = Buffer.of(statuses.indexOf('ok'));

export function proposalBytes({ slots, hiddenSlots, payload }: Proposal): number {
  return 32 + 8 * slots.length + 2 * hiddenSlots.length + payload.length;
}

export function encodeOrderedMessage({ settled, request }: OrderedMessage): Buffer {
  const proposal = 'proposal' in request ? request.proposal : undefined;
  const writer = new ByteWriter(64 + 6 * settled.length + (proposal ? proposalBytes(proposal) : 0));
  writer.byte(version).varint(settled.length);
  for (let at = 0; at < settled.length; at += 1) writer.u48(settled[at] as number);
  writer.byte(ops.indexOf(request.op));
  if ('claim' in request) writeClaim(writer, request.claim);
  if (request.op === 'prepare') {
    writeSlots(writer.byte(Number(request.isRepeated)), request.retriedSlots);
    writeDuration(writer, Math.ceil(request.lookBackMs));
    writeList(writer, request.lookUps, ({ origin, sequence }) => writer.u48(origin).u48(sequence));
  } else if (request.op === 'accept') writer.byte(Number(request.isDecisive));
  else if (request.op === 'learn') writer.varint(request.layout).u48(request.id);
  else if (request.op === 'recover')
    writeList(writer, request.proposals, (one) => writeProposal(writer, one));
  if (proposal !== undefined) writeProposal(writer, proposal);
  return writer.finish();
}

/** Payloads are views of `body`, here and in the other decoders. */
export function decodeOrderedMessage(body: Buffer): OrderedMessage {
  const reader = new ByteReader('an ordered commit message', body);
  const found = reader.byte();
  if (found !== version) throw reader.error(`has the unknown version ${found}`);
  return { settled: readList(reader, readU48), request: readRequest(reader) };
}

function readRequest(reader: ByteReader): OrderedRequest {
  const op = ops[reader.byte()];
  switch (op) {
    case 'settle':
      return { op };
    case 'confirm':
      return { op, claim: readClaim(reader) };
    case 'accept':
      return { op, isDecisive: reader.byte() === 1, proposal: readProposal(reader) };
    case 'recover':
      return { op, claim: readClaim(reader), proposals: readList(reader, readProposal) };
    case 'learn':
      return {
        op,
        layout: reader.varint(),
        id: reader.u48(),
        proposal: reader.isAtEnd ? undefined : readProposal(reader),
      };
    case 'prepare':
      return {
        op,
        claim: readClaim(reader),
        isRepeated: reader.byte() === 1,
        retriedSlots: readList(reader, readSlot),
        lookBackMs: readDuration(reader),
        lookUps: readList(reader, () => ({ origin: reader.u48(), sequence: reader.u48() })),
      };
    default:
      throw reader.error('has an unknown operation');
  }
}

export function encodeOrderedResponse(response: OrderedResponse): Buffer {
  if (response === ok) return encodedOk;
  const writer = new ByteWriter(256).byte(statuses.indexOf(response.status));
  if (response.status === 'ok' && response.unfencedSlots !== undefined)
    writeSlots(writer, response.unfencedSlots);
  else if (response.status === 'preempted')
    writeList(writer.u48(response.floor), response.promised, (ballot) => writer.u48(ballot));
  else if (response.status === 'vote') {
    writeDuration(
      writer.byte(Number(response.hasHashes)).byte(Number(response.mayHaveLost)),
      response.memoryMs,
    );
    writeList(writer, response.slots, ({ layout, ballot, low, high, quietMs }) =>
      writeDuration(writer.varint(layout).u48(ballot).int32(low).int32(high), quietMs),
    );
    writeList(writer, response.proposals, ({ isChosen, proposal }) =>
      writeProposal(writer.byte(Number(isChosen)), proposal),
    );
    writer.lengthPrefixed(response.receipts);
  }
  return writer.finish();
}

export function decodeOrderedResponse(body: Buffer): OrderedResponse {
  if (sameBytes(body, encodedOk)) return ok;
  const reader = new ByteReader('an ordered commit response', body);
  const status = statuses[reader.byte()];
  if (status === undefined) throw reader.error('has an unknown status');
  if (status === 'preempted')
    return { status, floor: reader.u48(), promised: readList(reader, readU48) };
  if (status === 'ok' && !reader.isAtEnd)
    return { status, unfencedSlots: readList(reader, readSlot) };
  if (status !== 'vote') return { status };
  return {
    status,
    hasHashes: reader.byte() === 1,
    mayHaveLost: reader.byte() === 1,
    memoryMs: readDuration(reader),
    slots: readList(reader, () => ({
      layout: reader.varint(),
      ballot: reader.u48(),
      low: reader.int32(),
      high: reader.int32(),
      quietMs: readDuration(reader),
    })),
    proposals: readList(reader, () => ({
      isChosen: reader.byte() === 1,
      proposal: readProposal(reader),
    })),
    receipts: reader.bytes(reader.varint()),
  };
}

export function writeProposal(writer: ByteWriter, proposal: Proposal): ByteWriter {
  writeClaim(writer.u48(proposal.id), proposal);
  writeSlots(writer, proposal.hiddenSlots);
  return writer.lengthPrefixed(proposal.payload);
}

export function readProposal(reader: ByteReader): Proposal {
  const id = reader.u48();
  const { layout, slots, ballots } = readClaim(reader);
  return {
    layout,
    slots,
    ballots,
    id,
    hiddenSlots: readList(reader, readSlot),
    payload: reader.bytes(reader.varint()),
  };
}

function writeClaim(writer: ByteWriter, { layout, slots, ballots }: Claim): void {
  writer.varint(layout).varint(slots.length);
  for (let at = 0; at < slots.length; at += 1)
    writer.varint(slots[at] as number).u48(ballots[at] as number);
}

function readClaim(reader: ByteReader): Claim {
  const layout = reader.varint();
  const slots: number[] = [];
  const ballots: number[] = [];
  for (let left = reader.varint(); left > 0; left -= 1) {
    slots.push(readSlot(reader));
    ballots.push(reader.u48());
  }
  return { layout, slots, ballots };
}

function writeSlots(writer: ByteWriter, slots: readonly number[]): void {
  writer.varint(slots.length);
  for (let at = 0; at < slots.length; at += 1) writer.varint(slots[at] as number);
}

function readU48(reader: ByteReader): number {
  return reader.u48();
}

function readSlot(reader: ByteReader): number {
  const slot = reader.varint();
  if (slot >= slotCount) throw reader.error('has an invalid slot number');
  return slot;
}

function writeDuration(writer: ByteWriter, ms: number): void {
  writer.varint(Math.min(Math.floor(ms), maxDurationMs));
}

function readDuration(reader: ByteReader): number {
  return Math.min(reader.varint(), maxDurationMs);
}

function writeList<T>(writer: ByteWriter, items: readonly T[], write: (item: T) => unknown): void {
  writer.varint(items.length);
  for (const item of items) write(item);
}

function readList<T>(reader: ByteReader, read: (reader: ByteReader) => T): T[] {
  const items: T[] = [];
  for (let left = reader.varint(); left > 0; left -= 1) items.push(read(reader));
  return items;
}
