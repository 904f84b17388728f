/**
 * Moves data between members: hints to their targets (`hinted-handoff.ts`), and partitions when the layout
 * changes. A new owner bootstraps from the old owners (`partition-bootstrap.ts`, `transfer-service.ts`). An old owner
 * drops its records once all new owners have them (`partition-cleanup.ts`).
 */

import { isPromise, type MaybePromise, noop } from '../../base/maybe-promise.ts';
import type { AdmissionController } from '../../base/runtime/admission-controller.ts';
import type { Topology } from '../../cluster/membership/topology.ts';
import { partitionsOwned } from '../../model/ring/preference-list.ts';
import { slotCount } from '../../model/ring/slots.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { HintStore } from '../../storage/replica/hint-store.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import type { OperationCounts } from '../operations/operation-counts.ts';
import type { PeerCallDeps, SlotHashes } from '../quorum/deps.ts';
import { overlappingR } from '../quorum/read-quorum-tracker.ts';
import { HintedHandoff } from './hinted-handoff.ts';
import { hasUnfinishedWipe, NodeRebuild } from './node-rebuild.ts';
import { PartitionBootstrap } from './partition-bootstrap.ts';
import { PartitionCleanup, type PartitionCleanupOptions } from './partition-cleanup.ts';
import { TransferService } from './transfer-service.ts';

interface DataMovementDeps extends PeerCallDeps {
  readonly background: AdmissionController;
  readonly counts: OperationCounts;
  readonly hints: HintStore;
  readonly replica: Replica;
  readonly store: Store;
  readonly trees: SlotHashes;
}

export interface DataMovementOptions extends Pick<PartitionCleanupOptions, 'heldByAll'> {
  /**
   * Returns the lowest W in use, which is the minimum number of copies of an acknowledged write.
   */
  minW(): number;
  /** True if another process is running with this node's identity. */
  hasDuplicateProcess(): boolean;
  /** True once this node has stopped coordinating all keys that moved to other nodes. */
  hasRetired(): boolean;
}

export class DataMovement {
  readonly #deps: DataMovementDeps;
  readonly #topology: Topology;
  readonly #options: DataMovementOptions;
  readonly #handoff: HintedHandoff;
  readonly #transfers: TransferService;
  readonly #bootstrap: PartitionBootstrap;
  readonly #cleanup: PartitionCleanup;
  readonly #rebuild: NodeRebuild;
  /** Resolves once all writes that started under an older layout are committed. */
  #barrier: MaybePromise<void> = undefined;
  #version: number;
  #isDiskChecked = false;

  constructor(deps: DataMovementDeps, topology: Topology, options: DataMovementOptions) {
    const { ring } = deps;
    this.#deps = deps;
    this.#topology = topology;
    this.#options = options;
    this.#version = ring.version;
    this.#handoff = new HintedHandoff(deps, () => this.mayHaveStaleDisk);
    this.#transfers = new TransferService(deps, {
      mayHaveStaleDisk: () => this.mayHaveStaleDisk,
      barrier: () => this.#barrier,
    });
    this.#bootstrap = new PartitionBootstrap(deps, {
      pending: () => (this.isWiping ? [] : topology.pending),
      markBootstrapped: (partitions) => topology.markBootstrapped(partitions),
      sourcesOf: (partition) => this.#sourcesOf(partition),
      needed: (partition) => this.#sourcesNeeded(partition),
    });
    this.#cleanup = new PartitionCleanup(deps, {
      heldByAll: (owners, records) => options.heldByAll(owners, records),
      mayDrop: () => this.#mayDrop,
    });
    this.#rebuild = new NodeRebuild(deps, {
      hasSources: () => this.#hasSources(),
      hasDuplicateProcess: () => options.hasDuplicateProcess(),
      markWiped: () => topology.startRebuild(),
    });
    ring.onChange(() => this.#onRingChange());
  }

  get #mayDrop(): boolean {
    const isStable = !this.#topology.isChanging && !this.#deps.ring.isDisputed;
    return isStable && this.#options.hasRetired() && !this.mayHaveStaleDisk;
  }

  start(): void {
    this.#transfers.start();
    this.#handoff.start();
    this.#bootstrap.start();
    this.#cleanup.start();
  }

  /** Stops all background tasks. Outstanding peer calls fail when the links close. */
  async stop(): Promise<void> {
    const tasks = [this.#handoff, this.#bootstrap, this.#cleanup, this.#rebuild];
    await Promise.all(tasks.map((task) => task.stop()));
  }

  /** Wipes and rebuilds this node. Called when peers report that its disk was rolled back. */
  startRebuild(): void {
    this.#rebuild.begin();
  }

  /** Resumes a wipe that a previous process left unfinished. */
  async resumeWipe(): Promise<void> {
    if (await hasUnfinishedWipe(this.#deps.store)) this.#rebuild.begin();
  }

  /** True if this node is deleting all its data for a rebuild, or is about to. */
  get isWiping(): boolean {
    return this.#rebuild.isWiping;
  }

  /**
   * Called once every member has accepted a ping from this process or has had time to reject its
   * disk.
   */
  markDiskChecked(): void {
    this.#isDiskChecked = true;
  }

  /**
   * True if the disk may be an outdated copy. Its records and hints must then not be sent to peers:
   * a member that has restarted cannot detect the rollback and would accept them.
   */
  get mayHaveStaleDisk(): boolean {
    return !this.#isDiskChecked || this.isWiping;
  }

  /** Called when a member becomes reachable again. */
  onPeerUp(member: number): void {
    this.#handoff.onPeerUp(member);
  }

  /** See `PartitionBootstrap.remaining`. */
  get partitionsToReceive(): number {
    return this.isWiping ? this.#topology.pending.length : this.#bootstrap.remaining;
  }

  /** True if this node still holds hints or records that belong on other nodes. */
  get isPending(): boolean {
    return this.#cleanup.pending || this.#deps.hints.pending > 0;
  }

  /** True if this node has held no records outside its own partitions since `atMs`. */
  hasNoStraysSince(atMs: number): boolean {
    return this.#cleanup.hasNoStraysSince(atMs);
  }

  #onRingChange(): void {
    const { ring, replica } = this.#deps;
    if (ring.version === this.#version) return;
    this.#version = ring.version;
    const settled = replica.rows.settled();
    // A failed commit can be ignored, because its writes were never acknowledged.
    this.#barrier = isPromise(settled) ? settled.then(undefined, noop) : settled;
  }

  /**
   * Checks connections rather than the failure detector, because peers may be rejecting this node's
   * pings.
   */
  #hasSources(): boolean {
    const { ring, transport } = this.#deps;
    return partitionsOwned(this.#topology.newest, this.#topology.selfId).every((partition) => {
      const sources = this.#sourcesOf(partition).map((member) => ring.idOf(member));
      const connected = sources.filter((source) => transport.isConnected(source));
      return connected.length >= this.#sourcesNeeded(partition);
    });
  }

  /** Returns the old owners from which a partition is bootstrapped. */
  #sourcesOf(partition: number): readonly number[] {
    const { ring } = this.#deps;
    const slot = (partition * slotCount) / ring.readLayout.partitions;
    return ring
      .coordinatorsOf(slot)
      .filter((owner) => owner !== ring.self && !this.#topology.isRemoved(ring.idOf(owner)));
  }

  /**
   * Returns N - W + 1, which guarantees a copy of each acknowledged write, capped at the number of
   * remaining sources.
   */
  #sourcesNeeded(partition: number): number {
    const { n } = this.#topology.oldest;
    const wanted = overlappingR(n, this.#options.minW());
    return Math.min(wanted, this.#sourcesOf(partition).length);
  }
}
