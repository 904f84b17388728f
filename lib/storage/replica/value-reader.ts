/**
 * Extracts the value that GET returns from a committed row: the winning sibling, if it is live.
 * Other siblings are not decoded.
 */

import { maxBorrowedBytes, pooledCopy, view } from '../../base/bytes.ts';
import type { Clock } from '../../base/runtime/interfaces.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import { type Sibling, siblingKind } from '../../model/causal/record.ts';
import { newWinnerView, peekWinner, type WinnerView } from '../../model/causal/record-codec.ts';
import { isExpired, visibleSibling, withoutFlushed } from '../../model/causal/visibility.ts';
import { isSketch } from '../../model/hyperloglog/sketch.ts';
import type { VisibleValue } from '../../model/strings/update.ts';
import { LazyRecord } from '../records/current-record.ts';
import { visibleOnceResolved } from '../records/provisional-metadata.ts';
import {
  isCounterRow,
  isProvisionalRow,
  maxTimestampInRow,
  readRecord,
  recordStart,
} from '../records/stored-record.ts';

/**
 * Orders the replicas' versions of a key during a scan. The highest-ranked version determines
 * whether the key is returned.
 */
export interface ScanRank {
  /**
   * The winning sibling's order, or the highest timestamp in the version vector if there are no
   * siblings.
   */
  readonly order: Timestamp;
  /**
   * The winning sibling's timestamp. A record without siblings uses the maximum value so that it
   * outranks the writes it has seen.
   */
  readonly timestamp: Timestamp;
  readonly visible: boolean;
}

type WallClock = Pick<Clock, 'wallMs'>;

export class VisibleValueReader {
  readonly #clock: WallClock;
  readonly #flushTimestampOf: (db: number) => Timestamp;
  readonly #winner = newWinnerView();
  /** The number of reads that found more than one sibling, since the start. */
  readsWithSiblings = 0;

  constructor(clock: WallClock, flushTimestampOf: (db: number) => Timestamp) {
    this.#clock = clock;
    this.#flushTimestampOf = flushTimestampOf;
  }

  /**
   * Returns the row's visible value, if any. An empty row means that the key is absent. With
   * `borrows`, the value may share memory with the row. `clock` determines expiry.
   */
  visibleIn(
    db: number,
    row: Buffer,
    borrows = false,
    clock = this.#clock,
  ): VisibleValue | undefined {
    if (row.length === 0) return undefined;
    if (isProvisionalRow(row)) {
      const record = new LazyRecord(row, this.#flushTimestampOf(db)).copy();
      return visibleOnceResolved(record, clock.wallMs());
    }
    const winner = this.#peek(db, row, clock);
    if (this.#needsSum(row)) {
      const sum = this.#sum(db, row, clock);
      if (sum !== undefined) this.readsWithSiblings += 1;
      return sum && { bytes: pooledCopy(sum.bytes), expireAtMs: sum.expireAtMs, kind: sum.kind };
    }
    if (winner === undefined) return undefined;
    if (winner.siblings > 1) this.readsWithSiblings += 1;
    const { valueStart, valueEnd, expireAtMs } = winner;
    const mayShare = borrows || valueEnd - valueStart > maxBorrowedBytes;
    const bytes = (mayShare ? view : pooledCopy)(row, valueStart, valueEnd);
    const { kind } = winner;
    return kind === siblingKind.value ? { bytes, expireAtMs } : { bytes, expireAtMs, kind };
  }

  isVisible(db: number, row: Buffer): boolean {
    const winner = this.#peek(db, row);
    return (this.#needsSum(row) ? this.#sum(db, row) : winner) !== undefined;
  }

  /** True if the row that was just peeked at is a counter or a sketch with concurrent siblings. */
  #needsSum(row: Buffer): boolean {
    const { siblings, valueStart, valueEnd } = this.#winner;
    return siblings > 1 && (isCounterRow(row) || isSketch(view(row, valueStart, valueEnd)));
  }

  #sum(db: number, row: Buffer, clock = this.#clock): Sibling | undefined {
    const record = withoutFlushed(readRecord(row), this.#flushTimestampOf(db));
    return visibleSibling(record, clock.wallMs());
  }

  /** Returns the row's scan rank, or undefined if a flush hides the whole row. */
  rankOf(db: number, row: Buffer): ScanRank | undefined {
    const { siblings, order, dotTimestamp } = peekWinner(row, recordStart(row), this.#winner);
    const flushTimestamp = this.#flushTimestampOf(db);
    if (siblings > 0 && order > flushTimestamp) {
      // A sum outranks the replicas that hold only one of its parts.
      const timestamp = this.#needsSum(row) ? maxTimestampInRow(row) + 1 : dotTimestamp;
      return { order, timestamp, visible: this.isVisible(db, row) };
    }
    const newest = maxTimestampInRow(row);
    if (newest <= flushTimestamp) return undefined;
    return { order: newest, timestamp: Number.MAX_SAFE_INTEGER, visible: false };
  }

  #peek(db: number, row: Buffer, clock = this.#clock): WinnerView | undefined {
    const winner = peekWinner(row, recordStart(row), this.#winner);
    const isLive =
      winner.siblings > 0 &&
      winner.kind !== siblingKind.tombstone &&
      winner.order > this.#flushTimestampOf(db) &&
      // Most values never expire, so the clock is not read for them.
      (winner.expireAtMs === 0 || !isExpired(winner.expireAtMs, clock.wallMs()));
    return isLive ? winner : undefined;
  }
}
