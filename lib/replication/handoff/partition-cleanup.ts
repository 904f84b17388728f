/**
 * Drops the records that this node no longer owns in any active layout (rule: layout change). A
 * record is dropped once every owner has confirmed that it has the same or a newer version on disk.
 * Otherwise the record is sent to the owners first. An owner that is down delays only this cleanup.
 *
 * This includes the working copies of the keys that this node has written as a fallback.
 *
 * Progress is not persisted. The slots are scanned at startup, after each layout change and
 * periodically, at the cost of one seek per empty range. Nothing is dropped during a layout change,
 * which could make this node an owner again. Corrupt records are dropped rather than repaired.
 */

import { StoreError } from '../../base/errors.ts';
import type { AdmissionController } from '../../base/runtime/admission-controller.ts';
import { forEachConcurrently } from '../../base/runtime/for-each-concurrently.ts';
import { Worker } from '../../base/runtime/worker.ts';
import { isTransientError } from '../../cluster/transport/transport.ts';
import { SlotSet } from '../../model/ring/slot-set.ts';
import { slotCount } from '../../model/ring/slots.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import type { HintStore } from '../../storage/replica/hint-store.ts';
import {
  type PagedRecord,
  RecordPages,
  type SlotInterval,
} from '../../storage/replica/record-pages.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import type { PeerCallDeps } from '../quorum/deps.ts';
import { allOwnersOf, pushRecordDurably } from '../replicator/synced-push.ts';

interface PartitionCleanupDeps extends PeerCallDeps {
  readonly background: AdmissionController;
  readonly hints: HintStore;
  readonly replica: Replica;
  readonly store: Store;
}

export interface PartitionCleanupOptions {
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
const drainMs = 2000;
/**
 * Ranges are processed concurrently because each spends most of its time waiting for other owners.
 */
const maxConcurrentRanges = 4;
/**
 * Limits the size of a range, so that a node that owns nothing still has several to process
 * concurrently.
 */
const maxRangeSlots = slotCount / 16;
/** Size of one confirmation request, small enough for an owner to handle in one time slice. */
const pageLimits = { bytes: 256 * 1024, rows: 128 } as const;

export class PartitionCleanup {
  readonly #worker: Worker;
  readonly #deps: PartitionCleanupDeps;
  readonly #options: PartitionCleanupOptions;
  readonly #pages: RecordPages;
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
  /** The value of `unownedWrites` before the last completed round. */
  #scannedWrites = 0;
  /** The slots with pending hints. Computed lazily, because that requires a scan of all hints. */
  #hintedSlots: Promise<Buffer> | undefined;

  constructor(deps: PartitionCleanupDeps, options: PartitionCleanupOptions) {
    this.#deps = deps;
    this.#worker = new Worker(deps.system, 'partition-cleanup', () =>
      this.#isDue() ? this.#round() : undefined,
    );
    this.#options = options;
    this.#pages = new RecordPages(deps.replica, deps.store);
    this.#layouts = deps.ring.layouts;
  }

  /** True until a scan has confirmed that this node holds only records that it owns. */
  get pending(): boolean {
    return this.#pending || this.#deps.hints.unownedWrites !== this.#scannedWrites;
  }

  /** True if this node has held no records outside its own partitions since `atMs`. */
  hasNoStraysSince(atMs: number): boolean {
    return !this.pending && this.#foreignAtMs < atMs;
  }

  start(): void {
    const { system, ring } = this.#deps;
    this.#worker.runEvery(periodMs);
    ring.onChange(() => {
      if (ring.layouts === this.#layouts) return;
      this.#layouts = ring.layouts;
      this.#changes += 1;
      this.#changedAtMs = system.clock.monotonicMs();
      this.#pending = true;
      this.#nextAtMs = 0;
      this.#worker.wake();
    });
    this.#worker.wake();
  }

  /**
   * Resolves when the current round has ended. Outstanding peer calls fail when the links close.
   */
  stop(): Promise<void> {
    return this.#worker.stop();
  }

  #isDue(): boolean {
    const nowMs = this.#deps.system.clock.monotonicMs();
    if (this.pending) this.#nextAtMs = Math.min(this.#nextAtMs, nowMs + retryMs);
    return nowMs >= this.#nextAtMs && this.#options.mayDrop();
  }

  async #round(): Promise<void> {
    const { clock, log } = this.#deps.system;
    const changes = this.#changes;
    const isDrained = clock.monotonicMs() - this.#changedAtMs >= drainMs;
    let remaining = 0;
    this.#found = 0;
    this.#hintedSlots = undefined;
    const { hints, store } = this.#deps;
    const { unownedWrites } = hints;
    try {
      if (unownedWrites !== this.#scannedWrites) await store.readable();
      await forEachConcurrently(this.#unownedRanges(), maxConcurrentRanges, async (slots) => {
        const remainingInRange = await this.#cleanRange(slots);
        remaining += remainingInRange;
      });
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      log.verbose('cleanup of unowned records postponed', { reason: error.message });
      remaining += 1;
    }
    if (this.#worker.isStopped || changes !== this.#changes) return;
    if (this.pending || this.#found > 0) this.#foreignAtMs = clock.monotonicMs();
    this.#scannedWrites = unownedWrites;
    this.#pending = remaining > 0 || !isDrained;
    this.#nextAtMs = clock.monotonicMs() + (this.#pending ? retryMs : idleMs);
  }

  /** Returns the slot ranges that this node does not own in any active layout. */
  #unownedRanges(): readonly SlotInterval[] {
    const { ring } = this.#deps;
    const slotsPerPartition = slotCount / ring.readLayout.partitions;
    const ranges: SlotInterval[] = [];
    for (let from = 0; from < slotCount; from += slotsPerPartition) {
      if (ring.isOwner(from)) continue;
      const to = from + slotsPerPartition;
      const last = ranges.at(-1);
      const extendsLast = last?.to === from && to - last.from <= maxRangeSlots;
      if (extendsLast) ranges[ranges.length - 1] = { from: last.from, to };
      else ranges.push({ from, to });
    }
    return ranges;
  }

  /** Hands off and drops the records in `range`. Returns 0 only if none remains. */
  async #cleanRange(range: SlotInterval): Promise<number> {
    const { background, ring } = this.#deps;
    const slotsPerPartition = slotCount / ring.readLayout.partitions;
    let remaining = 0;
    let resumeAfter: Buffer | undefined;
    for (let slots = range; slots.from < slots.to;) {
      await background.slice();
      if (this.#worker.isStopped || !this.#options.mayDrop()) return remaining + 1;
      const { records, corrupt, next } = await this.#pages.page(resumeAfter, slots, pageLimits);
      this.#found += records.length + corrupt.length;
      const ready = await this.#findReady(records);
      remaining += records.length - ready.length;
      const held = await this.#findReplicated(ready);
      remaining += await countRemaining(
        ready.map((record) => this.#handOffAndDrop(record, held.has(record))),
      );
      remaining += await countRemaining(corrupt.map((recordKey) => this.#dropCorrupt(recordKey)));
      if (next === undefined) break;
      resumeAfter = next;
      const last = records.at(-1);
      if (last === undefined || last === ready.at(-1)) continue;
      // An outage can last for days, so the rest of a waiting partition is not scanned.
      slots = {
        from: (ring.partitionOf(last.recordKey.slot) + 1) * slotsPerPartition,
        to: slots.to,
      };
      resumeAfter = undefined;
    }
    return remaining;
  }

  /** Hints go first, because they deliver sloppy writes in order (rule: ordered handoff). */
  async #findReady(records: readonly PagedRecord[]): Promise<readonly PagedRecord[]> {
    const { hints, ring, system } = this.#deps;
    const reachable = records.filter(
      ({ recordKey }) =>
        !allOwnersOf(this.#deps, recordKey.slot).some((owner) => ring.isDown(owner)),
    );
    if (reachable.length === 0 || !hints.mayHoldPartial) return reachable;
    this.#hintedSlots ??= hints.slotsSince(system.clock.monotonicMs());
    const hinted = new SlotSet(await this.#hintedSlots);
    return reachable.filter(({ recordKey }) => !hinted.has(recordKey.slot));
  }

  /**
   * Drops a corrupt record. Its owners can get it from each other, and keeping it would fail every
   * scan.
   */
  async #dropCorrupt(recordKey: RecordKey): Promise<boolean> {
    const { ring, replica, system } = this.#deps;
    if (!this.#options.mayDrop() || ring.isOwner(recordKey.slot)) return false;
    const wasDropped = await replica.maintenance.dropCorrupt(recordKey);
    if (wasDropped) {
      system.log.warning('dropped a corrupt record that this node no longer owns', {
        slot: recordKey.slot,
      });
    }
    return true;
  }

  /**
   * Returns the records that the new owners already have. Usually that is all of them, so few are
   * sent.
   */
  async #findReplicated(records: readonly PagedRecord[]): Promise<ReadonlySet<PagedRecord>> {
    const held = new Set<PagedRecord>();
    const byOwners = new Map<string, PagedRecord[]>();
    for (const record of records) {
      const name = allOwnersOf(this.#deps, record.recordKey.slot).join();
      byOwners.set(name, [...(byOwners.get(name) ?? []), record]);
    }
    // Query concurrently, so that an owner in several groups syncs its disk only once.
    await Promise.all(
      [...byOwners.values()].map(async (group) => {
        const owners = allOwnersOf(this.#deps, group[0]?.recordKey.slot ?? 0);
        try {
          for (const confirmed of await this.#options.heldByAll(owners, group)) held.add(confirmed);
        } catch (error) {
          if (!isTransientError(error)) throw error;
        }
      }),
    );
    return held;
  }

  async #handOffAndDrop(
    { recordKey, record, row }: PagedRecord,
    isHeld: boolean,
  ): Promise<boolean> {
    const { ring, replica, system } = this.#deps;
    const changes = this.#changes;
    const owners = allOwnersOf(this.#deps, recordKey.slot);
    if (owners.some((owner) => ring.isDown(owner))) return false;
    try {
      // A record without a vector is completely hidden by a flush, and no owner needs it.
      if (record.vv.length > 0 && !isHeld) {
        await pushRecordDurably(this.#deps, recordKey, record, owners);
      }
      // The check and the drop must happen in the same tick, so that the drop precedes any later
      // write.
      if (changes !== this.#changes || !this.#options.mayDrop() || ring.isOwner(recordKey.slot)) {
        return false;
      }
      // All elements share one actor, which must not outlive any of its writes (rule: actor lifetime).
      const { actors } = replica;
      if (record.vv.some(({ actor }) => actor === actors.epoch)) actors.renew();
      return await replica.maintenance.dropIfUnchanged(recordKey, row);
    } catch (error) {
      if (!isTransientError(error)) throw error;
      system.log.debug('failed to hand off an unowned record', { reason: error.message });
      return false;
    }
  }
}

async function countRemaining(drops: readonly Promise<boolean>[]): Promise<number> {
  return (await Promise.all(drops)).filter((wasDropped) => !wasDropped).length;
}
