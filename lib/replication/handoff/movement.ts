/**
 * Moves data between members: hints to their targets (`handoff.ts`), and partitions when the layout
 * changes. A new owner bootstraps from the old owners (`filling.ts`, `transfers.ts`). An old owner
 * drops its records once all new owners have them (`offload.ts`).
 */
import { isPromise, type MaybePromise, noop } from '../../base/later.ts';
import type { AdmissionController } from '../../base/runtime/admission-controller.ts';
import type { Topology } from '../../cluster/membership/topology.ts';
import { partitionsOwned } from '../../model/ring/preference-list.ts';
import { slotCount } from '../../model/ring/slots.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { HintStore } from '../../storage/replica/hint-store.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import { overlappingR } from '../coordinator/common/get-core.ts';
import type { OperationCounts } from '../coordinator/common/operation-counts.ts';
import type { AskingParts, SlotHashes } from '../coordinator/common/parts.ts';
import { Filling } from './filling.ts';
import { Handoff } from './handoff.ts';
import { Offload, type OffloadOptions } from './offload.ts';
import { isOldDisk, Refill } from './refill.ts';
import { Transfers } from './transfers.ts';

interface MovementParts extends AskingParts {
  readonly background: AdmissionController;
  readonly counts: OperationCounts;
  readonly hints: HintStore;
  readonly replica: Replica;
  readonly store: Store;
  readonly trees: SlotHashes;
}

export interface MovementOptions extends Pick<OffloadOptions, 'heldByAll'> {
  /**
   * Returns the lowest W in use, which is the minimum number of copies of an acknowledged write.
   */
  leastW(): number;
  /** True if another process is running with this node's identity. */
  hasTwin(): boolean;
  /** True once this node has stopped coordinating all keys that moved to other nodes. */
  hasRetired(): boolean;
}

export class Movement {
  readonly #parts: MovementParts;
  readonly #topology: Topology;
  readonly #options: MovementOptions;
  readonly #handoff: Handoff;
  readonly #transfers: Transfers;
  readonly #filling: Filling;
  readonly #offload: Offload;
  readonly #refill: Refill;
  /** Resolves once all writes that started under an older layout are committed. */
  #barrier: MaybePromise<void> = undefined;
  #version: number;
  #isJudged = false;

  constructor(parts: MovementParts, topology: Topology, options: MovementOptions) {
    const { ring } = parts;
    this.#parts = parts;
    this.#topology = topology;
    this.#options = options;
    this.#version = ring.version;
    this.#handoff = new Handoff(parts, () => this.mayBeOld);
    this.#transfers = new Transfers(parts, {
      mayBeOld: () => this.mayBeOld,
      barrier: () => this.#barrier,
    });
    this.#filling = new Filling(parts, {
      pending: () => (this.isEmptying ? [] : topology.pending),
      filled: (partitions) => topology.markBootstrapped(partitions),
      sourcesOf: (partition) => this.#sourcesOf(partition),
      needed: (partition) => this.#sourcesNeeded(partition),
    });
    this.#offload = new Offload(parts, {
      heldByAll: (owners, records) => options.heldByAll(owners, records),
      mayDrop: () => this.#mayDrop,
    });
    this.#refill = new Refill(parts, {
      hasSources: () => this.#hasSources(),
      hasTwin: () => options.hasTwin(),
      emptied: () => topology.startRebuild(),
    });
    ring.onChange(() => this.#follow());
  }

  get #mayDrop(): boolean {
    const isAtRest = !this.#topology.isChanging && !this.#parts.ring.isDisputed;
    return isAtRest && this.#options.hasRetired() && !this.mayBeOld;
  }

  start(): void {
    this.#transfers.start();
    this.#handoff.start();
    this.#filling.start();
    this.#offload.start();
  }

  /** Stops all background tasks. Outstanding peer calls fail when the links close. */
  async stop(): Promise<void> {
    const parts = [this.#handoff, this.#filling, this.#offload, this.#refill];
    await Promise.all(parts.map((part) => part.stop()));
  }

  /** Wipes and rebuilds this node. Called when peers report that its disk was rolled back. */
  fillAnew(): void {
    this.#refill.begin();
  }

  /**
   * Resumes a wipe that a previous process left unfinished. That process may have adopted a layout
   * while it waited. Members on older releases then see this node bootstrapping, assume that it was
   * wiped, and no longer report its disk.
   */
  async resumeEmptying(): Promise<void> {
    if (await isOldDisk(this.#parts.store)) this.#refill.begin();
  }

  /** True if this node is deleting all its data for a rebuild, or is about to. */
  get isEmptying(): boolean {
    return this.#refill.isEmptying;
  }

  /**
   * Called once every member has accepted a ping from this process or has had time to reject its
   * disk.
   */
  judged(): void {
    this.#isJudged = true;
  }

  /**
   * True if the disk may be an outdated copy. Its records and hints must then not be sent to peers:
   * a member that has restarted cannot detect the rollback and would accept them.
   */
  get mayBeOld(): boolean {
    return !this.#isJudged || this.isEmptying;
  }

  /** Called when a member becomes reachable again. */
  peerBack(member: number): void {
    this.#handoff.peerBack(member);
  }

  /** True if this node still holds hints or records that belong on other nodes. */
  get isPending(): boolean {
    return this.#offload.pending || this.#parts.hints.pending > 0;
  }

  /** True if this node has held no records outside its own partitions since `atMs`. */
  isQuietSince(atMs: number): boolean {
    return this.#offload.isQuietSince(atMs);
  }

  #follow(): void {
    const { ring, replica } = this.#parts;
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
    const { ring, transport } = this.#parts;
    return partitionsOwned(this.#topology.newest, this.#topology.selfId).every((partition) => {
      const sources = this.#sourcesOf(partition).map((member) => ring.idOf(member));
      const there = sources.filter((source) => transport.isConnected(source));
      return there.length >= this.#sourcesNeeded(partition);
    });
  }

  /** Returns the old owners from which a partition is bootstrapped. */
  #sourcesOf(partition: number): readonly number[] {
    const { ring } = this.#parts;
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
    const wanted = overlappingR(n, this.#options.leastW());
    return Math.min(wanted, this.#sourcesOf(partition).length);
  }
}
