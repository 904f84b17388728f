/**
 * Persists unacknowledged pops (unacked-pops.ts). The coordinator writes a pop before the removal of its
 * elements, so that a crash never leaves the removal without the pop.
 *
 *   u8 version (1) | pop id u48 | timestamp | popped elements (pop-messages.ts)
 *
 * Row keys are reused, so that a busy queue leaves few deletion markers in the storage engine.
 */
import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { emptyBytes } from '../../base/bytes.ts';
import { StoreError } from '../../base/errors.ts';
import { noop } from '../../base/maybe-promise.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import { familyRange, keyFamilies, numberedKey } from '../../storage/engine/keys.ts';
import { encodeMetadataRow } from '../../storage/engine/node-metadata.ts';
import { isRowIntact, rowBodyEnd, rowBodyStart } from '../../storage/engine/row.ts';
import type { StorageEntry } from '../../storage/engine/storage.ts';
import type { Store } from '../../storage/engine/store.ts';
import { readRowPages } from '../../storage/replica/rows/row-pages.ts';
import { decodePoppedElements, encodePoppedElements, type PopEntry } from './pop-messages.ts';

export interface StoredPop extends PopEntry {
  /** An upper bound on the timestamps of the popped elements. */
  readonly timestamp: Timestamp;
}

const version = 1;
const initialBufferBytes = 256;
const pageRows = 1000;
/** Write errors can be ignored, because failed storage rejects the removal as well. */
const ignoreOutcome = { resolve: noop, reject: noop };

export class PopStore {
  readonly #deps: { readonly store: Store; readonly system: System };
  readonly #heartbeat: () => void;
  /** The row key of each pop, by pop id. */
  readonly #keys = new Map<number, Buffer>();
  readonly #freeKeys: Buffer[] = [];
  #keyCount = 0;

  constructor(
    deps: { readonly store: Store; readonly system: System },
    heartbeat: () => void = noop,
  ) {
    this.#heartbeat = heartbeat;
    this.#deps = deps;
  }

  /** Loads the pops left by the previous process. Must be called once, before `add`. */
  async read(): Promise<readonly StoredPop[]> {
    const { store, system } = this.#deps;
    const pops: StoredPop[] = [];
    try {
      for await (const { rows } of readRowPages(store, familyRange('pop'), pageRows)) {
        for (const row of rows) pops.push(...this.#take(row));
      }
    } catch (error) {
      if (!(error instanceof StoreError) || error.code === 'format') throw error;
      system.log.warning(unreadable, { error: error.message });
    }
    return pops;
  }

  add({ number, timestamp, popped }: StoredPop): void {
    if (this.#keys.has(number)) return;
    const { store, system } = this.#deps;
    const key = this.#freeKeys.pop() ?? numberedKey(keyFamilies.pop, this.#keyCount++, emptyBytes);
    const header = new ByteWriter(initialBufferBytes)
      .byte(version)
      .u48(number)
      .timestamp(timestamp);
    const body = header.bytes(encodePoppedElements(popped, this.#heartbeat)).finish();
    this.#keys.set(number, key);
    store.writeFor(ignoreOutcome, [encodeMetadataRow(key, body, system.hashes.crc32)], []);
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
    this.#deps.store.writeFor(ignoreOutcome, [{ key, row: undefined, previous: undefined }], []);
  }

  #take({ key, value }: StorageEntry): readonly StoredPop[] {
    const { hashes, log } = this.#deps.system;
    if (!isRowIntact(key, value, hashes.crc32)) {
      log.warning(unreadable, { error: 'row checksum mismatch' });
      this.#delete(Buffer.from(key));
      return [];
    }
    const pop = decodePop(Buffer.from(value.subarray(rowBodyStart, rowBodyEnd(value))));
    this.#keys.set(pop.number, Buffer.from(key));
    this.#keyCount = key.readUIntBE(1, 6) + 1;
    return [pop];
  }
}

const unreadable = 'failed to read unacknowledged pops; this node cannot requeue their elements';

function decodePop(body: Buffer): StoredPop {
  const reader = new ByteReader('a stored pop', body);
  const found = reader.byte();
  if (found !== version) throw new StoreError('format', `unacknowledged pop format ${found}`);
  return {
    number: reader.u48(),
    timestamp: reader.timestamp(),
    popped: decodePoppedElements(reader.rest(), noop),
  };
}
