/**
 * Wire format of the write messages of release 52c81810.
 *
 *   forward          header | u8 op | varint timeoutMs | varint w | varint r | payload
 *                    -> an update result, or the new context of a put
 *   forwardAll       length-prefixed `forward` requests
 *                    -> u8 isError for each; then each length-prefixed result or error text
 *   forwardCommands  a command batch (commands/forwarding/) -> its reply
 *   replicateAll     length-prefixed `replicate` requests -> u8 `legacyStatus` for each
 *   commit           lease id u48 | `replicateAll` request -> empty
 *   commitWithPop    pop | `commit` request
 *   commitWithPops   varint count | pops | `commit` request
 *
 * Decoded values and records are views of the message.
 */

import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { addVersionVector, readVersionVector } from '../../model/causal/message-codec.ts';
import type { VisibleValue } from '../../model/strings/update.ts';
import { decodeUpdate, updateBytes, writeUpdate } from '../../model/strings/update-codec.ts';
import type { UpdateResult } from '../coordinator/common/coordinator.ts';
import { decodeKeyHeader, startKeyMessage } from '../coordinator/common/message-header.ts';
import type { ReplicateRequest } from '../coordinator/common/replicate-messages.ts';
import { decodeReplicate } from '../coordinator/common/replicate-messages.ts';
import { isBlindSet } from '../coordinator/common/update-core.ts';
import type { CommittedRecord, CommittedTransaction } from '../pipeline/commit-messages.ts';
import type {
  ForwardedKeyRequest,
  ForwardedKeyWrite,
  ForwardedResult,
} from '../pipeline/forward-messages.ts';
import type { PopEntry } from '../transactions/pop-messages.ts';
import { encodePop, readPop } from '../transactions/pop-messages.ts';

export const legacyKinds = {
  forward: 13,
  forwardCommands: 20,
  replicateAll: 23,
  forwardAll: 27,
  commit: 52,
  commitWithPop: 70,
  commitWithPops: 73,
} as const;

/** The first two codes also begin the response to a single `replicate`. */
export const legacyStatus = { stored: 0, unseen: 1, refused: 2 } as const;

const ops = { update: 0, updateWithContext: 1, put: 2, remove: 3 } as const;
const resultFlags = { applied: 1, hasBefore: 2, hasAfter: 4 } as const;
const initialBufferBytes = 256;

export function encodeLegacyForward(request: ForwardedKeyRequest): Buffer {
  const { write, timeoutMs, w, r } = request;
  const writer = startKeyMessage(request, initialBufferBytes);
  writer.byte(opOf(write)).varint(timeoutMs).varint(w).varint(r);
  if (write.op === 'update') {
    if (write.options?.context) addVersionVector(writer, write.options.context);
    writer.fill(updateBytes(write.update), (target, at) => writeUpdate(target, at, write.update));
  } else {
    const { context, value, expireAtMs } = write.request;
    addVersionVector(writer, context);
    if (value !== undefined) writer.timestamp(expireAtMs).bytes(value);
  }
  return writer.finish();
}

function opOf(write: ForwardedKeyWrite): number {
  if (write.op === 'put') return write.request.value === undefined ? ops.remove : ops.put;
  return write.options?.context ? ops.updateWithContext : ops.update;
}

export function decodeLegacyForward(body: Buffer): Omit<ForwardedKeyRequest, 'skipsLease'> {
  const reader = new ByteReader('a forwarded write', body);
  const { layout, flushTimestamp, recordKey } = decodeKeyHeader(reader);
  if (recordKey.isElement) throw reader.error('names an element instead of a key');
  const op = reader.byte();
  const timeoutMs = reader.varint();
  const w = reader.varint();
  const r = reader.varint();
  return { layout, flushTimestamp, recordKey, timeoutMs, w, r, write: readWrite(reader, op) };
}

function readWrite(reader: ByteReader, op: number): ForwardedKeyWrite {
  if (op > ops.remove) throw reader.error(`has the unknown operation ${op}`);
  const context = op === ops.update ? undefined : readVersionVector(reader);
  if (context === undefined || op === ops.updateWithContext) {
    const options = { context, returnsContext: true };
    return { op: 'update', update: decodeUpdate(reader.rest()), options };
  }
  const expireAtMs = op === ops.put ? reader.timeMs() : 0;
  const value = op === ops.put ? reader.rest() : undefined;
  return { op: 'put', request: { context, expireAtMs, value } };
}

export function encodeLegacyResult(write: ForwardedKeyWrite, result: UpdateResult): Buffer {
  const { applied, before, vv } = result;
  const writer = new ByteWriter(initialBufferBytes);
  if (write.op === 'put') return addVersionVector(writer, vv).finish();
  const isPlainSet = write.options?.context === undefined && isBlindSet(write.update);
  const after = isPlainSet ? undefined : result.after;
  const flags =
    (applied ? resultFlags.applied : 0) |
    (before ? resultFlags.hasBefore : 0) |
    (after ? resultFlags.hasAfter : 0);
  addVersionVector(writer.byte(flags), vv);
  for (const value of [before, after]) {
    if (value) writer.timestamp(value.expireAtMs).lengthPrefixed(value.bytes);
  }
  return writer.finish();
}

export function decodeLegacyResult(write: ForwardedKeyWrite, body: Buffer): UpdateResult {
  const reader = new ByteReader('an update result', body);
  const flags = write.op === 'put' ? resultFlags.applied : reader.byte();
  const vv = readVersionVector(reader);
  const readValue = (flag: number): VisibleValue | undefined =>
    (flags & flag) === 0
      ? undefined
      : { expireAtMs: reader.timeMs(), bytes: reader.bytes(reader.varint()) };
  const before = readValue(resultFlags.hasBefore);
  const after = readValue(resultFlags.hasAfter);
  return { applied: (flags & resultFlags.applied) !== 0, before, after, vv };
}

/** Splits a `forwardAll` or `replicateAll` message into its requests. */
export function splitLegacyBatch(body: Buffer): readonly Buffer[] {
  const reader = new ByteReader('a batch of writes', body);
  const requests: Buffer[] = [];
  while (!reader.isAtEnd) requests.push(reader.bytes(reader.varint()));
  return requests;
}

export function encodeForwardAllResponse(results: readonly ForwardedResult[]): Buffer {
  const writer = new ByteWriter(initialBufferBytes);
  for (const { isError } of results) writer.byte(Number(isError));
  for (const { bytes } of results) writer.lengthPrefixed(bytes);
  return writer.finish();
}

export function encodeLegacyRecord(layout: number, flags: number, record: CommittedRecord): Buffer {
  const { recordKey, flushTimestamp, bytes } = record;
  const writer = startKeyMessage({ layout, flushTimestamp, recordKey }, bytes.length);
  return writer.byte(flags).bytes(bytes).finish();
}

export function encodeReplicateAll(
  { layout, records }: Pick<CommittedTransaction, 'layout' | 'records'>,
  flags: number,
  heartbeat: () => void,
  writer: ByteWriter = new ByteWriter(initialBufferBytes),
): Buffer {
  for (const record of records) {
    heartbeat();
    writer.lengthPrefixed(encodeLegacyRecord(layout, flags, record));
  }
  return writer.finish();
}

/** Encodes a `commit`, or a `commitWithPop` if the transaction has a pop. */
export function encodeLegacyCommit(commit: CommittedTransaction, heartbeat: () => void): Buffer {
  const writer = new ByteWriter(initialBufferBytes);
  if (commit.pop !== undefined) writer.bytes(encodePop(commit.pop));
  return encodeReplicateAll(commit, 0, heartbeat, writer.u48(commit.leaseId));
}

/** A pop is handed off as a `commitWithPop` that has no lease and no records. */
export function encodeLegacyHandOff(pop: Buffer): Buffer {
  return new ByteWriter(initialBufferBytes).bytes(pop).u48(0).finish();
}

export interface LegacyCommit {
  readonly pops: readonly PopEntry[];
  readonly leaseId: number;
  readonly records: readonly ReplicateRequest[];
}

export function decodeLegacyCommit(
  kind: number,
  body: Buffer,
  heartbeat: () => void,
): LegacyCommit {
  const reader = new ByteReader('a commit', body);
  const count =
    kind === legacyKinds.commitWithPops
      ? reader.varint()
      : Number(kind === legacyKinds.commitWithPop);
  reader.ensureAvailable(count);
  const pops = Array.from({ length: count }, () => readPop(reader));
  const leaseId = reader.u48();
  const records = splitLegacyBatch(reader.rest()).map((request) => {
    heartbeat();
    return decodeReplicate(request);
  });
  return { pops, leaseId, records };
}
