/**
 * The rows of hints: their changes, one at a time per key, and their tallies. The content of a
 * corrupt hint is lost, so it is not delivered. It counts as pending until it is removed, by a
 * change that replaces it or by `newest`; then it is reported.
 */
import { emptyBytes, own } from '../../base/bytes.ts';
import { StoreError } from '../../base/errors.ts';
import type { Later } from '../../base/later.ts';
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
  /** The new sealed row; empty deletes it, undefined changes nothing. */
  readonly row?: Buffer | undefined;
  readonly result: T;
}

/** How many keys are read at once. */
const chunkRows = 1000;
/** The most bytes of a data key in a log line. */
const loggedBytesMax = 64;

export class HintRows {
  readonly #rows: Rows;
  readonly #store: Store;
  readonly #system: System;
  readonly #oldest: OldestHint;
  /** When a hint of each slot was last added or removed; monotonic clock. */
  readonly #changedAtMs = new Float64Array(slotCount).fill(Number.NEGATIVE_INFINITY);
  /** How many stored bytes the uncommitted changes add. */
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

  /** The stored bytes, with the uncommitted changes. */
  get comingBytes(): number {
    return this.bytes + this.#unsettledBytes;
  }

  /** Since when the oldest hint has been kept, some seconds old; 0 = there is none. */
  get oldestAtMs(): number {
    return this.pending === 0 ? 0 : this.#oldest.sinceMs();
  }

  /** The slots that have a hint now, or had one since that moment. */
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

  /** Reads all hints at the start, to find the oldest and the corrupt ones. */
  lookThrough(): void {
    if (this.pending > 0) this.#oldest.sinceMs();
  }

  /** As `Rows.read`. */
  read<T>(hint: Place, look: (row: Buffer | undefined) => T): Later<T> {
    return this.#rows.read(hint, look, 'read-past');
  }

  /** As `Rows.change`. */
  change<T>(hint: Place, decide: (row: Buffer | undefined) => HintDecision<T>): Later<T> {
    return this.#rows.change(hint, 'overwrite', (held, pending, corrupt) => {
      const { row, result } = decide(held);
      if (row === undefined) return { pending, result };
      return { pending: this.#write(hint, held, row, corrupt), result };
    });
  }

  /**
   * Replaces a row that was found corrupt, and returns the new one. If there is a newer row, or
   * memory still has the old one, that is written again; otherwise the row is removed. The bytes
   * are the caller's.
   */
  newest(key: Buffer): Later<Buffer | undefined> {
    const hint = placeOfHintKey(key);
    return this.#rows.change(hint, 'overwrite', (held, pending, corrupt) => {
      if (corrupt !== undefined) {
        return { pending: this.#write(hint, undefined, emptyBytes, corrupt), result: undefined };
      }
      if (held === undefined) return { pending, result: undefined };
      const row = own(held);
      const written = this.#write(hint, row, row, undefined);
      // A scan may have counted the corrupt one.
      this.#store.recount();
      return { pending: written, result: row };
    });
  }

  /** Hands the change to the storage: the row and its tallies. */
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

/** Since when the hint has been kept; wall clock, 0 if unknown. */
export function sinceMsOf(row: Buffer | undefined): number {
  return row === undefined ? 0 : readStanding(row).agendaAtMs;
}

/** How many more bytes the row `after` takes than `before`; an empty row takes none. */
export function growthOf(hint: Place, before: Buffer | undefined, after: Buffer): number {
  const bytesOf = (row: Buffer | undefined): number =>
    row === undefined || row.length === 0 ? 0 : hintBytes(hint.storageKey, row);
  return bytesOf(after) - bytesOf(before);
}

/** The place of a hint key. A damaged key may not be readable; then any place will do. */
function placeOfHintKey(key: Buffer): Place {
  try {
    const { db, slot, memoryHash } = placeOfStorageKey(parseHintKey(key).dataKey);
    return new Place(db, slot, memoryHash, key);
  } catch (error) {
    if (!(error instanceof StoreError)) throw error;
    return new Place(0, 0, 0, key);
  }
}
