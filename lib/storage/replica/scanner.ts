/**
 * Iterates over stored records in key order for SCAN, RANDOMKEY and eviction. A cursor is the first position
 * (slot * 2^32 + hash32) not yet returned, so the server keeps no state between pages. A page never
 * splits a `scanCursorStep`, so a key that exists throughout the scan is never skipped, and is not
 * repeated if the data is unchanged.
 */

import { emptyBytes } from '../../base/bytes.ts';
import { StoreError } from '../../base/errors.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import { newWinnerView } from '../../model/causal/record-codec.ts';
import type { SlotSet } from '../../model/ring/slot-set.ts';
import { slotCount } from '../../model/ring/slots.ts';
import { collectionKeyOf, elementRange, isElementKey } from '../engine/element-keys.ts';
import {
  databaseOf,
  dataRange,
  hasClientKeyPrefix,
  parseDataKey,
  scanCursorStep,
  scanPositionOf,
  slotAt,
} from '../engine/keys.ts';
import type { Cursor, KeyRange, StorageEntry } from '../engine/storage.ts';
import type { Store } from '../engine/store.ts';
import { countedRecordState, liveKeysCounter } from '../records/counters.ts';
import { DamagedKeyList } from './indexes/key-lists.ts';
import type { Replica } from './replica.ts';
import type { SlotCount } from './rows/slot-counts.ts';
import type { ScanRank } from './value-reader.ts';

export interface ScanPage {
  /** The position at which to continue; undefined at the end. */
  readonly next: number | undefined;
  readonly keys: readonly Buffer[];
}

/**
 * An entry that a replica sends to the coordinator of a scan, which merges the pages of several
 * replicas.
 */
export interface ReplicaScanEntry extends ScanRank {
  readonly position: number;
  readonly key: Buffer;
}

export interface ReplicaScanPage {
  /** The first position that the page does not cover; undefined if it covers all. */
  readonly next: number | undefined;
  readonly entries: readonly ReplicaScanEntry[];
}

/** The scan positions [`from`, `to`), restricted to `slots`. */
export interface ScanRange {
  readonly from: number;
  readonly to: number;
  /** Defaults to all slots. */
  readonly slots?: SlotSet | undefined;
  /** If set, only live keys that start with these bytes are wanted. */
  readonly prefix?: Buffer | undefined;
}

/** Exclusive upper bound of all scan positions. */
export const scanPositionEnd = slotCount * 2 ** 32;

/** How many rows are read at once. */
const fetchRows = 1024;
/**
 * Limits the rows examined per page, including those of other databases, to a multiple of the
 * requested count. The minimum allows a few milliseconds of work so that sparse scans make
 * progress.
 */
const workFactor = 10;
const minWork = 2048;
/** Reading a key through its list costs about as much as passing over this many rows. */
const rowsPerListedKey = 4;
const minSampleRows = 50;
const minListedRecords = 5000;

type OpenCursor = (range: KeyRange) => Cursor;

export class KeyScanner {
  readonly #replica: Replica;
  readonly #store: Store;
  readonly #system: System;

  constructor(replica: Replica, store: Store, system: System) {
    this.#replica = replica;
    this.#store = store;
    this.#system = system;
  }

  /**
   * Returns about `count` visible keys of `db` that have the prefix, starting at position `from`.
   * Corrupt records are skipped, because no other replica is consulted and the remaining keys must
   * still be listed.
   */
  async page(db: number, from: number, count: number, prefix?: Buffer): Promise<ScanPage> {
    const range = { from, to: scanPositionEnd, prefix };
    const { next, found } = await this.#collect(db, range, count, (key, row) =>
      unlessCorrupt(() => this.#isLiveKeyOf(db, key, row, prefix))
        ? parseDataKey(key).key
        : undefined,
    );
    return { next, keys: found };
  }

  /** Like `page`, but returns what `select` makes of each key's storage key and row, live or not. */
  select<T>(
    db: number,
    from: number,
    count: number,
    select: (key: Buffer, row: Buffer) => T | undefined,
  ): Promise<{ next: number | undefined; found: readonly T[] }> {
    return this.#collect(db, { from, to: scanPositionEnd }, count, (key, row) =>
      unlessCorrupt(() => this.#isKeyOf(db, key, row)) ? select(key, row) : undefined,
    );
  }

  /**
   * Returns about `count` entries of `db` for a scan across replicas. Without a prefix, deleted and
   * expired records are included, because another replica may still have the key; the entry with the
   * highest (order, timestamp) wins.
   */
  async ringPage(db: number, range: ScanRange, count: number): Promise<ReplicaScanPage> {
    const { prefix } = range;
    const { next, found } = await this.#collect(db, range, count, (key, row) => {
      const isWanted = prefix
        ? this.#isLiveKeyOf(db, key, row, prefix)
        : this.#isKeyOf(db, key, row);
      const rank = isWanted && this.#replica.valueReader.rankOf(db, row);
      return rank
        ? { position: scanPositionOf(key), key: parseDataKey(key).key, ...rank }
        : undefined;
    });
    return { next, entries: found };
  }

  /** Returns about `count` results of `select`. Uses, extends or creates the database's key list. */
  async #collect<T>(
    db: number,
    range: ScanRange,
    count: number,
    select: (key: Buffer, row: Buffer) => T | undefined,
  ): Promise<{ next: number | undefined; found: readonly T[] }> {
    const { keyLists } = this.#replica;
    const list = keyLists.of(db);
    const completeBelow = list?.completeBelow ?? 0;
    const found: T[] = [];
    const take = (key: Buffer, row: Buffer): boolean => {
      const result = select(key, row);
      if (result !== undefined) found.push(result);
      return result !== undefined;
    };
    if (range.from < completeBelow) {
      const to = Math.min(range.to, completeBelow);
      try {
        const next = await this.#walk({ ...range, to }, count, take, (keys) =>
          keyLists.cursor(db, keys, range.prefix),
        );
        if (keyLists.of(db) === list)
          return { next: next ?? (to < range.to ? to : undefined), found };
      } catch (error) {
        if (!(error instanceof DamagedKeyList)) throw error;
      }
      return this.#collect(db, range, count, select);
    }
    const keys: Buffer[] = [];
    let rows = 0;
    const next = await this.#walk(range, count, (key, row) => {
      rows += 1;
      if (databaseOf(key) === db && unlessCorrupt(() => isElementKey(key)) === false)
        keys.push(key);
      return take(key, row);
    });
    if (range.slots !== undefined || range.from !== completeBelow) return { next, found };
    if (list !== undefined) await keyLists.extend(db, list, keys, next ?? range.to);
    else if (this.#needsKeyList(rows, keys.length) && (await keyLists.create(db)))
      return this.#collect(db, range, count, select);
    return { next, found };
  }

  /** Judges by the first page of a scan. */
  #needsKeyList(rows: number, keys: number): boolean {
    return (
      this.#store.records >= minListedRecords &&
      rows >= minSampleRows &&
      rows > rowsPerListedKey * keys
    );
  }

  /** Counts the keys of `db` in these slots, and those with an expiry, by reading all of them. */
  async count(db: number, slots: SlotSet): Promise<SlotCount> {
    const view = newWinnerView();
    const timestamp = this.#replica.flushed.of(db);
    let keys = 0;
    let expires = 0;
    let from: number | undefined = 0;
    while (from !== undefined) {
      from = await this.#walk({ from, to: scanPositionEnd, slots }, fetchRows, (key, row) => {
        if (unlessCorrupt(() => this.#isKeyOf(db, key, row)) !== true) return false;
        const state = countedRecordState(row, timestamp, view);
        if (state === 'live' || state === 'expiring') keys += 1;
        if (state === 'expiring') expires += 1;
        return true;
      });
    }
    return { keys, expires };
  }

  /**
   * Passes rows from the requested slots to `take` until it has accepted `count`, stopping only at
   * a cursor step boundary. Returns the position at which to resume.
   */
  async #walk(
    { from, to, slots }: ScanRange,
    count: number,
    take: (key: Buffer, row: Buffer) => boolean,
    open: OpenCursor = (range) => this.#store.cursor(range),
  ): Promise<number | undefined> {
    const maxWork = Math.max(count * workFactor, minWork);
    let work = 0;
    let taken = 0;
    let last = -1;
    let start = nextPositionInSlots(from, slots);
    while (start < to) {
      const end = Math.min(to, endOfSlotRun(start, slots));
      const before = work;
      const range = { ...dataRange(start, end), skipsElements: true };
      let cursor = open(range);
      let read = count + 1;
      try {
        for (;;) {
          const rows = await cursor.next(Math.min(fetchRows, read));
          read *= 2;
          if (rows.length === 0) break;
          for (const { key, value } of rows) {
            const exact = scanPositionOf(key);
            const position = exact - (exact % scanCursorStep);
            const full = taken >= count || work >= maxWork;
            if (full && position !== last) return position;
            last = position;
            work += 1;
            if (take(key, value)) taken += 1;
          }
          const seekKey = unlessCorrupt(() => keyAfterElements(rows));
          if (seekKey === undefined) continue;
          await cursor.close();
          cursor = open({ ...range, from: seekKey });
        }
      } finally {
        await cursor.close();
      }
      // Skip runs of empty slots with a single seek.
      start = nextPositionInSlots(
        work > before ? end : await this.#firstFrom(end, to, open),
        slots,
      );
    }
    return undefined;
  }

  /** Returns the position of the first record in [`from`, `to`), or `to` if there is none. */
  async #firstFrom(from: number, to: number, open: OpenCursor): Promise<number> {
    if (from >= to) return to;
    const cursor = open(dataRange(from, to));
    try {
      const [first] = await cursor.next(1);
      return first === undefined ? to : scanPositionOf(first.key);
    } finally {
      await cursor.close();
    }
  }

  /**
   * Returns the first key of `db` after a random position, or undefined if the database is empty.
   */
  async randomKey(db: number): Promise<Buffer | undefined> {
    if (this.#store.counter(liveKeysCounter(db)) === 0) return undefined;
    const start = this.#system.random.u48() % scanPositionEnd;
    for (const from of [start, 0]) {
      let next: number | undefined = from;
      while (next !== undefined) {
        const page: ScanPage = await this.page(db, next, 1);
        const pick = page.keys[this.#system.random.below(Math.max(1, page.keys.length))];
        if (pick !== undefined) return pick;
        next = page.next;
      }
    }
    return undefined;
  }

  /** Like `isKeyOf` for a live key with the prefix. Other keys are ruled out before their rows are read. */
  #isLiveKeyOf(db: number, key: Buffer, row: Buffer, prefix: Buffer = emptyBytes): boolean {
    if (!hasClientKeyPrefix(key, prefix) || !this.#isKeyOf(db, key, row)) return false;
    return this.#replica.valueReader.isVisible(db, row);
  }

  /** True if this is a top-level key of `db`. Throws `corrupt` if its key or row is damaged. */
  #isKeyOf(db: number, key: Buffer, row: Buffer): boolean {
    if (isElementKey(key) || databaseOf(key) !== db) return false;
    if (!this.#store.verify(key, row)) throw new StoreError('corrupt');
    return true;
  }
}

function unlessCorrupt<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch (error) {
    if (!(error instanceof StoreError && error.code === 'corrupt')) throw error;
    return undefined;
  }
}

/**
 * If the page ends with several elements of one collection, returns the key to seek to in order to
 * skip the rest.
 */
function keyAfterElements(rows: readonly StorageEntry[]): Buffer | undefined {
  const [early, last] = [rows.at(-seekThreshold)?.key, rows.at(-1)?.key];
  if (early === undefined || last === undefined || !isElementKey(early)) return undefined;
  const parentKey = collectionKeyOf(last);
  return collectionKeyOf(early).equals(parentKey) ? elementRange(parentKey).to : undefined;
}

/** Skipping this many rows costs as much as opening a new cursor. */
const seekThreshold = 8;

/** Returns the first position at or after `position` that is in one of the slots. */
function nextPositionInSlots(position: number, slots: SlotSet | undefined): number {
  if (slots === undefined) return position;
  const slot = slots.nextFrom(slotAt(position));
  return Math.max(position, slot * 2 ** 32);
}

/** Returns the first position after `position` that is outside the slots. */
function endOfSlotRun(position: number, slots: SlotSet | undefined): number {
  if (slots === undefined) return scanPositionEnd;
  let slot = slotAt(position) + 1;
  while (slots.has(slot)) slot += 1;
  return slot * 2 ** 32;
}
