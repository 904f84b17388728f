/**
 * The format of LevelDB's logs, of which the MANIFEST is one. A log is made of blocks of 32 KB. A
 * record lies in one or, cut in parts, in several; each part has a header: masked CRC-32C of type
 * and bytes (4 bytes), length (2), type (1). The end of a block that no header fits into is zero.
 * The last record may be cut off: its writer died. Source: LevelDB's doc/log_format.md.
 */
import { Damage, hasChecksum, maskedChecksum } from './engine-bytes.ts';

export const blockBytes = 32 * 1024;
export const headerBytes = 7;
export const typeAt = 6;

const types = { full: 1, first: 2, middle: 3, last: 4 } as const;

/** Whether a part of this type is the beginning of a record. */
export function beginsRecord(type: number | undefined): boolean {
  return type === types.full || type === types.first;
}

/** Reads a log piece by piece. Every piece but the last is made of whole blocks. */
export class EngineLogReader {
  /** The parts of a record that has not ended yet. */
  #begun: Buffer[] | undefined;
  #isOver = false;

  /** The records that end in this piece, some of them as views of it. Throws Damage. */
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

  /** undefined: the record goes on in the next part. */
  #joined(type: number | undefined, part: Buffer): Buffer | undefined {
    const begun = this.#begun;
    if (beginsRecord(type) !== (begun === undefined)) throw new Damage('a record is not whole');
    if (type === types.full) return part;
    const parts = [...(begun ?? []), part];
    this.#begun = type === types.last ? undefined : parts;
    return type === types.last ? Buffer.concat(parts) : undefined;
  }

  /** A log may end in a record that is cut off, or, after a power cut, in zeros. */
  #endAt(piece: Buffer, at: number, end: number): void {
    const isCutOff = !this.#isOver && end > piece.length && piece.length % blockBytes !== 0;
    if (!isCutOff && !piece.subarray(at).every((byte) => byte === 0)) {
      throw new Damage('a record fails its checksum');
    }
    this.#isOver = true;
  }
}

/** A log of these records. */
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
      // A header that fits exactly has an empty part behind it.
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
