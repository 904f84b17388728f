/**
 * Messages for acquiring leadership and stepping down (see `succession.ts`). A node broadcasts its
 * term and retries until every live member has replied.
 */
import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { type System, sleepFor } from '../../base/runtime/ports.ts';
import type { Timestamp } from '../../model/causal/stamp-clock.ts';
import { nodeIdBytes } from '../membership/identity.ts';
import { PeerError, type PeerId, type Transport } from '../transport/transport.ts';
import type { Term } from './terms.ts';

/** Initial request timeout. It doubles with each retry. */
const askMsMin = 250;
const askMsMax = 1000;
export const askAgainMs = 20;

export interface ToldMembers {
  readonly system: System;
  readonly transport: Transport;
  /** Returns all ring members except this node. */
  others(): readonly PeerId[];
  /** True if this node considers the member up and routes requests to it. */
  isThere(id: PeerId): boolean;
}

/** `reply` is undefined if the member rejected the request, as versions without this message do. */
type Hear = (id: PeerId, answer: Buffer | undefined) => void;

/**
 * Sends the term to all members. Resolves once every live member has replied or the time limit
 * expires.
 */
export async function tellAll(
  members: ToldMembers,
  kind: number,
  term: Term,
  withinMs: number,
  hear: Hear,
): Promise<void> {
  const endAtMs = members.system.clock.monotonicMs() + withinMs;
  const body = new ByteWriter(8).varint(term).finish();
  const tell = (id: PeerId) => tellOne(members, id, kind, body, endAtMs, hear);
  await Promise.all(members.others().map(tell));
}

/** Retries until the member replies, is marked down or the deadline passes. */
async function tellOne(
  { transport, isThere, system }: ToldMembers,
  id: PeerId,
  kind: number,
  body: Buffer,
  endAtMs: number,
  hear: Hear,
): Promise<void> {
  for (let askMs = askMsMin; isThere(id); askMs = Math.min(2 * askMs, askMsMax)) {
    if (system.clock.monotonicMs() >= endAtMs) return;
    try {
      hear(id, Buffer.from(await transport.call(id, kind, body, askMs)));
      return;
    } catch (error) {
      if (!(error instanceof PeerError)) throw error;
      if (error.code === 'refused') {
        hear(id, undefined);
        return;
      }
    }
    await sleepFor(system.timers, askAgainMs);
  }
}

/**
 * A member's acknowledgement that it has yielded leadership to the requester:
 *
 *   newest timestamp | term varint | varint count | count node ids
 */
export interface Way {
  readonly newest: Timestamp;
  readonly term: Term;
  /** The other members that the replying node can reach. */
  readonly there: readonly PeerId[];
}

export function encodeWay({ newest, term, there }: Way): Buffer {
  const writer = new ByteWriter(64).timestamp(newest).varint(term).varint(there.length);
  for (const id of there) writer.bytes(Buffer.from(id, 'hex'));
  return writer.finish();
}

export function decodeWay(answer: Buffer): Way {
  const reader = new ByteReader('a reply to a leadership request', answer);
  const [newest, term, count] = [reader.timestamp(), reader.varint(), reader.varint()];
  const there = Array.from({ length: count }, () => reader.bytes(nodeIdBytes).toString('hex'));
  return { newest, term, there };
}

export function termIn(body: Buffer): Term {
  return new ByteReader('a term', body).varint();
}
