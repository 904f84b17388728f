/**
 * Generates the ID of a new entry from the XADD argument: `*` uses the current time, `ms-*` uses
 * the next sequence number in that millisecond, and anything else is an explicit ID.
 *
 * During a network partition two nodes may coordinate the same stream. If they generated the same
 * ID, one entry would overwrite the other. The sequence numbers of each millisecond are therefore
 * divided into blocks, which the members own in rotation. The preferred coordinator owns the block
 * that starts at 0 (rule: unique stream IDs).
 */

import {
  createStreamId,
  type IdParts,
  nextStreamId,
  parseStreamId,
  type StreamId,
  splitStreamId,
} from './stream-id.ts';

export interface StreamIdInputs {
  /** The last id of the stream. */
  readonly last: StreamId;
  readonly nowMs: number;
  /** This node's `preferenceIndex` for the key. */
  readonly writer: number;
  /** The number of members, which is greater than `writer`. */
  readonly writers: number;
  /** Where to start in a new block; less than `maxBlockOffset`. */
  readonly offset: number;
}

/**
 * Generates an entry ID. A result that is not greater than the last ID means that the requested ID
 * is unavailable.
 */
export type StreamIdGenerator = (source: StreamIdInputs) => StreamId;

const blockBits = 40n;
export const maxBlockOffset: number = 2 ** 39;
/** Higher blocks, which explicit IDs can reach, have no owner and are continued as in Redis. */
const ownedBlocks = 2 ** 22;

export const generateFromClock: StreamIdGenerator = (source) => {
  const now = BigInt(source.nowMs);
  const last = splitStreamId(source.last);
  return now > last.ms ? firstIdInBlock(now, source.writer, source) : nextIdAfter(last, source);
};

export function parseXaddId(argument: Buffer): StreamIdGenerator {
  const text = argument.toString('latin1');
  if (text === '*') return generateFromClock;
  if (!text.endsWith('-*')) {
    const id = parseStreamId(argument);
    return () => id;
  }
  const first = parseStreamId(Buffer.from(text.replace('*', '0'), 'latin1'));
  const { ms } = splitStreamId(first);
  return (source) => {
    const last = splitStreamId(source.last);
    if (ms > last.ms) return firstIdInBlock(ms, source.writer, source);
    const next = nextIdAfter(last, source);
    return splitStreamId(next).ms === ms ? next : first;
  };
}

/** Returns the block of an ID's sequence number. */
export function sequenceBlockOf(id: StreamId): number {
  return (id.charCodeAt(8) << 16) | (id.charCodeAt(9) << 8) | id.charCodeAt(10);
}

function nextIdAfter({ ms, sequence }: IdParts, source: StreamIdInputs): StreamId {
  const { last, writer, writers } = source;
  const block = Number((sequence + 1n) >> blockBits);
  if (block >= ownedBlocks) return nextStreamId(last) ?? last;
  const skipped = (writer + writers - (block % writers)) % writers;
  if (skipped === 0) return createStreamId(ms, sequence + 1n);
  return firstIdInBlock(ms, block + skipped, source);
}

function firstIdInBlock(ms: bigint, block: number, { offset }: StreamIdInputs): StreamId {
  return createStreamId(ms, (BigInt(block) << blockBits) + BigInt(offset));
}
