/**
 * Messages for acquiring leadership and stepping down (see `leadership.ts`). A node broadcasts its
 * term and retries until every live member has replied.
 */

import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { ownedCopy } from '../../base/bytes.ts';
import { type System, sleepFor } from '../../base/runtime/interfaces.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import { nodeIdBytes } from '../membership/identity.ts';
import { PeerError, type PeerId, type Transport } from '../transport/transport.ts';
import type { Term } from './terms.ts';

/** Initial request timeout. It doubles with each retry. */
const minTimeoutMs = 250;
const maxTimeoutMs = 1000;
export const leadershipRetryMs = 20;

export interface BroadcastDeps {
  readonly system: System;
  readonly transport: Transport;
  /** Returns all ring members except this node. */
  others(): readonly PeerId[];
  /** True if this node considers the member up and routes requests to it. */
  isUp(id: PeerId): boolean;
}

/** `reply` is undefined if the member rejected the request, as versions without this message do. */
type ReplyHandler = (id: PeerId, reply: Buffer | undefined) => void;

/**
 * Sends the term to all members. Resolves once every live member has replied or the time limit
 * expires.
 */
export async function broadcastTerm(
  members: BroadcastDeps,
  kind: number,
  term: Term,
  withinMs: number,
  onReply: ReplyHandler,
): Promise<void> {
  const endAtMs = members.system.clock.monotonicMs() + withinMs;
  const body = new ByteWriter(8).varint(term).finish();
  const send = (id: PeerId) => sendWithRetries(members, id, kind, body, endAtMs, onReply);
  await Promise.all(members.others().map(send));
}

/** Retries until the member replies, is marked down or the deadline passes. */
async function sendWithRetries(
  { transport, isUp, system }: BroadcastDeps,
  id: PeerId,
  kind: number,
  body: Buffer,
  endAtMs: number,
  onReply: ReplyHandler,
): Promise<void> {
  for (let timeoutMs = minTimeoutMs; isUp(id); timeoutMs = Math.min(2 * timeoutMs, maxTimeoutMs)) {
    if (system.clock.monotonicMs() >= endAtMs) return;
    try {
      onReply(id, await transport.call(id, kind, body, timeoutMs).then(ownedCopy));
      return;
    } catch (error) {
      if (!(error instanceof PeerError)) throw error;
      if (error.code === 'refused') {
        onReply(id, undefined);
        return;
      }
    }
    await sleepFor(system.timers, leadershipRetryMs);
  }
}

/**
 * A member's acknowledgement that it has yielded leadership to the requester:
 *
 *   newest timestamp | term varint | varint count | count node ids
 */
export interface YieldAck {
  readonly newest: Timestamp;
  readonly term: Term;
  /** The other members that the replying node can reach. */
  readonly reachable: readonly PeerId[];
}

export function encodeYieldAck({ newest, term, reachable }: YieldAck): Buffer {
  const writer = new ByteWriter(64).timestamp(newest).varint(term).varint(reachable.length);
  for (const id of reachable) writer.bytes(Buffer.from(id, 'hex'));
  return writer.finish();
}

export function decodeYieldAck(reply: Buffer): YieldAck {
  const reader = new ByteReader('a reply to a leadership request', reply);
  const [newest, term, count] = [reader.timestamp(), reader.varint(), reader.varint()];
  const reachable = Array.from({ length: count }, () => reader.bytes(nodeIdBytes).toString('hex'));
  return { newest, term, reachable };
}

export function decodeTerm(body: Buffer): Term {
  return new ByteReader('a term', body).varint();
}
