/**
 * Implements FLUSHDB and FLUSHALL across the ring (rule: flush by timestamp). A flush is a timestamp
 * higher than any that a reachable member has issued, and it empties the databases on every node
 * that learns of it. Like any write, it requires W members. Members that are down learn of it from
 * their next ping or message. If a contacted member does not acknowledge, the outcome is uncertain.
 */
import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { RedisError } from '../../base/errors.ts';
import { type Timestamp, timestampFromMs } from '../../model/causal/stamp-clock.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import { askAll } from './common/ask-all.ts';
import type { OperationCounts } from './common/operation-counts.ts';
import type { AskingParts } from './common/parts.ts';
import { peerKinds } from './common/peer-kinds.ts';
import { tooFew } from './common/unanswered.ts';

export interface FlushRequest {
  readonly stamp: Timestamp;
  readonly dbs: readonly number[];
}

interface FlushParts extends AskingParts {
  readonly counts: OperationCounts;
  readonly newestStamp: () => Timestamp;
  readonly replica: Replica;
  readonly store: Store;
}

/**
 * A member keeps executing writes against the old data until the flush reaches it. Writes within
 * this window are hidden too; otherwise an INCR could carry an old value across the flush.
 */
const onItsWayMs = 250;

export async function flushRing(parts: FlushParts, dbs: readonly number[]): Promise<void> {
  const newest = await newestOfRing(parts, dbs);
  await sendFlush(parts, { dbs, stamp: 1 + newest });
}

/**
 * Returns the highest timestamp that any member can issue before a flush sent now reaches it.
 * Throws if too few members are up to flush these databases.
 */
export async function newestOfRing(parts: FlushParts, dbs: readonly number[]): Promise<Timestamp> {
  const { ring, store, counts, settings, system } = parts;
  if (store.state === 'fenced') {
    throw new RedisError('CLUSTERDOWN this node is not accepting writes; nothing was flushed');
  }
  const asked = countAsked(parts);
  const wanted = Math.max(...dbs.map((db) => settings().quorum(db).wanted));
  const needed = Math.min(wanted, ring.active.length);
  if (asked < needed) {
    counts.writeFailures += 1;
    throw tooFew(needed, asked);
  }
  const newest = await askAll(parts, peerKinds.newestStamp, Buffer.alloc(0), {
    here: () => parts.newestStamp(),
    decode: decodeStamp,
    timeoutMs: settings().timeoutMs / 2,
  });
  // Use a future timestamp only if all members responded. A partitioned member would lose writes
  // that it accepts after the flush returns.
  const areAll = newest.length >= ring.active.length;
  const ahead = areAll ? timestampFromMs(system.clock.wallMs() + onItsWayMs) : 0;
  return Math.max(ahead, ...newest.map(({ answer }) => answer));
}

/**
 * Applies the flush locally at once, and resolves when all members that are up have acknowledged
 * it.
 */
export async function sendFlush(parts: FlushParts, request: FlushRequest): Promise<void> {
  const { replica, counts, settings } = parts;
  const asked = countAsked(parts);
  const confirmed = await askAll(parts, peerKinds.flush, encodeFlush(request), {
    here: () => replica.flush(request.dbs, request.stamp),
    decode: () => undefined,
    timeoutMs: settings().timeoutMs / 2,
  });
  if (confirmed.length >= asked) return;
  counts.writesUncertain += 1;
  throw new RedisError(`UNCERTAIN acknowledged by ${confirmed.length} of ${asked} members`);
}

function countAsked({ ring }: FlushParts): number {
  return ring.active.filter((member) => !ring.isDown(member)).length;
}

export function encodeFlush({ stamp, dbs }: FlushRequest): Buffer {
  const writer = new ByteWriter(16 + dbs.length).timestamp(stamp).varint(dbs.length);
  for (const db of dbs) writer.byte(db);
  return writer.finish();
}

export function decodeFlush(body: Buffer): FlushRequest {
  const reader = new ByteReader('a flush request', body);
  const stamp = reader.timestamp();
  return { stamp, dbs: [...reader.bytes(reader.varint())] };
}

export function encodeStamp(stamp: Timestamp): Buffer {
  return new ByteWriter(8).timestamp(stamp).finish();
}

function decodeStamp(body: Buffer): Timestamp {
  return new ByteReader('a timestamp', body).timestamp();
}
