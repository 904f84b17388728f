/**
 * FLUSHDB and FLUSHALL over the ring (rule: flush by stamp): one stamp above everything that any
 * reachable member has given out empties the databases wherever it is known. As with any write, W
 * members must be there. Those that are down hear of it later, with the first ping or message; one
 * that was asked and did not confirm leaves the outcome uncertain.
 */
import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { RedisError } from '../../base/errors.ts';
import { type Stamp, stampOf } from '../../model/causal/stamp-clock.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import { askAll } from './common/ask-all.ts';
import type { OperationCounts } from './common/operation-counts.ts';
import type { AskingParts } from './common/parts.ts';
import { peerKinds } from './common/peer-kinds.ts';
import { tooFew } from './common/unanswered.ts';

export interface FlushRequest {
  readonly stamp: Stamp;
  readonly dbs: readonly number[];
}

interface FlushParts extends AskingParts {
  readonly counts: OperationCounts;
  readonly newestStamp: () => Stamp;
  readonly replica: Replica;
  readonly store: Store;
}

/**
 * A member decides on what was there until the flush reaches it. What it writes in so many
 * milliseconds is hidden as well: else an INCR would carry the old value over.
 */
const onItsWayMs = 250;

export async function flushRing(parts: FlushParts, dbs: readonly number[]): Promise<void> {
  const newest = await newestOfRing(parts, dbs);
  await sendFlush(parts, { dbs, stamp: 1 + newest });
}

/**
 * The highest stamp that any member gives out before it hears of a flush that is sent now. Refuses
 * if too few members are there to empty these databases.
 */
export async function newestOfRing(parts: FlushParts, dbs: readonly number[]): Promise<Stamp> {
  const { ring, store, counts, settings, system } = parts;
  if (store.state === 'fenced') {
    throw new RedisError(
      `CLUSTERDOWN need ${ring.active.length} members, this one takes no writes`,
    );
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
  // A member that is cut off would lose writes that it takes after the flush is answered.
  const areAll = newest.length >= ring.active.length;
  const ahead = areAll ? stampOf(system.clock.wallMs() + onItsWayMs) : 0;
  return Math.max(ahead, ...newest.map(({ answer }) => answer));
}

/** In force at this node at once; settles when all members that are there have confirmed. */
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
  const writer = new ByteWriter(16 + dbs.length).stamp(stamp).varint(dbs.length);
  for (const db of dbs) writer.byte(db);
  return writer.done();
}

export function decodeFlush(body: Buffer): FlushRequest {
  const reader = new ByteReader('a flush', body);
  const stamp = reader.stamp();
  return { stamp, dbs: [...reader.bytes(reader.varint())] };
}

export function encodeStamp(stamp: Stamp): Buffer {
  return new ByteWriter(8).stamp(stamp).done();
}

function decodeStamp(body: Buffer): Stamp {
  return new ByteReader('a stamp', body).stamp();
}
