/**
 * Identifies collections that need follow-up work during the recount scan (census.ts): large
 * collections, those with snapshot chunks, and those with dead element rows that a previous process
 * did not finish removing.
 */
import { noop } from '../../../base/later.ts';
import { isCrate } from '../../engine/element-keys.ts';
import { covers } from '../../records/head-row.ts';
import { headPlaceOf, isElementOf, type Place } from '../../records/place.ts';

/** Collections with fewer elements than this are fast enough to load on demand. */
export const largeMin = 5000;

/** Number of elements that a chunk is assumed to hold. */
const cratedMin = 1000;

export class FoundKeys {
  /** Called as soon as a collection is found to have `largeCollectionSize` elements. */
  onLarge: (head: Place) => void = noop;
  /** Called for each snapshot chunk, with the key of its collection. */
  onCrate: (head: Place) => void = noop;
  /**
   * Called with the collection's key for each element row that is superseded or has no metadata
   * record.
   */
  onLeft: (head: Place) => void = noop;
  #head: { readonly place: Place; readonly row: Buffer } | undefined;
  #last: Pick<Place, 'hash32' | 'slot'> = { hash32: 0, slot: 0 };
  #elements = 0;

  /** Call for every key and element row, in storage order. */
  found(place: Place, row: Buffer): void {
    if (place.isElement) this.#foundElement(place, row);
    else this.#head = { place, row };
  }

  #foundElement(element: Place, row: Buffer): void {
    const crate = isCrate(element.storageKey);
    const isNext = element.hash32 === this.#last.hash32 && element.slot === this.#last.slot;
    const before = isNext ? this.#elements : 0;
    this.#elements = before + (crate ? cratedMin : 1);
    if (crate) this.onCrate(headPlaceOf(element));
    this.#last = element;
    if (before < largeMin && this.#elements >= largeMin) this.onLarge(headPlaceOf(element));
    const head = this.#head;
    const isHeaded = head !== undefined && isElementOf(element, head.place);
    // Chunks may legitimately be written before their metadata record.
    const isLeft = isHeaded ? covers(head.row, row) : !crate;
    if (isLeft) this.onLeft(headPlaceOf(element));
  }
}
