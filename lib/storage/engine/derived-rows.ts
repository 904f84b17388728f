/**
 * Keeps data that is derived from records, such as collection indexes, in step with those records.
 *
 * A queued change joins the next batch, and every later one until a batch commits. It therefore
 * reaches the disk no later than any write that was submitted after it.
 *
 * Each batch also carries a marker. If another release has written to the directory, or batches were
 * lost, the marker does not name the last batch, and a new generation begins.
 *
 *   marker = u8 version (1) | generation u48 | batch number u48
 */
import { ByteWriter } from '../../base/byte-writer.ts';
import { mapKey, readU48 } from '../../base/bytes.ts';
import { StoreError } from '../../base/errors.ts';
import { noop } from '../../base/maybe-promise.ts';
import type { StoreChange } from './batch-row.ts';
import { keyFamilies } from './keys.ts';
import { encodeMetadataRow } from './node-metadata.ts';
import { type Crc32, isRowIntact, rowBodyEnd, rowBodyStart } from './row.ts';
import type { Storage } from './storage.ts';

const version = 1;
const markerBytes = 13;
const markerKey = Buffer.of(keyFamilies.index);

export class DerivedRows {
  /** Derived data of any other generation is out of date. */
  generation = 0;
  /** Called just before a batch is written, so that changes can still join it. */
  beforeBatch: () => void = noop;
  readonly #crc32: Crc32;
  /** Markers are written only once there is derived data. */
  #isInUse = false;
  #queued = new Map<string, StoreChange>();
  #uncommitted = new Map<string, StoreChange>();

  constructor(crc32: Crc32) {
    this.#crc32 = crc32;
  }

  /** Must be called before the first batch. `freshGeneration` must be random. */
  async open(storage: Storage, lastBatch: number, freshGeneration: number): Promise<void> {
    const marker = await this.#readMarker(storage);
    this.#isInUse = marker?.[0] === version && readU48(marker, 7) === lastBatch;
    this.generation = marker && this.#isInUse ? readU48(marker, 1) : freshGeneration;
  }

  queue(change: StoreChange): void {
    this.#isInUse = true;
    this.#queued.set(mapKey(change.key), change);
  }

  /** Returns the latest change to a key if reads do not see it yet. */
  pending(key: Buffer): StoreChange | undefined {
    const name = mapKey(key);
    return this.#queued.get(name) ?? this.#uncommitted.get(name);
  }

  /** Returns the changes to add to the batch with this number. */
  changesFor(batch: number): readonly StoreChange[] {
    this.beforeBatch();
    if (!this.#isInUse) return [];
    for (const [name, change] of this.#queued) this.#uncommitted.set(name, change);
    if (this.#queued.size > 0) this.#queued = new Map();
    const marker = new ByteWriter(markerBytes).byte(version).u48(this.generation).u48(batch);
    const row = encodeMetadataRow(markerKey, marker.finish(), this.#crc32);
    return [...this.#uncommitted.values(), row];
  }

  onCommitted(): void {
    if (this.#uncommitted.size > 0) this.#uncommitted = new Map();
  }

  async #readMarker(storage: Storage): Promise<Buffer | undefined> {
    try {
      const row = await storage.get(markerKey);
      if (row === undefined || !isRowIntact(markerKey, row, this.#crc32)) return undefined;
      const body = row.subarray(rowBodyStart, rowBodyEnd(row));
      return body.length === markerBytes ? body : undefined;
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      return undefined;
    }
  }
}
