/**
 * Stores hint rows, serializing changes per key and maintaining the hint counters. A corrupt hint
 * cannot be delivered. It counts as pending until a write replaces it or `repair` removes it, and
 * the loss is logged then.
 */
import { emptyBytes, ownedCopy } from '../../base/bytes.ts';
import { StoreError } from '../../base/errors.ts';
import type { MaybePromise } from '../../base/later.ts';
import type { System } from '../../base/runtime/ports.ts';
import { SlotSet } from '../../model/ring/slot-set.ts';
import { slotCount } from '../../model/ring/slots.ts';
import type { TallyChange } from '../engine/batch-row.ts';
import { hintsFrom, parseHintKey } from '../engine/keys.ts';
import type { Store } from '../engine/store.ts';
import { Place, placeOfStorageKey } from '../records/place.ts';
import { readStanding } from '../records/stored-record.ts';
import {
  countHint,
  countHintRow,
  hintBytes,
  tallyHintBytes,
  tallyHints,
  tallyLoadBearing,
} from '../records/tallies.ts';
import { OldestHint } from './oldest-hint.ts';
import type { Pending } from './rows/overlay.ts';
import type { Rows } from './rows/rows.ts';

interface HintDecision<T> {
  /** The new row. An empty buffer deletes the hint, and undefined leaves it unchanged. */
  readonly row?: Buffer | undefined;
  readonly result: T;
}

/** How many keys are read at once. */
const chunkRows = 1000;
/** Maximum number of key bytes included in a log line. */
const loggedBytesMax = 64;

export class HintRows {
  readonly #rows: Rows;
  readonly #store: Store;
  readonly #system: System;
  readonly #oldest: OldestHint;
  /** Monotonic time of the last hint change in each slot. */
  readonly #changedAtMs = new Float64Array(slotCount).fill(Number.NEGATIVE_INFINITY);
  /** Net bytes added by uncommitted changes. */
  #unsettledBytes = 0;

  constructor(rows: Rows, store: Store, system: System) {
    this.#rows = rows;
    this.#store = store;
    this.#system = system;
    this.#oldest = new OldestHint(store, system, (key) => this.newest(key));
  }

  get pending(): number {
    return this.#store.tally(tallyHints);
  }

  get loadBearing(): number {
    return this.#store.tally(tallyLoadBearing);
  }

  get bytes(): number {
    return this.#store.tally(tallyHintBytes);
  }

  /** Total size of the hints, including uncommitted changes. */
  get comingBytes(): number {
    return this.bytes + this.#unsettledBytes;
  }

  /**
   * Creation time of the oldest hint, or 0 if there are no hints. May be a few seconds out of date.
   */
  get oldestAtMs(): number {
    return this.pending === 0 ? 0 : this.#oldest.sinceMs();
  }

  /** Returns a bitmap of the slots that have had a hint at any time since monotonic time `atMs`. */
  async slotsSince(atMs: number): Promise<Buffer> {
    const slots = new Set<number>();
    for (const [slot, changedAtMs] of this.#changedAtMs.entries()) {
      if (changedAtMs >= atMs) slots.add(slot);
    }
    if (this.pending > 0) await this.#addPending(slots);
    return SlotSet.of([...slots].map((slot) => ({ start: slot, end: slot }))).bytes;
  }

  async #addPending(slots: Set<number>): Promise<void> {
    const cursor = this.#store.cursor({ ...hintsFrom(), keysOnly: true });
    try {
      for (;;) {
        const rows = await cursor.next(chunkRows);
        if (rows.length === 0) return;
        for (const { key } of rows) slots.add(placeOfHintKey(key).slot);
      }
    } finally {
      await cursor.close();
    }
  }

  /** Scans all hints at startup to find the oldest and remove corrupt ones. */
  lookThrough(): void {
    if (this.pending > 0) this.#oldest.sinceMs();
  }

  /** Like `RowStore.read`, but treats a corrupt hint as absent. */
  read<T>(hint: Place, look: (row: Buffer | undefined) => T): MaybePromise<T> {
    return this.#rows.read(hint, look, 'read-past');
  }

  /** Like `RowStore.change`, and also updates the hint counters. */
  change<T>(hint: Place, decide: (row: Buffer | undefined) => HintDecision<T>): MaybePromise<T> {
    return this.#rows.change(hint, 'overwrite', (held, pending, corrupt) => {
      const { row, result } = decide(held);
      if (row === undefined) return { pending, result };
      return { pending: this.#write(hint, held, row, corrupt), result };
    });
  }

  /**
   * Repairs a hint that was found corrupt. If a newer or cached row exists, rewrites it and returns
   * a copy. Otherwise deletes the hint and returns undefined.
   */
  newest(key: Buffer): MaybePromise<Buffer | undefined> {
    const hint = placeOfHintKey(key);
    return this.#rows.change(hint, 'overwrite', (held, pending, corrupt) => {
      if (corrupt !== undefined) {
        return { pending: this.#write(hint, undefined, emptyBytes, corrupt), result: undefined };
      }
      if (held === undefined) return { pending, result: undefined };
      const row = ownedCopy(held);
      const written = this.#write(hint, row, row, undefined);
      // A scan may already have counted the corrupt row.
      this.#store.recount();
      return { pending: written, result: row };
    });
  }

  /** Writes the row and its counter updates to storage. */
  #write(
    hint: Place,
    previous: Buffer | undefined,
    row: Buffer,
    corrupt: Buffer | undefined,
  ): Pending {
    const { storageKey } = hint;
    this.#changedAtMs[hint.slot] = this.#system.clock.monotonicMs();
    const tallies: TallyChange[] = [];
    const add = (index: number, by: number): number => tallies.push({ index, add: by });
    const take = (index: number, by: number): number => tallies.push({ index, add: -by });
    const isKept = row.length > 0;
    if (previous !== undefined) countHint(storageKey, previous, take);
    // A row that the engine cannot read was not counted by any scan.
    else if (corrupt !== undefined && corrupt.length > 0) countHintRow(storageKey, corrupt, take);
    if (isKept) countHint(storageKey, row, add);
    const changes = [{ key: storageKey, row: isKept ? row : undefined, previous }];
    const grownBytes = growthOf(hint, previous ?? corrupt, row);
    const sinceMs = sinceMsOf(isKept ? row : previous);
    const pending = this.#rows.write(hint, row, previous === undefined, changes, tallies);
    this.#follow(pending, grownBytes, sinceMs);
    if (corrupt !== undefined) this.#report(pending);
    return pending;
  }

  #follow(pending: Pending, grownBytes: number, sinceMs: number): void {
    const isKept = pending.row.length > 0;
    this.#unsettledBytes += grownBytes;
    const over = (): void => {
      this.#unsettledBytes -= grownBytes;
    };
    pending.answer(undefined).listen(() => {
      over();
      if (isKept) this.#oldest.kept(sinceMs);
      else this.#oldest.removed(sinceMs, this.pending);
    }, over);
  }

  #report(pending: Pending): void {
    const { target, dataKey } = parseHintKey(pending.place.storageKey);
    const fields = {
      target: target.toString('hex'),
      key: dataKey.toString('hex', 0, loggedBytesMax),
    };
    pending.answer(undefined).listen(
      () => this.#system.log.warning('a corrupt hint was removed: its content is lost', fields),
      () => {},
    );
  }
}

/** Returns the wall-clock time at which a hint was first stored, or 0 if unknown. */
export function sinceMsOf(row: Buffer | undefined): number {
  return row === undefined ? 0 : readStanding(row).agendaAtMs;
}

/**
 * Returns the change in stored bytes when `after` replaces `before`. An empty row counts as zero.
 */
export function growthOf(hint: Place, before: Buffer | undefined, after: Buffer): number {
  const bytesOf = (row: Buffer | undefined): number =>
    row === undefined || row.length === 0 ? 0 : hintBytes(hint.storageKey, row);
  return bytesOf(after) - bytesOf(before);
}

/**
 * Returns the record key for a hint key. If a corrupt key cannot be parsed, the slot and hash
 * default to zero.
 */
function placeOfHintKey(key: Buffer): Place {
  try {
    const { db, slot, memoryHash } = placeOfStorageKey(parseHintKey(key).dataKey);
    return new Place(db, slot, memoryHash, key);
  } catch (error) {
    if (!(error instanceof StoreError)) throw error;
    return new Place(0, 0, 0, key);
  }
}
