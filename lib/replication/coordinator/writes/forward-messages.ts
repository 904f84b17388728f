/**
 * Wire format of a write forwarded to its coordinator.
 *
 *   forward   header | u8 op | varint timeoutMs | varint w | varint r | op payload -> op result
 */
import { ByteReader } from '../../../base/byte-reader.ts';
import { ByteWriter } from '../../../base/byte-writer.ts';
import { addVersionVector, readVersionVector } from '../../../model/causal/message-codec.ts';
import { dotBytes } from '../../../model/causal/record-codec.ts';
import type { VersionVector } from '../../../model/causal/version-vector.ts';
import type { Update, VisibleValue } from '../../../model/strings/update.ts';
import { decodeUpdate, updateBytes, writeUpdate } from '../../../model/strings/update-codec.ts';
import type { PutRequest, UpdateResult } from '../common/coordinator.ts';
import {
  decodeKeyHeader,
  type KeyMessageHeader,
  maxKeyHeaderBytes,
  startKeyMessage,
} from '../common/message-header.ts';

export type ForwardedWrite =
  | {
      readonly op: 'update';
      readonly update: Update;
      readonly context: VersionVector | undefined;
    }
  | { readonly op: 'put'; readonly request: PutRequest };

export interface ForwardOptions {
  readonly timeoutMs: number;
  readonly w: number;
  readonly r: number;
}

const ops = { update: 0, updateWithContext: 1, put: 2, remove: 3 } as const;

/** Returns a copy of the message with the layout version in its header replaced. */
export function withLayoutVersion(body: Buffer, layout: number): Buffer {
  const reader = new ByteReader('a message header', body);
  reader.varint();
  const rest = reader.rest();
  return new ByteWriter(maxKeyHeaderBytes + rest.length).varint(layout).bytes(rest).finish();
}

export function encodeForward(
  header: KeyMessageHeader,
  options: ForwardOptions,
  write: ForwardedWrite,
): Buffer {
  const { timeoutMs, w, r } = options;
  const bytes = write.op === 'update' ? updateBytes(write.update) : write.request.value?.length;
  const writer = startKeyMessage(header, 128 + (bytes ?? 0));
  writer.byte(opOf(write)).varint(Math.ceil(timeoutMs)).varint(w).varint(r);
  if (write.op === 'update') {
    if (write.context !== undefined) addVersionVector(writer, write.context);
    writer.fill(updateBytes(write.update), (target, at) => writeUpdate(target, at, write.update));
    return writer.finish();
  }
  const { context, value, expireAtMs } = write.request;
  addVersionVector(writer, context);
  if (value !== undefined) writer.timestamp(expireAtMs).bytes(value);
  return writer.finish();
}

function opOf(write: ForwardedWrite): number {
  if (write.op === 'put') return write.request.value === undefined ? ops.remove : ops.put;
  return write.context === undefined ? ops.update : ops.updateWithContext;
}

/** Values are views of `body`. */
export function decodeForward(
  body: Buffer,
): KeyMessageHeader & { readonly options: ForwardOptions; readonly write: ForwardedWrite } {
  const reader = new ByteReader('a forwarded write', body);
  const { layout, flushTimestamp, recordKey } = decodeKeyHeader(reader);
  const op = reader.byte();
  const options = { timeoutMs: reader.varint(), w: reader.varint(), r: reader.varint() };
  return {
    layout,
    flushTimestamp,
    recordKey,
    options,
    write: readForwarded(reader, op, options.w),
  };
}

function readForwarded(reader: ByteReader, op: number, w: number): ForwardedWrite {
  switch (op) {
    case ops.update:
    case ops.updateWithContext: {
      const context = op === ops.update ? undefined : readVersionVector(reader);
      return { op: 'update', update: decodeUpdate(reader.rest()), context };
    }
    case ops.put: {
      const context = readVersionVector(reader);
      const expireAtMs = reader.timeMs();
      return { op: 'put', request: { context, expireAtMs, value: reader.rest(), w } };
    }
    case ops.remove: {
      const context = readVersionVector(reader);
      return { op: 'put', request: { context, expireAtMs: 0, value: undefined, w } };
    }
    default:
      throw reader.error(`has the unknown operation ${op}`);
  }
}

/** Callers omit `after` for a plain SET, because the sender already has the value. */
export function encodeUpdateResult(result: UpdateResult): Buffer {
  const { applied, before, after, vv } = result;
  const flags = (applied ? 1 : 0) | (before === undefined ? 0 : 2) | (after === undefined ? 0 : 4);
  const valueBytes = (before?.bytes.length ?? 0) + (after?.bytes.length ?? 0);
  const writer = new ByteWriter(64 + valueBytes + vv.length * dotBytes).byte(flags);
  addVersionVector(writer, vv);
  for (const shown of [before, after]) {
    if (shown !== undefined) writer.timestamp(shown.expireAtMs).lengthPrefixed(shown.bytes);
  }
  return writer.finish();
}

/** The result does not reference `body`. */
export function decodeUpdateResult(body: Buffer): UpdateResult {
  const reader = new ByteReader('an update result', body);
  const flags = reader.byte();
  const vv = readVersionVector(reader);
  const before = (flags & 2) === 0 ? undefined : readVisible(reader);
  const after = (flags & 4) === 0 ? undefined : readVisible(reader);
  return { applied: (flags & 1) !== 0, before, after, vv };
}

function readVisible(reader: ByteReader): VisibleValue {
  const expireAtMs = reader.timeMs();
  return { expireAtMs, bytes: reader.copy(reader.varint()) };
}

export function encodeVersionVector(vv: VersionVector): Buffer {
  return addVersionVector(new ByteWriter(4 + vv.length * dotBytes), vv).finish();
}

export function decodeVersionVector(body: Buffer): VersionVector {
  return readVersionVector(new ByteReader('a version vector', body));
}
