/**
 * What happens to records without a client asking, in bounded steps: an expired key stops being
 * counted, and what a flush has hidden is removed. The agendas have one row per record that needs
 * attention, in the order of the instants. Readers never depend on it: expiry is exact for them by
 * the clock.
 *
 * A node that is alone has the only copy of everything, so nothing can bring back what is dead, and
 * it is forgotten at once. Several owners forget it together (replication/antientropy/reaper.ts).
 */
import { StoreError } from '../../base/errors.ts';
import { nothing } from '../../base/later.ts';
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
/** Records looked at in one step; then clients have their turn. */
const stepRecords = 250;
/** How long a tombstone is kept where no other node needs it, so that seldom one is read for it. */
const deletedMs = 3000;
/** After how long a row that was left in an agenda is looked at again. */
const lapMs = 20_000;

export interface SweeperOptions {
  readonly databases: number;
  /** No other node holds anything of this one's data, or may bring some. */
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
  /** Called for each key whose time is over, on every owner. */
  onExpired: (place: Place) => void = nothing;
  /**
   * Called for a key that does not agree with its elements: it has some that its delete or its
   * string had not seen, or it is there without any.
   */
  onHidden: (head: Place) => void = nothing;
  /** Since start, or CONFIG RESETSTAT. */
  expiredKeys = 0;
  /** Records deleted because they were dead and this node alone, since start. */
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

  /** `reclaimed`: the flushes whose space is known to be reclaimed. */
  start(reclaimed: FlushStamps): void {
    this.#reclaimed = reclaimed;
    // Clients wait to hear of what expires. A flush or a long list takes minutes to clean up.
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

  /** While the storage refuses, the agendas stay as they are. */
  async #unlessRefused(work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      this.#system.log.debug('sweep put off', { reason: error.message });
    }
  }

  async #expire(): Promise<void> {
    const nowMs = this.#system.clock.wallMs();
    // What expires by now and is not stored yet must not be passed over.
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
    // A scan would keep the tables that a compaction replaces on the disk.
    if (isWorn && this.#store.state === 'ok' && !this.#store.isCompacting) this.#store.recount();
  }

  /** Removes what flushes have hidden; a restart begins anew if this was not finished. */
  async #reclaim(): Promise<void> {
    const { flushed } = this.#replica;
    const isAlone = this.#options.isAlone();
    const isDone = await removeFlushed(this.#replica, this.#store, isAlone, () => this.#stopped);
    if (!isDone) return;
    this.#reclaimed = flushed;
    const { crc32 } = this.#system.hashes;
    await this.#store.write([sealMeta(reclaimedMetaName, flushed.encode(), crc32)]);
  }

  /** What was deleted, and what expired while others owned it too. */
  async #forgetDead(): Promise<void> {
    const { clock } = this.#system;
    if (!this.#options.isAlone() || clock.monotonicMs() < this.#deadAtMs + deletedMs) return;
    this.#deadAtMs = clock.monotonicMs();
    await this.#attendTo('expired', clock.wallMs());
    await this.#attendTo('deleted', clock.wallMs() - deletedMs);
  }

  /** A clock that ran ahead has noted values as expired that are not: they count again. */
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

  /** False: it had to end early. */
  async #steps(agenda: Agenda, keys: readonly Buffer[]): Promise<boolean> {
    for (let at = 0; at < keys.length; at += stepRecords) {
      if (this.#stopped || this.#store.state === 'fenced') return false;
      await this.#step(agenda, keys.slice(at, at + stepRecords));
    }
    return true;
  }

  /** Settles when what it has come to is committed. */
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

  /** False: a dead key has elements, which have to go first. */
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

  /** A dead key goes after its elements. */
  async #attend(agenda: Agenda, agendaKey: Buffer, place: Place): Promise<void> {
    const mustBeEmpty = agenda !== 'expires' && !place.isElement && this.#options.isAlone();
    if (mustBeEmpty && !(await this.#isEmpty(place))) return;
    await attend(this.#replica, this.#store, agendaKey, (stored, forgotten) =>
      this.#upkeepOf(place, stored, forgotten),
    );
  }

  /** What a flush has hidden goes without asking other owners. */
  #upkeepOf(place: Place, stored: StoredRecord, forgotten: boolean): Deed {
    const isAlone = this.#options.isAlone();
    const hasElements = !place.isElement && this.#replica.rows.mayHoldElements(place);
    // One that expires is only noted as dead: to remove its elements takes time.
    const isKept = isAlone && hasElements && !isOver(stored.standing);
    if (forgotten) return isKept ? 'keep' : 'delete';
    const { standing, agendaAtMs } = standingOf(stored.record, this.#system.clock.wallMs());
    if (standing === 'expired' && stored.standing !== 'expired') this.#expired(place);
    if (isOver(standing) && isAlone && !isKept) {
      this.forgotten += 1;
      return 'delete';
    }
    // It is not due after all, the clock has stepped back; or others have come to own it.
    const isSame =
      standing === stored.standing && (isOver(standing) || agendaAtMs === stored.agendaAtMs);
    // Its elements may be gone.
    if (isOver(stored.standing) && !isOver(standing) && !place.isElement) this.onHidden(place);
    return isSame ? 'keep' : 'restand';
  }
}
