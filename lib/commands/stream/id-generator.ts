/**
 * Generates the ID of a new entry from the XADD argument: `*` uses the current time, `ms-*` uses
 * the next sequence number in that millisecond, and anything else is an explicit ID.
 *
 * During a network partition two nodes may coordinate the same stream. If they generated the same
 * ID, one entry would overwrite the other. Sequence numbers in a new millisecond therefore start at
 * 0 only on the preferred coordinator, and at widely spaced offsets on the other owners.
 */
import {
  createStreamId,
  nextStreamId,
  parseStreamId,
  type StreamId,
  splitStreamId,
} from './stream-id.ts';

export interface StreamIdInputs {
  /** The last id of the stream. */
  readonly last: StreamId;
  readonly nowMs: number;
  /** This node's index in the key's preference list. */
  readonly ownerIndex: number;
}

/**
 * Generates an entry ID. A result that is not greater than the last ID means that the requested ID
 * is unavailable.
 */
export type StreamIdGenerator = (source: StreamIdInputs) => StreamId;

const sequencesPerOwner = 2n ** 40n;

export function parseXaddId(argument: Buffer): StreamIdGenerator {
  const text = argument.toString('latin1');
  if (text === '*') {
    return (source) => {
      const now = BigInt(source.nowMs);
      const { ms } = splitStreamId(source.last);
      return nextIdAt(now > ms ? now : ms, source);
    };
  }
  if (!text.endsWith('-*')) {
    const id = parseStreamId(argument);
    return () => id;
  }
  const first = parseStreamId(Buffer.from(text.replace('*', '0'), 'latin1'));
  const { ms } = splitStreamId(first);
  return (source) => {
    const next = nextIdAt(ms, source);
    return splitStreamId(next).ms === ms ? next : first;
  };
}

function nextIdAt(ms: bigint, { last, ownerIndex }: StreamIdInputs): StreamId {
  const first = createStreamId(ms, BigInt(ownerIndex) * sequencesPerOwner);
  return first > last ? first : (nextStreamId(last) ?? last);
}
