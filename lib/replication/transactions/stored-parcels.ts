/**
 * Persists unacknowledged pops (parcels.ts). The coordinator writes a pop before the removal of its
 * elements, so that a crash never leaves the removal without the pop.
 *
 *   u8 version (1) | pop id u48 | timestamp | popped elements (parcel-messages.ts)
 *
 * Row keys are reused, so that a busy queue leaves few deletion markers in the storage engine.
 */
import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { emptyBytes } from '../../base/bytes.ts';
import { StoreError } from '../../base/errors.ts';
import { noop } from '../../base/later.ts';
import type { System } from '../../base/runtime/ports.ts';
import type { Timestamp } from '../../model/causal/stamp-clock.ts';
import { familyRange, keyFamilies, numberedKey } from '../../storage/engine/keys.ts';
import { encodeMetadataRow } from '../../storage/engine/meta.ts';
import { isRowIntact, rowBodyEnd, rowBodyStart } from '../../storage/engine/row.ts';
import type { StorageEntry } from '../../storage/engine/storage.ts';
import type { Store } from '../../storage/engine/store.ts';
import { readRowPages } from '../../storage/replica/rows/row-pages.ts';
import { decodeTaken, encodeTaken, type NumberedTaken } from './parcel-messages.ts';

export interface StoredParcel extends NumberedTaken {
  /** An upper bound on the timestamps of the popped elements. */
  readonly stamp: Timestamp;
}

const version = 1;
const usualBytes = 256;
const pageRows = 1000;
/** Write errors can be ignored, because failed storage rejects the removal as well. */
const unheeded = { resolve: noop, reject: noop };

export class StoredParcels {
  readonly #parts: { readonly store: Store; readonly system: System };
  /** The row key of each pop, by pop id. */
  readonly #keys = new Map<number, Buffer>();
  readonly #freeKeys: Buffer[] = [];
  #keyCount = 0;

  constructor(parts: { readonly store: Store; readonly system: System }) {
    this.#parts = parts;
  }

  /** Loads the pops left by the previous process. Must be called once, before `add`. */
  async read(): Promise<readonly StoredParcel[]> {
    const { store, system } = this.#parts;
    const parcels: StoredParcel[] = [];
    try {
      for await (const { rows } of readRowPages(store, familyRange('parcel'), pageRows)) {
        for (const row of rows) parcels.push(...this.#take(row));
      }
    } catch (error) {
      if (!(error instanceof StoreError) || error.code === 'format') throw error;
      system.log.warning(unreadable, { error: error.message });
    }
    return parcels;
  }

  add({ number, stamp, taken }: StoredParcel): void {
    if (this.#keys.has(number)) return;
    const { store, system } = this.#parts;
    const key =
      this.#freeKeys.pop() ?? numberedKey(keyFamilies.parcel, this.#keyCount++, emptyBytes);
    const head = new ByteWriter(usualBytes).byte(version).u48(number).timestamp(stamp);
    const body = head.bytes(encodeTaken(taken)).finish();
    this.#keys.set(number, key);
    store.writeFor(unheeded, [encodeMetadataRow(key, body, system.hashes.crc32)], []);
  }

  /** Returns false if the pop is not stored. */
  remove(number: number): boolean {
    const key = this.#keys.get(number);
    if (key === undefined) return false;
    this.#keys.delete(number);
    this.#freeKeys.push(key);
    this.#delete(key);
    return true;
  }

  #delete(key: Buffer): void {
    this.#parts.store.writeFor(unheeded, [{ key, row: undefined, previous: undefined }], []);
  }

  #take({ key, value }: StorageEntry): readonly StoredParcel[] {
    const { hashes, log } = this.#parts.system;
    if (!isRowIntact(key, value, hashes.crc32)) {
      log.warning(unreadable, { error: 'row checksum mismatch' });
      this.#delete(Buffer.from(key));
      return [];
    }
    const parcel = decodeParcel(Buffer.from(value.subarray(rowBodyStart, rowBodyEnd(value))));
    this.#keys.set(parcel.number, Buffer.from(key));
    this.#keyCount = key.readUIntBE(1, 6) + 1;
    return [parcel];
  }
}

const unreadable = 'failed to read unacknowledged pops; this node cannot requeue their elements';

function decodeParcel(body: Buffer): StoredParcel {
  const reader = new ByteReader('a stored pop', body);
  const found = reader.byte();
  if (found !== version) throw new StoreError('format', `unacknowledged pop format ${found}`);
  return { number: reader.u48(), stamp: reader.timestamp(), taken: decodeTaken(reader.rest()) };
}
