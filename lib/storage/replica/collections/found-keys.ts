/**
 * Finds the keys that need attention while the storage is read through (census.ts): those with many
 * elements or with crates, and those that cover elements whose rows are still there, because the
 * process that was to remove them has ended.
 */
import { nothing } from '../../../base/later.ts';
import { isCrate } from '../../engine/element-keys.ts';
import { covers } from '../../records/head-row.ts';
import { headPlaceOf, isElementOf, type Place } from '../../records/place.ts';

/** A collection with fewer elements is read quickly enough when it is needed. */
export const largeMin = 5000;

/** A crate counts as so many. */
const cratedMin = 1000;

export class FoundKeys {
  /** Called as soon as so many elements of a key have been found. */
  onLarge: (head: Place) => void = nothing;
  /** Called for a key with crates, maybe more than once. */
  onCrate: (head: Place) => void = nothing;
  /** Called for a key that covers an element, or is not there itself; maybe more than once. */
  onLeft: (head: Place) => void = nothing;
  #head: { readonly place: Place; readonly row: Buffer } | undefined;
  #last: Pick<Place, 'hash32' | 'slot'> = { hash32: 0, slot: 0 };
  #elements = 0;

  /** Call it for each row of a key or an element, in the order of the storage. */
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
    // Crates may be written ahead of their key.
    const isLeft = isHeaded ? covers(head.row, row) : !crate;
    if (isLeft) this.onLeft(headPlaceOf(element));
  }
}
