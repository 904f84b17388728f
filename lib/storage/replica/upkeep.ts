/**
 * Background changes to stored records: refreshing their state, purging dead records, and dropping
 * copies that this node no longer owns. None of these operations allocates a dot.
 */
import { emptyBytes } from '../../base/bytes.ts';
import type { MaybePromise } from '../../base/later.ts';
import type { System } from '../../base/runtime/ports.ts';
import { pruneDots, pruneRecord, removeSiblings } from '../../model/causal/record.ts';
import { peekSingleValueExpiry } from '../../model/causal/successor.ts';
import type { VersionVector } from '../../model/causal/version-vector.ts';
import { isExpired, isFullyFlushed } from '../../model/causal/visible.ts';
import type { FlushStamps } from '../records/flush-stamps.ts';
import type { Place } from '../records/place.ts';
import { type Noted, standingOf } from '../records/standing.ts';
import {
  readStanding,
  readStored,
  recordIn,
  type StoredRecord,
  sealEncoded,
} from '../records/stored-record.ts';
import type { ForgottenActors } from './forgotten-actors.ts';
import type { RowChanges } from './row-changes.ts';
import type { Pending } from './rows/overlay.ts';
import { RowBatch } from './rows/row-batch.ts';
import { nonEmpty, type Rows } from './rows/rows.ts';

/**
 * The action to take on a row. `restand` recomputes its state and cleanup time from the record and
 * the clock.
 */
export type Deed = 'keep' | 'restand' | 'delete';

export interface UpkeepOptions {
  readonly system: System;
  readonly forgotten: ForgottenActors;
  flushed(): FlushStamps;
}

export class Upkeep {
  readonly #rows: Rows;
  readonly #changes: RowChanges;
  readonly #options: UpkeepOptions;

  constructor(rows: Rows, changes: RowChanges, options: UpkeepOptions) {
    this.#rows = rows;
    this.#changes = changes;
    this.#options = options;
  }

  /**
   * Refreshes the status of a key's latest row or deletes the row, as chosen by `decide`. The
   * record itself is not modified. `decide` runs in the key's queue order, in the same tick as the
   * change. `isFlushed` is true if a flush hides the record's entire history.
   */
  maintain(
    place: Place,
    decide: (stored: StoredRecord | undefined, forgotten: boolean) => Deed,
  ): MaybePromise<void> {
    return this.#rows.change(place, 'change', (row) => {
      const none = { pending: undefined, result: undefined };
      const stored = row && readStored(row);
      const flushStamp = this.#options.flushed().of(place.db);
      const upkeep = decide(
        stored,
        stored !== undefined && isFullyFlushed(stored.record, flushStamp),
      );
      if (row === undefined || stored === undefined || upkeep === 'keep') return none;
      const restood = {
        ...stored,
        ...standingOf(stored.record, this.#options.system.clock.wallMs()),
      };
      const next = upkeep === 'delete' ? undefined : restood;
      return { pending: this.#changes.write(this.#rows, place, row, next), result: undefined };
    });
  }

  /**
   * Fast path of `maintain` for a cached record whose only value has expired. Marks it as expired,
   * or deletes it if `purge` is set. Returns undefined in all other cases, including when leftover
   * elements may have to be removed first.
   */
  expire(place: Place, dueAtMs: number, forget: boolean): Pending | undefined {
    const row = nonEmpty(this.#rows.atHand(place) ?? emptyBytes);
    if (row === undefined) return undefined;
    const { standing, agendaAtMs } = readStanding(row);
    if (standing !== 'expiring' || agendaAtMs !== dueAtMs) return undefined;
    const record = recordIn(row);
    const expiredAtMs = peekSingleValueExpiry(record);
    if (expiredAtMs === 0 || !this.#isPast(expiredAtMs)) return undefined;
    if (forget && !place.isElement && this.#rows.mayHoldElements(place)) return undefined;
    if (forget) return this.#changes.store(this.#rows, place, row, undefined, undefined);
    const noted: Noted = { standing: 'expired', agendaAtMs: expiredAtMs };
    const { crc32 } = this.#options.system.hashes;
    const next = sealEncoded(place.storageKey, record, noted, row, crc32);
    return this.#changes.store(this.#rows, place, row, next, noted);
  }

  /**
   * Deletes a record that this node no longer needs, provided that `precondition` holds for its
   * row. Its local actors are deleted with it, so later writes use new ones (rule: actor lifetime).
   */
  drop(place: Place, isStill: (row: Buffer) => boolean): MaybePromise<boolean> {
    return this.#changeIf(place, isStill, () => undefined);
  }

  dropIfUnchanged(place: Place, row: Buffer): MaybePromise<boolean> {
    return this.drop(place, (held) => held.equals(row));
  }

  /**
   * Prunes actors without a sibling from the version vector, provided that `precondition` holds.
   */
  prune(place: Place, isStill: (row: Buffer) => boolean): MaybePromise<boolean> {
    return this.#changeIf(place, isStill, (row) => {
      const stored = readStored(row);
      return { ...stored, record: pruneRecord(stored.record) };
    });
  }

  /**
   * Extends the key's version vector to cover the dead element writes in `seen`, provided that
   * `precondition` holds.
   */
  cover(
    place: Place,
    seen: VersionVector,
    isStill: (row: Buffer) => boolean,
  ): MaybePromise<boolean> {
    return this.#changeIf(place, isStill, (row) => {
      const stored = readStored(row);
      return { ...stored, record: removeSiblings(stored.record, seen) };
    });
  }

  /**
   * If `precondition` holds, stores the result of `next`, or deletes the row if that is undefined.
   */
  #changeIf(
    place: Place,
    isStill: (row: Buffer) => boolean,
    next: (row: Buffer) => StoredRecord | undefined,
  ): MaybePromise<boolean> {
    return this.#rows.change(place, 'overwrite', (row) => {
      if (row === undefined || !isStill(row)) return { pending: undefined, result: false };
      return { pending: this.#changes.write(this.#rows, place, row, next(row)), result: true };
    });
  }

  /**
   * Prunes the actors in `past` regardless of intervening writes, and strips them from incoming
   * records for `forMs`.
   */
  forgetPast(place: Place, past: VersionVector, forMs: number): MaybePromise<void> {
    this.#options.forgotten.note(place, past, forMs);
    return this.#rows.change(place, 'change', (row, pending) => {
      const stored = row && readStored(row);
      const record = stored && pruneDots(stored.record, past);
      if (stored === undefined || record === undefined || record === stored.record) {
        return { pending, result: undefined };
      }
      const next = { ...stored, record };
      return { pending: this.#changes.write(this.#rows, place, row, next), result: undefined };
    });
  }

  /** Deletes the row unconditionally, even if it is corrupt. */
  remove(place: Place): MaybePromise<void> {
    return this.#rows.change(place, 'overwrite', (row) => {
      return { pending: this.#changes.write(this.#rows, place, row, undefined), result: undefined };
    });
  }

  /** Deletes the row only if it is corrupt. Returns true if it was deleted. */
  dropCorrupt(place: Place): MaybePromise<boolean> {
    return this.#rows.change(place, 'overwrite', (_, _pending, corrupt) => {
      if (corrupt === undefined) return { pending: undefined, result: false };
      return {
        pending: this.#changes.write(this.#rows, place, undefined, undefined),
        result: true,
      };
    });
  }

  /** Atomically deletes the rows selected by `choose`, in the same tick as the selection. */
  removeRows(
    places: readonly Place[],
    choose: (find: (place: Place) => Buffer | undefined) => readonly Place[],
  ): MaybePromise<{ readonly gone: number; readonly done: MaybePromise<void> }> {
    return this.#rows.together(places, (find) => {
      const rowOf = (place: Place): Buffer | undefined => nonEmpty(find(place) ?? emptyBytes);
      const chosen = choose(rowOf);
      const batch = new RowBatch();
      for (const place of chosen) {
        const row = rowOf(place);
        if (row !== undefined) this.#changes.write(batch, place, row, undefined);
      }
      return { gone: chosen.length, done: this.#rows.writeAll(batch) };
    });
  }

  #isPast(expireAtMs: number): boolean {
    return isExpired(expireAtMs, this.#options.system.clock.wallMs());
  }
}
