/**
 * Wire format of the requests that one node forwards to another in a tick. Their results come back
 * as they complete, in any number of partial replies.
 *
 *   message    request*
 *   request    u8 op | u8 flags | varint timeoutMs | identity, if op has bit 7 set
 *              | (key write or length-prefixed commands)
 *   identity   origin u48 | sequence u48 | varints attempt, layout, ageMs
 *              | varint followsBy, if op has bit 6 set
 *   key write  key header (message-header.ts) | varint w | varint r | context, if flagged
 *              | update:  length-prefixed update (model/strings/update-codec.ts)
 *              | put:     expiry (7) | length-prefixed value
 *              | remove:  nothing
 *   reply      (varint request index | u8 isError | length-prefixed result or error text)*
 *
 * The upper four bits of a request's flags hold the code of its policy (quorum-policy.ts).
 *
 * Commands and their results are encoded by commands/forwarding/. The result of a key write is
 * u8 flags | context | old value | new value, or empty if it has nothing to report but success.
 */

import { ByteReader } from '../../../base/byte-reader.ts';
import { ByteWriter } from '../../../base/byte-writer.ts';
import { emptyBytes } from '../../../base/bytes.ts';
import { addVersionVector, readVersionVector } from '../../../model/causal/message-codec.ts';
import { dotBytes } from '../../../model/causal/record-codec.ts';
import { emptyVersionVector } from '../../../model/causal/version-vector.ts';
import type { Update, VisibleValue } from '../../../model/strings/update.ts';
import { decodeUpdate, updateBytes, writeUpdate } from '../../../model/strings/update-codec.ts';
import type { KeyMessageHeader } from '../../messaging/message-header.ts';
import { decodeKeyHeader, writeKeyHeader } from '../../messaging/message-header.ts';
import type { PutRequest, UpdateResult, WriteOptions } from '../../operations/coordinator.ts';
import { type QuorumPolicy, quorumPolicyOfCode } from '../../operations/quorum-policy.ts';
import type { RequestIdentity } from '../../operations/request-identity.ts';
import { isBlindSet } from '../../operations/update-core.ts';
import type { TransactionTraits } from '../../transactions/transaction.ts';

export type ForwardedKeyWrite =
  | { readonly op: 'update'; readonly update: Update; readonly options: WriteOptions | undefined }
  | { readonly op: 'put'; readonly request: PutRequest };

/** Nodes have different clocks, so the time of the first attempt is sent as an age. */
export type ForwardedIdentity = Omit<RequestIdentity, 'sentAtMs'> & { readonly ageMs: number };

export interface ForwardedKeyRequest extends KeyMessageHeader {
  readonly write: ForwardedKeyWrite;
  readonly timeoutMs: number;
  readonly policy: QuorumPolicy;
  readonly identity?: ForwardedIdentity | undefined;
  readonly w: number;
  readonly r: number;
  readonly skipsLease: boolean;
}

export interface ForwardedCommands {
  readonly commands: Buffer;
  readonly timeoutMs: number;
  readonly policy: QuorumPolicy;
  readonly identity?: ForwardedIdentity | undefined;
  readonly traits: TransactionTraits | undefined;
}

export type ForwardedRequest = ForwardedKeyRequest | ForwardedCommands;

const ops = { update: 0, put: 1, remove: 2, commands: 3 } as const;
const keyFlags = { skipsLease: 1, hasContext: 2, returnsContext: 4, detectsCreation: 8 } as const;
const commandFlags = { overwrites: 1, declaresAllKeys: 2, editsString: 4, skipsLease: 8 } as const;
const policyShift = 4;
const orderedFlag = 0x80;
const followsFlag = 0x40;
const resultFlags = { applied: 1, hasBefore: 2, hasAfter: 4, isCreation: 8 } as const;

export function writeForwardedCommands(writer: ByteWriter, request: ForwardedCommands): void {
  const { commands, traits } = request;
  const flags =
    (traits?.overwrites ? commandFlags.overwrites : 0) |
    (traits?.declaresAllKeys ? commandFlags.declaresAllKeys : 0) |
    (traits?.editsString ? commandFlags.editsString : 0) |
    (traits?.skipsLease ? commandFlags.skipsLease : 0) |
    (request.policy.code << policyShift);
  writeHeader(writer, ops.commands, flags, request).lengthPrefixed(commands);
}

function writeHeader(
  writer: ByteWriter,
  op: number,
  flags: number,
  { identity, timeoutMs }: ForwardedRequest,
): ByteWriter {
  writer
    .byte(identity === undefined ? op : op | orderedFlag | (identity.followsBy ? followsFlag : 0))
    .byte(flags)
    .varint(timeoutMs);
  if (identity === undefined) return writer;
  const { origin, sequence, attempt, layout, ageMs, followsBy } = identity;
  writer.u48(origin).u48(sequence).varint(attempt).varint(layout).varint(ageMs);
  return followsBy ? writer.varint(followsBy) : writer;
}

function readIdentity(reader: ByteReader, follows: boolean): ForwardedIdentity {
  return {
    origin: reader.u48(),
    sequence: reader.u48(),
    attempt: reader.varint(),
    layout: reader.varint(),
    ageMs: reader.varint(),
    followsBy: follows ? reader.varint() : 0,
  };
}

export function writeForwardedKeyRequest(writer: ByteWriter, request: ForwardedKeyRequest): void {
  const { write } = request;
  const options: WriteOptions | undefined = write.op === 'put' ? write.request : write.options;
  const flags =
    (request.skipsLease ? keyFlags.skipsLease : 0) |
    (options?.context ? keyFlags.hasContext : 0) |
    (options?.returnsContext ? keyFlags.returnsContext : 0) |
    (options?.detectsCreation ? keyFlags.detectsCreation : 0) |
    (request.policy.code << policyShift);
  const isRemove = write.op === 'put' && write.request.value === undefined;
  writeHeader(writer, isRemove ? ops.remove : ops[write.op], flags, request);
  writeKeyHeader(writer, request).varint(request.w).varint(request.r);
  if (options?.context) addVersionVector(writer, options.context);
  if (write.op === 'update') {
    const length = updateBytes(write.update);
    writer.varint(length).fill(length, (target, at) => writeUpdate(target, at, write.update));
  } else if (write.request.value !== undefined)
    writer.timestamp(write.request.expireAtMs).lengthPrefixed(write.request.value);
}

/** Values and commands are views of `body`. */
export function decodeForwardedRequests(body: Buffer): readonly ForwardedRequest[] {
  const reader = new ByteReader('a forwarded request', body);
  const requests: ForwardedRequest[] = [];
  while (!reader.isAtEnd) {
    const first = reader.byte();
    const op = (first & orderedFlag) === 0 ? first : first & ~(orderedFlag | followsFlag);
    const flagsAndPolicy = reader.byte();
    const flags = flagsAndPolicy % (1 << policyShift);
    const policy = quorumPolicyOfCode(flagsAndPolicy >> policyShift);
    if (policy === undefined) throw reader.error('has an unknown quorum policy');
    const timeoutMs = reader.varint();
    const identity = op === first ? undefined : readIdentity(reader, (first & followsFlag) !== 0);
    if (op === ops.commands) {
      requests.push({
        commands: reader.bytes(reader.varint()),
        timeoutMs,
        policy,
        identity,
        traits: traitsOf(flags),
      });
      continue;
    }
    const { recordKey, layout, flushTimestamp } = decodeKeyHeader(reader);
    if (recordKey.isElement) throw reader.error('names an element instead of a key');
    const w = reader.varint();
    const r = reader.varint();
    const write = readKeyWrite(reader, op, flags);
    const skipsLease = (flags & keyFlags.skipsLease) !== 0;
    requests.push({
      recordKey,
      layout,
      flushTimestamp,
      write,
      timeoutMs,
      policy,
      identity,
      w,
      r,
      skipsLease,
    });
  }
  return requests;
}

function traitsOf(flags: number): TransactionTraits | undefined {
  if (flags === 0) return undefined;
  return {
    overwrites: (flags & commandFlags.overwrites) !== 0,
    declaresAllKeys: (flags & commandFlags.declaresAllKeys) !== 0,
    editsString: (flags & commandFlags.editsString) !== 0,
    skipsLease: (flags & commandFlags.skipsLease) !== 0,
  };
}

function readKeyWrite(reader: ByteReader, op: number, flags: number): ForwardedKeyWrite {
  const context = (flags & keyFlags.hasContext) === 0 ? undefined : readVersionVector(reader);
  if (op === ops.update) {
    const update = decodeUpdate(reader.bytes(reader.varint()));
    if ((flags & ~keyFlags.skipsLease) === 0) return { op: 'update', update, options: undefined };
    const returnsContext = (flags & keyFlags.returnsContext) !== 0;
    const detectsCreation = (flags & keyFlags.detectsCreation) !== 0;
    return { op: 'update', update, options: { context, returnsContext, detectsCreation } };
  }
  if (op !== ops.put && op !== ops.remove) throw reader.error(`has the unknown operation ${op}`);
  if (context === undefined) throw reader.error('has no causal context');
  const expireAtMs = op === ops.put ? reader.timeMs() : 0;
  const value = op === ops.put ? reader.bytes(reader.varint()) : undefined;
  return { op: 'put', request: { context, expireAtMs, value } };
}

export interface ForwardedResult {
  readonly index: number;
  readonly isError: boolean;
  readonly bytes: Buffer;
}

export function writeForwardedResult(writer: ByteWriter, result: ForwardedResult): void {
  writer.varint(result.index).byte(Number(result.isError)).lengthPrefixed(result.bytes);
}

export function readForwardedResult(reader: ByteReader): ForwardedResult {
  const index = reader.varint();
  const isError = reader.byte() !== 0;
  const length = reader.varint();
  return { index, isError, bytes: length === 0 ? emptyBytes : reader.bytes(length) };
}

const plainSuccess: UpdateResult = {
  applied: true,
  before: undefined,
  after: undefined,
  vv: emptyVersionVector,
};

/** Omits the parts of the result that the sender of `write` already has or did not request. */
export function encodeUpdateResult(write: ForwardedKeyWrite, result: UpdateResult): Buffer {
  const { applied, before, isCreation } = result;
  const after = write.op === 'update' && isBlindSet(write.update) ? undefined : result.after;
  const vv = write.op === 'put' || write.options?.returnsContext ? result.vv : emptyVersionVector;
  const flags =
    (applied ? resultFlags.applied : 0) |
    (before ? resultFlags.hasBefore : 0) |
    (after ? resultFlags.hasAfter : 0) |
    (isCreation ? resultFlags.isCreation : 0);
  if (flags === resultFlags.applied && vv.length === 0) return emptyBytes;
  const valueBytes = (before?.bytes.length ?? 0) + (after?.bytes.length ?? 0);
  const writer = new ByteWriter(32 + valueBytes + vv.length * dotBytes).byte(flags);
  addVersionVector(writer, vv);
  if (before) writer.timestamp(before.expireAtMs).lengthPrefixed(before.bytes);
  if (after) writer.timestamp(after.expireAtMs).lengthPrefixed(after.bytes);
  return writer.finish();
}

/** Values are views of `body`. */
export function decodeUpdateResult(body: Buffer): UpdateResult {
  if (body.length === 0) return plainSuccess;
  const reader = new ByteReader('an update result', body);
  const flags = reader.byte();
  const vv = readVersionVector(reader);
  const before = (flags & resultFlags.hasBefore) === 0 ? undefined : readVisible(reader);
  const after = (flags & resultFlags.hasAfter) === 0 ? undefined : readVisible(reader);
  const result = { applied: (flags & resultFlags.applied) !== 0, before, after, vv };
  return (flags & resultFlags.isCreation) === 0 ? result : { ...result, isCreation: true };
}

function readVisible(reader: ByteReader): VisibleValue {
  const expireAtMs = reader.timeMs();
  return { expireAtMs, bytes: reader.bytes(reader.varint()) };
}
