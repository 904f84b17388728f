/**
 * Moves records between members: hints to their targets (`handoff.ts`), and partitions when the
 * layout changes. A new owner fills itself from the old ones (`filling.ts`, `transfers.ts`); an old
 * owner drops its records when all new ones hold them (`offload.ts`).
 */
import { isLater, type Later, nothing } from '../../base/later.ts';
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
  /** The lowest W in use: how many owners hold each acknowledged write. */
  leastW(): number;
  /** Whether another process runs as this node. */
  hasTwin(): boolean;
  /** Whether this node decides on no key any more that others have got. */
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
  /** Settles once all writes that began under an older layout are committed. */
  #barrier: Later<void> = undefined;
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
      filled: (partitions) => topology.filled(partitions),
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
      emptied: () => topology.refill(),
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

  /** Running calls end with the links. */
  async stop(): Promise<void> {
    const parts = [this.#handoff, this.#filling, this.#offload, this.#refill];
    await Promise.all(parts.map((part) => part.stop()));
  }

  /** The members know that this node's disk has gone back. */
  fillAnew(): void {
    this.#refill.begin();
  }

  /**
   * A process that waited to empty its disk may have taken a layout meanwhile. Older members see
   * that this node fills itself, take it for emptied, and report nothing.
   */
  async resumeEmptying(): Promise<void> {
    if (await isOldDisk(this.#parts.store)) this.#refill.begin();
  }

  /** Whether this node is about to delete everything it holds. */
  get isEmptying(): boolean {
    return this.#refill.isEmptying;
  }

  /** Every member has taken a ping of this process, or has had the time to refuse one. */
  judged(): void {
    this.#isJudged = true;
  }

  /**
   * Whether the disk may be an old copy. Its records and hints are then not handed on: a member
   * that has started since does not remember the disk, and would take them.
   */
  get mayBeOld(): boolean {
    return !this.#isJudged || this.isEmptying;
  }

  /** Called when a member answers again. */
  peerBack(member: number): void {
    this.#handoff.peerBack(member);
  }

  /** Whether this node still holds records that others should have. */
  get isPending(): boolean {
    return this.#offload.pending || this.#parts.hints.pending > 0;
  }

  /** Whether this node has held no record of other owners since that moment. */
  isQuietSince(atMs: number): boolean {
    return this.#offload.isQuietSince(atMs);
  }

  #follow(): void {
    const { ring, replica } = this.#parts;
    if (ring.version === this.#version) return;
    this.#version = ring.version;
    const settled = replica.rows.settled();
    // A write that fails with the disk was never acknowledged.
    this.#barrier = isLater(settled) ? settled.then(undefined, nothing) : settled;
  }

  /** Checks links and not verdicts, because peers may not answer the pings of this node now. */
  #hasSources(): boolean {
    const { ring, transport } = this.#parts;
    return partitionsOwned(this.#topology.newest, this.#topology.selfId).every((partition) => {
      const sources = this.#sourcesOf(partition).map((member) => ring.idOf(member));
      const there = sources.filter((source) => transport.isConnected(source));
      return there.length >= this.#sourcesNeeded(partition);
    });
  }

  /** The old owners from which a new one is filled. */
  #sourcesOf(partition: number): readonly number[] {
    const { ring } = this.#parts;
    const slot = (partition * slotCount) / ring.reading.partitions;
    return ring
      .coordinatorsOf(slot)
      .filter((owner) => owner !== ring.self && !this.#topology.isRemoved(ring.idOf(owner)));
  }

  /** One of so many holds each acknowledged write; or all that still exist, if they are fewer. */
  #sourcesNeeded(partition: number): number {
    const { n } = this.#topology.oldest;
    const wanted = overlappingR(n, this.#options.leastW());
    return Math.min(wanted, this.#sourcesOf(partition).length);
  }
}
