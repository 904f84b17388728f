/** Reads a string in segments piece by piece, as it was at one instant. Gaps come as zeros. */

import { writeLatin1 } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { type SegmentReader, segmentIndexOf } from '../../model/strings/segments.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import {
  type Piece,
  PieceTransfer,
  pieceBytes,
  RangeReader,
} from '../collections/snapshot-transfer.ts';
import { expiredCursorMessage } from '../core/value-transfers.ts';

/** Its positions are offsets in the string. */
export class SegmentTransfer extends PieceTransfer {
  readonly #segments: RangeReader;
  readonly #segmentBytes: number;
  readonly #length: number;
  /** The number of segments before an offset: for the next piece, and for a retry of the latest. */
  #ranks: ReadonlyMap<number, number> = new Map([[0, 0]]);

  constructor(elements: KeyElements, string: SegmentReader) {
    super(elements.expireAtMs);
    this.#segments = new RangeReader(elements, string.ranks);
    this.#segmentBytes = string.segmentBytes;
    this.#length = string.length;
  }

  async read(offset: number): Promise<Piece> {
    const segmentBytes = this.#segmentBytes;
    const rank = this.#ranks.get(offset);
    if (rank === undefined) throw new RedisError(expiredCursorMessage);
    const bytes = Buffer.alloc(Math.min(this.#length - offset, Math.max(pieceBytes, segmentBytes)));
    let [nextRank, length] = [rank, 0];
    for (const { name, value } of await this.#segments.read(rank)) {
      const start = segmentIndexOf(name) * segmentBytes - offset;
      length = Math.min(bytes.length, start + segmentBytes);
      if (start >= bytes.length) break;
      // Both sizes are powers of two, so no segment extends beyond the piece.
      writeLatin1(bytes, start, value);
      nextRank += 1;
    }
    const next = offset + length;
    this.#ranks = new Map([
      [offset, rank],
      [next, nextRank],
    ]);
    return { bytes: bytes.subarray(0, length), next: next < this.#length ? next : undefined };
  }

  close(): void {
    this.#segments.close();
  }
}
