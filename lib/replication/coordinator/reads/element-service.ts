/**
 * Serves the elements of a collection to another owner that is synchronizing it (element-reads.ts).
 */
import { pooledCopy } from '../../../base/bytes.ts';
import { StoreError } from '../../../base/errors.ts';
import { hash64Equals } from '../../../base/keyed-hash.ts';
import type { MaybePromise } from '../../../base/later.ts';
import type { PeerId } from '../../../cluster/transport/transport.ts';
import { encodeRecord } from '../../../model/causal/record-codec.ts';
import type { Timestamp } from '../../../model/causal/stamp-clock.ts';
import { withoutFlushed } from '../../../model/causal/visible.ts';
import { elementRange } from '../../../storage/engine/element-keys.ts';
import { keySuccessor } from '../../../storage/engine/keys.ts';
import type { StorageEntry } from '../../../storage/engine/storage.ts';
import type { Store } from '../../../storage/engine/store.ts';
import { supersedesElement } from '../../../storage/records/head-row.ts';
import { parseRecordKey, type RecordKey } from '../../../storage/records/place.ts';
import { encodedRecordInRow, readRecord } from '../../../storage/records/stored-record.ts';
import type { Replica } from '../../../storage/replica/replica.ts';
import type { SlotHashes } from '../common/parts.ts';
import {
  decodeElementsRequest,
  type ElementsPage,
  type ElementsRequest,
  encodeElementsPage,
  nothingNew,
} from './element-messages.ts';

const pageBytes = 512 * 1024;
const pageRows = 500;
/** Maximum number of cursor reads per page, even if most rows are filtered out. */
const readsMax = 100;

export interface ElementServiceDeps {
  readonly replica: Replica;
  readonly store: Store;
  readonly trees: SlotHashes;
}

export class ElementService {
  readonly #parts: ElementServiceDeps;

  constructor(parts: ElementServiceDeps) {
    this.#parts = parts;
  }

  answer(from: PeerId, body: Buffer): MaybePromise<Buffer> {
    const request = decodeElementsRequest(body);
    const { known, head, behind, ready = 0 } = request;
    const { replica } = this.#parts;
    const isFirst = behind.length === 0;
    if (isFirst) replica.preloader.request(head, ready);
    // Changes made during a paged sync are reported in the next sync.
    const since = isFirst ? replica.elements.changeLog.since(head.id, from, known) : undefined;
    if (since?.isSame === true) return encodeElementsPage(nothingNew);
    return this.#pageFor(from, request, since?.elements).then(encodeElementsPage);
  }

  /** `changed` lists the elements modified since the member's last sync, if they are known. */
  async #pageFor(
    from: PeerId,
    { known, head, behind, slotHash }: ElementsRequest,
    changed: readonly string[] | undefined,
  ): Promise<ElementsPage> {
    const { replica, trees } = this.#parts;
    const isFirst = behind.length === 0;
    const number = isFirst ? replica.elements.changeLog.cursorFor(head.id, from) : known;
    if (changed !== undefined) {
      const elements = await this.#changed(head, changed);
      if (elements !== undefined) return { number, hasMore: false, elements };
    }
    if (!replica.rows.mayHoldElements(head)) return { number, hasMore: false, elements: [] };
    await replica.staging.elementsCommitted(head);
    if (slotHash !== undefined && trees.complete && hash64Equals(trees.slot(head.slot), slotHash)) {
      return { number, hasMore: false, elements: [] };
    }
    const few = isFirst ? this.#atHand(head) : undefined;
    if (few !== undefined) return { number, hasMore: false, elements: few };
    return { number, ...(await this.#read({ known, head, behind })) };
  }

  /** Returns all elements of a key if they are cached and fit in one page. */
  #atHand(head: RecordKey): ElementsPage['elements'] | undefined {
    const rows = this.#parts.replica.rows.peekElements(head);
    if (rows === undefined) return undefined;
    if (rows.reduce((bytes, row) => bytes + bytesOf(row), 0) > pageBytes) return undefined;
    return this.#withoutDead(head, rows).map(({ key, value }) =>
      this.#asSent(head, { key, value: pooledCopy(value) }),
    );
  }

  #asSent(head: RecordKey, { key, value }: StorageEntry): ElementsPage['elements'][number] {
    const record = recordUnder(this.#parts.replica.flushed.of(head.db), value);
    return { element: key.subarray(head.storageKey.length), record };
  }

  /** Returns the current records of `elements`, or undefined if they do not fit in one page. */
  async #changed(
    head: RecordKey,
    elements: readonly string[],
  ): Promise<ElementsPage['elements'] | undefined> {
    const { replica } = this.#parts;
    const found: { element: Buffer; record: Buffer }[] = [];
    let bytes = 0;
    for (const name of elements) {
      const element = Buffer.from(name, 'latin1');
      const place = parseRecordKey(Buffer.concat([head.storageKey, element]));
      const held = await replica.readRecord(place);
      if (held.vv.length === 0) continue;
      const record = encodeRecord(held);
      bytes += element.length + record.length;
      if (bytes > pageBytes) return undefined;
      found.push({ element, record });
    }
    return found;
  }

  async #read({ head, behind }: ElementsRequest): Promise<Omit<ElementsPage, 'number'>> {
    const { store } = this.#parts;
    const range = elementRange(head.storageKey);
    const from =
      behind.length === 0 ? range.from : keySuccessor(Buffer.concat([head.storageKey, behind]));
    const cursor = store.cursor({ ...range, from });
    const elements: { element: Buffer; record: Buffer }[] = [];
    let bytes = 0;
    try {
      for (let reads = 0; bytes === 0 || (bytes < pageBytes && reads < readsMax); reads += 1) {
        const rows = await cursor.next(pageRows);
        if (rows.length === 0) return { hasMore: false, elements };
        // Skipping a corrupt row would make the response look complete. Fail, so that another owner
        // is queried.
        const areSound = rows.every(({ key, value }) => store.verify(key, value));
        if (!areSound) throw new StoreError('corrupt');
        for (const row of this.#withoutDead(head, rows)) {
          elements.push(this.#asSent(head, row));
          bytes += bytesOf(row);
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
  #withoutDead(head: RecordKey, rows: readonly StorageEntry[]): readonly StorageEntry[] {
    const row = this.#parts.replica.peek(head);
    if (row === undefined || row.length === 0) return rows;
    return rows.filter(({ value }, at) => at === rows.length - 1 || !supersedesElement(row, value));
  }
}

function bytesOf({ key, value }: StorageEntry): number {
  return key.length + value.length;
}

/** Returns the encoded record of a row, without flushed siblings. */
function recordUnder(flushStamp: Timestamp, row: Buffer): Buffer {
  if (flushStamp === 0) return encodedRecordInRow(row);
  return encodeRecord(withoutFlushed(readRecord(row), flushStamp));
}
