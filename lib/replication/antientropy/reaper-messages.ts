/**
 * Wire format of the tombstone purge protocol (reaper.ts).
 *
 *   entries        varint version | varint n | n times (u8 action | hash | varint length
 *                  | storage key | version vector, except for `reap` and `prune`)
 *   confirm        entries -> n times u8: 1 = this state (for `leave`, or a newer one) is on
 *                  disk and the action may proceed
 *   purge          entries -> empty
 *   stillness      varint version -> bitmap of the slots for which data may still be in flight
 *   confirmLeaves  varint version | varint n | n times (varint leaf | hash)
 *                  -> n times u8: 1 = the leaf hash matches and its records are on disk
 *   shares         varint version | varint length | storage key
 *                  -> varint n | n times active actor (6) | counter (model/counters/counter-codec.ts)
 */

import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import type { Hash64 } from '../../base/keyed-hash.ts';
import { addVersionVector, readVersionVector } from '../../model/causal/message-codec.ts';
import { actorBytes } from '../../model/causal/record-codec.ts';
import { emptyVersionVector, type VersionVector } from '../../model/causal/version-vector.ts';
import { counterBytes, readCounter, writeCounter } from '../../model/counters/counter-codec.ts';
import type { ShareReport } from '../../model/counters/folding.ts';
import { type RecordKey, readRecordKey } from '../../storage/records/record-key.ts';
import { leafCount } from './leaves.ts';
import { readHash64, writeHash64 } from './sync-messages.ts';

/**
 * The actions that owners can agree on for a record. Part of the wire format: append only.
 *
 *   reap   purge a dead record on all owners
 *   prune  retired and ignored
 *   leave  drop the copy on a node that no longer owns the record
 *   trim   drop the given actors from the version vector, regardless of concurrent writes
 *   end    make the key of an expired collection cover the given writes to its elements
 *   unpack like `reap`, for an element whose packs must be dissolved first
 */
export const purgeActions = ['reap', 'prune', 'leave', 'trim', 'end', 'unpack'] as const;
export type PurgeAction = (typeof purgeActions)[number];

const actionsWithVector: readonly PurgeAction[] = ['leave', 'trim', 'end', 'unpack'];
/** Actions that require each owner to find the record dead by its own clock. */
export const deadRecordActions: readonly PurgeAction[] = ['reap', 'end', 'unpack'];

/**
 * An action on one version of a record, identified by its hash. An owner with another version keeps
 * it.
 */
export interface PurgeEntry extends Hash64 {
  readonly action: PurgeAction;
  readonly recordKey: RecordKey;
  /**
   * For `leave`, the version vector of the copy to drop. For `trim`, the actors to remove. For
   * `end`, the joined version vectors of the elements. For `unpack`, the dots of the packs.
   */
  readonly seen: VersionVector | undefined;
}

/** The hash of the records in a Merkle tree leaf (merkle-trees.ts). */
export interface LeafHash extends Hash64 {
  readonly leaf: number;
}

/** A decoded request: the sender's layout version and the entries to act on. */
export interface ReaperRequest<T> {
  readonly version: number;
  readonly entries: readonly T[];
}

const entryBytes = 48;
const leafBytes = 12;
/**
 * Maximum number of entries per message. An owner processes them in one time slice of about 5 ms.
 */
export const maxPurgeEntries = 1000;

export function encodePurgeEntries(version: number, entries: readonly PurgeEntry[]): Buffer {
  const writer = new ByteWriter(16 + entries.length * entryBytes).varint(version);
  writer.varint(entries.length);
  for (const entry of entries) {
    writer.byte(purgeActions.indexOf(entry.action));
    writeHash64(writer, entry).lengthPrefixed(entry.recordKey.storageKey);
    if (actionsWithVector.includes(entry.action))
      addVersionVector(writer, entry.seen ?? emptyVersionVector);
  }
  return writer.finish();
}

export function decodePurgeEntries(body: Buffer): ReaperRequest<PurgeEntry> {
  return decodeEntries('a purge request', body, (reader) => {
    const action = purgeActions[reader.byte()];
    if (action === undefined) throw reader.error('has an unknown action');
    const { low, high } = readHash64(reader);
    const recordKey = readRecordKey(reader);
    const seen = actionsWithVector.includes(action) ? readVersionVector(reader) : undefined;
    return { low, high, action, recordKey, seen };
  });
}

export function encodeLeafHashes(version: number, leaves: readonly LeafHash[]): Buffer {
  const writer = new ByteWriter(16 + leaves.length * leafBytes).varint(version);
  writer.varint(leaves.length);
  for (const hash of leaves) writeHash64(writer.varint(hash.leaf), hash);
  return writer.finish();
}

export function decodeLeafHashes(body: Buffer): ReaperRequest<LeafHash> {
  return decodeEntries('a leaf confirmation request', body, (reader) => {
    const leaf = reader.varint();
    if (leaf >= leafCount) throw reader.error('has an invalid leaf index');
    return { leaf, ...readHash64(reader) };
  });
}

export function encodeSharesRequest(version: number, { storageKey }: RecordKey): Buffer {
  return new ByteWriter(entryBytes).varint(version).lengthPrefixed(storageKey).finish();
}

export function decodeSharesRequest(body: Buffer): ReaperRequest<RecordKey> {
  const reader = new ByteReader('a request for shares', body);
  const request = { version: reader.varint(), entries: [readRecordKey(reader)] };
  reader.expectEnd();
  return request;
}

export function encodeShareReport({ activeActors, counter }: ShareReport): Buffer {
  const writer = new ByteWriter(entryBytes).varint(activeActors.length);
  for (const actor of activeActors) writer.u48(actor);
  return writer
    .fill(counterBytes(counter), (target, at) => writeCounter(target, at, counter))
    .finish();
}

export function decodeShareReport(body: Buffer): ShareReport {
  const reader = new ByteReader('a share report', body);
  const count = reader.varint();
  reader.ensureAvailable(count * actorBytes);
  const activeActors = Array.from({ length: count }, () => reader.u48());
  const counter = readCounter(reader);
  if (counter === undefined) throw reader.error('has no counter');
  reader.expectEnd();
  return { activeActors, counter };
}

function decodeEntries<T>(
  description: string,
  body: Buffer,
  read: (reader: ByteReader) => T,
): ReaperRequest<T> {
  const reader = new ByteReader(description, body);
  const version = reader.varint();
  const count = reader.varint();
  if (count > maxPurgeEntries) throw reader.error('has too many entries');
  const entries = Array.from({ length: count }, () => read(reader));
  reader.expectEnd();
  return { version, entries };
}
