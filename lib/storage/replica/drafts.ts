/**
 * Multi-key access for transactions. Loads the keys' rows and elements, exposes them all within one
 * tick, and commits the changes atomically.
 */
import { assert } from '../../base/assert.ts';
import { emptyBytes, mapKey, maxBorrowedBytes } from '../../base/bytes.ts';
import {
  andThen,
  awaitAll,
  Deferred,
  type MaybePromise,
  noop,
  runWithCallbacks,
} from '../../base/later.ts';
import { fastFlatMap, mapDefined } from '../../base/lists.ts';
import type { System } from '../../base/runtime/ports.ts';
import type { Record } from '../../model/causal/record.ts';
import type { Timestamp } from '../../model/causal/stamp-clock.ts';
import { holdsCollection, withoutFlushed } from '../../model/causal/visible.ts';
import { elementKinds, parseElement } from '../engine/element-keys.ts';
import { CurrentRow } from '../records/current.ts';
import type { FlushStamps } from '../records/flush-stamps.ts';
import { mergeInto } from '../records/incoming.ts';
import { headPlaceOf, type Place } from '../records/place.ts';
import { readRecord } from '../records/stored-record.ts';
import { Collection } from './collections/collection.ts';
import type { ElementWatch } from './collections/element-watch.ts';
import { Draft, type OpenDraft, standIn } from './draft.ts';
import type { ForgottenActors } from './forgotten-actors.ts';
import {
  hasSpaceFor,
  requireSpace,
  requireSpaceForResult,
  type Space,
  valueBytes,
} from './growth.ts';
import type { LoadOptions } from './look-up.ts';
import type { PeerStamps } from './peer-stamps.ts';
import type { RowChanges } from './row-changes.ts';
import { RowBatch, type RowSink } from './rows/row-batch.ts';
import { type FindRow, nonEmpty, type Rows } from './rows/rows.ts';

export interface DraftsPorts {
  readonly system: System;
  readonly space: Space;
  readonly peerStamps: PeerStamps;
  readonly forgotten: ForgottenActors;
  flushed(): FlushStamps;
  /** See `FlushManager.committed`. */
  flushesCommitted(): MaybePromise<void>;
}

/**
 * Maximum number of concurrent collection loads. Thousands at once would stall the node for
 * seconds.
 */
const loadsMax = 100;

export class Drafts {
  readonly #rows: Rows;
  readonly #changes: RowChanges;
  readonly #elements: ElementWatch;
  readonly #ports: DraftsPorts;

  constructor(rows: Rows, changes: RowChanges, elements: ElementWatch, ports: DraftsPorts) {
    this.#rows = rows;
    this.#changes = changes;
    this.#elements = elements;
    this.#ports = ports;
  }

  /**
   * Runs `body` in a single tick once the rows and elements of these keys are in memory. `open`
   * also works for any other key that is in memory. See look-up.ts for `options`.
   */
  together<T>(
    places: readonly Place[],
    nowMs: number,
    body: (open: OpenDraft) => T,
    options: LoadOptions = {},
  ): MaybePromise<T> {
    const { collections } = this.#elements;
    const { doesWithout, usesSummaries = false, isRerun = false } = options;
    const lacks = (place: Place, found: Buffer | undefined): boolean =>
      found !== undefined &&
      this.#lacksElements(place, found) &&
      !(usesSummaries && collections.findSummarized(place)) &&
      doesWithout?.(this.of(place, found, nowMs)) !== true;
    const run = (find: FindRow): MaybePromise<T> => {
      const missing = places.filter((place) => lacks(place, find(place)));
      if (missing.length === 0) {
        if (doesWithout !== undefined) this.#loadBehind(places, find);
        return body((place, flushedBy) => {
          const found = find(place);
          return found && !lacks(place, found)
            ? this.of(place, found, nowMs, flushedBy, usesSummaries)
            : undefined;
        });
      }
      const letGo = collections.need(places);
      return this.#loadAll(missing, find, usesSummaries && missing.length > 1)
        .then(() =>
          places.every((place) => find(place) !== undefined)
            ? run(find)
            : this.together(places, nowMs, body, options),
        )
        .finally(letGo);
    };
    // Keys stay locked while their elements load, so that later commands cannot overtake this one.
    const isReady = (find: FindRow): boolean => !places.some((place) => lacks(place, find(place)));
    // A transaction requests element keys only after a first run, so it keeps its queue position.
    const goesOn = isRerun || places.some(({ isElement }) => isElement);
    return this.#rows.together(places, run, { isReady, goesOn }) as MaybePromise<T>;
  }

  #loadBehind(places: readonly Place[], find: FindRow): void {
    for (const place of places.slice(0, loadsMax)) {
      const found = find(place);
      if (found === undefined || !this.#lacksElements(place, found)) continue;
      this.#elements.collections.loadBehind(place, nonEmpty(found));
    }
  }

  /**
   * Loads the collections. With `mayShrink`, those that do not fit in the cache are reduced to
   * summaries.
   */
  async #loadAll(heads: readonly Place[], find: FindRow, mayShrink: boolean): Promise<void> {
    const { collections } = this.#elements;
    const load = (head: Place): MaybePromise<void> => {
      const found = find(head);
      const loaded = found && collections.load(head, nonEmpty(found));
      return mayShrink ? andThen(loaded, () => collections.shrinkPinned(head)) : loaded;
    };
    for (let at = 0; at < heads.length; at += loadsMax) {
      await Promise.all(heads.slice(at, at + loadsMax).map(load));
    }
  }

  /**
   * True if the element is visible on this replica, whether it is stored in its own row or in a
   * snapshot chunk.
   */
  shows(element: Place): MaybePromise<boolean> {
    const head = headPlaceOf(element);
    const { kind, name } = parseElement(element.storageKey);
    return this.together([head], this.#ports.system.clock.wallMs(), (open) => {
      const elements = open(head)?.collection.of(elementKinds[kind]);
      return elements?.has(mapKey(name)) === true;
    });
  }

  /** Schedules another check that a key's metadata is consistent with its local elements. */
  lookAgain(head: Place): void {
    this.#elements.noteEmptied(head);
    const nowMs = this.#ports.system.clock.wallMs();
    runWithCallbacks(() => this.together([head], nowMs, (open) => open(head)), noop, noop);
  }

  /**
   * Opens one key synchronously. Returns undefined if its row or elements are not immediately
   * available.
   */
  open(place: Place, nowMs: number, flushedBy?: Timestamp): Draft | undefined {
    const found = place.isNew ? emptyBytes : this.#rows.find(place);
    const isLong = found !== undefined && found.length > maxBorrowedBytes;
    if (isLong && this.#rows.isBusy(place)) return undefined;
    if (found === undefined || this.#lacksElements(place, found)) return undefined;
    return this.of(place, found, nowMs, flushedBy);
  }

  /**
   * Returns a best-effort record for a speculative run, which only discovers the keys that a script
   * needs. Without plausible values the script would fail early and reveal just one key per run.
   */
  guess(place: Place, nowMs: number): Draft {
    const found = place.isElement ? undefined : this.#rows.peek(place);
    const row = found && nonEmpty(found);
    const record = row && withoutFlushed(readRecord(row), this.#ports.flushed().of(place.db));
    const hasElements = record !== undefined && holdsCollection(record);
    const draft = standIn(place, nowMs, hasElements ? undefined : record);
    draft.mayLookUp = hasElements;
    return draft;
  }

  /**
   * Creates a staged record from `found`, the key's latest row. An empty buffer means that the key
   * is absent.
   */
  of(place: Place, found: Buffer, nowMs: number, flushedBy = 0, usesSummary = false): Draft {
    const row = nonEmpty(found);
    const flushed = this.#ports.flushed().of(place.db);
    const issuers = this.#changes.issuersOf(place);
    if (flushedBy <= flushed) {
      const current = new CurrentRow(row, flushed, nowMs, issuers);
      const { collections } = this.#elements;
      let atFirst = place.isElement ? undefined : collections.glance(place);
      if (usesSummary && !place.isElement) atFirst ??= collections.findSummarized(place);
      const draft = new Draft(place, row, current, collections, atFirst);
      // The last element may have been removed while the collection was not cached.
      const kind = atFirst?.size === 0 && row !== undefined ? draft.collectionShown : 0;
      if (kind !== 0 && kind !== elementKinds.stream) this.#elements.noteHollow(place);
      return draft;
    }
    // The transaction has flushed this database, so it must see no elements.
    const none = { find: () => new Collection(flushedBy) };
    return new Draft(place, row, new CurrentRow(row, flushedBy, nowMs, issuers), none);
  }

  #lacksElements(place: Place, found: Buffer): boolean {
    return !place.isElement && this.#elements.collections.isMissing(place, nonEmpty(found));
  }

  /** Throws `full` if these changes add much data, and the disk has no space for it. */
  requireSpaceFor(changed: readonly Draft[]): void {
    let bytes = 0;
    for (const { record, row } of changed) bytes += valueBytes(record) - (row?.length ?? 0);
    requireSpaceForResult(this.#ports.space, bytes);
  }

  /**
   * Commits a transaction's changes atomically. Call in the tick in which it executed. Any
   * uncommitted writes that it read commit no later than this.
   */
  commit(changed: readonly Draft[], isAlone: () => boolean = () => false): MaybePromise<void> {
    const stored = this.#writeAll(changed, isAlone);
    // Commits never succeed synchronously, so the write was rejected. Invalidate the loads that
    // already recorded it.
    if (stored instanceof Deferred && !stored.pending) {
      for (const { place } of changed) this.#elements.collections.spoilReading(place);
    }
    return stored;
  }

  #writeAll(changed: readonly Draft[], isAlone: () => boolean): MaybePromise<void> {
    const [first] = changed;
    if (first === undefined) return undefined;
    if (changed.length === 1) return this.#write(this.#rows, first, isAlone)?.answer(undefined);
    const batch = new RowBatch();
    for (const draft of changed) {
      this.#rows.goesOn();
      this.#write(batch, draft, isAlone);
    }
    return this.#rows.writeAll(batch);
  }

  #write<T>(sink: RowSink<T>, draft: Draft, isAlone: () => boolean): T | undefined {
    const { place, row, stored, record } = draft;
    // On a single node no replica can resurrect an element, so no tombstone is needed.
    const isGone = place.isElement && record.siblings.length === 0 && isAlone();
    if (!isGone) return this.#changes.replace(sink, place, row, stored, record);
    return row === undefined ? undefined : this.#changes.write(sink, place, row, undefined);
  }

  /**
   * Merges the records of a transaction from peer `from` and stores them in one batch. `onApplied`
   * is called in the tick in which they take effect locally. With `ifFits`, fails with `full` if
   * they add more data than the disk has space for.
   */
  absorb(
    incoming: readonly { readonly place: Place; readonly record: Record }[],
    decided: () => void,
    from: string,
    ifFits = false,
  ): MaybePromise<void> {
    const { flushed, forgotten, peerStamps, space, system } = this.#ports;
    const bytes = ifFits ? incoming.reduce((sum, { record }) => sum + valueBytes(record), 0) : 0;
    const checksSpace = !hasSpaceFor(space, bytes);
    for (const { record } of incoming) peerStamps.observe(record.vv);
    const nowMs = system.clock.wallMs();
    const places = incoming.map(({ place }) => place);
    const stored = this.#rows.together(places, (find) => {
      let growthBytes = 0;
      const read = incoming.map(({ place, record }) => {
        this.#rows.goesOn();
        const found = find(place);
        assert(found !== undefined, 'the rows of all locked keys must be in memory');
        const draft = this.of(place, found, nowMs);
        const shown = withoutFlushed(record, flushed().of(place.db));
        const merged = mergeInto(draft, forgotten.takeOut(place, shown));
        if (checksSpace && merged !== undefined) {
          growthBytes += valueBytes(merged) - valueBytes(draft.record);
        }
        if (merged !== undefined) draft.change(merged);
        return draft;
      });
      requireSpace(space, growthBytes);
      const changed = read.filter(({ isChanged }) => isChanged);
      const store = (): MaybePromise<void> => this.commit(changed);
      const done =
        changed.length > 0 ? this.#elements.absorbing(from, store) : this.#unchanged(read);
      decided();
      return { done };
    });
    return andThen(stored, ({ done }) => done);
  }

  /** Waits for the commit of the local rows or flush that made the incoming records redundant. */
  #unchanged(read: readonly Draft[]): MaybePromise<void> {
    const [rows, flushes] = [this.committed(read), this.#ports.flushesCommitted()];
    return flushes === undefined ? rows : Promise.all([rows, flushes]).then(noop);
  }

  /** Waits until all earlier writes to the collection's elements have committed or failed. */
  elementsCommitted(head: Place): MaybePromise<void> {
    if (this.#rows.isCommitted) return undefined;
    const listed = this.#rows.lists.placesOf(head);
    return this.settled(listed ?? this.#rows.pendingElementsOf(head).map(({ place }) => place));
  }

  /** Waits until the latest rows of these keys have committed or failed. */
  settled(places: readonly Place[]): MaybePromise<void> {
    const open = mapDefined(places, (place) => this.#rows.pendingOf(place));
    if (open.length === 0) return undefined;
    return Promise.allSettled(open.map((pending) => pending.answer(undefined))).then(noop);
  }

  /** Waits until the rows that were read are committed. Rejects if any of those commits fails. */
  committed(read: readonly Draft[]): MaybePromise<void> {
    if (this.#rows.isCommitted) return undefined;
    const places = fastFlatMap(read, ({ place, latestElement: element }) =>
      element === undefined ? [place] : [place, element],
    );
    const open = mapDefined(places, (place) => this.#rows.pendingOf(place));
    if (open.length === 0) return undefined;
    // Resolve in the tick of the commit, so that the reader's reply precedes later writes.
    return awaitAll(open, (pending) => pending.answer(undefined));
  }
}
