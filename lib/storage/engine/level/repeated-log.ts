/**
 * Detects duplicate records in a LevelDB log, for example after a faulty copy appended the file to
 * itself. LevelDB would replay the log and abort the process at the first duplicate row.
 *
 * A record starts with its first sequence number (8 bytes) and its write count (4 bytes).
 */
import { hasChecksum } from './engine-bytes.ts';
import { beginsRecord, blockBytes, headerBytes, typeAt } from './engine-log.ts';

const countAt = headerBytes + 8;
const leastBytes = countAt + 4;

/** Returns the offset of the first duplicate record, or undefined if there is none. */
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

/**
 * Yields the offsets of a block's valid fragments. Like LevelDB, skips the rest of the block after
 * a bad checksum.
 */
function* soundParts(log: Buffer, start: number): Generator<number> {
  const blockEnd = Math.min(start + blockBytes, log.length);
  for (let at = start; at + headerBytes <= blockEnd; ) {
    const end = at + headerBytes + log.readUInt16LE(at + 4);
    if (end > blockEnd || !hasChecksum(log, at + typeAt, end, at)) return;
    if (end - at >= leastBytes) yield at;
    at = end;
  }
}
