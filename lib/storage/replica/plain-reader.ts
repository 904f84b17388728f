/**
 * Finds what a plain GET sees in a committed row: the winning value, if it is live. Only the winner
 * is decoded.
 */
import { borrowedBytesMax, copied, view } from '../../base/bytes.ts';
import type { Clock } from '../../base/runtime/ports.ts';
import { siblingKind } from '../../model/causal/record.ts';
import { newWinnerView, peekWinner, type WinnerView } from '../../model/causal/record-codec.ts';
import type { Stamp } from '../../model/causal/stamp-clock.ts';
import { isExpired } from '../../model/causal/visible.ts';
import type { Visible } from '../../model/strings/update.ts';
import { newestStampIn, recordStart } from '../records/stored-record.ts';

/**
 * Ranks a record: the record with the highest rank decides whether a scan over several replicas
 * shows the key.
 */
export interface Rank {
  /** The order of the winner; for a record without siblings the highest stamp that it has seen. */
  readonly order: Stamp;
  /**
   * The stamp of the winner; a record without siblings ranks above everything that it may have
   * seen.
   */
  readonly stamp: Stamp;
  readonly visible: boolean;
}

type WallClock = Pick<Clock, 'wallMs'>;

export class PlainReader {
  readonly #clock: WallClock;
  readonly #flushStampOf: (db: number) => Stamp;
  readonly #winner = newWinnerView();
  /** The number of reads that found more than one sibling, since the start. */
  readsWithSiblings = 0;

  constructor(clock: WallClock, flushStampOf: (db: number) => Stamp) {
    this.#clock = clock;
    this.#flushStampOf = flushStampOf;
  }

  /**
   * An empty row means that the key does not exist. `borrows`: the value may be a view of the row.
   * `clock`: judges what has expired.
   */
  visibleIn(db: number, row: Buffer, borrows = false, clock = this.#clock): Visible | undefined {
    const winner = row.length === 0 ? undefined : this.#peek(db, row, clock);
    if (winner === undefined) return undefined;
    if (winner.siblings > 1) this.readsWithSiblings += 1;
    const { valueStart, valueEnd, expireAtMs } = winner;
    const mayShare = borrows || valueEnd - valueStart > borrowedBytesMax;
    const bytes = (mayShare ? view : copied)(row, valueStart, valueEnd);
    const { kind } = winner;
    return kind === siblingKind.value ? { bytes, expireAtMs } : { bytes, expireAtMs, kind };
  }

  isVisible(db: number, row: Buffer): boolean {
    return this.#peek(db, row) !== undefined;
  }

  /** undefined if the whole row is flushed. */
  rankOf(db: number, row: Buffer): Rank | undefined {
    const { siblings, order, dotStamp } = peekWinner(row, recordStart(row), this.#winner);
    const flushStamp = this.#flushStampOf(db);
    if (siblings > 0 && order > flushStamp) {
      return { order, stamp: dotStamp, visible: this.isVisible(db, row) };
    }
    const newest = newestStampIn(row);
    if (newest <= flushStamp) return undefined;
    return { order: newest, stamp: Number.MAX_SAFE_INTEGER, visible: false };
  }

  #peek(db: number, row: Buffer, clock = this.#clock): WinnerView | undefined {
    const winner = peekWinner(row, recordStart(row), this.#winner);
    const isSeen =
      winner.siblings > 0 &&
      winner.kind !== siblingKind.tombstone &&
      winner.order > this.#flushStampOf(db) &&
      // Most values never expire, so the clock is not read for them.
      (winner.expireAtMs === 0 || !isExpired(winner.expireAtMs, clock.wallMs()));
    return isSeen ? winner : undefined;
  }
}
