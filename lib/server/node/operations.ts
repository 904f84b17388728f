/**
 * Executes the operations of clients and peers. A single-node ring uses a faster local path behind
 * the same interface. The node switches to the replicated path as soon as a second member is
 * admitted, and back when the last other member has left.
 */
import { noop } from '../../base/later.ts';
import type { Topology } from '../../cluster/membership/topology.ts';
import type { PeerId } from '../../cluster/transport/transport.ts';
import { wakesBlockedClients } from '../../commands/stream/stream-elements.ts';
import type { Coordinator } from '../../replication/coordinator/common/coordinator.ts';
import { SlotLocks } from '../../replication/coordinator/common/gates.ts';
import {
  type CoordinatorBackend,
  LockingCoordinator,
} from '../../replication/coordinator/gated-coordinator.ts';
import { LocalCoordinator } from '../../replication/coordinator/local-coordinator.ts';
import type { MasterSlots } from '../../replication/coordinator/own-slots.ts';
import {
  type PeerRequestCategory,
  PeerService,
} from '../../replication/coordinator/peer-service.ts';
import { CollectionCatchUp } from '../../replication/coordinator/reads/catch-up.ts';
import { DigestReads } from '../../replication/coordinator/reads/digest-reads.ts';
import { ElementReads } from '../../replication/coordinator/reads/element-reads.ts';
import type { RingCoordinatorDeps } from '../../replication/coordinator/ring-coordinator.ts';
import { RingCoordinator } from '../../replication/coordinator/ring-coordinator.ts';
import { WriteCoordinator } from '../../replication/coordinator/writes/write-coordinator.ts';
import { KeyWaits } from '../../replication/transactions/key-waits.ts';
import { LocalTransactionManager } from '../../replication/transactions/local-units.ts';
import { UnackedPops } from '../../replication/transactions/parcels.ts';
import { RingTransactionManager } from '../../replication/transactions/ring-units.ts';
import type { TransactionManager } from '../../replication/transactions/unit.ts';
import { TransactionService } from '../../replication/transactions/unit-service.ts';
import { WaitQueues } from '../../replication/transactions/waiting-room.ts';
import { elementKinds, parseElementKey } from '../../storage/engine/element-keys.ts';
import { parentRecordKey, type RecordKey } from '../../storage/records/place.ts';

export interface OperationsPorts {
  readonly topology: Topology;
  /** Defined only with `cluster-enabled yes`. */
  readonly ownSlots: MasterSlots | undefined;
  /** Throws a `RedisError` if this node must not provide the service to that peer. */
  refuse(from: PeerId, service: PeerRequestCategory): void;
}

interface Ways<T> {
  readonly alone: T;
  readonly amongPeers: T;
}

export class Operations {
  readonly coordinator: LockingCoordinator;
  /** This node's clients that are blocked on keys. */
  readonly waits: KeyWaits;
  /** Popped elements whose delivery to a client has not been acknowledged yet. */
  readonly parcels: UnackedPops;
  /**
   * Loads large collections and their missed updates after startup, before this node acts as
   * coordinator.
   */
  readonly catchUp: CollectionCatchUp;
  readonly #topology: Topology;
  readonly #ways: Ways<CoordinatorBackend>;
  readonly #units: Ways<TransactionManager>;
  readonly #peerService: PeerService;
  readonly #unitService: TransactionService;
  #isAlone: boolean;

  constructor(parts: RingCoordinatorDeps, { topology, ownSlots, refuse }: OperationsPorts) {
    this.#topology = topology;
    this.#isAlone = topology.isSingleNode;
    const records = new DigestReads(parts);
    const elements = new ElementReads(parts);
    this.catchUp = new CollectionCatchUp(parts, elements);
    const lent = new SlotLocks(parts.longWaits);
    const gates = new SlotLocks(parts.longWaits);
    const writes = new WriteCoordinator(parts, records, elements, lent);
    this.#ways = {
      alone: this.#alone(parts),
      amongPeers: amongPeers(parts, { writes, lent }, records, ownSlots),
    };
    this.coordinator = new LockingCoordinator(gates, this.#way);
    this.#peerService = new PeerService(parts, writes, gates, { checkAllowed: refuse });
    const waitQueues = new WaitQueues((run) => parts.system.timers.soon(run));
    this.waits = new KeyWaits(parts, waitQueues);
    const { elements: watched } = parts.replica;
    watched.onElement = (element, isThere) => {
      if (waitQueues.isEmpty || !wakesBlockedClients(parseElementKey(element.storageKey), isThere))
        return;
      waitQueues.signalReady(parentRecordKey(element).id);
    };
    watched.onSnapshot = (head) => waitQueues.signalReady(head.id, Number.POSITIVE_INFINITY);
    // Wake the blocked consumers of a deleted stream. Other blocking commands keep waiting when
    // their key is deleted.
    watched.onCollectionDeleted = (head, kind) => {
      if (kind === elementKinds.stream) waitQueues.signalReady(head.id);
    };
    watched.onFlush = () => waitQueues.flushed();
    this.parcels = new UnackedPops(parts, () => this.units);
    const { parcels, waits } = this;
    const settled = (places: readonly RecordKey[]) => writes.settled(places);
    const loans = { txnLocks: lent, legacyLocks: gates, settled };
    this.#unitService = new TransactionService(parts, {
      ...loans,
      waits,
      waitQueues,
      unackedPops: parcels,
      checkAllowed: refuse,
    });
    this.#units = {
      alone: new LocalTransactionManager({
        replica: parts.replica,
        locator: parts.locator,
        clock: parts.system.clock,
        outside: this.coordinator,
        locks: gates,
        limits: () => parts.settings().limits,
        isSingleNode: () => this.#isAlone,
        holdsOnlyCopy: () => topology.isOnlyDataHolder && parts.hints.pending === 0,
        unackedPops: parcels,
      }),
      amongPeers: new RingTransactionManager(parts, { records, elements }, this.coordinator, {
        ...loans,
        unackedPops: parcels,
      }),
    };
  }

  /** Starts serving requests from peers. */
  start(): void {
    this.#peerService.start();
    this.#unitService.start();
  }

  /** True if operations use the single-node path. */
  get isAlone(): boolean {
    return this.#isAlone;
  }

  get units(): TransactionManager {
    return this.#isAlone ? this.#units.alone : this.#units.amongPeers;
  }

  /**
   * Switches between the single-node and replicated paths. Call it after every membership change.
   */
  follow(): void {
    if (this.#topology.isSingleNode === this.#isAlone) return;
    this.#isAlone = this.#topology.isSingleNode;
    this.coordinator.switchTo(this.#way);
  }

  /** Ends the leases and blocked waits associated with a member that has gone down. */
  peerDown(id: PeerId): void {
    this.#unitService.peerDown(id);
  }

  get #way(): CoordinatorBackend {
    return this.#isAlone ? this.#ways.alone : this.#ways.amongPeers;
  }

  #alone({ replica, scanner, counts, ...parts }: RingCoordinatorDeps): CoordinatorBackend {
    const local = new LocalCoordinator(replica, scanner, counts, {
      nodeName: () => parts.ring.nameOf(parts.ring.self),
      layout: () => parts.ring.version,
      partitions: this.#topology.identity.partitions,
      locator: parts.locator,
      mac: parts.mac,
      counter: (index) => parts.store.counter(index),
      readable: () => parts.store.readable(),
      limits: () => parts.settings().limits,
      isSingleNode: () => this.#isAlone,
    });
    return {
      inner: local,
      batched: local,
      settled: () => new Promise((settle) => replica.onIdle(() => settle())),
    };
  }
}

function amongPeers(
  parts: RingCoordinatorDeps,
  { writes, lent }: { readonly writes: WriteCoordinator; readonly lent: SlotLocks },
  reads: DigestReads,
  masterSlots: MasterSlots | undefined,
): CoordinatorBackend {
  const coordinator = (isBatched: boolean): Coordinator =>
    new RingCoordinator(parts, writes, reads, { isBatched, masterSlots });
  return {
    inner: coordinator(false),
    batched: coordinator(true),
    settled: async (db, keys) => {
      const places = keys.map((key) => parts.locator.locate(db, key));
      // If a member was downgraded to release 5394cea, wait for transactions that started before
      // the downgrade.
      const isApart = !lent.noneLocked && !parts.ring.allSupport('units');
      if (isApart) for (const { slot } of places) await lent.whenUnlocked(slot, noop);
      await writes.settled(places);
    },
  };
}
