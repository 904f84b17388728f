/**
 * Reads the records of a leaf, to compare them one by one, and checks the hash trees on the way: if
 * the hashes of the rows do not add up to the leaf, the leaf is corrected. That happens after a
 * corrupt record was replaced, because its old hash was unknown.
 */
import type { Hash64 } from '../../base/keyed-hash.ts';
import { isSame } from '../../base/keyed-hash.ts';
import type { Clock } from '../../base/runtime/ports.ts';
import { wallMsOf } from '../../model/causal/stamp-clock.ts';
import {
  databaseOf,
  dataRange,
  justAbove,
  positionOf,
  slotRange,
} from '../../storage/engine/keys.ts';
import type { Cursor, Put, Range } from '../../storage/engine/storage.ts';
import type { Store } from '../../storage/engine/store.ts';
import { type Place, placeOfStorageKey } from '../../storage/records/place.ts';
import { isDead, newestStampIn } from '../../storage/records/stored-record.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import type { HashTrees } from './hash-trees.ts';
import { leafPositions, leavesPerSlot } from './leaves.ts';

export interface LeafEntry extends Hash64 {
  readonly place: Place;
  /** Its newest write may still be under way to other owners. */
  readonly isFresh: boolean;
  /** It has no live value, so its owners may be about to forget it. */
  readonly isDead: boolean;
}

export interface LeafRecords {
  readonly entries: readonly LeafEntry[];
  /** The places of corrupt rows. */
  readonly corrupt: readonly Place[];
}

/** Records that follow one another in the order of the storage, and where the next one may be. */
export interface Stretch extends LeafRecords {
  readonly end: Buffer;
}

/** How many rows are read at once. */
const chunkRows = 256;
/**
 * A leaf with more rows is compared stretch by stretch: all elements of a key share a leaf, and a
 * million of them would fill the memory of both sides.
 */
export const stretchRows = 5000;
/** An owner that lacks a write after so long will not get it without help. */
const freshMs = 2000;

export class LeafReader {
  readonly #store: Store;
  readonly #replica: Replica;
  readonly #trees: HashTrees;
  readonly #clock: Clock;
  /** How many leaves were found wrong since the start. */
  recounted = 0;

  constructor(store: Store, replica: Replica, trees: HashTrees, clock: Clock) {
    this.#store = store;
    this.#replica = replica;
    this.#trees = trees;
    this.#clock = clock;
  }

  async read(leaf: number): Promise<LeafRecords> {
    const before = this.#trees.leaf(leaf);
    const records = await this.stretch(rangeOf(leaf), Number.POSITIVE_INFINITY);
    await this.confirm(leaf, before, sumOf(records.entries));
    return records;
  }

  /** As `read`; undefined: the leaf is a large one. */
  async readSmall(leaf: number): Promise<LeafRecords | undefined> {
    const before = this.#trees.leaf(leaf);
    const range = rangeOf(leaf);
    const records = await this.stretch(range);
    if (records.end !== range.to) return undefined;
    await this.confirm(leaf, before, sumOf(records.entries));
    return records;
  }

  /** The first records of a range. */
  async stretch(range: Range, rowsMax: number = stretchRows): Promise<Stretch> {
    const entries: LeafEntry[] = [];
    const corrupt: Place[] = [];
    const nowMs = this.#clock.wallMs();
    const end = await this.#each(this.#store.cursor(range), rowsMax, ({ key, value }, hash) => {
      const place = placeOfStorageKey(key);
      if (hash === undefined) corrupt.push(place);
      else if ((hash.low | hash.high) !== 0) entries.push(entryOf(place, value, hash, nowMs));
    });
    return { entries, corrupt, end: end ?? range.to };
  }

  /** The hash of the first rows of a range, for which nothing of them is kept. */
  async sum(range: Range): Promise<Pick<Stretch, 'end'> & { readonly hash: Hash64 }> {
    const sum = { low: 0, high: 0 };
    const end = await this.#each(this.#store.cursor(range), stretchRows, (_, hash) => {
      if (hash !== undefined) include(sum, hash);
    });
    return { hash: sum, end: end ?? range.to };
  }

  /**
   * Corrects a leaf whose rows, read since it was `before`, add up to something else. They may or
   * may not include writes committed meanwhile.
   */
  async confirm(leaf: number, before: Hash64, sum: Hash64): Promise<void> {
    const isQuiet = isSame(before, this.#trees.leaf(leaf));
    if (isQuiet && !isSame(before, sum)) await this.check(Math.floor(leaf / leavesPerSlot));
  }

  /**
   * Reads a slot and corrects its leaves; returns the places of corrupt rows. Writes do not disturb
   * it: rows and leaves are compared as of one turn in which no batch is in flight, and the
   * difference is corrected later.
   */
  async check(slot: number): Promise<readonly Place[]> {
    await this.#store.write([]);
    const snapshot = this.#store.snapshot();
    try {
      const first = slot * leavesPerSlot;
      const sums = Array.from({ length: leavesPerSlot }, (_, at) => this.#trees.leaf(first + at));
      const corrupt: Place[] = [];
      const cursor = snapshot.cursor(slotRange(slot, slot + 1));
      await this.#each(cursor, Number.POSITIVE_INFINITY, ({ key }, hash) => {
        const sum = sums[Math.floor(positionOf(key) / leafPositions) - first];
        if (hash === undefined) corrupt.push(placeOfStorageKey(key));
        else if (sum !== undefined) include(sum, hash);
      });
      for (const [at, by] of sums.entries()) {
        if ((by.low | by.high) === 0) continue;
        this.recounted += 1;
        this.#trees.correct(first + at, by);
      }
      return corrupt;
    } finally {
      await snapshot.close();
    }
  }

  /**
   * Shows each row with its hash; without one if it is corrupt. Answers where it stopped, if that
   * was before the end.
   */
  async #each(
    cursor: Cursor,
    rowsMax: number,
    show: (row: Put, hash: Hash64 | undefined) => void,
  ): Promise<Buffer | undefined> {
    try {
      for (let count = 0; ; ) {
        const rows = await cursor.next(Math.min(chunkRows, rowsMax - count));
        for (const row of rows) show(row, this.#hashOf(row));
        count += rows.length;
        const last = rows.at(-1);
        if (last === undefined) return undefined;
        if (count >= rowsMax) return justAbove(last.key);
      }
    } finally {
      await cursor.close();
    }
  }

  #hashOf({ key, value }: Put): Hash64 | undefined {
    if (!this.#store.sound(key, value)) return undefined;
    return this.#trees.hashOf(key, value, this.#replica.flushed.of(databaseOf(key)));
  }
}

function entryOf(place: Place, row: Buffer, hash: Hash64, nowMs: number): LeafEntry {
  return {
    ...hash,
    place,
    isFresh: Math.abs(wallMsOf(newestStampIn(row)) - nowMs) < freshMs,
    isDead: isDead(row, nowMs),
  };
}

export function rangeOf(leaf: number): Range {
  return dataRange(leaf * leafPositions, (leaf + 1) * leafPositions);
}

function sumOf(entries: readonly LeafEntry[]): Hash64 {
  const sum = { low: 0, high: 0 };
  for (const entry of entries) include(sum, entry);
  return sum;
}

export function include(sum: Hash64, { low, high }: Hash64): void {
  sum.low ^= low;
  sum.high ^= high;
}
