/**
 * The local replica: all records stored on this node. `mutate` reads a record, executes the write,
 * allocates its dot and submits the new row in one synchronous step, so that actor, epoch,
 * timestamp and record stay consistent (rule: actor lifetime).
 *
 * Uncommitted rows are held in an overlay. Later writes build on them, but readers wait for the
 * commit so that no client sees data that a crash could undo. If a commit fails, the overlay is
 * dropped and the epoch is renewed in the same tick.
 */
import { ownedCopy } from '../../base/bytes.ts';
import { andThen, type MaybePromise, noop, runWithCallbacks } from '../../base/later.ts';
import type { AdmissionController } from '../../base/runtime/admission-controller.ts';
import { runTimeSliced } from '../../base/runtime/in-turns.ts';
import type { System } from '../../base/runtime/ports.ts';
import { plainSibling, putCoveringAll, type Record } from '../../model/causal/record.ts';
import type { HybridClock, Timestamp } from '../../model/causal/stamp-clock.ts';
import { overwriteTimestamp, peekExpiry, peekMaxTimestamp } from '../../model/causal/successor.ts';
import { holdsCollection, withoutFlushed } from '../../model/causal/visible.ts';
import type { VisibleValue } from '../../model/strings/update.ts';
import type { Store } from '../engine/store.ts';
import { ActorRule } from '../records/actor-rule.ts';
import { notedOver } from '../records/agenda.ts';
import { type Current, type CurrentRow, HeldRow, type Issuers } from '../records/current.ts';
import type { FlushStamps } from '../records/flush-stamps.ts';
import { collectionIn } from '../records/head-row.ts';
import { answerTo, borrowing, mergeInto } from '../records/incoming.ts';
import type { Place } from '../records/place.ts';
import { liveUntil, type Noted } from '../records/standing.ts';
import {
  epochOf,
  placeOfWriter,
  readStanding,
  recordStart,
  sealEncoded,
  sealStored,
  sealSuccessor,
} from '../records/stored-record.ts';
import { ElementWatch } from './collections/element-watch.ts';
import type { FoundKeys } from './collections/found-keys.ts';
import { ReadAhead } from './collections/read-ahead.ts';
import { CrowdedRecords } from './crowded-records.ts';
import { Drafts } from './drafts.ts';
import { Flushes } from './flushes.ts';
import { ForgottenActors } from './forgotten-actors.ts';
import {
  hasSpaceFor,
  requireSpace,
  requireSpaceForResult,
  type Space,
  valueBytes,
} from './growth.ts';
import type { PastLives } from './past-lives.ts';
import { PeerStamps } from './peer-stamps.ts';
import { PlainReader } from './plain-reader.ts';
import { RowChanges } from './row-changes.ts';
import type { Pending } from './rows/overlay.ts';
import type { RecordFollower } from './rows/record-follower.ts';
import { listsShare, nonEmpty, Rows, type RowsOptions, type Step } from './rows/rows.ts';
import { Upkeep } from './upkeep.ts';

export interface ReplicaOptions extends RowsOptions {
  readonly databases: number;
  readonly foundKeys: FoundKeys;
  readonly background: Pick<AdmissionController, 'yieldTo' | 'slice'>;
}

export interface Decision<T> {
  /** The record to store, or undefined to leave the key unchanged. */
  readonly record?: Record;
  readonly result: T;
}

/** The arguments that `RowStore.change` passes to its callback. */
interface Found {
  readonly row: Buffer | undefined;
  readonly pending: Pending | undefined;
  readonly corrupt: Buffer | undefined;
}

export class Replica {
  readonly #system: System;
  readonly #space: Space;
  readonly #flushes: Flushes;
  readonly #follower: RecordFollower | undefined;
  readonly background: ReplicaOptions['background'];
  readonly actors: ActorRule;
  /** Shared with the hint store, which stores its rows the same way. */
  readonly rows: Rows;
  readonly issuers: Issuers;
  readonly peerStamps: PeerStamps;
  readonly crowded: CrowdedRecords;
  readonly forgotten: ForgottenActors;
  readonly plainReader: PlainReader;
  readonly elements: ElementWatch;
  readonly readAhead: ReadAhead;
  /** Background changes to records, such as expiry and purging. */
  readonly upkeep: Upkeep;
  /** Multi-key access for transactions. */
  readonly drafts: Drafts;
  readonly #changes: RowChanges;

  constructor(store: Store, system: System, clock: HybridClock, options: ReplicaOptions) {
    const { databases, follower, slotCounts } = options;
    this.#system = system;
    this.#space = store.space;
    this.background = options.background;
    this.actors = new ActorRule(system.random);
    this.crowded = new CrowdedRecords(system.clock);
    this.forgotten = new ForgottenActors(system.clock);
    this.#follower = follower;
    this.rows = new Rows(store, options);
    this.issuers = { actors: this.actors, clock };
    this.peerStamps = new PeerStamps(system, clock);
    const newest = (): Timestamp => this.peerStamps.newest;
    this.#flushes = new Flushes(store, system, clock, {
      onFlush: () => this.elements.onFlush(),
      databases,
      newest,
      follower,
      slotCounts,
    });
    this.plainReader = new PlainReader(system.clock, (db) => this.flushed.of(db));
    const flushed = (): FlushStamps => this.flushed;
    this.elements = new ElementWatch(store, system.random, {
      bytesMax: options.cacheBytes * (1 / 2 - listsShare),
      flushed,
      pendingElementsOf: (head) => this.rows.pendingElementsOf(head),
      mayHoldElements: (head) => this.rows.mayHoldElements(head),
      damaged: () => this.actors.renew(),
      inTurns: (steps) => runTimeSliced(steps, system),
      readsLarge: (reading) => options.background.yieldTo(reading),
      glance: (head) => this.rows.glance(head),
    });
    const { collections } = this.elements;
    this.rows.onElementCommitted = (element) => collections.elementCommitted(element);
    this.readAhead = new ReadAhead(this.rows, collections);
    options.foundKeys.onLarge = (head) => this.readAhead.want(head);
    options.foundKeys.onCrate = (head) => this.elements.noteAhead(head);
    options.foundKeys.onLeft = (head) => this.elements.noteEmptied(head);
    const { actors, crowded } = this;
    const ports = { system, clock, actors, crowded, follower, flushed };
    this.#changes = new RowChanges(ports, this.elements);
    this.upkeep = new Upkeep(this.rows, this.#changes, {
      system,
      forgotten: this.forgotten,
      flushed,
    });
    const { peerStamps } = this;
    const flushesCommitted = (): MaybePromise<void> => this.#flushes.committed();
    const draftsPorts = {
      space: store.space,
      system,
      peerStamps,
      forgotten: this.forgotten,
      flushed,
      flushesCommitted,
    };
    this.drafts = new Drafts(this.rows, this.#changes, this.elements, draftsPorts);
  }

  /** The current flush timestamp of each database. */
  get flushed(): FlushStamps {
    return this.#flushes.inForce;
  }

  get cacheBytes(): number {
    return this.rows.cacheBytes;
  }

  /** Returns the value that GET would return, waiting for it to commit if necessary. */
  readVisible(place: Place): MaybePromise<VisibleValue | undefined> {
    return this.rows.read(place, (row) => {
      return row && this.plainReader.visibleIn(place.db, row);
    });
  }

  /**
   * Returns a copy of the record without flushed siblings, waiting for it to commit if necessary.
   */
  readRecord(place: Place): MaybePromise<Record> {
    return this.look(place, (held) => held.copy());
  }

  /**
   * Calls `inspect` with the latest row, which is valid only during the call. Returns the result
   * once that row is committed.
   */
  look<T>(place: Place, look: (held: HeldRow) => T): MaybePromise<T> {
    return this.rows.read(place, (row) => look(new HeldRow(row, this.flushed.of(place.db))));
  }

  /** Loads the cached records with these `hash32` values into the CPU cache. */
  prefetch(hashes: Uint32Array): void {
    this.rows.prefetch(hashes);
  }

  /** Like `prefetch`, but takes objects with record keys. */
  prefetchOf(about: readonly { readonly place: Place }[]): void {
    const hashes = new Uint32Array(about.length);
    for (let at = 0; at < about.length; at += 1) hashes[at] = about[at]?.place.memoryHash ?? 0;
    this.rows.prefetch(hashes);
  }

  /**
   * Returns the latest committed row if it is in memory, as a view valid for this tick. Returns an
   * empty buffer if the key is absent, or undefined if the caller must use `inspect`. Never waits
   * for an in-flight write.
   */
  glance(place: Place): Buffer | undefined {
    return this.rows.glance(place);
  }

  /** Like `peek`, but takes a client key and checks only the record cache. */
  cached(hash32: number, db: number, key: Buffer): Buffer | undefined {
    return this.rows.cached(hash32, db, key);
  }

  /** Decodes a committed row, which may be empty. */
  held(place: Place, row: Buffer): HeldRow {
    return new HeldRow(row.length === 0 ? undefined : row, this.flushed.of(place.db));
  }

  /**
   * Performs a read-modify-write of one key. `execute` runs exactly once, possibly asynchronously,
   * and its record is submitted in the same tick. The result is returned once both the old and new
   * rows are committed. With `overwrite`, a corrupt record is treated as absent so that it can be
   * replaced.
   */
  mutate<T>(
    place: Place,
    decide: (current: Current) => Decision<T>,
    access: 'change' | 'overwrite' = 'change',
  ): MaybePromise<T> {
    const change = (
      row: Buffer | undefined,
      pending: Pending | undefined,
      current = this.#changes.current(place, row),
    ): Step<T> => {
      const { record, result } = decide(current);
      if (record === undefined) return { pending, result };
      return { pending: this.#replace(place, row, current, record), result };
    };
    return this.rows.change(place, access, (row, pending, corrupt) => {
      if (corrupt !== undefined)
        return this.#overCorrupt(place, (all) => change(row, pending, all));
      if (row === undefined || collectionIn(row) === 0) return change(row, pending);
      if (this.elements.collections.findSummarized(place)) return change(row, pending);
      // The key stays locked while the collection loads, so this row remains current.
      const kept = ownedCopy(row);
      return andThen(this.#withCollection(place, kept), () => change(kept, pending));
    });
  }

  /**
   * Returns the mutation unchanged, or throws `full` if it adds a large amount of data that does
   * not fit on disk.
   */
  ifFits<T extends Decision<unknown>>(current: Current, decision: T): T {
    const bytes = decision.record === undefined ? 0 : valueBytes(decision.record);
    if (hasSpaceFor(this.#space, bytes)) return decision;
    requireSpaceForResult(this.#space, bytes - valueBytes(current.record));
    return decision;
  }

  /**
   * Overwrites a corrupt record. It may have been a collection, so the write must supersede any
   * elements to keep them from reappearing.
   */
  #overCorrupt<T>(place: Place, change: (current: CurrentRow) => Step<T>): MaybePromise<Step<T>> {
    const { collections } = this.elements;
    return andThen(this.#withCollection(place, undefined), () => {
      const current = this.#changes.current(place, undefined);
      current.elements = collections.find(place, undefined)?.seen ?? current.elements;
      collections.forgetKey(place);
      this.elements.noteEmptied(place);
      return change(current);
    });
  }

  #replace(place: Place, row: Buffer | undefined, current: CurrentRow, record: Record): Pending {
    const { collections } = this.elements;
    const isEnded = row !== undefined && collectionIn(row) !== 0 && !holdsCollection(record);
    const holes = isEnded ? collections.holesOf(place) : [];
    const pending = this.#changes.replace(this.rows, place, row, current, record);
    if (pending.hasFailed) collections.forgetKey(place);
    // Delete the collection's corrupt element rows too, so that those elements can be written
    // again.
    for (const hole of holes) runWithCallbacks(() => this.upkeep.dropCorrupt(hole), noop, noop);
    return pending;
  }

  #withCollection(place: Place, row: Buffer | undefined): MaybePromise<void> {
    if (!this.elements.collections.isMissing(place, row)) return undefined;
    return andThen(this.elements.collections.load(place, row), () =>
      this.#withCollection(place, row),
    );
  }

  /**
   * Fast path for an unconditional SET: replaces all siblings, usually without decoding them.
   * `value` may be borrowed. Returns undefined if the row is not in memory, the key is a collection
   * or the value has already expired; use `mutate` then.
   */
  overwrite(place: Place, value: VisibleValue): Pending | undefined {
    const found = this.#isPast(value.expireAtMs) ? undefined : this.rows.atHand(place);
    if (found === undefined) return undefined;
    const held = nonEmpty(found);
    if (held !== undefined && collectionIn(held) !== 0) return undefined;
    const noted = notedOver(held && readStanding(held), liveUntil(value.expireAtMs));
    const row =
      this.#successorOf(place, held, value, noted) ?? this.#rowOver(place, held, value, noted);
    return this.#changes.store(this.rows, place, held, row, noted);
  }

  /**
   * Builds the new row directly from the old row's bytes. Returns undefined if the record must be
   * decoded.
   */
  #successorOf(
    place: Place,
    held: Buffer | undefined,
    { bytes, expireAtMs }: VisibleValue,
    noted: Noted,
  ): Buffer | undefined {
    const { actors } = this;
    const { clock } = this.issuers;
    const writer = held === undefined ? -1 : placeOfWriter(held, clock.last);
    if (held === undefined || writer < 0 || epochOf(held) !== actors.epoch) return undefined;
    const stamp = clock.tick(this.#system.clock.wallMs());
    const write = { actorIndex: writer, stamp, expireAtMs, bytes };
    return sealSuccessor(place.storageKey, held, write, noted, this.#system.hashes.crc32);
  }

  #rowOver(
    place: Place,
    held: Buffer | undefined,
    { bytes, expireAtMs }: VisibleValue,
    noted: Noted,
  ): Buffer {
    const current = this.#changes.current(place, held);
    const dot = current.issue(current.vv);
    const record = putCoveringAll(current, plainSibling(dot, bytes, expireAtMs));
    this.crowded.note(place, record.vv);
    const { standing, agendaAtMs } = noted;
    const stored = { standing, agendaAtMs, mine: current.mine, record };
    return sealStored(place.storageKey, stored, this.#system.hashes.crc32);
  }

  /**
   * Merges a peer's record into the local one and returns the result, without flushed siblings,
   * once it is committed. With `overwrite`, a corrupt local record is treated as absent.
   *
   * `incoming` is borrowed for the call. The result shares its values if both have the same
   * siblings; otherwise the values are copies owned by the caller.
   */
  absorb(
    place: Place,
    incoming: Record,
    access: 'change' | 'overwrite' = 'overwrite',
  ): MaybePromise<Record> {
    return this.#absorb(place, incoming, access, false);
  }

  /**
   * Like `merge`, for a copy that no local operation depends on. Fails with `full` if it adds more
   * data than the disk has space for.
   */
  absorbIfFits(
    place: Place,
    incoming: Record,
    access: 'change' | 'overwrite' = 'overwrite',
  ): MaybePromise<Record> {
    return this.#absorb(place, incoming, access, !hasSpaceFor(this.#space, valueBytes(incoming)));
  }

  #absorb(
    place: Place,
    incoming: Record,
    access: 'change' | 'overwrite',
    checksSpace: boolean,
  ): MaybePromise<Record> {
    this.peerStamps.observe(incoming.vv);
    return borrowing(incoming, (take) =>
      this.rows.change(place, access, (row, pending, corrupt) => {
        const step = this.#merge(place, { row, pending, corrupt }, take(), checksSpace);
        return andThen(this.#flushes.committed(), () => step);
      }),
    );
  }

  /**
   * Fast path for replication: a single-value record that supersedes the local one is stored
   * without decoding. `record` is encoded and may be borrowed. Returns undefined for any other
   * record, or if the local row is not in memory; use `merge` then.
   */
  applySuccessor(place: Place, record: Buffer): Pending | undefined {
    if (!hasSpaceFor(this.#space, record.length)) return undefined;
    const found = this.forgotten.has(place) ? undefined : this.rows.atHand(place);
    if (found === undefined) return undefined;
    const held = nonEmpty(found);
    const stamp = overwriteTimestamp(record, held, held === undefined ? 0 : recordStart(held));
    if (stamp <= this.flushed.of(place.db)) return undefined;
    const expireAtMs = peekExpiry(record);
    if (this.#isPast(expireAtMs)) return undefined;
    if (!this.peerStamps.observeNewest(peekMaxTimestamp(record))) return undefined;
    const noted = notedOver(held && readStanding(held), liveUntil(expireAtMs));
    const row = sealEncoded(place.storageKey, record, noted, held, this.#system.hashes.crc32);
    return this.#changes.store(this.rows, place, held, row, noted);
  }

  #merge(
    place: Place,
    { row, pending, corrupt }: Found,
    incoming: Record,
    checksSpace: boolean,
  ): Step<Record> {
    // Ignore a dead element that the sender has not cleaned up yet. It would only be removed again.
    const isNew = row === undefined && corrupt === undefined;
    if (isNew && this.elements.isCovered(place, incoming.vv)) return { pending, result: incoming };
    const current = this.#changes.current(place, row);
    const shown = withoutFlushed(incoming, this.flushed.of(place.db));
    const brought = this.forgotten.takeOut(place, shown);
    const merged = mergeInto(current, brought);
    const result = answerTo(brought, merged ?? current.record);
    if (merged !== undefined) {
      if (checksSpace) requireSpace(this.#space, valueBytes(merged) - valueBytes(current.record));
      const store = (): Pending => this.#replace(place, row, current, merged);
      return { pending: this.elements.absorbing(undefined, store), result };
    }
    if (corrupt === undefined) return { pending, result };
    return { pending: this.#changes.write(this.rows, place, undefined, undefined), result };
  }

  /** Hides everything written to these databases so far, and resolves on commit. */
  flush(dbs: readonly number[], stamp?: Timestamp): MaybePromise<void> {
    return this.#flushes.flush(dbs, stamp);
  }

  /**
   * Applies a flush reported by a peer. It takes effect immediately, and the result resolves on
   * commit.
   */
  raiseFlush(db: number, stamp: Timestamp): MaybePromise<void> {
    return this.#flushes.hear(db, stamp);
  }

  /** Like `raiseFlush`, but does not wait. Later writes commit with the flush or after it. */
  hearFlush(db: number, stamp: Timestamp): void {
    if (stamp <= this.flushed.of(db)) return;
    runWithCallbacks(() => this.raiseFlush(db, stamp), noop, noop);
  }

  /** Installs the flush timestamps read from storage at startup. */
  restoreFlushed(stamps: FlushStamps): void {
    this.#flushes.restore(stamps);
  }

  /**
   * Drops all uncommitted changes after a failed commit, and renews the epoch so that their dots
   * are never reused.
   */
  takeBack(): void {
    this.rows.takeBack();
    this.elements.collections.forget();
    this.#flushes.takeBack();
    this.#follower?.doubt();
    this.actors.renew();
  }

  /**
   * Clears the caches after storage is reopened, because failed writes and flushes may have been
   * persisted after all.
   */
  reopened(): void {
    this.rows.forget();
    this.elements.collections.forget();
    this.#flushes.reread();
  }

  /** Last write timestamps of purged keys. */
  get pastLives(): PastLives {
    return this.#changes.pastLives;
  }

  /** Calls `run` once no operation is waiting for a disk read. */
  onIdle(run: () => void): void {
    this.rows.onIdle(run);
  }

  #isPast(expireAtMs: number): boolean {
    return expireAtMs !== 0 && expireAtMs <= this.#system.clock.wallMs();
  }
}
