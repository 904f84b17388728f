/**
 * Detects duplicate records in a LevelDB log, for example after a faulty copy appended the file to
 * itself. LevelDB would replay the log and abort the process at the first duplicate row.
 *
 * A record starts with its first sequence number (8 bytes) and its write count (4 bytes).
 */
import { matchesMaskedChecksum } from './level-coding.ts';
import {
  beginsRecord,
  fragmentHeaderBytes,
  fragmentTypeOffset,
  logBlockBytes,
} from './level-log.ts';

const countAt = fragmentHeaderBytes + 8;
const minRecordBytes = countAt + 4;

/** Returns the offset of the first duplicate record, or undefined if there is none. */
export function findDuplicateLogRecord(log: Buffer): number | undefined {
  let next = 0;
  for (let start = 0; start < log.length; start += logBlockBytes) {
    for (const at of validFragments(log, start)) {
      if (!beginsRecord(log[at + fragmentTypeOffset])) continue;
      const sequence = Number(log.readBigUInt64LE(at + fragmentHeaderBytes));
      if (sequence < next) return at;
      next = sequence + log.readUInt32LE(at + countAt);
    }
  }
  return undefined;
}

/**
 * Yields the offsets of a block's valid fragments. Like LevelDB, skips the rest of the block after
 * a bad checksum.
 */
function* validFragments(log: Buffer, start: number): Generator<number> {
  const blockEnd = Math.min(start + logBlockBytes, log.length);
  for (let at = start; at + fragmentHeaderBytes <= blockEnd;) {
    const end = at + fragmentHeaderBytes + log.readUInt16LE(at + 4);
    if (end > blockEnd || !matchesMaskedChecksum(log, at + fragmentTypeOffset, end, at)) return;
    if (end - at >= minRecordBytes) yield at;
    at = end;
  }
}
