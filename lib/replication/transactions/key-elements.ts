/**
 * The elements of one key as a unit of work sees and changes them. They are changed in memory with
 * the decision, so what comes next in the same turn builds on it; and changed back if the unit is
 * not stored.
 *
 * Names and values are bytes as text (`mapKey`). The first element makes the key, the last one
 * takes it along, with its expiry.
 */

import { assert } from '../../base/assert.ts';
import { brieflyFrom } from '../../base/bytes.ts';
import { RedisError, wrongType } from '../../base/errors.ts';
import { hashable } from '../../base/hashable.ts';
import { longMin } from '../../base/long-turns.ts';
import type { Random } from '../../base/runtime/ports.ts';
import {
  plainSibling,
  putCoveringAll,
  type Record,
  siblingKind,
} from '../../model/causal/record.ts';
import {
  compareVersions,
  covered,
  type Dot,
  including,
  join,
  nothingSeen,
  type VersionVector,
} from '../../model/causal/version-vector.ts';
import { holdsCollection, visible } from '../../model/causal/visible.ts';
import { type Destination, ElementsCopy } from '../../model/collections/copying.ts';
import { CrateWriter } from '../../model/collections/crates.ts';
import { Elements } from '../../model/collections/elements.ts';
import type { Element, Order } from '../../model/collections/ordering.ts';
import type { Ranked } from '../../model/collections/ranked.ts';
import { crateKey, type ElementKind, elementKinds } from '../../storage/engine/element-keys.ts';
import { valuesUnder, valueUnder } from '../../storage/records/element-values.ts';
import { collectionValue, fillActor } from '../../storage/records/fills.ts';
import {
  type Place,
  placeOfCrate,
  placeOfElement,
  placeOfStorageKey,
} from '../../storage/records/place.ts';
import { type Collection, orders } from '../../storage/replica/collections/collection.ts';
import { rankIn, type Summary, withElement } from '../../storage/replica/collections/summary.ts';
import { afterChange, type Watermark } from '../../storage/replica/collections/watermark.ts';
import type { Draft } from '../../storage/replica/draft.ts';
import { deletedAlone, mayCoverAll, type Owners } from './emptied-keys.ts';
import { withoutEmptied } from './reconciling.ts';
import { besideFills } from './uncrated.ts';

/** Elements of one key that a unit has taken out for its client. */
export interface Taken {
  /** The place of the key. */
  readonly place: Place;
  readonly kind: ElementKind;
  readonly elements: readonly { readonly name: string; readonly value: string }[];
  /** That of the key; only the process that has taken them knows it. */
  readonly expireAtMs?: number;
}

/** The unit of work around it (unit-view.ts). */
export interface UnitChanges {
  openElement(place: Place): Draft;
  /** The same, but a run that lacks anything ends here. */
  needElement(place: Place): Draft;
  /** Aborts the run, which is repeated with full collections in place of summaries. */
  needFullCollection(head: Place): never;
  change(draft: Draft, record: Record, undo?: () => void): void;
  endKey(db: number, key: Buffer): void;
  goesOn(): void;
  /** undefined: there is no other node. */
  ringOwners(): Owners | undefined;
  /** `remove` does nothing but take these out for the client. */
  taking(taken: Taken, remove: () => void): void;
}

/** The key as the unit has opened it. */
export interface OpenKey {
  readonly db: number;
  readonly key: Buffer;
  readonly draft: Draft;
}

/** A copy of the elements of a key, and what had been seen of them when it was begun. */
export interface KeyCopy {
  readonly seen: VersionVector;
  readonly elements: ElementsCopy;
}

const noElements = new Elements();
const noFill: Dot = { actor: 0, stamp: 1 };

export class KeyElements {
  readonly #key: OpenKey;
  readonly #head: Draft;
  readonly kind: ElementKind;
  readonly #changes: UnitChanges;
  /** undefined: they are not in memory, so each is read and written by itself (look-up.ts). */
  readonly #known: Collection | undefined;
  #isNew = false;
  #isTold = false;

  /** Throws if the key holds something else. */
  constructor(key: OpenKey, kind: ElementKind, changes: UnitChanges) {
    const head = key.draft;
    this.#key = key;
    this.#head = head;
    this.kind = kind;
    this.#changes = changes;
    const isOther = head.collectionShown !== elementKinds[kind];
    if (isOther && head.shown !== undefined) throw new RedisError(wrongType);
    this.#known = head.collectionAtHand;
  }

  /** Wall clock, when the key expires; 0: never. */
  get expireAtMs(): number {
    return this.#head.shown?.expireAtMs ?? 0;
  }

  /** The key was made by the first element that was set here. */
  get isNew(): boolean {
    return this.#isNew;
  }

  /** Whether the unit has begun this life of the key, by any of its commands. */
  get isRenewed(): boolean {
    const { isChanged, shown, stored, nowMs } = this.#head;
    return isChanged && shown?.order !== visible(stored.record, nowMs)?.order;
  }

  /** Whether the key was made here, and this has not been asked before. */
  takeNews(): boolean {
    const isNews = this.#isNew && !this.#isTold;
    this.#isTold = true;
    return isNews;
  }

  /** All writes to the elements that the unit has seen: another one, once any of them changes. */
  get seen(): VersionVector {
    return this.#collection().seen;
  }

  get size(): number {
    return this.#summary()?.size ?? this.#elements()?.size ?? 0;
  }

  /** Whether there are any. */
  get isThere(): boolean {
    return this.#known === undefined ? this.#isShown() : this.size > 0;
  }

  #isShown(): boolean {
    return this.#head.collectionShown !== 0;
  }

  has(name: string): boolean {
    return this.#known === undefined || this.#known.summary !== undefined
      ? this.get(name) !== undefined
      : this.#elements()?.has(name) === true;
  }

  get(name: string): string | undefined {
    if (this.#known === undefined) return this.#read(name);
    const summary = this.#summary();
    if (summary !== undefined) return this.#getEvicted(summary, name);
    return this.#elements()?.get(name) ?? (this.#head.mayLookUp ? this.#guess(name) : undefined);
  }

  #getEvicted({ names }: Summary, name: string): string | undefined {
    if (names !== undefined) {
      if (name < names.first || name > names.last) return undefined;
      if (name === names.first && names.firstValue !== undefined) return names.firstValue;
    }
    const { fills, cleared } = this.#collection();
    // An element in a crate has no row of its own.
    if (fills.length > 0) this.#changes.needFullCollection(this.#head.place);
    return valueUnder(cleared, this.#changes.openElement(this.#placeOf(name)).record);
  }

  /** Fields and scores mean something without the other elements. */
  #guess(name: string): string | undefined {
    return this.kind === 'hash' || this.kind === 'sortedSet' ? this.#read(name) : undefined;
  }

  #read(name: string): string | undefined {
    if (this.#isOver()) return undefined;
    return valueUnder(this.#head.vv, this.#changes.openElement(this.#placeOf(name)).record);
  }

  /** The values that several nodes have set beside each other, the one that `get` shows first. */
  siblings(name: string): readonly string[] {
    const shown = this.get(name);
    if (shown === undefined) return [];
    const { record } = this.#changes.openElement(this.#placeOf(name));
    const own = valuesUnder(this.#head.vv, record);
    // Else it is that of a crate.
    return own[0] === shown ? own : [shown, ...own];
  }

  /** Returns the value before; undefined: the element is new. */
  set(name: string, value: string): string | undefined {
    return this.#known === undefined ? this.#write(name, value) : this.#put(name, value, false);
  }

  #write(name: string, value: string): string | undefined {
    assert(this.#isShown(), 'elements are written by name only into a key that lives');
    const draft = this.#changes.openElement(this.#placeOf(name));
    const before = valueUnder(this.#head.vv, draft.record);
    const sibling = plainSibling(draft.issue(draft.vv), brieflyFrom(value));
    this.#changes.change(draft, putCoveringAll(draft, sibling));
    return before;
  }

  /** As `set`, for a name that was made up just now: nothing has to be looked up for it. */
  add(name: string, value: string): void {
    this.#put(name, value, true);
  }

  #put(name: string, value: string, isNew: boolean): string | undefined {
    if (!this.#isShown() || this.#isHollow()) this.#begin();
    const summary = this.#summary();
    const collection = summary === undefined ? this.#full() : this.#collection();
    const draft = this.#changes.openElement(this.#placeOf(name, isNew));
    const bytes = brieflyFrom(value);
    const dot = collection.fills.length === 0 ? draft.issue(draft.vv) : undefined;
    const record =
      dot === undefined
        ? besideFills(draft, collection, !isNew && this.has(name), bytes)
        : putCoveringAll(draft, plainSibling(dot, bytes));
    if (summary !== undefined) {
      const old = isNew ? undefined : this.#getEvicted(summary, name);
      collection.summary = withElement(summary, name, value, old === undefined);
      this.#change(draft, record, old === undefined ? undefined : dot, () => {
        collection.summary = summary;
      });
      return old;
    }
    const elements = collection.of(elementKinds[this.kind]);
    const before = isNew ? undefined : elements.set(name, value);
    if (isNew) elements.add(name, value);
    collection.keepOrder(elementKinds[this.kind]);
    this.#change(draft, record, before === undefined ? undefined : dot, () => {
      if (before === undefined) elements.delete(name);
      else elements.set(name, before);
    });
    return before;
  }

  /** Returns the value that the element had; undefined: there was none. */
  delete(name: string): string | undefined {
    const elements = this.#elements();
    if (elements?.has(name) !== true) return undefined;
    const draft = this.#changes.openElement(this.#placeOf(name));
    const collection = this.#collection();
    const dot = collection.fills.length === 0 ? draft.issue(draft.vv) : undefined;
    const record =
      dot === undefined
        ? besideFills(draft, collection, true, undefined)
        : { vv: including(draft.vv, dot), siblings: [] };
    const before = elements.take(name) as Element;
    const { gone } = collection.watermark;
    this.#change(draft, record, dot, () => elements.putBack(before));
    if (elements.size === 0) this.#endEmptied();
    else if (collection.watermark.gone > gone) this.#coverGone(collection.watermark);
    return before.value;
  }

  #endEmptied(): void {
    const owners = this.#changes.ringOwners();
    if (owners === undefined || mayCoverAll(this.#head, owners, 1)) {
      this.#clear();
      return;
    }
    const otherType = this.#collection().size > 0 ? withoutEmptied(this.#head) : undefined;
    const record = otherType ?? deletedAlone(this.#head, owners);
    if (record === undefined) owners.reconcile(this.#head.place);
    else this.#changes.change(this.#head, record);
  }

  /** A name for crates that this node writes for the key. */
  newFill(): Dot {
    const place = placeOfCrate(this.#head.place, noFill, 0);
    const { actor, stamp } = this.#changes.openElement(place).issue(nothingSeen);
    return { actor: fillActor(actor), stamp };
  }

  /**
   * Takes over elements whose crates are stored, in the place of none. False: the key was written
   * over since, and they do not count any more.
   */
  fill(fill: Dot, elements: Elements): boolean {
    const collection = this.#full();
    if (covered(this.#head.vv, fill) || collection.flushStamp >= fill.stamp) return false;
    if (this.#changes.ringOwners() === undefined && !this.#hasCratesOf(fill)) return false;
    this.#begin(0, [fill]);
    collection.fill(elementKinds[this.kind], elements, fill);
    return true;
  }

  /** A node that is alone soon forgets a dead key, and with it that the key covered them. */
  #hasCratesOf(fill: Dot): boolean {
    const first = placeOfStorageKey(crateKey(this.#head.place.storageKey, fill, 0));
    return this.#changes.needElement(first).record.siblings.length > 0;
  }

  /** Where many elements may be put together, for `fill`. */
  newDestination(): Destination {
    const kind = elementKinds[this.kind];
    const into = new Elements(this.#head.place.hash32);
    return { into, crates: new CrateWriter(kind), order: orders.get(kind) };
  }

  /** A copy for another key, to be made in short steps. */
  copyFor(target: KeyElements): KeyCopy {
    const source = this.#full().of(elementKinds[this.kind]);
    return { seen: this.seen, elements: new ElementsCopy(source, target.newDestination()) };
  }

  /** Takes over a copy of these elements, as they are by now. False: it is of no use any more. */
  takeCopy({ seen, elements }: KeyCopy, fill: Dot, source: KeyElements): boolean {
    // They may have been read anew, where memory is scarce, without a change.
    const isSame = compareVersions(seen, source.seen) === 'equal';
    const changed =
      elements.changedIn(source.#full().of(elementKinds[source.kind])) ??
      (isSame ? new Set<string>() : undefined);
    if (changed === undefined || !this.fill(fill, elements.destination.into)) return false;
    for (const name of changed) {
      const value = source.get(name);
      if (value === undefined) this.delete(name);
      else if (this.get(name) !== value) this.set(name, value);
    }
    return true;
  }

  /** `remove` takes these out, and the client is going to have them. */
  take(elements: readonly Element[], remove: () => void): void {
    const { kind, expireAtMs } = this;
    this.#changes.taking({ place: this.#head.place, kind, elements, expireAtMs }, remove);
  }

  /** Lets each owner drop the rows of elements that went long ago. */
  #coverGone({ actor, gone }: Watermark): void {
    const { vv, siblings } = this.#head.record;
    const covering = join(vv, [{ actor, stamp: gone }]);
    this.#changes.change(this.#head, { vv: covering, siblings });
  }

  /**
   * The record of an element that has been changed in memory; `undo` changes it back there. `over`:
   * the dot of a write over one that was there.
   */
  #change(draft: Draft, record: Record, over: Dot | undefined, undo: () => void): void {
    const collection = this.#collection();
    const { place } = draft;
    const { seen, watermark } = collection;
    collection.seen = join(seen, record.vv);
    if (over !== undefined) {
      const isRemoved = record.siblings.length === 0;
      const { dots } = draft;
      collection.watermark = afterChange(watermark, over, dots, isRemoved, collection.size);
    }
    place.changedIn = collection;
    this.#changes.change(draft, record, () => {
      collection.rolledBack();
      collection.seen = seen;
      collection.watermark = watermark;
      place.changedIn = undefined;
      undo();
    });
  }

  /** Deletes the key, and so all of them with one write. */
  #clear(): void {
    this.#changes.endKey(this.#key.db, this.#key.key);
  }

  /**
   * Deletes these, which are there. Where `spare` more go than stay, those that stay are written
   * anew and all others go with one write. Not in a split: what the other side has removed of them
   * would be back.
   */
  deleteAll(removed: readonly Pick<Element, 'name'>[], spare: number): void {
    const { length } = removed;
    const keptCount = this.size - length;
    const owners = this.#changes.ringOwners();
    const areAll = keptCount === 0 && length > 1;
    const areMost = length > keptCount + spare && owners?.areThere(this.#head.place) !== false;
    if (!(areAll || areMost) || !mayCoverAll(this.#head, owners, length)) {
      for (const { name } of removed) this.delete(name);
    } else if (areAll) this.#clear();
    else this.#keepOthers(removed);
  }

  /** The key keeps its expiry. */
  #keepOthers(removed: readonly Pick<Element, 'name'>[]): void {
    const gone = new Set<string>();
    for (const { name } of removed) {
      this.#changes.goesOn();
      gone.add(hashable(name));
    }
    const kept: Element[] = [];
    for (const element of this) if (!gone.has(hashable(element.name))) kept.push(element);
    const { expireAtMs, isNew } = this;
    this.#clear();
    this.#begin(expireAtMs);
    for (const { name, value } of kept) this.set(name, value);
    this.#isNew = isNew;
  }

  /** The elements in an order, with ranks; valid until the next change. */
  ranked(order: Order): Ranked {
    const elements = this.#elements() ?? noElements;
    if (!elements.isRanked(order)) for (const _ of elements.rank(order)) this.#changes.goesOn();
    return elements.ranked(order);
  }

  /** The lowest or highest name. Unlike `ranked`, this does not reload an evicted collection. */
  outerName(end: 'first' | 'last'): string | undefined {
    const name = this.#summary()?.names?.[end];
    return name ?? this.ranked('name').at(end === 'first' ? 0 : this.size - 1)?.name;
  }

  /** The number of names that sort before this one, from the summary if possible. */
  rankOfName(name: string): number {
    const summary = this.#summary();
    const rank = summary && rankIn(summary, name);
    return rank ?? this.ranked('name').rankOf({ name, value: '', hash: 0 });
  }

  /** `count` different elements, or all, each as likely as any other. */
  sample(count: number, random: Random): readonly Element[] {
    return this.#elements()?.sample(count, (limit) => random.below(limit)) ?? [];
  }

  /** In the order in which they came, as far as that is known. */
  [Symbol.iterator](): IterableIterator<Element> {
    const elements = this.#elements() ?? noElements;
    return elements.size < longMin ? elements[Symbol.iterator]() : this.#paced(elements);
  }

  /** As `Ranked.range`, for a loop that may be long. */
  range(order: Order, from: number, to: number, reverse = false): IterableIterator<Element> {
    const elements = this.ranked(order).range(from, to, reverse);
    return to - from < longMin ? elements : this.#paced(elements);
  }

  *#paced(elements: Iterable<Element>): IterableIterator<Element> {
    for (const element of elements) {
      this.#changes.goesOn();
      yield element;
    }
  }

  /** See `Elements`. */
  page(from: number, count: number): ReturnType<Elements['page']> {
    return (this.#elements() ?? noElements).page(from, count);
  }

  /** Makes the key anew if it was deleted beside elements that the delete had not seen. */
  revive(): void {
    if (this.size > 0 && !this.#isShown()) this.#begin();
  }

  #collection(): Collection {
    return this.#known ?? this.#head.collection;
  }

  /** The collection with all its elements. Aborts the run if they have to be reloaded. */
  #full(): Collection {
    const collection = this.#collection();
    if (collection.summary !== undefined) this.#changes.needFullCollection(this.#head.place);
    return collection;
  }

  /** Defined if the key is live and its elements were evicted. */
  #summary(): Summary | undefined {
    const summary = this.#known?.summary;
    if (summary === undefined) return undefined;
    return summary.kind === elementKinds[this.kind] && this.#isShown() ? summary : undefined;
  }

  /** undefined: the time of the key is over, and theirs with it. */
  #elements(): Elements | undefined {
    return this.#isOver() ? undefined : this.#full().of(elementKinds[this.kind]);
  }

  /**
   * Whether the key is shown, and all its elements are gone: two sides have removed them, or the
   * clocks were set back after it had expired. What comes now has no part in its expiry. Crates
   * may be on their way still, and a new life would end them.
   */
  #isHollow(): boolean {
    const known = this.#known;
    return !this.#isNew && this.kind !== 'stream' && known?.size === 0 && known.fills.length === 0;
  }

  #isOver(): boolean {
    return !this.#isShown() && holdsCollection(this.#head.record);
  }

  #placeOf(name: string, isNew = false): Place {
    return placeOfElement(this.#head.place, this.kind, name, isNew);
  }

  /** A new life of the key. What is left of one whose time was over does not come back with it. */
  #begin(expireAtMs = 0, fills: readonly Dot[] = []): void {
    this.#isNew = true;
    const { vv: known, elements } = this.#head;
    const vv = this.#isOver() ? join(known, elements) : known;
    const dot = this.#head.issue(vv);
    const bytes = collectionValue(elementKinds[this.kind], fills);
    const sibling = { ...plainSibling(dot, bytes), kind: siblingKind.collection, expireAtMs };
    this.#changes.change(this.#head, putCoveringAll({ vv }, sibling));
  }
}
