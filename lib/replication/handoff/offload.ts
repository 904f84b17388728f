/**
 * Drops the records that this node no longer owns (rule: layout change). A record in a slot that
 * this node owns in no active layout is dropped once every owner of the slot has confirmed from its
 * disk that it holds this state or a newer one. An owner that does not is sent the record first. An
 * owner that is down delays only this.
 *
 * No progress is stored: the slots are searched at the start, after every change of the layouts,
 * and from time to time, which costs one seek for each empty run of slots. Nothing is dropped while
 * a change is under way, because it may make this node an owner again. Corrupt records are dropped,
 * not repaired.
 */
import { StoreError } from '../../base/errors.ts';
import type { AdmissionController } from '../../base/runtime/admission-controller.ts';
import type { Timer } from '../../base/runtime/ports.ts';
import { sideBySide } from '../../base/runtime/side-by-side.ts';
import { mayPass } from '../../cluster/transport/transport.ts';
import { slotCount } from '../../model/ring/slots.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { Place } from '../../storage/records/place.ts';
import { type PagedRecord, RecordPages, type Slots } from '../../storage/replica/record-pages.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import type { AskingParts } from '../coordinator/common/parts.ts';
import { allOwnersOf, pushSynced } from './synced-push.ts';

interface OffloadParts extends AskingParts {
  readonly background: AdmissionController;
  readonly replica: Replica;
  readonly store: Store;
}

export interface OffloadOptions {
  /** Whether one layout is active again. */
  mayDrop(): boolean;
  /**
   * The records that each of these members has on its disk in this state or a newer one. Fails as a
   * call does.
   */
  heldByAll(
    owners: readonly number[],
    records: readonly PagedRecord[],
  ): Promise<ReadonlySet<PagedRecord>>;
}

const periodMs = 1000;
/** The time to the next search if the last one found records that could not be dropped. */
const retryMs = 3000;
/** The time to the next search if the last one found nothing. */
const idleMs = 60_000;
/** How long to wait after a change: writes that began before it are committed by then. */
const quietMs = 2000;
/** How many runs are offloaded at once, because each mostly waits for other owners. */
const runsAtOnce = 4;
/** The longest run, so that a node that has left, and owns nothing, works on several. */
const runSlotsMax = slotCount / 16;
/** The most records in one question to the owners, which answer it in one slice. */
const pageLimits = { bytes: 256 * 1024, rows: 128 } as const;

export class Offload {
  readonly #parts: OffloadParts;
  readonly #options: OffloadOptions;
  readonly #pages: RecordPages;
  #timer: Timer | undefined;
  #running: Promise<void> | undefined;
  #stopped = false;
  #nextAtMs = 0;
  #pending = true;
  /** When this node may last have held a record of other owners; monotonic clock. */
  #foreignAtMs = Number.POSITIVE_INFINITY;
  /** Counts changes of the layouts. */
  #changes = 0;
  #changedAtMs = Number.NEGATIVE_INFINITY;
  /** How many records of other owners the last round has found. */
  #found = 0;
  #layouts: readonly unknown[];

  constructor(parts: OffloadParts, options: OffloadOptions) {
    this.#parts = parts;
    this.#options = options;
    this.#pages = new RecordPages(parts.replica, parts.store);
    this.#layouts = parts.ring.layouts;
  }

  /** Whether this node may still hold records that others should have; true until that is known. */
  get pending(): boolean {
    return this.#pending;
  }

  /** Whether this node has held no record of other owners since that moment. */
  isQuietSince(atMs: number): boolean {
    return !this.#pending && this.#foreignAtMs < atMs;
  }

  start(): void {
    const { system, ring } = this.#parts;
    this.#timer = system.timers.every(periodMs, () => this.#look());
    ring.onChange(() => {
      if (ring.layouts === this.#layouts) return;
      this.#layouts = ring.layouts;
      this.#changes += 1;
      this.#changedAtMs = system.clock.monotonicMs();
      this.#pending = true;
      this.#nextAtMs = 0;
      this.#look();
    });
    this.#look();
  }

  /** Settles when nothing is under way any more; running calls end with the links. */
  async stop(): Promise<void> {
    this.#stopped = true;
    this.#timer?.cancel();
    await this.#running;
  }

  #look(): void {
    const nowMs = this.#parts.system.clock.monotonicMs();
    if (this.#stopped || this.#running !== undefined || nowMs < this.#nextAtMs) return;
    if (!this.#options.mayDrop()) return;
    this.#running = this.#round().finally(() => {
      this.#running = undefined;
    });
  }

  async #round(): Promise<void> {
    const { clock, log } = this.#parts.system;
    const changes = this.#changes;
    const isQuiet = clock.monotonicMs() - this.#changedAtMs >= quietMs;
    let left = 0;
    this.#found = 0;
    try {
      await sideBySide(this.#foreignRuns(), runsAtOnce, async (slots) => {
        const leftHere = await this.#offload(slots);
        left += leftHere;
      });
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      log.verbose('dropping records was put off', { reason: error.message });
      left += 1;
    }
    if (this.#stopped || changes !== this.#changes) return;
    if (this.#pending || this.#found > 0) this.#foreignAtMs = clock.monotonicMs();
    this.#pending = left > 0 || !isQuiet;
    this.#nextAtMs = clock.monotonicMs() + (this.#pending ? retryMs : idleMs);
  }

  /** Slots that this node owns in no active layout. */
  #foreignRuns(): readonly Slots[] {
    const { ring } = this.#parts;
    const slotsEach = slotCount / ring.reading.partitions;
    const runs: Slots[] = [];
    for (let from = 0; from < slotCount; from += slotsEach) {
      if (ring.isOwner(from)) continue;
      const to = from + slotsEach;
      const last = runs.at(-1);
      const goesOn = last?.to === from && to - last.from <= runSlotsMax;
      if (goesOn) runs[runs.length - 1] = { from: last.from, to };
      else runs.push({ from, to });
    }
    return runs;
  }

  /** Offloads the records of these slots; returns how many are left. */
  async #offload(slots: Slots): Promise<number> {
    let left = 0;
    let behind: Buffer | undefined;
    do {
      await this.#parts.background.slice();
      if (this.#stopped || !this.#options.mayDrop()) return left + 1;
      const { records, corrupt, next } = await this.#pages.page(behind, slots, pageLimits);
      this.#found += records.length + corrupt.length;
      const held = await this.#held(records);
      left += await countLeft(records.map((record) => this.#giveUp(record, held.has(record))));
      left += await countLeft(corrupt.map((place) => this.#giveUpCorrupt(place)));
      behind = next;
    } while (behind !== undefined);
    return left;
  }

  /**
   * Drops a corrupt record: the owners have it from each other, and here it would hold up every
   * scan.
   */
  async #giveUpCorrupt(place: Place): Promise<boolean> {
    const { ring, replica, system } = this.#parts;
    if (!this.#options.mayDrop() || ring.isOwner(place.slot)) return false;
    const hasGone = await replica.upkeep.dropCorrupt(place);
    if (hasGone) {
      system.log.warning('gave up a damaged record that others own', { slot: place.slot });
    }
    return true;
  }

  /** The records that the new owners have already: usually all, so that little must be sent. */
  async #held(records: readonly PagedRecord[]): Promise<ReadonlySet<PagedRecord>> {
    const held = new Set<PagedRecord>();
    const byOwners = new Map<string, PagedRecord[]>();
    for (const record of records) {
      const name = allOwnersOf(this.#parts, record.place.slot).join();
      byOwners.set(name, [...(byOwners.get(name) ?? []), record]);
    }
    // All at once, so that an owner of several records syncs its disk once.
    await Promise.all(
      [...byOwners.values()].map(async (some) => {
        const owners = allOwnersOf(this.#parts, some[0]?.place.slot ?? 0);
        try {
          for (const one of await this.#options.heldByAll(owners, some)) held.add(one);
        } catch (error) {
          if (!mayPass(error)) throw error;
        }
      }),
    );
    return held;
  }

  async #giveUp({ place, record, row }: PagedRecord, isHeld: boolean): Promise<boolean> {
    const { ring, replica, system } = this.#parts;
    const changes = this.#changes;
    const owners = allOwnersOf(this.#parts, place.slot);
    if (owners.some((owner) => ring.isDown(owner))) return false;
    try {
      // A record without a vector is completely hidden by a flush, and no owner needs it.
      if (record.vv.length > 0 && !isHeld) {
        await pushSynced(this.#parts, place, record, owners);
      }
      // This check and the drop must be in one turn: the drop then comes before later writes.
      if (changes !== this.#changes || !this.#options.mayDrop() || ring.isOwner(place.slot)) {
        return false;
      }
      return await replica.upkeep.dropIfUnchanged(place, row);
    } catch (error) {
      if (!mayPass(error)) throw error;
      system.log.debug('a record could not be given up', { reason: error.message });
      return false;
    }
  }
}

async function countLeft(gone: readonly Promise<boolean>[]): Promise<number> {
  return (await Promise.all(gone)).filter((hasGone) => !hasGone).length;
}
