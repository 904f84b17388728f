/**
 * The header of peer messages about a key. It contains:
 *
 * - the sender's layout version, so that no message is handled under a retired layout
 *   (rule: layout change)
 * - the sender's flush timestamp for the database, so that a receiver that missed a flush applies
 *   it first (rule: flush by timestamp)
 * - the storage key, so that the receiver need not hash the key again
 *
 *   header = varint layout | flush timestamp (7) | varint length | storage key
 */

import type { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { RedisError } from '../../base/errors.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import { isRefusedWith } from '../../cluster/transport/transport.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import { type RecordKey, readRecordKey } from '../../storage/records/record-key.ts';
import type { Replica } from '../../storage/replica/replica.ts';

/** Maximum size of a header, excluding the storage key. */
const maxKeyHeaderBytes = 64;

export interface KeyMessageHeader {
  readonly recordKey: RecordKey;
  /**
   * For a write, the newest layout that the sender writes to. For a read, the layout that it reads
   * from.
   */
  readonly layout: number;
  readonly flushTimestamp: Timestamp;
}

/** Returns a writer that contains the header and has capacity for `restBytes` more. */
export function startKeyMessage(header: KeyMessageHeader, restBytes: number): ByteWriter {
  return writeKeyHeader(
    new ByteWriter(maxKeyHeaderBytes + header.recordKey.storageKey.length + restBytes),
    header,
  );
}

export function writeKeyHeader(
  writer: ByteWriter,
  { recordKey, layout, flushTimestamp }: KeyMessageHeader,
): ByteWriter {
  return writer.varint(layout).timestamp(flushTimestamp).lengthPrefixed(recordKey.storageKey);
}

/** The returned record key is copied out of the message. */
export function decodeKeyHeader(reader: ByteReader): KeyMessageHeader {
  const layout = reader.varint();
  const flushTimestamp = reader.timestamp();
  return { layout, flushTimestamp, recordKey: readRecordKey(reader) };
}

/** Replication uses the newest layout, so that no owner is left out. */
export function headerForWrite(
  deps: { readonly replica: Replica; readonly ring: RingView },
  recordKey: RecordKey,
): KeyMessageHeader {
  return createHeader(deps, recordKey, deps.ring.version);
}

/** Reads use the read layout, which lags behind the newest one during a layout change. */
export function headerForRead(
  deps: { readonly replica: Replica; readonly ring: RingView },
  recordKey: RecordKey,
): KeyMessageHeader {
  return createHeader(deps, recordKey, deps.ring.readLayout.version);
}

function createHeader(
  { replica }: { readonly replica: Replica },
  recordKey: RecordKey,
  layout: number,
): KeyMessageHeader {
  return { recordKey, layout, flushTimestamp: replica.flushed.of(recordKey.db) };
}

/** Throws STALE if the message's layout is older than `version`. */
export function rejectStaleLayout({ layout }: KeyMessageHeader, version: number): void {
  if (layout >= version) return;
  throw new RedisError(
    `STALE this node uses layout ${version}, but the request uses layout ${layout}`,
  );
}

/** True if a peer rejected the request because the peer has a newer layout. */
export function isStaleLayoutError(error: unknown): boolean {
  return isRefusedWith(error, 'stale-layout');
}
