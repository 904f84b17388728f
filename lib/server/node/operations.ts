/**
 * Executes the operations of clients and peers. A single-node ring uses a faster local path behind
 * the same interface. The node switches to the replicated path as soon as a second member is
 * admitted, and back when the last other member has left.
 */
import { noop } from '../../base/maybe-promise.ts';
import type { Topology } from '../../cluster/membership/topology.ts';
import type { PeerId } from '../../cluster/transport/transport.ts';
import { wakesBlockedClients } from '../../commands/stream/stream-format.ts';
import type { Coordinator } from '../../replication/coordinator/common/coordinator.ts';
import { SlotLocks } from '../../replication/coordinator/common/slot-locks.ts';
import { LocalCoordinator } from '../../replication/coordinator/local-coordinator.ts';
import {
  type CoordinatorBackend,
  LockingCoordinator,
} from '../../replication/coordinator/locking-coordinator.ts';
import type { MasterSlots } from '../../replication/coordinator/master-slots.ts';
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
import { LocalTransactionManager } from '../../replication/transactions/local-transaction-manager.ts';
import { RingTransactionManager } from '../../replication/transactions/ring-transaction-manager.ts';
import type { TransactionManager } from '../../replication/transactions/transaction.ts';
import { TransactionService } from '../../replication/transactions/transaction-service.ts';
import { UnackedPops } from '../../replication/transactions/unacked-pops.ts';
import { WaitQueues } from '../../replication/transactions/wait-queues.ts';
import { elementKinds, parseElementKey } from '../../storage/engine/element-keys.ts';
import { parentRecordKey, type RecordKey } from '../../storage/records/record-key.ts';

export interface OperationsDeps {
  readonly topology: Topology;
  /** Defined only with `cluster-enabled yes`. */
  readonly ownSlots: MasterSlots | undefined;
  /** Throws a `RedisError` if this node must not provide the service to that peer. */
  checkPeer(from: PeerId, service: PeerRequestCategory): void;
}

interface ExecutionPaths<T> {
  readonly singleNode: T;
  readonly replicated: T;
}

export class Operations {
  readonly coordinator: LockingCoordinator;
  /** This node's clients that are blocked on keys. */
  readonly waits: KeyWaits;
  /** Popped elements whose delivery to a client has not been acknowledged yet. */
  readonly unackedPops: UnackedPops;
  /**
   * Loads large collections and their missed updates after startup, before this node acts as
   * coordinator.
   */
  readonly catchUp: CollectionCatchUp;
  readonly #topology: Topology;
  readonly #paths: ExecutionPaths<CoordinatorBackend>;
  readonly #transactions: ExecutionPaths<TransactionManager>;
  readonly #peerService: PeerService;
  readonly #transactionService: TransactionService;
  #isSingleNode: boolean;

  constructor(deps: RingCoordinatorDeps, { topology, ownSlots, checkPeer }: OperationsDeps) {
    this.#topology = topology;
    this.#isSingleNode = topology.isSingleNode;
    const records = new DigestReads(deps);
    const elements = new ElementReads(deps);
    this.catchUp = new CollectionCatchUp(deps, elements);
    const leaseLocks = new SlotLocks(deps.longWaits);
    const slotLocks = new SlotLocks(deps.longWaits);
    const writes = new WriteCoordinator(deps, records, elements, leaseLocks);
    this.#paths = {
      singleNode: this.#createSingleNodePath(deps),
      replicated: createReplicatedPath(deps, { writes, leaseLocks }, records, ownSlots),
    };
    this.coordinator = new LockingCoordinator(slotLocks, this.#activePath);
    this.#peerService = new PeerService(deps, writes, slotLocks, { checkAllowed: checkPeer });
    const waitQueues = new WaitQueues((run) => deps.system.timers.soon(run));
    this.waits = new KeyWaits(deps, waitQueues);
    const { elements: watched } = deps.replica;
    watched.onElement = (element, exists) => {
      if (waitQueues.isEmpty || !wakesBlockedClients(parseElementKey(element.storageKey), exists))
        return;
      waitQueues.signalReady(parentRecordKey(element).id);
    };
    watched.onSnapshot = (meta) => waitQueues.signalReady(meta.id, Number.POSITIVE_INFINITY);
    // Wake the blocked consumers of a deleted stream. Other blocking commands keep waiting when
    // their key is deleted.
    watched.onCollectionDeleted = (meta, kind) => {
      if (kind === elementKinds.stream) waitQueues.signalReady(meta.id);
    };
    watched.onFlush = () => waitQueues.flushed();
    this.unackedPops = new UnackedPops(deps, () => this.transactions);
    const { unackedPops, waits } = this;
    const settled = (recordKeys: readonly RecordKey[]) => writes.settled(recordKeys);
    const leaseDeps = { txnLocks: leaseLocks, legacyLocks: slotLocks, settled };
    this.#transactionService = new TransactionService(deps, {
      ...leaseDeps,
      waits,
      waitQueues,
      unackedPops,
      checkAllowed: checkPeer,
    });
    this.#transactions = {
      singleNode: new LocalTransactionManager({
        replica: deps.replica,
        locator: deps.locator,
        clock: deps.system.clock,
        outside: this.coordinator,
        locks: slotLocks,
        limits: () => deps.settings().limits,
        isSingleNode: () => this.#isSingleNode,
        holdsOnlyCopy: () => topology.isOnlyDataHolder && deps.hints.pending === 0,
        unackedPops,
      }),
      replicated: new RingTransactionManager(deps, { records, elements }, this.coordinator, {
        ...leaseDeps,
        unackedPops,
      }),
    };
  }

  /** Starts serving requests from peers. */
  start(): void {
    this.#peerService.start();
    this.#transactionService.start();
  }

  /** True if operations use the single-node path. */
  get isSingleNode(): boolean {
    return this.#isSingleNode;
  }

  get transactions(): TransactionManager {
    return this.#isSingleNode ? this.#transactions.singleNode : this.#transactions.replicated;
  }

  /**
   * Switches between the single-node and replicated paths. Call it after every membership change.
   */
  onMembershipChange(): void {
    if (this.#topology.isSingleNode === this.#isSingleNode) return;
    this.#isSingleNode = this.#topology.isSingleNode;
    this.coordinator.switchTo(this.#activePath);
  }

  /** Ends the leases and blocked waits associated with a member that has gone down. */
  peerDown(id: PeerId): void {
    this.#transactionService.peerDown(id);
  }

  get #activePath(): CoordinatorBackend {
    return this.#isSingleNode ? this.#paths.singleNode : this.#paths.replicated;
  }

  #createSingleNodePath({
    replica,
    scanner,
    counts,
    ...deps
  }: RingCoordinatorDeps): CoordinatorBackend {
    const local = new LocalCoordinator(replica, scanner, counts, {
      nodeName: () => deps.ring.nameOf(deps.ring.self),
      layout: () => deps.ring.version,
      partitions: this.#topology.identity.partitions,
      locator: deps.locator,
      mac: deps.mac,
      counter: (index) => deps.store.counter(index),
      readable: () => deps.store.readable(),
      limits: () => deps.settings().limits,
      isSingleNode: () => this.#isSingleNode,
    });
    return {
      inner: local,
      batched: local,
      settled: () => new Promise((resolve) => replica.onIdle(() => resolve())),
    };
  }
}

function createReplicatedPath(
  deps: RingCoordinatorDeps,
  { writes, leaseLocks }: { readonly writes: WriteCoordinator; readonly leaseLocks: SlotLocks },
  reads: DigestReads,
  masterSlots: MasterSlots | undefined,
): CoordinatorBackend {
  const coordinator = (isBatched: boolean): Coordinator =>
    new RingCoordinator(deps, writes, reads, { isBatched, masterSlots });
  return {
    inner: coordinator(false),
    batched: coordinator(true),
    settled: async (db, keys) => {
      const recordKeys = keys.map((key) => deps.locator.locate(db, key));
      // If a member was downgraded to release 5394cea, wait for transactions that started before
      // the downgrade.
      const mustAwaitLeases = !leaseLocks.noneLocked && !deps.ring.allSupport('transactions');
      if (mustAwaitLeases)
        for (const { slot } of recordKeys) await leaseLocks.whenUnlocked(slot, noop);
      await writes.settled(recordKeys);
    },
  };
}
