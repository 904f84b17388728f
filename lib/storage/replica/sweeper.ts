/**
 * Performs active expiry and background cleanup in bounded steps: it removes expired keys from the
 * key counts and deletes flushed records. Due records are found through the time-ordered cleanup
 * indexes. Reads never depend on the sweeper, because they check expiry against the clock.
 *
 * A single node purges dead records immediately, since no replica can resurrect them. With several
 * owners, purging requires their agreement (replication/antientropy/reaper.ts).
 */
import { StoreError } from '../../base/errors.ts';
import { noop } from '../../base/later.ts';
import type { System, Timer } from '../../base/runtime/ports.ts';
import { type Agenda, agendaRange, parseAgendaKey } from '../engine/keys.ts';
import { sealMeta } from '../engine/meta.ts';
import type { Store } from '../engine/store.ts';
import { FlushStamps, reclaimedMetaName } from '../records/flush-stamps.ts';
import { type Place, placeOfStorageKey } from '../records/place.ts';
import { isOver, standingOf } from '../records/standing.ts';
import { isDead, type StoredRecord } from '../records/stored-record.ts';
import { attend } from './attend.ts';
import { DeadElements } from './dead-elements.ts';
import { DueRows, eachPage } from './due-rows.ts';
import { removeFlushed } from './flushed-records.ts';
import type { Replica } from './replica.ts';
import type { Pending } from './rows/overlay.ts';
import type { Deed } from './upkeep.ts';

const periodMs = 100;
/** Number of records processed before yielding to clients. */
const stepRecords = 250;
/**
 * How long a single node keeps a tombstone. The delay keeps the reads needed for purging
 * infrequent.
 */
const deletedMs = 3000;
/** Delay before a skipped cleanup index entry is examined again. */
const lapMs = 20_000;

export interface SweeperOptions {
  readonly databases: number;
  /** True if no other node holds, or could send, a copy of this node's data. */
  isAlone(): boolean;
}

export class Sweeper {
  readonly #replica: Replica;
  readonly #store: Store;
  readonly #system: System;
  readonly #options: SweeperOptions;
  readonly #due: { readonly [Name in Agenda]: DueRows };
  readonly dead: DeadElements;
  #reclaimed: FlushStamps;
  #timer: Timer | undefined;
  #expiring: Promise<void> | undefined;
  #cleaning: Promise<void> | undefined;
  #reclaiming: Promise<void> | undefined;
  #stopped = false;
  #deadAtMs = Number.NEGATIVE_INFINITY;
  #revivedAtMs = Number.NEGATIVE_INFINITY;
  /** Called on every owner for each key that expires. */
  onExpired: (place: Place) => void = noop;
  /**
   * Called for a key that is inconsistent with its elements: a deleted or string key with live
   * elements, or a collection with none.
   */
  onHidden: (head: Place) => void = noop;
  /** Number of keys expired since startup or CONFIG RESETSTAT. */
  expiredKeys = 0;
  /** Number of dead records purged in single-node mode since startup. */
  forgotten = 0;

  constructor(replica: Replica, store: Store, system: System, options: SweeperOptions) {
    this.#replica = replica;
    this.#store = store;
    this.#system = system;
    this.#options = options;
    this.dead = new DeadElements(replica, store, system, options.isAlone);
    this.#due = {
      expires: new DueRows(store, 'expires', lapMs),
      expired: new DueRows(store, 'expired', lapMs),
      deleted: new DueRows(store, 'deleted', lapMs),
    };
    this.#reclaimed = FlushStamps.none(options.databases);
  }

  /** Starts sweeping. `reclaimed` holds the flushes whose records have already been deleted. */
  start(reclaimed: FlushStamps): void {
    this.#reclaimed = reclaimed;
    // Run expiry independently: clients wait for its notifications, while cleaning up a flush or a
    // large list can take minutes.
    this.#timer = this.#system.timers.every(periodMs, () => {
      this.#expiring ??= this.#unlessRefused(() => this.#expire()).finally(() => {
        this.#expiring = undefined;
      });
      this.#cleaning ??= this.#unlessRefused(() => this.#clean()).finally(() => {
        this.#cleaning = undefined;
      });
      if (!this.#replica.flushed.isAheadOf(this.#reclaimed)) return;
      this.#reclaiming ??= this.#unlessRefused(() => this.#reclaim()).finally(() => {
        this.#reclaiming = undefined;
      });
    });
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    this.#timer?.cancel();
    await Promise.all([this.#expiring, this.#cleaning, this.#reclaiming, this.dead.stop()]);
  }

  /** Runs `work` and only logs storage errors. Its index entries remain, so it is retried later. */
  async #unlessRefused(work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      this.#system.log.debug('sweep postponed', { reason: error.message });
    }
  }

  async #expire(): Promise<void> {
    const nowMs = this.#system.clock.wallMs();
    // Wait for pending writes so that the scan does not skip entries that are already due.
    await this.#store.readable();
    await this.#attendTo('expires', nowMs);
  }

  async #clean(): Promise<void> {
    await this.dead.removeAll(
      () => this.#stopped,
      (head) => this.onHidden(head),
    );
    await this.#forgetDead();
    await this.#revive();
    const isWorn = this.#reclaiming === undefined && this.#replica.rows.isFilterWorn;
    // Do not scan during a compaction, because the snapshot would pin the replaced tables on disk.
    if (isWorn && this.#store.state === 'ok' && !this.#store.isCompacting) this.#store.recount();
  }

  /** Deletes flushed records. If interrupted by a restart, it starts over. */
  async #reclaim(): Promise<void> {
    const { flushed } = this.#replica;
    const isAlone = this.#options.isAlone();
    const isDone = await removeFlushed(this.#replica, this.#store, isAlone, () => this.#stopped);
    if (!isDone) return;
    this.#reclaimed = flushed;
    const { crc32 } = this.#system.hashes;
    await this.#store.write([sealMeta(reclaimedMetaName, flushed.encode(), crc32)]);
  }

  /**
   * On a single node, purges tombstones and records that were only marked as expired, for example
   * while they had other owners.
   */
  async #forgetDead(): Promise<void> {
    const { clock } = this.#system;
    if (!this.#options.isAlone() || clock.monotonicMs() < this.#deadAtMs + deletedMs) return;
    this.#deadAtMs = clock.monotonicMs();
    await this.#attendTo('expired', clock.wallMs());
    await this.#attendTo('deleted', clock.wallMs() - deletedMs);
  }

  /** Restores records that were wrongly marked as expired while the clock was running ahead. */
  async #revive(): Promise<void> {
    const { clock } = this.#system;
    if (clock.monotonicMs() < this.#revivedAtMs + lapMs) return;
    this.#revivedAtMs = clock.monotonicMs();
    const early = agendaRange('expired', Number.MAX_SAFE_INTEGER, clock.wallMs() + 1);
    await eachPage(this.#store, early, (keys) => this.#steps('expired', keys));
  }

  async #attendTo(agenda: Agenda, untilMs: number): Promise<void> {
    await this.#due[agenda].each(untilMs, (keys) => this.#steps(agenda, keys));
  }

  /**
   * Processes index entries in batches. Returns false if interrupted by shutdown or a storage
   * failure.
   */
  async #steps(agenda: Agenda, keys: readonly Buffer[]): Promise<boolean> {
    for (let at = 0; at < keys.length; at += stepRecords) {
      if (this.#stopped || this.#store.state === 'fenced') return false;
      await this.#step(agenda, keys.slice(at, at + stepRecords));
    }
    return true;
  }

  /** Processes one batch of index entries and waits for the changes to commit. */
  async #step(agenda: Agenda, keys: readonly Buffer[]): Promise<void> {
    const forget = this.#options.isAlone();
    const others: Promise<void>[] = [];
    let last: Pending | undefined;
    const places = keys.map((key) => placeOfStorageKey(parseAgendaKey(key).dataKey));
    this.#replica.prefetch(Uint32Array.from(places, ({ memoryHash }) => memoryHash));
    for (const [index, key] of keys.entries()) {
      const expired = this.#replica.upkeep.expire(
        places[index] as Place,
        parseAgendaKey(key).atMs,
        forget,
      );
      if (expired === undefined) others.push(this.#attend(agenda, key, places[index] as Place));
      else {
        this.#expired(places[index] as Place);
        if (forget) this.forgotten += 1;
        last = expired;
      }
    }
    await Promise.all([last?.answer(undefined), ...others]);
  }

  /**
   * Removes the elements of a dead key. Returns false if some remain, so the key cannot be purged
   * yet.
   */
  async #isEmpty(place: Place): Promise<boolean> {
    const row = this.#replica.rows.glance(place);
    const isOfTime =
      row === undefined || row.length === 0 || isDead(row, this.#system.clock.wallMs());
    return !isOfTime || this.dead.removeOf(place);
  }

  #expired(place: Place): void {
    this.expiredKeys += 1;
    this.onExpired(place);
  }

  /** Processes one index entry. A dead key is purged only after its elements. */
  async #attend(agenda: Agenda, agendaKey: Buffer, place: Place): Promise<void> {
    const mustBeEmpty = agenda !== 'expires' && !place.isElement && this.#options.isAlone();
    if (mustBeEmpty && !(await this.#isEmpty(place))) return;
    await attend(this.#replica, this.#store, agendaKey, (stored, forgotten) =>
      this.#upkeepOf(place, stored, forgotten),
    );
  }

  /**
   * Chooses the action for a due record. Flushed records are deleted without consulting other
   * owners.
   */
  #upkeepOf(place: Place, stored: StoredRecord, forgotten: boolean): Deed {
    const isAlone = this.#options.isAlone();
    const hasElements = !place.isElement && this.#replica.rows.mayHoldElements(place);
    // An expiring collection is only marked as dead for now, because removing its elements takes
    // time.
    const isKept = isAlone && hasElements && !isOver(stored.standing);
    if (forgotten) return isKept ? 'keep' : 'delete';
    const { standing, agendaAtMs } = standingOf(stored.record, this.#system.clock.wallMs());
    if (standing === 'expired' && stored.standing !== 'expired') this.#expired(place);
    if (isOver(standing) && isAlone && !isKept) {
      this.forgotten += 1;
      return 'delete';
    }
    // The state is unchanged if the clock has stepped back, or if the record has gained other
    // owners.
    const isSame =
      standing === stored.standing && (isOver(standing) || agendaAtMs === stored.agendaAtMs);
    // The key is live again, but its elements may already have been removed.
    if (isOver(stored.standing) && !isOver(standing) && !place.isElement) this.onHidden(place);
    return isSame ? 'keep' : 'restand';
  }
}
