/**
 * Walks over the stored records in their order, slot by slot, for SCAN and RANDOMKEY. A cursor is
 * slot * 2^32 + hash32 and names the first position not yet shown, so nothing is remembered between
 * two pages; all keys of one step (`positionStep`) come in one page, so a key that was there
 * throughout is never skipped and never shown twice at rest.
 */
import { StoreError } from '../../base/errors.ts';
import type { System } from '../../base/runtime/ports.ts';
import { newWinnerView } from '../../model/causal/record-codec.ts';
import type { SlotSet } from '../../model/ring/slot-set.ts';
import { slotCount } from '../../model/ring/slots.ts';
import { elementRange, headOf, isElement } from '../engine/element-keys.ts';
import {
  type DataKey,
  dataRange,
  parseDataKey,
  positionOf,
  positionStep,
  slotAt,
} from '../engine/keys.ts';
import type { Put } from '../engine/storage.ts';
import type { Store } from '../engine/store.ts';
import { countedAs, tallyLive } from '../records/tallies.ts';
import type { Rank } from './plain-reader.ts';
import type { Replica } from './replica.ts';
import type { SlotCount } from './rows/slot-counts.ts';

export interface ScanPage {
  /** The position at which to continue; undefined at the end. */
  readonly next: number | undefined;
  readonly keys: readonly Buffer[];
}

/**
 * An entry that a replica sends to the coordinator of a scan, which merges the pages of several
 * replicas.
 */
export interface RingEntry extends Rank {
  readonly position: number;
  readonly key: Buffer;
}

export interface RingPage {
  /** The first position that the page does not cover; undefined if it covers all. */
  readonly next: number | undefined;
  readonly entries: readonly RingEntry[];
}

/** Positions up to, not including, `to`, and only those in `slots`. */
export interface Stretch {
  readonly from: number;
  readonly to: number;
  /** If left out, all slots. */
  readonly slots?: SlotSet | undefined;
}

/** The position after all others. */
export const positionEnd = slotCount * 2 ** 32;

/** How many rows are read at once. */
const chunkRows = 256;
/**
 * How many records a page may skip because other databases are in between: a multiple of its count,
 * and at least some milliseconds' worth, for a client that looks for few keys among many.
 */
const workFactor = 10;
const workMin = 2048;

export class Scanner {
  readonly #replica: Replica;
  readonly #store: Store;
  readonly #system: System;

  constructor(replica: Replica, store: Store, system: System) {
    this.#replica = replica;
    this.#store = store;
    this.#system = system;
  }

  /**
   * About `count` visible keys of `db`, from a position on. Corrupt records are passed over: this
   * node is asked alone, and must still show the others.
   */
  async page(db: number, from: number, count: number): Promise<ScanPage> {
    const keys: Buffer[] = [];
    const next = await this.#walk({ from, to: positionEnd }, count, (key, row) => {
      const parsed = unlessCorrupt(() => this.#parsed(db, key, row));
      if (parsed === undefined) return false;
      const visible = this.#replica.plainReader.isVisible(db, row);
      if (visible) keys.push(parsed.key);
      return visible;
    });
    return { next, keys };
  }

  /**
   * About `count` entries of `db` in a stretch of positions. Deleted and expired records are
   * included, because another replica may still show their keys: the entry of a key with the
   * highest (order, stamp) decides.
   */
  async ringPage(db: number, stretch: Stretch, count: number): Promise<RingPage> {
    const entries: RingEntry[] = [];
    const next = await this.#walk(stretch, count, (key, row) => {
      const parsed = this.#parsed(db, key, row);
      const rank = parsed && this.#replica.plainReader.rankOf(db, row);
      if (parsed === undefined || rank === undefined) return false;
      entries.push({ position: positionOf(key), key: parsed.key, ...rank });
      return true;
    });
    return { next, entries };
  }

  /** Counts the keys of `db` in these slots, and those with an expiry, by reading all of them. */
  async count(db: number, slots: SlotSet): Promise<SlotCount> {
    const view = newWinnerView();
    const stamp = this.#replica.flushed.of(db);
    let keys = 0;
    let expires = 0;
    let from: number | undefined = 0;
    while (from !== undefined) {
      from = await this.#walk({ from, to: positionEnd, slots }, chunkRows, (key, row) => {
        if (unlessCorrupt(() => this.#parsed(db, key, row)) === undefined) return false;
        const standing = countedAs(row, stamp, view);
        if (standing === 'live' || standing === 'expiring') keys += 1;
        if (standing === 'expiring') expires += 1;
        return true;
      });
    }
    return { keys, expires };
  }

  /**
   * Passes whole steps to `take` until it has taken `count`; returns where to continue. Reads only
   * slots that were asked for.
   */
  async #walk(
    { from, to, slots }: Stretch,
    count: number,
    take: (key: Buffer, row: Buffer) => boolean,
  ): Promise<number | undefined> {
    const workMax = Math.max(count * workFactor, workMin);
    let work = 0;
    let taken = 0;
    let last = -1;
    let start = nextWanted(from, slots);
    while (start < to) {
      const end = Math.min(to, endOfWanted(start, slots));
      const before = work;
      const range = dataRange(start, end);
      let cursor = this.#store.cursor(range);
      let read = count + 1;
      try {
        for (;;) {
          const rows = await cursor.next(Math.min(chunkRows, read));
          read *= 2;
          if (rows.length === 0) break;
          for (const { key, value } of rows) {
            const exact = positionOf(key);
            const position = exact - (exact % positionStep);
            const full = taken >= count || work >= workMax;
            if (full && position !== last) return position;
            last = position;
            work += 1;
            if (take(key, value)) taken += 1;
          }
          const behind = unlessCorrupt(() => behindElements(rows));
          if (behind === undefined) continue;
          await cursor.close();
          cursor = this.#store.cursor({ ...range, from: behind });
        }
      } finally {
        await cursor.close();
      }
      // Many slots without a record are passed in one go.
      start = nextWanted(work > before ? end : await this.#firstFrom(end, to), slots);
    }
    return undefined;
  }

  /** The position of the first record from this one on; `to` if there is none before that. */
  async #firstFrom(from: number, to: number): Promise<number> {
    if (from >= to) return to;
    const cursor = this.#store.cursor(dataRange(from, to));
    try {
      const [first] = await cursor.next(1);
      return first === undefined ? to : positionOf(first.key);
    } finally {
      await cursor.close();
    }
  }

  /** A key of `db`, the first one after a random position; undefined if there is none. */
  async randomKey(db: number): Promise<Buffer | undefined> {
    if (this.#store.tally(tallyLive(db)) === 0) return undefined;
    const start = this.#system.random.u48() % positionEnd;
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

  /** undefined if the key is in another database, or the row that of an element. */
  #parsed(db: number, key: Buffer, row: Buffer): DataKey | undefined {
    const parsed = parseDataKey(key);
    if (parsed.db !== db || parsed.element.length > 0) return undefined;
    if (!this.#store.sound(key, row)) throw new StoreError('corrupt');
    return parsed;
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

/** Where to go on if the last of these rows are elements of one key; undefined: with the next. */
function behindElements(rows: readonly Put[]): Buffer | undefined {
  const [early, last] = [rows.at(-elementsMany)?.key, rows.at(-1)?.key];
  if (early === undefined || last === undefined || !isElement(early)) return undefined;
  const head = headOf(last);
  return headOf(early).equals(head) ? elementRange(head).to : undefined;
}

/** Reading past so many rows costs as much as a new cursor. */
const elementsMany = 8;

/** The first position from this one on that is in one of the slots. */
function nextWanted(position: number, slots: SlotSet | undefined): number {
  if (slots === undefined) return position;
  const slot = slots.nextFrom(slotAt(position));
  return Math.max(position, slot * 2 ** 32);
}

/** The first position behind this one that is in none of the slots. */
function endOfWanted(position: number, slots: SlotSet | undefined): number {
  if (slots === undefined) return positionEnd;
  let slot = slotAt(position) + 1;
  while (slots.has(slot)) slot += 1;
  return slot * 2 ** 32;
}
