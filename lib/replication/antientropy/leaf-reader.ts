/**
 * Reads the records of a Merkle tree leaf for a record-by-record comparison, and verifies the leaf
 * in passing. If the row hashes do not XOR to the leaf hash, the leaf is corrected. This happens
 * after a corrupt record is replaced, because its old hash was unknown.
 */
import type { Hash64 } from '../../base/keyed-hash.ts';
import { hash64Equals } from '../../base/keyed-hash.ts';
import type { Clock } from '../../base/runtime/ports.ts';
import { timestampToMs } from '../../model/causal/stamp-clock.ts';
import {
  databaseOf,
  dataRange,
  keySuccessor,
  scanPositionOf,
  slotRange,
} from '../../storage/engine/keys.ts';
import type { Cursor, KeyRange, StorageEntry } from '../../storage/engine/storage.ts';
import type { Store } from '../../storage/engine/store.ts';
import { parseRecordKey, type RecordKey } from '../../storage/records/place.ts';
import { isDeadRow, maxTimestampInRow } from '../../storage/records/stored-record.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import type { HashTrees } from './hash-trees.ts';
import { leafPositions, leavesPerSlot } from './leaves.ts';

export interface LeafEntry extends Hash64 {
  readonly place: RecordKey;
  /** True if the record's latest write may still be in flight to other owners. */
  readonly isFresh: boolean;
  /** True if the record has no live value, so its owners may be about to purge it. */
  readonly isDead: boolean;
}

export interface LeafRecords {
  readonly entries: readonly LeafEntry[];
  /** Keys of the rows that fail their checksum. */
  readonly corrupt: readonly RecordKey[];
}

/** Consecutive records in storage order. `end` is the key at which the next segment starts. */
export interface Stretch extends LeafRecords {
  readonly end: Buffer;
}

const chunkRows = 256;
/**
 * Leaves with more rows are compared in segments of this size. All elements of a collection share a
 * leaf, and loading a million of them would exhaust memory on both nodes.
 */
export const stretchRows = 5000;
/** A write older than this is no longer in flight, so an owner that lacks it needs a repair. */
const freshMs = 2000;

export class LeafReader {
  readonly #store: Store;
  readonly #replica: Replica;
  readonly #trees: HashTrees;
  readonly #clock: Clock;
  /** Number of leaves corrected since startup. */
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

  /** Like `read`, but returns undefined if the leaf does not fit in one segment. */
  async readSmall(leaf: number): Promise<LeafRecords | undefined> {
    const before = this.#trees.leaf(leaf);
    const range = rangeOf(leaf);
    const records = await this.stretch(range);
    if (records.end !== range.to) return undefined;
    await this.confirm(leaf, before, sumOf(records.entries));
    return records;
  }

  /** Reads records from the start of `range`, up to the row limit. */
  async stretch(range: KeyRange, rowsMax: number = stretchRows): Promise<Stretch> {
    const entries: LeafEntry[] = [];
    const corrupt: RecordKey[] = [];
    const nowMs = this.#clock.wallMs();
    const end = await this.#each(this.#store.cursor(range), rowsMax, ({ key, value }, hash) => {
      const place = parseRecordKey(key);
      if (hash === undefined) corrupt.push(place);
      else if ((hash.low | hash.high) !== 0) entries.push(entryOf(place, value, hash, nowMs));
    });
    return { entries, corrupt, end: end ?? range.to };
  }

  /** Hashes the first segment of `range` without retaining its rows. */
  async sum(range: KeyRange): Promise<Pick<Stretch, 'end'> & { readonly hash: Hash64 }> {
    const sum = { low: 0, high: 0 };
    const end = await this.#each(this.#store.cursor(range), stretchRows, (_, hash) => {
      if (hash !== undefined) include(sum, hash);
    });
    return { hash: sum, end: end ?? range.to };
  }

  /**
   * Rechecks a leaf if `sum`, the hash of its rows, differs from `before`, the leaf hash when
   * reading started. Does nothing if the leaf has changed since, because the rows may or may not
   * include those writes.
   */
  async confirm(leaf: number, before: Hash64, sum: Hash64): Promise<void> {
    const isQuiet = hash64Equals(before, this.#trees.leaf(leaf));
    if (isQuiet && !hash64Equals(before, sum)) await this.check(Math.floor(leaf / leavesPerSlot));
  }

  /**
   * Scans a slot, corrects its leaves and returns the keys of corrupt rows. Safe under concurrent
   * writes: the snapshot and the leaf hashes are taken in the same tick, with no batch in flight,
   * and only their difference is applied afterwards.
   */
  async check(slot: number): Promise<readonly RecordKey[]> {
    await this.#store.write([]);
    const snapshot = this.#store.snapshot();
    try {
      const first = slot * leavesPerSlot;
      const sums = Array.from({ length: leavesPerSlot }, (_, at) => this.#trees.leaf(first + at));
      const corrupt: RecordKey[] = [];
      const cursor = snapshot.cursor(slotRange(slot, slot + 1));
      await this.#each(cursor, Number.POSITIVE_INFINITY, ({ key }, hash) => {
        const sum = sums[Math.floor(scanPositionOf(key) / leafPositions) - first];
        if (hash === undefined) corrupt.push(parseRecordKey(key));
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
   * Calls `visit` with each row and its hash (undefined if the row is corrupt). Returns the key to
   * resume from, or undefined at the end of the range.
   */
  async #each(
    cursor: Cursor,
    rowsMax: number,
    show: (row: StorageEntry, hash: Hash64 | undefined) => void,
  ): Promise<Buffer | undefined> {
    try {
      for (let count = 0; ; ) {
        const rows = await cursor.next(Math.min(chunkRows, rowsMax - count));
        for (const row of rows) show(row, this.#hashOf(row));
        count += rows.length;
        const last = rows.at(-1);
        if (last === undefined) return undefined;
        if (count >= rowsMax) return keySuccessor(last.key);
      }
    } finally {
      await cursor.close();
    }
  }

  #hashOf({ key, value }: StorageEntry): Hash64 | undefined {
    if (!this.#store.verify(key, value)) return undefined;
    return this.#trees.hashOf(key, value, this.#replica.flushed.of(databaseOf(key)));
  }
}

function entryOf(place: RecordKey, row: Buffer, hash: Hash64, nowMs: number): LeafEntry {
  return {
    ...hash,
    place,
    isFresh: Math.abs(timestampToMs(maxTimestampInRow(row)) - nowMs) < freshMs,
    isDead: isDeadRow(row, nowMs),
  };
}

export function rangeOf(leaf: number): KeyRange {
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
