/**
 * Implements FLUSHDB and FLUSHALL across the ring (rule: flush by timestamp). A flush is a timestamp
 * higher than any that a reachable member has issued, and it empties the databases on every node
 * that learns of it. Members that are down learn of it from their next ping or message. They must be
 * too few to accept writes meanwhile, or to be the only ones that hold a write. If a contacted
 * member does not acknowledge, the outcome is uncertain.
 */

import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { RedisError } from '../../base/errors.ts';
import { sleepFor } from '../../base/runtime/interfaces.ts';
import { majorityOf } from '../../cluster/membership/paxos.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import { type Timestamp, timestampFromMs } from '../../model/causal/hybrid-clock.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import { queryAllMembers } from '../messaging/query-members.ts';
import type { OperationCounts } from '../operations/operation-counts.ts';
import type { PeerCallDeps } from '../quorum/deps.ts';
import type { RegionHooks } from '../quorum/region-hooks.ts';

export interface FlushRequest {
  readonly timestamp: Timestamp;
  readonly dbs: readonly number[];
}

export interface FlushDeps extends PeerCallDeps {
  readonly counts: OperationCounts;
  readonly newestTimestamp: () => Timestamp;
  readonly regions: RegionHooks | undefined;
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
  const { store, settings, system } = deps;
  if (store.state === 'fenced') {
    throw new RedisError('CLUSTERDOWN this node is not accepting writes; nothing was flushed');
  }
  requireMembers(deps, dbs, reachableMembers(deps));
  const elsewhere = deps.regions === undefined ? 0 : await deps.regions.prepareFlush(dbs);
  const newest = await queryAllMembers(deps, peerKinds.newestTimestamp, Buffer.alloc(0), {
    runLocally: () => deps.newestTimestamp(),
    decode: decodeTimestamp,
    timeoutMs: settings().timeoutMs / 2,
  });
  requireMembers(
    deps,
    dbs,
    newest.map(({ member }) => member),
  );
  const ahead = timestampFromMs(system.clock.wallMs() + propagationMs);
  return Math.max(ahead, elsewhere, ...newest.map(({ response }) => response));
}

/**
 * Applies the flush locally at once, and resolves when all members that are up have acknowledged
 * it.
 */
export async function sendFlush(deps: FlushDeps, request: FlushRequest): Promise<void> {
  const { replica, ring, counts, settings, system } = deps;
  const reachable = reachableMembers(deps).length;
  // A member behind a broken link keeps writing, and learns of the flush from the others' pings.
  const isPropagated = reachable < ring.retained.length && sleepFor(system.timers, propagationMs);
  const unconfirmedRegions = deps.regions?.flush(encodeFlush(request));
  const confirmed = await queryAllMembers(deps, peerKinds.flush, encodeFlush(request), {
    runLocally: () => replica.flush(request.dbs, request.timestamp),
    decode: () => undefined,
    timeoutMs: settings().timeoutMs / 2,
  });
  await isPropagated;
  const needed = Math.max(reachable, neededMembers(deps, request.dbs));
  const [region] = unconfirmedRegions === undefined ? [] : await unconfirmedRegions;
  if (confirmed.length >= needed && region === undefined) return;
  counts.writesUncertain += 1;
  if (region !== undefined) throw new RedisError(`UNCERTAIN not acknowledged by region ${region}`);
  throw new RedisError(`UNCERTAIN acknowledged by ${confirmed.length} of ${needed} members`);
}

function reachableMembers({ ring }: FlushDeps): readonly number[] {
  return ring.retained.filter((member) => !ring.isDown(member));
}

/** A flush needs W members, and the rest must be fewer than both W and a majority of the owners. */
function neededMembers({ ring, settings }: FlushDeps, dbs: readonly number[]): number {
  const quorums = dbs.map((db) => settings().quorum(db).configuredW);
  const { length } = ring.retained;
  const maxMissing = Math.min(...quorums, majorityOf(ring.n)) - 1;
  return Math.max(length - maxMissing, Math.min(Math.max(...quorums), length));
}

function requireMembers(deps: FlushDeps, dbs: readonly number[], present: readonly number[]): void {
  const { counts, ring } = deps;
  const needed = neededMembers(deps, dbs);
  if (present.length >= needed) return;
  counts.writeFailures += 1;
  const missing = ring.retained.filter((member) => !present.includes(member));
  throw new RedisError(
    `CLUSTERDOWN need ${needed} replicas, ${present.length} reachable; nothing was flushed. ` +
      `Start or remove ${missing.map((member) => ring.nameOf(member)).join(', ')}`,
  );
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
