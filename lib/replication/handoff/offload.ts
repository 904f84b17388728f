/**
 * Drops the records that this node no longer owns in any active layout (rule: layout change). A
 * record is dropped once every owner has confirmed that it has the same or a newer version on disk.
 * Otherwise the record is sent to the owners first. An owner that is down delays only this cleanup.
 *
 * Progress is not persisted. The slots are scanned at startup, after each layout change and
 * periodically, at the cost of one seek per empty range. Nothing is dropped during a layout change,
 * which could make this node an owner again. Corrupt records are dropped rather than repaired.
 */
import { StoreError } from '../../base/errors.ts';
import type { AdmissionController } from '../../base/runtime/admission-controller.ts';
import type { Timer } from '../../base/runtime/ports.ts';
import { forEachConcurrently } from '../../base/runtime/side-by-side.ts';
import { isTransientError } from '../../cluster/transport/transport.ts';
import { slotCount } from '../../model/ring/slots.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { RecordKey } from '../../storage/records/place.ts';
import {
  type PagedRecord,
  RecordPages,
  type SlotInterval,
} from '../../storage/replica/record-pages.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import type { AskingParts } from '../coordinator/common/parts.ts';
import { allOwnersOf, pushSynced } from './synced-push.ts';

interface OffloadParts extends AskingParts {
  readonly background: AdmissionController;
  readonly replica: Replica;
  readonly store: Store;
}

export interface OffloadOptions {
  /** True if no layout change is in progress, so that records may be dropped. */
  mayDrop(): boolean;
  /**
   * Returns the records that all `owners` have on disk in the same or a newer version. Rejects if a
   * peer call fails.
   */
  heldByAll(
    owners: readonly number[],
    records: readonly PagedRecord[],
  ): Promise<ReadonlySet<PagedRecord>>;
}

const periodMs = 1000;
/** Delay until the next scan if some records could not be dropped. */
const retryMs = 3000;
/** Delay until the next scan if no records remain. */
const idleMs = 60_000;
/** Time after a layout change by which all writes that started before it are committed. */
const quietMs = 2000;
/**
 * Ranges are processed concurrently because each spends most of its time waiting for other owners.
 */
const runsAtOnce = 4;
/**
 * Limits the size of a range, so that a node that owns nothing still has several to process
 * concurrently.
 */
const runSlotsMax = slotCount / 16;
/** Size of one confirmation request, small enough for an owner to handle in one time slice. */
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
  /**
   * The last time, on the monotonic clock, at which this node may have held a record that it does
   * not own.
   */
  #foreignAtMs = Number.POSITIVE_INFINITY;
  /** Number of layout changes observed. */
  #changes = 0;
  #changedAtMs = Number.NEGATIVE_INFINITY;
  /** Number of unowned records found in the last round. */
  #found = 0;
  #layouts: readonly unknown[];

  constructor(parts: OffloadParts, options: OffloadOptions) {
    this.#parts = parts;
    this.#options = options;
    this.#pages = new RecordPages(parts.replica, parts.store);
    this.#layouts = parts.ring.layouts;
  }

  /** True until a scan has confirmed that this node holds only records that it owns. */
  get pending(): boolean {
    return this.#pending;
  }

  /** True if this node has held no records outside its own partitions since `atMs`. */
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

  /**
   * Resolves when the current round has ended. Outstanding peer calls fail when the links close.
   */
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
      await forEachConcurrently(this.#foreignRuns(), runsAtOnce, async (slots) => {
        const leftHere = await this.#offload(slots);
        left += leftHere;
      });
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      log.verbose('cleanup of unowned records postponed', { reason: error.message });
      left += 1;
    }
    if (this.#stopped || changes !== this.#changes) return;
    if (this.#pending || this.#found > 0) this.#foreignAtMs = clock.monotonicMs();
    this.#pending = left > 0 || !isQuiet;
    this.#nextAtMs = clock.monotonicMs() + (this.#pending ? retryMs : idleMs);
  }

  /** Returns the slot ranges that this node does not own in any active layout. */
  #foreignRuns(): readonly SlotInterval[] {
    const { ring } = this.#parts;
    const slotsEach = slotCount / ring.readLayout.partitions;
    const runs: SlotInterval[] = [];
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

  /** Hands off and drops the records in `slots`. Returns the number that remain. */
  async #offload(slots: SlotInterval): Promise<number> {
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
   * Drops a corrupt record. Its owners can get it from each other, and keeping it would fail every
   * scan.
   */
  async #giveUpCorrupt(place: RecordKey): Promise<boolean> {
    const { ring, replica, system } = this.#parts;
    if (!this.#options.mayDrop() || ring.isOwner(place.slot)) return false;
    const hasGone = await replica.maintenance.dropCorrupt(place);
    if (hasGone) {
      system.log.warning('dropped a corrupt record that this node no longer owns', {
        slot: place.slot,
      });
    }
    return true;
  }

  /**
   * Returns the records that the new owners already have. Usually that is all of them, so few are
   * sent.
   */
  async #held(records: readonly PagedRecord[]): Promise<ReadonlySet<PagedRecord>> {
    const held = new Set<PagedRecord>();
    const byOwners = new Map<string, PagedRecord[]>();
    for (const record of records) {
      const name = allOwnersOf(this.#parts, record.place.slot).join();
      byOwners.set(name, [...(byOwners.get(name) ?? []), record]);
    }
    // Query concurrently, so that an owner in several groups syncs its disk only once.
    await Promise.all(
      [...byOwners.values()].map(async (some) => {
        const owners = allOwnersOf(this.#parts, some[0]?.place.slot ?? 0);
        try {
          for (const one of await this.#options.heldByAll(owners, some)) held.add(one);
        } catch (error) {
          if (!isTransientError(error)) throw error;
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
      // The check and the drop must happen in the same tick, so that the drop precedes any later
      // write.
      if (changes !== this.#changes || !this.#options.mayDrop() || ring.isOwner(place.slot)) {
        return false;
      }
      return await replica.maintenance.dropIfUnchanged(place, row);
    } catch (error) {
      if (!isTransientError(error)) throw error;
      system.log.debug('failed to hand off an unowned record', { reason: error.message });
      return false;
    }
  }
}

async function countLeft(gone: readonly Promise<boolean>[]): Promise<number> {
  return (await Promise.all(gone)).filter((hasGone) => !hasGone).length;
}
