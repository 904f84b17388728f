/**
 * Assembles the background tasks that keep replicas consistent even if no client reads them.
 * `antientropy/` compares records with the other owners and purges tombstones once all owners
 * agree; the coordinator repairs individual records.
 */

import { RedisError } from '../../base/errors.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import type { PeerId } from '../../cluster/transport/transport.ts';
import type { Layout } from '../../model/ring/layout.ts';
import { partitionsOwned } from '../../model/ring/preference-list.ts';
import { slotSetBytes } from '../../model/ring/slot-set.ts';
import type {
  AntiEntropyDeps,
  AntiEntropyRing,
} from '../../replication/antientropy/anti-entropy-deps.ts';
import { findHeldByAllOwners } from '../../replication/antientropy/held-by-all.ts';
import { LeafReader } from '../../replication/antientropy/leaf-reader.ts';
import type { MerkleTrees } from '../../replication/antientropy/merkle-trees.ts';
import { Reaper } from '../../replication/antientropy/reaper.ts';
import { ReaperClient } from '../../replication/antientropy/reaper-client.ts';
import type {
  ReaperDeps,
  ReaperRing,
  SharedReaping,
} from '../../replication/antientropy/reaper-deps.ts';
import { ReaperService } from '../../replication/antientropy/reaper-service.ts';
import { AntiEntropyScheduler } from '../../replication/antientropy/scheduler.ts';
import { Scrubber } from '../../replication/antientropy/scrubber.ts';
import { diskUnverifiedMessage } from '../../replication/handoff/node-rebuild.ts';
import type { DamageTracker } from '../../replication/quorum/damage-tracker.ts';
import type { QuorumReadDeps } from '../../replication/reads/quorum-read.ts';
import { repairCorruptRecord, syncRecordWithPeer } from '../../replication/reads/record-repair.ts';
import type { TransactionManager } from '../../replication/transactions/transaction.ts';
import type { Store } from '../../storage/engine/store.ts';
import { parentRecordKey } from '../../storage/records/record-key.ts';
import type { DeadElementCleaner } from '../../storage/replica/dead-element-cleaner.ts';
import type { PagedRecord } from '../../storage/replica/record-pages.ts';

export interface AntiEntropyTasksOptions {
  readonly trees: MerkleTrees;
  readonly dead: DeadElementCleaner;
  readonly graceMs: number;
  readonly shared: SharedReaping | undefined;
  readonly transactions: TransactionManager;
  /** See `AntiEntropySchedulerOptions`. */
  mayBeOld(): boolean;
  /** True if no layout change is in progress and all live members use the same layout. */
  isLayoutStable(): boolean;
  /** Returns every node that may hold or send records: the members and any leaving nodes. */
  holders(): readonly PeerId[];
  /** True if, since `atMs`, this node has held no records of partitions that it does not own. */
  heldNoUnownedRecordsSince(atMs: number): boolean;
}

export class AntiEntropyTasks {
  readonly #schedule: AntiEntropyScheduler;
  readonly #reaperService: ReaperService;
  readonly #owners: ReaperClient;
  readonly #reaper: Reaper;
  readonly #scrub: Scrubber;
  readonly #trees: MerkleTrees;
  readonly #ring: RingView;

  constructor(
    deps: QuorumReadDeps & { readonly damage: DamageTracker; readonly store: Store },
    options: AntiEntropyTasksOptions,
  ) {
    const { trees, dead, shared, mayBeOld: mayHaveStaleDisk } = options;
    const { system, transport, background, counts, store, replica, hints, ring } = deps;
    this.#trees = trees;
    this.#ring = ring;
    const memberOf = (peer: PeerId): number => ring.numberOf(peer) ?? -1;
    const reader = new LeafReader(store, replica, trees, system.clock);
    const syncDeps: AntiEntropyDeps = {
      ...{ system, transport, background, trees, reader },
      counts: counts.sync,
      ring: new SharedPartitions(ring),
      requireVerifiedDisk: () => {
        if (mayHaveStaleDisk()) throw new RedisError(diskUnverifiedMessage);
      },
      syncRecord: (peer, recordKey) => syncRecordWithPeer(deps, memberOf(peer), recordKey),
      repair: (recordKey) => repairCorruptRecord(deps, recordKey),
    };
    const { damage } = deps;
    const incidentCount = (): number => damage.count + hints.refused;
    this.#schedule = new AntiEntropyScheduler(syncDeps, {
      damage,
      divergenceEvents: incidentCount,
      mayHaveStaleDisk,
    });
    this.#scrub = new Scrubber(syncDeps);
    const reaperDeps: ReaperDeps = {
      ...{ system, transport, background, store, replica, trees },
      ring: createReaperRing(ring, options),
      isEmpty: (recordKey) => dead.cleanKey(recordKey),
      elementVersions: (recordKey) => dead.elementVersionVector(recordKey),
      foldCounter: async (recordKey, fold) => {
        const { db, key } = recordKey.isElement ? parentRecordKey(recordKey) : recordKey;
        await options.transactions.run({ keys: [{ db, key }] }, (txn) =>
          txn.foldCounter(recordKey, fold),
        );
      },
      graceMs: options.graceMs,
      shared,
      recentStraySlots: async (sinceMs) => {
        return options.heldNoUnownedRecordsSince(sinceMs) ? hints.slotsSince(sinceMs) : allSlots;
      },
    };
    this.#reaperService = new ReaperService(reaperDeps);
    this.#owners = new ReaperClient(reaperDeps, this.#reaperService);
    const driven = { ...reaperDeps, ring: shared?.extend(reaperDeps.ring) ?? reaperDeps.ring };
    this.#reaper = new Reaper(driven, this.#reaperService, this.#owners);
    shared?.serve(reaperDeps.ring, this.#owners);
  }

  start(): void {
    this.#schedule.start();
    this.#reaperService.start();
    this.#reaper.start();
    this.#scrub.start();
  }

  async stop(): Promise<void> {
    await Promise.all([this.#schedule.stop(), this.#reaper.stop(), this.#scrub.stop()]);
  }

  /** Called when a member becomes reachable again. */
  onPeerUp(member: number): void {
    this.#schedule.onPeerUp(this.#ring.idOf(member));
  }

  /** See `AntiEntropyScheduler.fetchSlot`. */
  fetchSlot(slot: number, members: readonly number[]): PromiseLike<boolean> | undefined {
    const peers = members.map((member) => this.#ring.idOf(member));
    return this.#schedule.fetchSlot(slot, peers);
  }

  /**
   * Returns the subset of `records` that every owner has on disk, in the same or a newer version.
   * All records must have the same owners.
   */
  heldByAll(
    owners: readonly number[],
    records: readonly PagedRecord[],
  ): Promise<ReadonlySet<PagedRecord>> {
    const ids = owners.map((owner) => this.#ring.idOf(owner));
    return findHeldByAllOwners(this.#owners, this.#reaperService, ids, records);
  }

  /** Number of tombstones purged since startup. */
  get reaped(): number {
    return this.#reaperService.reaped;
  }

  get oldestCleanAgeMs(): number {
    return this.#schedule.oldestCleanAgeMs;
  }

  /** Number of owned partitions whose Merkle trees are still being rebuilt. */
  get treesRebuilding(): number {
    const { readLayout, self } = this.#ring;
    return this.#trees.isRebuilding ? partitionsOwned(readLayout, this.#ring.idOf(self)).length : 0;
  }
}

/** A node that does not know of a region thus refuses the reaper's requests, and is refused by others. */
const layoutsPerTableVersion = 2 ** 22;
const allSlots = Buffer.alloc(slotSetBytes, 255);

function createReaperRing(
  ring: RingView,
  { isLayoutStable, holders, shared }: AntiEntropyTasksOptions,
): ReaperRing {
  return {
    self: ring.idOf(ring.self),
    get version() {
      return ring.version + layoutsPerTableVersion * (shared?.tableVersion ?? 0);
    },
    get isAlone() {
      return shared === undefined && holders().length === 1;
    },
    get holders() {
      return holders();
    },
    get isLayoutStable() {
      return isLayoutStable();
    },
    get isHealthy() {
      return (
        isLayoutStable() && holders().every((id) => ring.status(ring.numberOf(id) ?? -1) === 'up')
      );
    },
    ownersOf: (slot) => ring.ownersOf(slot).map((member) => ring.idOf(member)),
  };
}

/**
 * Computes the partitions that this node shares with each peer. Results are cached until the read
 * layout changes.
 */
class SharedPartitions implements AntiEntropyRing {
  readonly #ring: RingView;
  readonly #shared = new Map<PeerId, readonly number[]>();
  #layout: Layout | undefined;

  constructor(ring: RingView) {
    this.#ring = ring;
  }

  get version(): number {
    return this.#ring.readLayout.version;
  }

  get partitions(): number {
    return this.#ring.readLayout.partitions;
  }

  get coOwners(): readonly PeerId[] {
    const { members } = this.#ring.readLayout;
    return members.filter((peer) => peer !== this.#self && this.sharedWith(peer).length > 0);
  }

  sharedWith(peer: PeerId): readonly number[] {
    const { readLayout } = this.#ring;
    if (this.#layout !== readLayout) this.#shared.clear();
    this.#layout = readLayout;
    const cached = this.#shared.get(peer);
    if (cached !== undefined) return cached;
    const theirs = new Set(partitionsOwned(readLayout, peer));
    const shared = partitionsOwned(readLayout, this.#self).filter((partition) =>
      theirs.has(partition),
    );
    this.#shared.set(peer, shared);
    return shared;
  }

  isUp(peer: PeerId): boolean {
    const member = this.#ring.numberOf(peer);
    return member !== undefined && this.#ring.status(member) === 'up';
  }

  get #self(): PeerId {
    return this.#ring.idOf(this.#ring.self);
  }
}
