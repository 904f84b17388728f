/**
 * This replica's in-memory copy of one collection, cached while the key is in use. On disk each
 * element is a separate record, so the cost of a write does not depend on the collection's size.
 *
 * An element is dead once the key's version vector covers it. Deleting a collection of any size is
 * therefore one write, and elements added concurrently survive the delete (rule: collection merge).
 */
import { assert } from '../../../base/assert.ts';
import { readLatin1 } from '../../../base/bytes.ts';
import { siblingKind } from '../../../model/causal/record.ts';
import {
  decodeVersionVector,
  newWinnerView,
  peekWinner,
} from '../../../model/causal/record-codec.ts';
import type { Timestamp } from '../../../model/causal/stamp-clock.ts';
import {
  compareVersions,
  coversDot,
  type Dot,
  emptyVersionVector,
  joinVectors,
  type VersionVector,
} from '../../../model/causal/version-vector.ts';
import { withoutFlushed } from '../../../model/causal/visible.ts';
import { Elements } from '../../../model/collections/elements.ts';
import type { ElementOrder } from '../../../model/collections/ordering.ts';
import { elementKinds } from '../../engine/element-keys.ts';
import { shownUnder, valueUnder } from '../../records/element-values.ts';
import { fillsOf } from '../../records/head-row.ts';
import type { Place } from '../../records/place.ts';
import { readRecord, recordStart, versionVectorIn } from '../../records/stored-record.ts';
import { OpenedFills } from './opened-fills.ts';
import { type Summary, summarize, summaryBytes } from './summary.ts';
import { noWatermark, type Watermark } from './watermark.ts';

/** The state to restore if a transaction rolls back. */
export interface CollectionState {
  readonly seen: VersionVector;
  readonly cleared: VersionVector;
  readonly kinds: ReadonlyMap<number, Elements>;
  readonly fills: VersionVector;
  readonly summary: Summary | undefined;
}

export class Collection {
  /**
   * Version vector of all element writes that this replica has seen, including those since deleted.
   */
  seen: VersionVector = emptyVersionVector;
  /**
   * The most recently changed element, until it commits. Commits are ordered, so waiting for it
   * covers all earlier changes.
   */
  latest: Place | undefined;
  /** True if a change could not be applied incrementally, so the collection must be reloaded. */
  isDoubtful = false;
  /** Keys of the corrupt rows skipped during loading, up to a limit. */
  holes: readonly Place[] = noPlaces;
  /**
   * Tracks which of this node's element writes are all obsolete, so that their rows can be purged.
   */
  watermark: Watermark = noWatermark;
  /** Set if the elements were evicted. `of` must not be called then. */
  summary: Summary | undefined;
  /** The database's flush timestamp at the time the elements were loaded. */
  readonly flushStamp: Timestamp;
  readonly #seed: number;
  /** The key's version vector. Elements that it covers are dead. */
  #cleared: VersionVector = emptyVersionVector;
  /**
   * Live elements by kind code. There are several kinds only if the sides of a network partition
   * wrote different types.
   */
  #kinds = new Map<number, Elements>();
  /** Dots of the base snapshots on which later element writes build (fills.ts). */
  #fills: VersionVector;
  /** Holds the elements of the base snapshots while the collection is loading. */
  #opened: OpenedFills | undefined;
  /** The result of `summarized`, which has replaced this collection in the cache. */
  #replacement: Collection | undefined;

  /** `seed` is the key's hash, which is the same on all nodes. */
  constructor(
    flushStamp: Timestamp,
    seed = 0,
    cleared: VersionVector = emptyVersionVector,
    fills: VersionVector = emptyVersionVector,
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

  /** The code of any kind that has elements, or 0 if the collection is empty. */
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

  /**
   * Call after undoing a change. Invalidates any summary made in the meantime, since it includes
   * that change.
   */
  rolledBack(): void {
    if (this.#replacement !== undefined) this.#replacement.isDoubtful = true;
  }

  /** Returns the elements with the given kind code (storage/engine/element-keys.ts). */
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

  /**
   * Loads one snapshot chunk, yielding periodically. All chunks must be loaded before the element
   * rows.
   */
  *open(fill: Dot, row: Buffer): Generator<void> {
    const { siblings } = withoutFlushed(readRecord(row), this.flushStamp);
    this.#opened ??= new OpenedFills(() => new Elements(this.#seed));
    for (const { bytes } of siblings) yield* this.#opened.open(fill, bytes);
  }

  /** Populates an empty collection with the elements of a base snapshot. */
  fill(kind: number, elements: Elements, fill: Dot): void {
    this.#kinds = new Map([[kind, elements]]);
    this.#fills = [fill];
    this.seen = joinVectors(this.seen, this.#fills);
  }

  /** Like `applyRow`, for the initial load, when no earlier row of the element has been applied. */
  read(storageKey: Buffer, headEnd: number, row: Buffer): void {
    const name = nameIn(storageKey, headEnd);
    const kind = storageKey[headEnd] as number;
    if (this.#opened !== undefined) {
      const record = withoutFlushed(readRecord(row), this.flushStamp);
      const shown = shownUnder(this.#cleared, record.siblings);
      if (this.#opened.read(name, kind, record.vv, shown)) {
        this.seen = joinVectors(this.seen, record.vv);
        return;
      }
    }
    const value = this.#valueIn(row);
    if (value !== undefined) this.of(kind).add(name, value);
  }

  #hasSeenFills(vv: VersionVector): boolean {
    return this.#fills.every((dot) => coversDot(vv, dot));
  }

  /** True if the change only deletes an element row that already had no visible value. */
  isNoChange(row: Buffer | undefined, previous: Buffer | undefined): boolean {
    return row === undefined && previous !== undefined && this.#valueIn(previous) === undefined;
  }

  /**
   * Applies an element's latest row, or removes the element if `row` is undefined. `metaKeyBytes`
   * is the length of the collection's prefix in `storageKey`.
   */
  take(storageKey: Buffer, headEnd: number, row: Buffer | undefined): void {
    if (row !== undefined && this.#fills.length > 0) {
      const vv = versionVectorIn(row);
      if (!this.#hasSeenFills(vv)) {
        // The row is from an earlier generation of the key or from the other side of a network
        // partition.
        if (!vv.every((dot) => coversDot(this.#cleared, dot))) this.isDoubtful = true;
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
   * Call after adding an element. Builds the sorted index while the collection is still small, so
   * that no command has to sort a million elements on demand.
   */
  keepOrder(kind: number): void {
    const elements = this.#kinds.get(kind);
    const order = orders.get(kind);
    if (elements?.size === quicklyRanked && order !== undefined) elements.ranked(order);
  }

  /** Returns the element's visible value, or undefined if it has none. */
  #valueIn(row: Buffer): string | undefined {
    const start = recordStart(row);
    const { siblings, kind, dotActor, dotStamp, valueStart, valueEnd } = peekWinner(
      row,
      start,
      winnerView,
    );
    // Avoid a full decode in the common case, since decoding dominates the load time.
    if (siblings > 1 || this.flushStamp !== 0) return this.#decodedValueIn(row);
    this.seen = joinVectors(this.seen, decodeVersionVector(row, start));
    if (siblings === 0 || kind !== siblingKind.value) return undefined;
    if (coversDot(this.#cleared, { actor: dotActor, stamp: dotStamp })) return undefined;
    return readLatin1(row, valueStart, valueEnd);
  }

  #decodedValueIn(row: Buffer): string | undefined {
    const record = withoutFlushed(readRecord(row), this.flushStamp);
    this.seen = joinVectors(this.seen, record.vv);
    return valueUnder(this.#cleared, record);
  }

  /**
   * Completes the load and builds the sorted indexes of large collections, yielding periodically.
   * The collection must not change between steps.
   */
  *end(): Generator<void> {
    if (this.#opened !== undefined) yield* this.#opened.end(this.#kinds);
    this.#opened = undefined;
    for (const [kind, elements] of this.#kinds) {
      const order = orders.get(kind);
      if (order !== undefined && elements.size >= quicklyRanked) yield* elements.buildIndex(order);
    }
  }

  /** Applies a new metadata row. Returns false if the elements must be reloaded. */
  followRow(row: Buffer): boolean {
    const canFollow = this.follow(versionVectorIn(row));
    return canFollow && compareVersions(this.#fills, fillsOf(row)) === 'equal';
  }

  /**
   * Applies the key's new version vector. Returns false if it deletes only some of the elements,
   * which requires a reload.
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
      this.#fills = emptyVersionVector;
      this.watermark = noWatermark;
    }
    this.#cleared = vv;
    return true;
  }

  /**
   * Returns the empty collection that remains after a flush, or undefined if some elements may be
   * newer than the flush. `isGone` means that the metadata row has been removed too.
   */
  flushedBy(stamp: Timestamp, isGone = false): Collection | undefined {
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
  return readLatin1(storageKey, headEnd + 1, storageKey.length);
}

function stampOf(vv: VersionVector, actor: number): Timestamp {
  return vv.find((entry) => entry.actor === actor)?.stamp ?? 0;
}

/** Collections smaller than this are sorted lazily, on first use. */
const quicklyRanked = 10_000;

/** The sort order that commands need for each collection kind. */
export const orders: ReadonlyMap<number, ElementOrder> = new Map([
  [elementKinds.sortedSet, 'value'],
  [elementKinds.list, 'name'],
  [elementKinds.stream, 'name'],
]);

const noPlaces: readonly Place[] = [];
const winnerView = newWinnerView();
