/**
 * Serves the elements of a collection to another owner that is synchronizing it (element-reads.ts).
 */
import { pooledCopy } from '../../base/bytes.ts';
import { StoreError } from '../../base/errors.ts';
import { hash64Equals } from '../../base/keyed-hash.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { PeerId } from '../../cluster/transport/transport.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import { encodeRecord } from '../../model/causal/record-codec.ts';
import { withoutFlushed } from '../../model/causal/visibility.ts';
import { elementRange } from '../../storage/engine/element-keys.ts';
import { keySuccessor } from '../../storage/engine/keys.ts';
import type { StorageEntry } from '../../storage/engine/storage.ts';
import type { Store } from '../../storage/engine/store.ts';
import { supersedesElement } from '../../storage/records/meta-row.ts';
import { parseRecordKey, type RecordKey } from '../../storage/records/record-key.ts';
import { encodedRecordInRow, readRecord } from '../../storage/records/stored-record.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import type { SlotHashes } from '../quorum/deps.ts';
import {
  decodeElementsRequest,
  type ElementsPage,
  type ElementsRequest,
  encodeElementsPage,
  unchangedElementsPage,
} from './element-messages.ts';

const pageBytes = 512 * 1024;
const pageRows = 500;
/** Maximum number of cursor reads per page, even if most rows are filtered out. */
const maxReads = 100;

export interface ElementServiceDeps {
  readonly replica: Replica;
  readonly store: Store;
  readonly trees: SlotHashes;
}

export class ElementService {
  readonly #deps: ElementServiceDeps;

  constructor(deps: ElementServiceDeps) {
    this.#deps = deps;
  }

  handle(from: PeerId, body: Buffer): MaybePromise<Buffer> {
    const request = decodeElementsRequest(body);
    const { lastSyncId, meta, resumeAfter, cachedCount = 0 } = request;
    const { replica } = this.#deps;
    const isFirst = resumeAfter.length === 0;
    if (isFirst) replica.preloader.request(meta, cachedCount);
    // Changes made during a paged sync are reported in the next sync.
    const since = isFirst ? replica.elements.changeLog.since(meta.id, from, lastSyncId) : undefined;
    if (since?.isSame === true) return encodeElementsPage(unchangedElementsPage);
    return this.#pageFor(from, request, since?.elements).then(encodeElementsPage);
  }

  /** `changed` lists the elements modified since the member's last sync, if they are known. */
  async #pageFor(
    from: PeerId,
    { lastSyncId, meta, resumeAfter, slotHash }: ElementsRequest,
    changed: readonly string[] | undefined,
  ): Promise<ElementsPage> {
    const { replica, trees } = this.#deps;
    const isFirst = resumeAfter.length === 0;
    const syncId = isFirst ? replica.elements.changeLog.cursorFor(meta.id, from) : lastSyncId;
    if (changed !== undefined) {
      const elements = await this.#changed(meta, changed);
      if (elements !== undefined) return { syncId, hasMore: false, elements };
    }
    if (!replica.rows.mayHoldElements(meta)) return { syncId, hasMore: false, elements: [] };
    await replica.staging.elementsCommitted(meta);
    if (slotHash !== undefined && trees.complete && hash64Equals(trees.slot(meta.slot), slotHash)) {
      return { syncId, hasMore: false, elements: [] };
    }
    const cached = isFirst ? this.#cachedElements(meta) : undefined;
    if (cached !== undefined) return { syncId, hasMore: false, elements: cached };
    return { syncId, ...(await this.#read({ lastSyncId, meta, resumeAfter })) };
  }

  /** Returns all elements of a key if they are cached and fit in one page. */
  #cachedElements(meta: RecordKey): ElementsPage['elements'] | undefined {
    const rows = this.#deps.replica.rows.peekElements(meta);
    if (rows === undefined) return undefined;
    if (rows.reduce((bytes, row) => bytes + rowSize(row), 0) > pageBytes) return undefined;
    return this.#withoutDead(meta, rows).map(({ key, value }) =>
      this.#toWireElement(meta, { key, value: pooledCopy(value) }),
    );
  }

  #toWireElement(meta: RecordKey, { key, value }: StorageEntry): ElementsPage['elements'][number] {
    const record = encodeUnflushed(this.#deps.replica.flushed.of(meta.db), value);
    return { element: key.subarray(meta.storageKey.length), record };
  }

  /** Returns the current records of `elements`, or undefined if they do not fit in one page. */
  async #changed(
    meta: RecordKey,
    elements: readonly string[],
  ): Promise<ElementsPage['elements'] | undefined> {
    const { replica } = this.#deps;
    const found: { element: Buffer; record: Buffer }[] = [];
    let bytes = 0;
    for (const name of elements) {
      const element = Buffer.from(name, 'latin1');
      const recordKey = parseRecordKey(Buffer.concat([meta.storageKey, element]));
      const held = await replica.readRecord(recordKey);
      if (held.vv.length === 0) continue;
      const record = encodeRecord(held);
      bytes += element.length + record.length;
      if (bytes > pageBytes) return undefined;
      found.push({ element, record });
    }
    return found;
  }

  async #read({ meta, resumeAfter }: ElementsRequest): Promise<Omit<ElementsPage, 'syncId'>> {
    const { store } = this.#deps;
    const range = elementRange(meta.storageKey);
    const from =
      resumeAfter.length === 0
        ? range.from
        : keySuccessor(Buffer.concat([meta.storageKey, resumeAfter]));
    const cursor = store.cursor({ ...range, from });
    const elements: { element: Buffer; record: Buffer }[] = [];
    let bytes = 0;
    try {
      for (let reads = 0; bytes === 0 || (bytes < pageBytes && reads < maxReads); reads += 1) {
        const rows = await cursor.next(pageRows);
        if (rows.length === 0) return { hasMore: false, elements };
        // Skipping a corrupt row would make the response look complete. Fail, so that another owner
        // is queried.
        const areValid = rows.every(({ key, value }) => store.verify(key, value));
        if (!areValid) throw new StoreError('corrupt');
        for (const row of this.#withoutDead(meta, rows)) {
          elements.push(this.#toWireElement(meta, row));
          bytes += rowSize(row);
        }
      }
      return { hasMore: true, elements };
    } finally {
      await cursor.close();
    }
  }

  /**
   * Filters out the elements superseded by the key's version vector. The last row is always kept,
   * because it is the cursor for the next page.
   */
  #withoutDead(meta: RecordKey, rows: readonly StorageEntry[]): readonly StorageEntry[] {
    const row = this.#deps.replica.peek(meta);
    if (row === undefined || row.length === 0) return rows;
    return rows.filter(({ value }, at) => at === rows.length - 1 || !supersedesElement(row, value));
  }
}

function rowSize({ key, value }: StorageEntry): number {
  return key.length + value.length;
}

/** Returns the encoded record of a row, without flushed siblings. */
function encodeUnflushed(flushTimestamp: Timestamp, row: Buffer): Buffer {
  if (flushTimestamp === 0) return encodedRecordInRow(row);
  return encodeRecord(withoutFlushed(readRecord(row), flushTimestamp));
}
