/**
 * Identifies collections that need follow-up work during the recount scan (recount.ts): large
 * collections, those with snapshot chunks, and those with dead element rows that a previous process
 * did not finish removing.
 */

import { noop } from '../../../base/maybe-promise.ts';
import { isChunkKey } from '../../engine/element-keys.ts';
import { supersedesElement } from '../../records/meta-row.ts';
import { isElementOf, parentRecordKey, type RecordKey } from '../../records/record-key.ts';

/** Collections with fewer elements than this are fast enough to load on demand. */
export const largeCollectionSize = 5000;

/** Number of elements that a chunk is assumed to hold. */
const elementsPerChunk = 1000;

export class CollectionDiscovery {
  /** Called as soon as a collection is found to have `largeCollectionSize` elements. */
  onLarge: (meta: RecordKey) => void = noop;
  /** Called for each snapshot chunk, with the key of its collection. */
  onChunk: (meta: RecordKey) => void = noop;
  /**
   * Called with the collection's key for each element row that is superseded or has no metadata
   * record.
   */
  onLeftover: (meta: RecordKey) => void = noop;
  /** Called for every key and element. */
  onRow: (recordKey: RecordKey, row: Buffer) => void = noop;
  #meta: { readonly recordKey: RecordKey; readonly row: Buffer } | undefined;
  #last: Pick<RecordKey, 'hash32' | 'slot'> = { hash32: 0, slot: 0 };
  #elements = 0;

  /** Call for every key and element row, in storage order. */
  found(recordKey: RecordKey, row: Buffer): void {
    this.onRow(recordKey, row);
    if (recordKey.isElement) this.#foundElement(recordKey, row);
    else this.#meta = { recordKey, row };
  }

  #foundElement(element: RecordKey, row: Buffer): void {
    const isChunk = isChunkKey(element.storageKey);
    const isSameKey = element.hash32 === this.#last.hash32 && element.slot === this.#last.slot;
    const before = isSameKey ? this.#elements : 0;
    this.#elements = before + (isChunk ? elementsPerChunk : 1);
    if (isChunk) this.onChunk(parentRecordKey(element));
    this.#last = element;
    if (before < largeCollectionSize && this.#elements >= largeCollectionSize)
      this.onLarge(parentRecordKey(element));
    const meta = this.#meta;
    const hasMeta = meta !== undefined && isElementOf(element, meta.recordKey);
    // Chunks may legitimately be written before their metadata record.
    const isLeftover = hasMeta ? supersedesElement(meta.row, row) : !isChunk;
    if (isLeftover) this.onLeftover(parentRecordKey(element));
  }
}
