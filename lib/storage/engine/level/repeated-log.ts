/**
 * Finds where a log of LevelDB repeats what it has said, as one that was copied behind itself does.
 * LevelDB would read it, and end the process at the first row that it has already.
 *
 * A record begins with the number of its first write (8 bytes) and how many there are (4 bytes).
 */
import { hasChecksum } from './engine-bytes.ts';
import { beginsRecord, blockBytes, headerBytes, typeAt } from './engine-log.ts';

const countAt = headerBytes + 8;
const leastBytes = countAt + 4;

/** Where the repetition begins; undefined: there is none. */
export function repetitionIn(log: Buffer): number | undefined {
  let next = 0;
  for (let start = 0; start < log.length; start += blockBytes) {
    for (const at of soundParts(log, start)) {
      if (!beginsRecord(log[at + typeAt])) continue;
      const write = Number(log.readBigUInt64LE(at + headerBytes));
      if (write < next) return at;
      next = write + log.readUInt32LE(at + countAt);
    }
  }
  return undefined;
}

/** As LevelDB does, leaves out what comes in a block behind a wrong checksum. */
function* soundParts(log: Buffer, start: number): Generator<number> {
  const blockEnd = Math.min(start + blockBytes, log.length);
  for (let at = start; at + headerBytes <= blockEnd; ) {
    const end = at + headerBytes + log.readUInt16LE(at + 4);
    if (end > blockEnd || !hasChecksum(log, at + typeAt, end, at)) return;
    if (end - at >= leastBytes) yield at;
    at = end;
  }
}
