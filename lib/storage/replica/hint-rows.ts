/**
 * Stores hint rows, serializing changes per key and maintaining the hint counters. A corrupt hint
 * cannot be delivered. It counts as pending until a write replaces it or `repair` removes it, and
 * the loss is logged then.
 */
import { emptyBytes, ownedCopy } from '../../base/bytes.ts';
import { StoreError } from '../../base/errors.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import { SlotSet } from '../../model/ring/slot-set.ts';
import { slotCount } from '../../model/ring/slots.ts';
import type { CounterChange } from '../engine/batch-row.ts';
import { hintRangeAfterNode, parseHintKey } from '../engine/keys.ts';
import type { Store } from '../engine/store.ts';
import {
  countHint,
  countHintRow,
  hintBytes,
  hintBytesCounter,
  hintsCounter,
  quorumHintsCounter,
} from '../records/counters.ts';
import { parseRecordKey, RecordKey } from '../records/record-key.ts';
import { readRecordStatus } from '../records/stored-record.ts';
import { OldestHintTracker } from './oldest-hint.ts';
import type { PendingWrite } from './rows/overlay.ts';
import type { RowStore } from './rows/row-store.ts';

interface HintMutation<T> {
  /** The new row. An empty buffer deletes the hint, and undefined leaves it unchanged. */
  readonly row?: Buffer | undefined;
  readonly result: T;
}

/** How many keys are read at once. */
const pageRows = 1000;
/** Maximum number of key bytes included in a log line. */
const maxLoggedBytes = 64;

export class HintRows {
  readonly #rows: RowStore;
  readonly #store: Store;
  readonly #system: System;
  readonly #oldest: OldestHintTracker;
  /** Monotonic time of the last hint change in each slot. */
  readonly #changedAtMs = new Float64Array(slotCount).fill(Number.NEGATIVE_INFINITY);
  /** Net bytes added by uncommitted changes. */
  #uncommittedBytes = 0;

  constructor(rows: RowStore, store: Store, system: System) {
    this.#rows = rows;
    this.#store = store;
    this.#system = system;
    this.#oldest = new OldestHintTracker(store, system, (key) => this.repair(key));
  }

  get pending(): number {
    return this.#store.counter(hintsCounter);
  }

  get loadBearing(): number {
    return this.#store.counter(quorumHintsCounter);
  }

  get bytes(): number {
    return this.#store.counter(hintBytesCounter);
  }

  /** Total size of the hints, including uncommitted changes. */
  get projectedBytes(): number {
    return this.bytes + this.#uncommittedBytes;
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
    const cursor = this.#store.cursor({ ...hintRangeAfterNode(), keysOnly: true });
    try {
      for (;;) {
        const rows = await cursor.next(pageRows);
        if (rows.length === 0) return;
        for (const { key } of rows) slots.add(parseHintRecordKey(key).slot);
      }
    } finally {
      await cursor.close();
    }
  }

  /** Scans all hints at startup to find the oldest and remove corrupt ones. */
  startScan(): void {
    if (this.pending > 0) this.#oldest.sinceMs();
  }

  /** Like `RowStore.read`, but treats a corrupt hint as absent. */
  read<T>(hint: RecordKey, inspect: (row: Buffer | undefined) => T): MaybePromise<T> {
    return this.#rows.read(hint, inspect, 'read-ignoring-corrupt');
  }

  /** Like `RowStore.change`, and also updates the hint counters. */
  change<T>(
    hint: RecordKey,
    execute: (row: Buffer | undefined) => HintMutation<T>,
  ): MaybePromise<T> {
    return this.#rows.change(hint, 'overwrite', (existing, pending, corrupt) => {
      const { row, result } = execute(existing);
      if (row === undefined) return { pending, result };
      return { pending: this.#write(hint, existing, row, corrupt), result };
    });
  }

  /**
   * Repairs a hint that was found corrupt. If a newer or cached row exists, rewrites it and returns
   * a copy. Otherwise deletes the hint and returns undefined.
   */
  repair(key: Buffer): MaybePromise<Buffer | undefined> {
    const hint = parseHintRecordKey(key);
    return this.#rows.change(hint, 'overwrite', (existing, pending, corrupt) => {
      if (corrupt !== undefined) {
        return { pending: this.#write(hint, undefined, emptyBytes, corrupt), result: undefined };
      }
      if (existing === undefined) return { pending, result: undefined };
      const row = ownedCopy(existing);
      const written = this.#write(hint, row, row, undefined);
      // A scan may already have counted the corrupt row.
      this.#store.recount();
      return { pending: written, result: row };
    });
  }

  /** Writes the row and its counter updates to storage. */
  #write(
    hint: RecordKey,
    previous: Buffer | undefined,
    row: Buffer,
    corrupt: Buffer | undefined,
  ): PendingWrite {
    const { storageKey } = hint;
    this.#changedAtMs[hint.slot] = this.#system.clock.monotonicMs();
    const counters: CounterChange[] = [];
    const add = (index: number, by: number): number => counters.push({ index, add: by });
    const subtract = (index: number, by: number): number => counters.push({ index, add: -by });
    const exists = row.length > 0;
    if (previous !== undefined) countHint(storageKey, previous, subtract);
    // A row that the engine cannot read was not counted by any scan.
    else if (corrupt !== undefined && corrupt.length > 0)
      countHintRow(storageKey, corrupt, subtract);
    if (exists) countHint(storageKey, row, add);
    const changes = [{ key: storageKey, row: exists ? row : undefined, previous }];
    const grownBytes = hintGrowthBytes(hint, previous ?? corrupt, row);
    const sinceMs = hintCreatedAtMs(exists ? row : previous);
    const pending = this.#rows.write(hint, row, previous === undefined, changes, counters);
    this.#trackCommit(pending, grownBytes, sinceMs);
    if (corrupt !== undefined) this.#logCorruptHint(pending);
    return pending;
  }

  #trackCommit(pending: PendingWrite, grownBytes: number, sinceMs: number): void {
    const exists = pending.row.length > 0;
    this.#uncommittedBytes += grownBytes;
    const onSettled = (): void => {
      this.#uncommittedBytes -= grownBytes;
    };
    pending.afterCommit(undefined).listen(() => {
      onSettled();
      if (exists) this.#oldest.added(sinceMs);
      else this.#oldest.removed(sinceMs, this.pending);
    }, onSettled);
  }

  #logCorruptHint(pending: PendingWrite): void {
    const { target, dataKey } = parseHintKey(pending.recordKey.storageKey);
    const fields = {
      target: target.toString('hex'),
      key: dataKey.toString('hex', 0, maxLoggedBytes),
    };
    pending.afterCommit(undefined).listen(
      () => this.#system.log.warning('a corrupt hint was removed: its content is lost', fields),
      () => {},
    );
  }
}

/** Returns the wall-clock time at which a hint was first stored, or 0 if unknown. */
export function hintCreatedAtMs(row: Buffer | undefined): number {
  return row === undefined ? 0 : readRecordStatus(row).dueAtMs;
}

/**
 * Returns the change in stored bytes when `after` replaces `before`. An empty row counts as zero.
 */
export function hintGrowthBytes(
  hint: RecordKey,
  before: Buffer | undefined,
  after: Buffer,
): number {
  const bytesOf = (row: Buffer | undefined): number =>
    row === undefined || row.length === 0 ? 0 : hintBytes(hint.storageKey, row);
  return bytesOf(after) - bytesOf(before);
}

/**
 * Returns the record key for a hint key. If a corrupt key cannot be parsed, the slot and hash
 * default to zero.
 */
function parseHintRecordKey(key: Buffer): RecordKey {
  try {
    const { db, slot, memoryHash } = parseRecordKey(parseHintKey(key).dataKey);
    return new RecordKey(db, slot, memoryHash, key);
  } catch (error) {
    if (!(error instanceof StoreError)) throw error;
    return new RecordKey(0, 0, 0, key);
  }
}
