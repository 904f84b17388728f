/**
 * LevelDB's log format, which the MANIFEST also uses. A log consists of 32 KB blocks, and a record
 * that does not fit in its block is split into fragments. Each fragment has a header: masked
 * CRC-32C of type and payload (4 bytes), length (2), type (1). A block tail too short for a header
 * is zero-filled. The last record may be truncated if the writer crashed. Source: LevelDB's
 * doc/log_format.md.
 */
import { LevelCorruptionError, maskedChecksum, matchesMaskedChecksum } from './level-coding.ts';

export const logBlockBytes = 32 * 1024;
export const fragmentHeaderBytes = 7;
export const fragmentTypeOffset = 6;

const types = { full: 1, first: 2, middle: 3, last: 4 } as const;

/** True if a fragment of this type starts a record. */
export function beginsRecord(type: number | undefined): boolean {
  return type === types.full || type === types.first;
}

/**
 * Parses a LevelDB log incrementally. Every input buffer except the last must consist of whole
 * blocks.
 */
export class LevelLogReader {
  /** Fragments of the record being reassembled. */
  #fragments: Buffer[] | undefined;
  #hasEnded = false;
  /** The offset in its piece at which the latest record ended. */
  recordEnd = 0;

  /**
   * Yields the records that end in `piece`; some share its memory. Throws `LevelCorruptionError`.
   */
  *records(piece: Buffer, from = 0): Generator<Buffer> {
    let at = from;
    for (;;) {
      if (logBlockBytes - (at % logBlockBytes) < fragmentHeaderBytes)
        at += logBlockBytes - (at % logBlockBytes);
      if (at + fragmentHeaderBytes > piece.length) return;
      const start = at + fragmentHeaderBytes;
      const end = start + piece.readUInt16LE(at + 4);
      if (
        this.#hasEnded ||
        end > piece.length ||
        !matchesMaskedChecksum(piece, at + fragmentTypeOffset, end, at)
      ) {
        this.#checkTail(piece, at, end);
        return;
      }
      const record = this.#reassemble(piece[at + fragmentTypeOffset], piece.subarray(start, end));
      at = end;
      if (record === undefined) continue;
      this.recordEnd = end;
      yield record;
    }
  }

  /** Returns the complete record, or undefined if more fragments follow. */
  #reassemble(type: number | undefined, fragment: Buffer): Buffer | undefined {
    const fragments = this.#fragments;
    if (beginsRecord(type) !== (fragments === undefined))
      throw new LevelCorruptionError('a record is incomplete');
    if (type === types.full) return fragment;
    const parts = [...(fragments ?? []), fragment];
    this.#fragments = type === types.last ? undefined : parts;
    return type === types.last ? Buffer.concat(parts) : undefined;
  }

  /**
   * Accepts a truncated last record, or the trailing zeros that a power failure can leave. Anything
   * else is corruption.
   */
  #checkTail(piece: Buffer, at: number, end: number): void {
    const isTruncated = !this.#hasEnded && end > piece.length && piece.length % logBlockBytes !== 0;
    if (!isTruncated && !piece.subarray(at).every((byte) => byte === 0)) {
      throw new LevelCorruptionError('a record fails its checksum');
    }
    this.#hasEnded = true;
  }
}

/** Encodes records in LevelDB's log format. */
export function encodeLevelLog(records: Iterable<Buffer>): Buffer {
  const parts: Buffer[] = [];
  let at = 0;
  for (const record of records) {
    let from = 0;
    let isFirst = true;
    do {
      let available = logBlockBytes - (at % logBlockBytes);
      if (available < fragmentHeaderBytes) {
        parts.push(Buffer.alloc(available));
        at += available;
        available = logBlockBytes;
      }
      // If only the header fits in this block, the fragment is empty.
      const to = Math.min(record.length, from + available - fragmentHeaderBytes);
      parts.push(encodeFragment(record.subarray(from, to), isFirst, to === record.length));
      at += fragmentHeaderBytes + to - from;
      from = to;
      isFirst = false;
    } while (from < record.length);
  }
  return Buffer.concat(parts);
}

function encodeFragment(bytes: Buffer, isFirst: boolean, isLast: boolean): Buffer {
  const fragment = Buffer.alloc(fragmentHeaderBytes + bytes.length);
  bytes.copy(fragment, fragmentHeaderBytes);
  fragment.writeUInt16LE(bytes.length, 4);
  if (isFirst) fragment[fragmentTypeOffset] = isLast ? types.full : types.first;
  else fragment[fragmentTypeOffset] = isLast ? types.last : types.middle;
  fragment.writeUInt32LE(maskedChecksum(fragment, fragmentTypeOffset, fragment.length), 0);
  return fragment;
}
