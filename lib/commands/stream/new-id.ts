/**
 * Generates the ID of a new entry from the XADD argument: `*` uses the current time, `ms-*` uses
 * the next sequence number in that millisecond, and anything else is an explicit ID.
 *
 * During a network partition two nodes may coordinate the same stream. If they generated the same
 * ID, one entry would overwrite the other. Sequence numbers in a new millisecond therefore start at
 * 0 only on the preferred coordinator, and at widely spaced offsets on the other owners.
 */
import { idAfter, idOf, partsOf, readId, type StreamId } from './stream-id.ts';

export interface IdSource {
  /** The last id of the stream. */
  readonly last: StreamId;
  readonly nowMs: number;
  /** This node's index in the key's preference list. */
  readonly place: number;
}

/**
 * Generates an entry ID. A result that is not greater than the last ID means that the requested ID
 * is unavailable.
 */
export type ChoosesId = (source: IdSource) => StreamId;

const sequencesOfPlace = 2n ** 40n;

export function readNewId(argument: Buffer): ChoosesId {
  const text = argument.toString('latin1');
  if (text === '*') {
    return (source) => {
      const now = BigInt(source.nowMs);
      const { ms } = partsOf(source.last);
      return nextIn(now > ms ? now : ms, source);
    };
  }
  if (!text.endsWith('-*')) {
    const id = readId(argument);
    return () => id;
  }
  const first = readId(Buffer.from(text.replace('*', '0'), 'latin1'));
  const { ms } = partsOf(first);
  return (source) => {
    const next = nextIn(ms, source);
    return partsOf(next).ms === ms ? next : first;
  };
}

function nextIn(ms: bigint, { last, place }: IdSource): StreamId {
  const first = idOf(ms, BigInt(place) * sequencesOfPlace);
  return first > last ? first : (idAfter(last) ?? last);
}
