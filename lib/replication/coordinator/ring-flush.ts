/**
 * Implements FLUSHDB and FLUSHALL across the ring (rule: flush by timestamp). A flush is a timestamp
 * higher than any that a reachable member has issued, and it empties the databases on every node
 * that learns of it. Like any write, it requires W members. Members that are down learn of it from
 * their next ping or message. If a contacted member does not acknowledge, the outcome is uncertain.
 */
import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { RedisError } from '../../base/errors.ts';
import { type Timestamp, timestampFromMs } from '../../model/causal/hybrid-clock.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import type { PeerCallDeps } from './common/deps.ts';
import type { OperationCounts } from './common/operation-counts.ts';
import { coordinatorKinds } from './common/peer-kinds.ts';
import { queryAllMembers } from './common/query-members.ts';
import { tooFewReplicasError } from './common/quorum-errors.ts';

export interface FlushRequest {
  readonly timestamp: Timestamp;
  readonly dbs: readonly number[];
}

interface FlushDeps extends PeerCallDeps {
  readonly counts: OperationCounts;
  readonly newestTimestamp: () => Timestamp;
  readonly replica: Replica;
  readonly store: Store;
}

/**
 * A member keeps executing writes against the old data until the flush reaches it. Writes within
 * this window are hidden too; otherwise an INCR could carry an old value across the flush.
 */
const propagationMs = 250;

export async function flushRing(deps: FlushDeps, dbs: readonly number[]): Promise<void> {
  const newest = await chooseFlushTimestamp(deps, dbs);
  await sendFlush(deps, { dbs, timestamp: 1 + newest });
}

/**
 * Returns the highest timestamp that any member can issue before a flush sent now reaches it.
 * Throws if too few members are up to flush these databases.
 */
export async function chooseFlushTimestamp(
  deps: FlushDeps,
  dbs: readonly number[],
): Promise<Timestamp> {
  const { ring, store, counts, settings, system } = deps;
  if (store.state === 'fenced') {
    throw new RedisError('CLUSTERDOWN this node is not accepting writes; nothing was flushed');
  }
  const reachable = countReachable(deps);
  const wanted = Math.max(...dbs.map((db) => settings().quorum(db).configuredW));
  const needed = Math.min(wanted, ring.active.length);
  if (reachable < needed) {
    counts.writeFailures += 1;
    throw tooFewReplicasError(needed, reachable);
  }
  const newest = await queryAllMembers(deps, coordinatorKinds.newestTimestamp, Buffer.alloc(0), {
    runLocally: () => deps.newestTimestamp(),
    decode: decodeTimestamp,
    timeoutMs: settings().timeoutMs / 2,
  });
  // Use a future timestamp only if all members responded. A partitioned member would lose writes
  // that it accepts after the flush returns.
  const allResponded = newest.length >= ring.active.length;
  const ahead = allResponded ? timestampFromMs(system.clock.wallMs() + propagationMs) : 0;
  return Math.max(ahead, ...newest.map(({ response }) => response));
}

/**
 * Applies the flush locally at once, and resolves when all members that are up have acknowledged
 * it.
 */
export async function sendFlush(deps: FlushDeps, request: FlushRequest): Promise<void> {
  const { replica, counts, settings } = deps;
  const reachable = countReachable(deps);
  const confirmed = await queryAllMembers(deps, coordinatorKinds.flush, encodeFlush(request), {
    runLocally: () => replica.flush(request.dbs, request.timestamp),
    decode: () => undefined,
    timeoutMs: settings().timeoutMs / 2,
  });
  if (confirmed.length >= reachable) return;
  counts.writesUncertain += 1;
  throw new RedisError(`UNCERTAIN acknowledged by ${confirmed.length} of ${reachable} members`);
}

function countReachable({ ring }: FlushDeps): number {
  return ring.active.filter((member) => !ring.isDown(member)).length;
}

export function encodeFlush({ timestamp, dbs }: FlushRequest): Buffer {
  const writer = new ByteWriter(16 + dbs.length).timestamp(timestamp).varint(dbs.length);
  for (const db of dbs) writer.byte(db);
  return writer.finish();
}

export function decodeFlush(body: Buffer): FlushRequest {
  const reader = new ByteReader('a flush request', body);
  const timestamp = reader.timestamp();
  return { timestamp, dbs: [...reader.bytes(reader.varint())] };
}

export function encodeTimestamp(timestamp: Timestamp): Buffer {
  return new ByteWriter(8).timestamp(timestamp).finish();
}

function decodeTimestamp(body: Buffer): Timestamp {
  return new ByteReader('a timestamp', body).timestamp();
}
