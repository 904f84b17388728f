/**
 * The elements of one key as this replica holds them, in memory for as long as the key is in use.
 * On the disk each element is a record of its own, so a write costs the same in a collection of ten
 * elements and of a million.
 *
 * An element is dead once the version vector of its key covers it: deleting a key of any size is
 * one write, and an element that this write has not seen stays (rule: collections).
 */
import { assert } from '../../../base/assert.ts';
import { textIn } from '../../../base/bytes.ts';
import { siblingKind } from '../../../model/causal/record.ts';
import {
  decodeVersionVector,
  newWinnerView,
  peekWinner,
} from '../../../model/causal/record-codec.ts';
import type { Stamp } from '../../../model/causal/stamp-clock.ts';
import {
  compareVersions,
  covered,
  type Dot,
  join,
  nothingSeen,
  type VersionVector,
} from '../../../model/causal/version-vector.ts';
import { withoutFlushed } from '../../../model/causal/visible.ts';
import { Elements } from '../../../model/collections/elements.ts';
import type { Order } from '../../../model/collections/ordering.ts';
import { elementKinds } from '../../engine/element-keys.ts';
import { shownUnder, valueUnder } from '../../records/element-values.ts';
import { fillsOf } from '../../records/head-row.ts';
import type { Place } from '../../records/place.ts';
import { readRecord, recordStart, versionVectorIn } from '../../records/stored-record.ts';
import { OpenedFills } from './opened-fills.ts';
import { type Summary, summarize, summaryBytes } from './summary.ts';
import { noWatermark, type Watermark } from './watermark.ts';

/** What has to be changed back if a unit of work is not stored. */
export interface CollectionState {
  readonly seen: VersionVector;
  readonly cleared: VersionVector;
  readonly kinds: ReadonlyMap<number, Elements>;
  readonly fills: VersionVector;
  readonly summary: Summary | undefined;
}

export class Collection {
  /** All that this replica has seen of the elements, whatever has become of them. */
  seen: VersionVector = nothingSeen;
  /** The element that was changed last, until that is committed: all before it are then, too. */
  latest: Place | undefined;
  /** Something has changed it in a way that cannot be followed: it has to be read again. */
  isDoubtful = false;
  /** Corrupt rows that were passed over when it was read: the first of them. */
  holes: readonly Place[] = noPlaces;
  /** What this node has removed or written anew, as far as that allows to drop what is gone. */
  watermark: Watermark = noWatermark;
  /** Set if the elements were evicted. `of` must not be called then. */
  summary: Summary | undefined;
  /** The flush that was in force when they were read. */
  readonly flushStamp: Stamp;
  readonly #seed: number;
  /** What the version vector of the key covers is dead. */
  #cleared: VersionVector = nothingSeen;
  /** The live elements by the code of their kind. Several kinds: two sides of a split disagreed. */
  #kinds = new Map<number, Elements>();
  /** Elements that were stored together and have been seen by all that came after (fills.ts). */
  #fills: VersionVector;
  /** While it is being read. */
  #opened: OpenedFills | undefined;
  /** The result of `summarized`, which has replaced this collection in the cache. */
  #replacement: Collection | undefined;

  /** `seed`: the hash of the key, which is the same at all nodes. */
  constructor(
    flushStamp: Stamp,
    seed = 0,
    cleared: VersionVector = nothingSeen,
    fills: VersionVector = nothingSeen,
  ) {
    this.flushStamp = flushStamp;
    this.#seed = seed;
    this.#cleared = cleared;
    this.#fills = fills;
    this.seen = fills;
  }

  get bytes(): number {
    if (this.summary !== undefined) return summaryBytes(this.summary);
    let bytes = this.#opened?.bytes ?? 0;
    for (const elements of this.#kinds.values()) bytes += elements.bytes;
    return bytes;
  }

  get size(): number {
    let size = this.summary?.size ?? 0;
    for (const elements of this.#kinds.values()) size += elements.size;
    return size;
  }

  /** A kind of which there are elements; 0: there are none. */
  get anyKind(): number {
    for (const [kind, { size }] of this.#kinds) if (size > 0) return kind;
    return this.summary?.kind ?? 0;
  }

  sizeOf(kind: number): number {
    return this.summary?.kind === kind ? this.summary.size : (this.#kinds.get(kind)?.size ?? 0);
  }

  /**
   * Returns a copy with a summary in place of the elements, or undefined if the collection is
   * empty, damaged or of mixed kinds. A running transaction may continue to use the original.
   */
  summarized(): Collection | undefined {
    const kind = this.anyKind;
    const isRegular = !this.isDoubtful && this.holes.length === 0;
    if (kind === 0 || !isRegular || this.sizeOf(kind) < this.size) return undefined;
    const copy = new Collection(this.flushStamp, this.#seed, this.#cleared, this.#fills);
    copy.summary = summarize(kind, this.of(kind), orders.get(kind) === 'name');
    copy.seen = this.seen;
    copy.latest = this.latest;
    copy.watermark = this.watermark;
    this.#replacement = copy;
    return copy;
  }

  /** Call it when a change is undone: a summary that was made meanwhile includes that change. */
  rolledBack(): void {
    if (this.#replacement !== undefined) this.#replacement.isDoubtful = true;
  }

  /** The elements of a kind, by its code (storage/engine/element-keys.ts). */
  of(kind: number): Elements {
    let elements = this.#kinds.get(kind);
    if (elements === undefined) {
      assert(this.summary === undefined, 'evicted elements are reloaded before they are used');
      elements = new Elements(this.#seed);
      this.#kinds.set(kind, elements);
    }
    return elements;
  }

  /** The version vector of the key. */
  get cleared(): VersionVector {
    return this.#cleared;
  }

  get fills(): VersionVector {
    return this.#fills;
  }

  /** Takes over a crate of a fill, in short steps. They come before all other rows. */
  *open(fill: Dot, row: Buffer): Generator<void> {
    const { siblings } = withoutFlushed(readRecord(row), this.flushStamp);
    this.#opened ??= new OpenedFills(() => new Elements(this.#seed));
    for (const { bytes } of siblings) yield* this.#opened.open(fill, bytes);
  }

  /** Takes over the elements of a fill, in the place of none. */
  fill(kind: number, elements: Elements, fill: Dot): void {
    this.#kinds = new Map([[kind, elements]]);
    this.#fills = [fill];
    this.seen = join(this.seen, this.#fills);
  }

  /** As `take`, for a row of an element of which it has had none. */
  read(storageKey: Buffer, headEnd: number, row: Buffer): void {
    const name = nameIn(storageKey, headEnd);
    const kind = storageKey[headEnd] as number;
    if (this.#opened !== undefined) {
      const record = withoutFlushed(readRecord(row), this.flushStamp);
      const shown = shownUnder(this.#cleared, record.siblings);
      if (this.#opened.read(name, kind, record.vv, shown)) {
        this.seen = join(this.seen, record.vv);
        return;
      }
    }
    const value = this.#valueIn(row);
    if (value !== undefined) this.of(kind).add(name, value);
  }

  #hasSeenFills(vv: VersionVector): boolean {
    return this.#fills.every((dot) => covered(vv, dot));
  }

  /** Whether a row of an element was deleted that showed nothing before either. */
  isNoChange(row: Buffer | undefined, previous: Buffer | undefined): boolean {
    return row === undefined && previous !== undefined && this.#valueIn(previous) === undefined;
  }

  /**
   * Takes over the newest row of an element; undefined: there is none any more. `headEnd`: where
   * its storage key goes on behind that of its key.
   */
  take(storageKey: Buffer, headEnd: number, row: Buffer | undefined): void {
    if (row !== undefined && this.#fills.length > 0) {
      const vv = versionVectorIn(row);
      if (!this.#hasSeenFills(vv)) {
        // It is of an earlier life of the key, or comes from the other side of a split.
        if (!vv.every((dot) => covered(this.#cleared, dot))) this.isDoubtful = true;
        return;
      }
    }
    this.watermark = noWatermark;
    const name = nameIn(storageKey, headEnd);
    const kind = storageKey[headEnd] as number;
    const value = row && this.#valueIn(row);
    if (value === undefined) this.#kinds.get(kind)?.delete(name);
    else {
      this.of(kind).set(name, value);
      this.keepOrder(kind);
    }
  }

  /**
   * Call it after each element that comes: they are put in order while that is quickly done, and
   * not when a command first asks for the order of a million.
   */
  keepOrder(kind: number): void {
    const elements = this.#kinds.get(kind);
    const order = orders.get(kind);
    if (elements?.size === quicklyRanked && order !== undefined) elements.ranked(order);
  }

  /** What a reader sees of an element, as text; undefined: nothing. */
  #valueIn(row: Buffer): string | undefined {
    const start = recordStart(row);
    const { siblings, kind, dotActor, dotStamp, valueStart, valueEnd } = peekWinner(
      row,
      start,
      winnerView,
    );
    // The usual one need not be decoded, which is most of the work of reading a collection.
    if (siblings > 1 || this.flushStamp !== 0) return this.#decodedValueIn(row);
    this.seen = join(this.seen, decodeVersionVector(row, start));
    if (siblings === 0 || kind !== siblingKind.value) return undefined;
    if (covered(this.#cleared, { actor: dotActor, stamp: dotStamp })) return undefined;
    return textIn(row, valueStart, valueEnd);
  }

  #decodedValueIn(row: Buffer): string | undefined {
    const record = withoutFlushed(readRecord(row), this.flushStamp);
    this.seen = join(this.seen, record.vv);
    return valueUnder(this.#cleared, record);
  }

  /**
   * All has been read. Makes the orders that its commands need and that take long, in short steps,
   * between which nothing may change.
   */
  *end(): Generator<void> {
    if (this.#opened !== undefined) yield* this.#opened.end(this.#kinds);
    this.#opened = undefined;
    for (const [kind, elements] of this.#kinds) {
      const order = orders.get(kind);
      if (order !== undefined && elements.size >= quicklyRanked) yield* elements.rank(order);
    }
  }

  /** Follows a new row of the key. False: the elements have to be read again. */
  followRow(row: Buffer): boolean {
    const canFollow = this.follow(versionVectorIn(row));
    return canFollow && compareVersions(this.#fills, fillsOf(row)) === 'equal';
  }

  /**
   * Takes over the version vector that the key has by now. False: some elements are gone and some
   * are not, so they have to be read again.
   */
  follow(vv: VersionVector): boolean {
    const { actor, gone } = this.watermark;
    let clears = false;
    let misses = false;
    for (const dot of this.seen) {
      const stamp = stampOf(vv, dot.actor);
      if (stamp < dot.stamp) misses = true;
      const none = dot.actor === actor ? gone : 0;
      if (stamp > Math.max(stampOf(this.#cleared, dot.actor), none)) clears = true;
    }
    if (clears && misses && this.size > 0) return false;
    if (clears) {
      this.#kinds = new Map();
      this.summary = undefined;
      this.#fills = nothingSeen;
      this.watermark = noWatermark;
    }
    this.#cleared = vv;
    return true;
  }

  /**
   * What a flush leaves of it: no elements. undefined: some may be newer. `isGone`: the row of the
   * key has been dropped since.
   */
  flushedBy(stamp: Stamp, isGone = false): Collection | undefined {
    const isOlder = stamp < this.flushStamp;
    if (isOlder || this.isDoubtful || this.seen.some((dot) => dot.stamp > stamp)) return undefined;
    const left = isGone
      ? new Collection(stamp, this.#seed)
      : new Collection(stamp, this.#seed, this.#cleared, this.#fills);
    left.latest = this.latest;
    return left;
  }

  get state(): CollectionState {
    const { seen, summary } = this;
    return { seen, cleared: this.#cleared, kinds: this.#kinds, fills: this.#fills, summary };
  }

  restore({ seen, cleared, kinds, fills, summary }: CollectionState): void {
    this.rolledBack();
    this.summary = summary;
    this.seen = seen;
    this.#cleared = cleared;
    this.#kinds = kinds as Map<number, Elements>;
    this.#fills = fills;
  }
}

function nameIn(storageKey: Buffer, headEnd: number): string {
  return textIn(storageKey, headEnd + 1, storageKey.length);
}

function stampOf(vv: VersionVector, actor: number): Stamp {
  return vv.find((entry) => entry.actor === actor)?.stamp ?? 0;
}

/** Fewer elements are put in order only when that is first asked for. */
const quicklyRanked = 10_000;

/** What commands ask for, by the code of the kind. */
export const orders: ReadonlyMap<number, Order> = new Map([
  [elementKinds.sortedSet, 'value'],
  [elementKinds.list, 'name'],
  [elementKinds.stream, 'name'],
]);

const noPlaces: readonly Place[] = [];
const winnerView = newWinnerView();
