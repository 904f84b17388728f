/**
 * LevelDB's log format, which the MANIFEST also uses. A log consists of 32 KB blocks, and a record
 * that does not fit in its block is split into fragments. Each fragment has a header: masked
 * CRC-32C of type and payload (4 bytes), length (2), type (1). A block tail too short for a header
 * is zero-filled. The last record may be truncated if the writer crashed. Source: LevelDB's
 * doc/log_format.md.
 */
import { Damage, hasChecksum, maskedChecksum } from './engine-bytes.ts';

export const blockBytes = 32 * 1024;
export const headerBytes = 7;
export const typeAt = 6;

const types = { full: 1, first: 2, middle: 3, last: 4 } as const;

/** True if a fragment of this type starts a record. */
export function beginsRecord(type: number | undefined): boolean {
  return type === types.full || type === types.first;
}

/**
 * Parses a LevelDB log incrementally. Every input buffer except the last must consist of whole
 * blocks.
 */
export class EngineLogReader {
  /** Fragments of the record being reassembled. */
  #begun: Buffer[] | undefined;
  #isOver = false;

  /**
   * Yields the records that end in `piece`; some share its memory. Throws `LevelCorruptionError`.
   */
  *records(piece: Buffer): Generator<Buffer> {
    let at = 0;
    for (;;) {
      if (blockBytes - (at % blockBytes) < headerBytes) at += blockBytes - (at % blockBytes);
      if (at + headerBytes > piece.length) return;
      const start = at + headerBytes;
      const end = start + piece.readUInt16LE(at + 4);
      if (this.#isOver || end > piece.length || !hasChecksum(piece, at + typeAt, end, at)) {
        this.#endAt(piece, at, end);
        return;
      }
      const record = this.#joined(piece[at + typeAt], piece.subarray(start, end));
      if (record !== undefined) yield record;
      at = end;
    }
  }

  /** Returns the complete record, or undefined if more fragments follow. */
  #joined(type: number | undefined, part: Buffer): Buffer | undefined {
    const begun = this.#begun;
    if (beginsRecord(type) !== (begun === undefined)) throw new Damage('a record is incomplete');
    if (type === types.full) return part;
    const parts = [...(begun ?? []), part];
    this.#begun = type === types.last ? undefined : parts;
    return type === types.last ? Buffer.concat(parts) : undefined;
  }

  /**
   * Accepts a truncated last record, or the trailing zeros that a power failure can leave. Anything
   * else is corruption.
   */
  #endAt(piece: Buffer, at: number, end: number): void {
    const isCutOff = !this.#isOver && end > piece.length && piece.length % blockBytes !== 0;
    if (!isCutOff && !piece.subarray(at).every((byte) => byte === 0)) {
      throw new Damage('a record fails its checksum');
    }
    this.#isOver = true;
  }
}

/** Encodes records in LevelDB's log format. */
export function logOf(records: Iterable<Buffer>): Buffer {
  const parts: Buffer[] = [];
  let at = 0;
  for (const record of records) {
    let from = 0;
    let isFirst = true;
    do {
      let room = blockBytes - (at % blockBytes);
      if (room < headerBytes) {
        parts.push(Buffer.alloc(room));
        at += room;
        room = blockBytes;
      }
      // If only the header fits in this block, the fragment is empty.
      const to = Math.min(record.length, from + room - headerBytes);
      parts.push(partOf(record.subarray(from, to), isFirst, to === record.length));
      at += headerBytes + to - from;
      from = to;
      isFirst = false;
    } while (from < record.length);
  }
  return Buffer.concat(parts);
}

function partOf(bytes: Buffer, isFirst: boolean, isLast: boolean): Buffer {
  const part = Buffer.alloc(headerBytes + bytes.length);
  bytes.copy(part, headerBytes);
  part.writeUInt16LE(bytes.length, 4);
  if (isFirst) part[typeAt] = isLast ? types.full : types.first;
  else part[typeAt] = isLast ? types.last : types.middle;
  part.writeUInt32LE(maskedChecksum(part, typeAt, part.length), 0);
  return part;
}
