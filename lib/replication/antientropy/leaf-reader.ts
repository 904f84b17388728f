/**
 * Reads the records of a Merkle tree leaf for a record-by-record comparison, and verifies the leaf
 * in passing. If the row hashes do not XOR to the leaf hash, the leaf is corrected. This happens
 * after a corrupt record is replaced, because its old hash was unknown.
 */

import type { Hash64 } from '../../base/keyed-hash.ts';
import { hash64Equals } from '../../base/keyed-hash.ts';
import { expiryTimeMs } from '../../base/runtime/expiry-time.ts';
import type { Clock } from '../../base/runtime/interfaces.ts';
import { timestampToMs } from '../../model/causal/hybrid-clock.ts';
import {
  databaseOf,
  dataRange,
  keySuccessor,
  scanPositionOf,
  slotRange,
} from '../../storage/engine/keys.ts';
import type { Cursor, KeyRange, Snapshot, StorageEntry } from '../../storage/engine/storage.ts';
import type { Store } from '../../storage/engine/store.ts';
import { parseRecordKey, type RecordKey } from '../../storage/records/record-key.ts';
import { isDeadRow, maxTimestampInRow } from '../../storage/records/stored-record.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import { leavesPerSlot, positionsPerLeaf } from './leaves.ts';
import type { MerkleTrees } from './merkle-trees.ts';

export interface LeafEntry extends Hash64 {
  readonly recordKey: RecordKey;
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
export interface LeafSegment extends LeafRecords {
  readonly end: Buffer;
}

interface SlotComparison extends Pick<LeafRecords, 'corrupt'> {
  /** For each leaf, the XOR of its hash and the hashes of its rows. It is zero if they match. */
  readonly differences: readonly Hash64[];
}

const rowsPerRead = 256;
/**
 * Leaves with more rows are compared in segments of this size. All elements of a collection share a
 * leaf, and loading a million of them would exhaust memory on both nodes.
 */
const segmentRows = 5000;
/** A write older than this is no longer in flight, so an owner that lacks it needs a repair. */
const freshMs = 2000;

export class LeafReader {
  readonly #store: Store;
  readonly #replica: Replica;
  readonly #trees: MerkleTrees;
  readonly #clock: Clock;
  /** Number of leaves corrected since startup. */
  correctedLeaves = 0;

  constructor(store: Store, replica: Replica, trees: MerkleTrees, clock: Clock) {
    this.#store = store;
    this.#replica = replica;
    this.#trees = trees;
    this.#clock = clock;
  }

  /** Reads and verifies a leaf. Returns undefined if it does not fit in one segment. */
  async readSmall(leaf: number): Promise<LeafRecords | undefined> {
    const before = this.#trees.leaf(leaf);
    const range = leafKeyRange(leaf);
    const records = await this.readSegment(range);
    if (records.end !== range.to) return undefined;
    await this.verifyLeaf(leaf, before, xorAll(records.entries));
    return records;
  }

  /** Reads records from the start of `range`, up to the row limit. */
  async readSegment(range: KeyRange): Promise<LeafSegment> {
    await this.#store.readable();
    const entries: LeafEntry[] = [];
    const corrupt: RecordKey[] = [];
    const nowMs = this.#clock.wallMs();
    const expiryMs = expiryTimeMs(this.#clock);
    const end = await this.#forEachRow(
      this.#store.cursor(range),
      segmentRows,
      ({ key, value }, hash) => {
        const recordKey = parseRecordKey(key);
        if (hash === undefined) corrupt.push(recordKey);
        else if (!isZero(hash)) entries.push(createEntry(recordKey, value, hash, nowMs, expiryMs));
      },
    );
    return { entries, corrupt, end: end ?? range.to };
  }

  /** Hashes the first segment of `range` without retaining its rows. */
  async sum(range: KeyRange): Promise<Pick<LeafSegment, 'end'> & { readonly hash: Hash64 }> {
    await this.#store.readable();
    const sum = { low: 0, high: 0 };
    const end = await this.#forEachRow(this.#store.cursor(range), segmentRows, (_, hash) => {
      if (hash !== undefined) xorHashInto(sum, hash);
    });
    return { hash: sum, end: end ?? range.to };
  }

  /**
   * Rechecks a leaf if `sum`, the hash of its rows, differs from `before`, the leaf hash when
   * reading started. Does nothing if the leaf has changed since, because the rows may or may not
   * include those writes.
   */
  async verifyLeaf(leaf: number, before: Hash64, sum: Hash64): Promise<void> {
    const isUnchanged = hash64Equals(before, this.#trees.leaf(leaf));
    if (isUnchanged && !hash64Equals(before, sum))
      await this.#correctSlot(Math.floor(leaf / leavesPerSlot));
  }

  /**
   * Scans a slot, corrects its leaves and returns the keys of corrupt rows. Only a suspect slot is read
   * from a snapshot, because taking one flushes the whole write buffer.
   */
  async checkSlot(slot: number): Promise<readonly RecordKey[]> {
    await this.#store.readable();
    const { corrupt, differences } = await this.#compareSlot(slot, this.#store);
    return corrupt.length === 0 && differences.every(isZero) ? [] : this.#correctSlot(slot);
  }

  /**
   * Safe under concurrent writes: the snapshot and the leaf hashes are taken in the same tick, with no
   * batch in flight, and only their difference is applied afterwards.
   */
  async #correctSlot(slot: number): Promise<readonly RecordKey[]> {
    await this.#store.write([]);
    const snapshot = this.#store.snapshot();
    try {
      const { corrupt, differences } = await this.#compareSlot(slot, snapshot);
      for (const [at, difference] of differences.entries()) {
        if (isZero(difference)) continue;
        this.correctedLeaves += 1;
        this.#trees.correct(slot * leavesPerSlot + at, difference);
      }
      return corrupt;
    } finally {
      await snapshot.close();
    }
  }

  /** Compares the current hashes of the slot's leaves with the hashes of the rows in `source`. */
  async #compareSlot(slot: number, source: Pick<Snapshot, 'cursor'>): Promise<SlotComparison> {
    const first = slot * leavesPerSlot;
    const sums = Array.from({ length: leavesPerSlot }, (_, at) => this.#trees.leaf(first + at));
    const corrupt: RecordKey[] = [];
    const cursor = source.cursor(slotRange(slot, slot + 1));
    await this.#forEachRow(cursor, Number.POSITIVE_INFINITY, ({ key }, hash) => {
      const sum = sums[Math.floor(scanPositionOf(key) / positionsPerLeaf) - first];
      if (hash === undefined) corrupt.push(parseRecordKey(key));
      else if (sum !== undefined) xorHashInto(sum, hash);
    });
    return { corrupt, differences: sums };
  }

  /**
   * Calls `visit` with each row and its hash (undefined if the row is corrupt). Returns the key to
   * resume from, or undefined at the end of the range.
   */
  async #forEachRow(
    cursor: Cursor,
    maxRows: number,
    visit: (row: StorageEntry, hash: Hash64 | undefined) => void,
  ): Promise<Buffer | undefined> {
    try {
      for (let count = 0; ;) {
        const rows = await cursor.next(Math.min(rowsPerRead, maxRows - count));
        for (const row of rows) visit(row, this.#hashOf(row));
        count += rows.length;
        const last = rows.at(-1);
        if (last === undefined) return undefined;
        if (count >= maxRows) return keySuccessor(last.key);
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

function createEntry(
  recordKey: RecordKey,
  row: Buffer,
  hash: Hash64,
  nowMs: number,
  expiryMs: number,
): LeafEntry {
  return {
    ...hash,
    recordKey,
    isFresh: Math.abs(timestampToMs(maxTimestampInRow(row)) - nowMs) < freshMs,
    isDead: isDeadRow(row, expiryMs),
  };
}

export function leafKeyRange(leaf: number): KeyRange {
  return dataRange(leaf * positionsPerLeaf, (leaf + 1) * positionsPerLeaf);
}

function isZero({ low, high }: Hash64): boolean {
  return (low | high) === 0;
}

function xorAll(entries: readonly LeafEntry[]): Hash64 {
  const sum = { low: 0, high: 0 };
  for (const entry of entries) xorHashInto(sum, entry);
  return sum;
}

export function xorHashInto(sum: Hash64, { low, high }: Hash64): void {
  sum.low ^= low;
  sum.high ^= high;
}
