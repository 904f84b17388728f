/**
 * What a node tells the others when it takes over or hands over (`succession.ts`): its term, again
 * and again until all members that are there have answered.
 */
import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { pause, type System } from '../../base/runtime/ports.ts';
import type { Stamp } from '../../model/causal/stamp-clock.ts';
import { nodeIdBytes } from '../membership/identity.ts';
import { PeerError, type PeerId, type Transport } from '../transport/transport.ts';
import type { Term } from './terms.ts';

/** How long an answer is waited for at first; then twice as long each time. */
const askMsMin = 250;
const askMsMax = 1000;
export const askAgainMs = 20;

export interface ToldMembers {
  readonly system: System;
  readonly transport: Transport;
  /** Members of the ring except this node. */
  others(): readonly PeerId[];
  /** Whether this node sends anything to a member. */
  isThere(id: PeerId): boolean;
}

/** undefined: the member does not know the question. */
type Hear = (id: PeerId, answer: Buffer | undefined) => void;

/** Settles once all members that are there have answered, or the time is over. */
export async function tellAll(
  members: ToldMembers,
  kind: number,
  term: Term,
  withinMs: number,
  hear: Hear,
): Promise<void> {
  const endAtMs = members.system.clock.monotonicMs() + withinMs;
  const body = new ByteWriter(8).varint(term).done();
  const tell = (id: PeerId) => tellOne(members, id, kind, body, endAtMs, hear);
  await Promise.all(members.others().map(tell));
}

/** What got lost is asked again soon, and a busy member until it answers or is down. */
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
    await pause(system.timers, askAgainMs);
  }
}

/**
 * How a member gives way to one that takes over. Its answer to `takeOver`:
 *
 *   newest stamp | term varint | varint count | (node id) each
 */
export interface Way {
  readonly newest: Stamp;
  readonly term: Term;
  /** Other members that it can reach. */
  readonly there: readonly PeerId[];
}

export function encodeWay({ newest, term, there }: Way): Buffer {
  const writer = new ByteWriter(64).stamp(newest).varint(term).varint(there.length);
  for (const id of there) writer.bytes(Buffer.from(id, 'hex'));
  return writer.done();
}

export function decodeWay(answer: Buffer): Way {
  const reader = new ByteReader('an answer to takeOver', answer);
  const [newest, term, count] = [reader.stamp(), reader.varint(), reader.varint()];
  const there = Array.from({ length: count }, () => reader.bytes(nodeIdBytes).toString('hex'));
  return { newest, term, there };
}

export function termIn(body: Buffer): Term {
  return new ByteReader('a term', body).varint();
}
