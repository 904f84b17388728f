/** Assembles the readers and the write pipeline, and connects them to the node's peers. */

import { RedisError } from '../../base/errors.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { Topology } from '../../cluster/membership/topology.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import type { PeerId } from '../../cluster/transport/transport.ts';
import { wakesBlockedClients } from '../../commands/stream/stream-format.ts';
import { KeyWaits } from '../../replication/blocking/key-waits.ts';
import { WaitQueues } from '../../replication/blocking/wait-queues.ts';
import { WaitService } from '../../replication/blocking/wait-service.ts';
import type { ReplicationComponents } from '../../replication/frontend/components.ts';
import { createPipeline } from '../../replication/frontend/create-pipeline.ts';
import type { NodeCoordinatorDeps } from '../../replication/frontend/node-coordinator.ts';
import { NodeCoordinator } from '../../replication/frontend/node-coordinator.ts';
import { NodeTransactions } from '../../replication/frontend/node-transactions.ts';
import { serveReplicaRequests } from '../../replication/frontend/peer-service.ts';
import type { RingReaderOptions } from '../../replication/frontend/ring-reader.ts';
import { RingReader } from '../../replication/frontend/ring-reader.ts';
import { SingleNodeReader } from '../../replication/frontend/single-node-reader.ts';
import { TransactionService } from '../../replication/frontend/transaction-service.ts';
import { LeaseGrantor } from '../../replication/locks/lease-grantor.ts';
import { LockTable } from '../../replication/locks/lock-table.ts';
import type { Coordinator } from '../../replication/operations/coordinator.ts';
import { quorumPolicy } from '../../replication/operations/quorum-policy.ts';
import { Consensus } from '../../replication/ordered/consensus.ts';
import type { SlotFetcher } from '../../replication/ordered/slot-holdings.ts';
import { QuorumLoader } from '../../replication/pipeline/load/quorum-loader.ts';
import { ParticipantService } from '../../replication/pipeline/participant/participant-service.ts';
import type { WritePipeline } from '../../replication/pipeline/pipeline.ts';
import { emptyUpdate, KeyRequest } from '../../replication/pipeline/requests/key-request.ts';
import type { RunCommands } from '../../replication/pipeline/route/forward-service.ts';
import { ForwardService } from '../../replication/pipeline/route/forward-service.ts';
import { Forwarder } from '../../replication/pipeline/route/forwarder.ts';
import { UnackedPops } from '../../replication/pops/unacked-pops.ts';
import { overlappingR } from '../../replication/quorum/read-quorum-tracker.ts';
import { CollectionCatchUp } from '../../replication/reads/catch-up.ts';
import { DigestReads } from '../../replication/reads/digest-reads.ts';
import { ElementReads } from '../../replication/reads/element-reads.ts';
import { answerLeafChecks } from '../../replication/reads/leaf-checks.ts';
import { applySection } from '../../replication/replicator/chosen-proposals.ts';
import type { CommitServiceDeps } from '../../replication/replicator/commit-service.ts';
import { storeCommits } from '../../replication/replicator/commit-service.ts';
import type { MasterSlots } from '../../replication/scans/master-slots.ts';
import { SnapshotService } from '../../replication/snapshots/snapshot-service.ts';
import type {
  RunOperation,
  TransactionManager,
} from '../../replication/transactions/transaction.ts';
import { elementKindOf, elementKinds, parseElementKey } from '../../storage/engine/element-keys.ts';
import { countNewPackedElements, storedCollectionKind } from '../../storage/records/meta-row.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import { parentRecordKey } from '../../storage/records/record-key.ts';
import { readRecordStatus } from '../../storage/records/stored-record.ts';

export interface OperationsDeps {
  readonly fetchSlot: SlotFetcher;
  readonly topology: Topology;
  /** Defined only with `cluster-enabled yes`. */
  readonly ownSlots: MasterSlots | undefined;
  /** Throws a `RedisError` if this node must not provide the service to its peers. */
  requireService(service: 'read' | 'keep'): void;
}

/** The command layer's entry points for the work that peers send. */
export interface PeerCommands {
  readonly runCommands: RunCommands;
  readonly runOperation: RunOperation;
}

export class Operations {
  readonly coordinator: Coordinator;
  /** For operations that are part of a command that was admitted already. */
  readonly nestedCoordinator: Coordinator;
  readonly transactions: TransactionManager;
  /** This node's clients that are blocked on keys. */
  readonly waits: KeyWaits;
  /** Popped elements whose delivery to a client has not been acknowledged yet. */
  readonly unackedPops: UnackedPops;
  /** Loads large collections and their missed updates before this node acts as coordinator. */
  readonly catchUp: CollectionCatchUp;
  /** This node's part in snapshots of the ring. */
  readonly snapshots: SnapshotService;
  /** What it takes to store the transactions of other nodes. */
  readonly commits: CommitServiceDeps;
  readonly #deps: ReplicationComponents;
  readonly #options: OperationsDeps;
  readonly #locks = new LockTable();
  readonly #consensus: Consensus;
  readonly #forwarder: Forwarder;
  readonly #grantor: LeaseGrantor;
  readonly #pipeline: WritePipeline;
  readonly #transactionService: TransactionService;
  readonly #waitService: WaitService;
  #isSingleNode: boolean;

  constructor(deps: ReplicationComponents, options: OperationsDeps) {
    this.#deps = deps;
    this.#options = options;
    this.#isSingleNode = options.topology.isSingleNode;
    const records = new DigestReads(deps);
    const elements = new ElementReads(deps);
    const waitQueues = createWaitQueues(deps);
    this.catchUp = new CollectionCatchUp(deps, elements);
    this.waits = new KeyWaits(deps, waitQueues);
    this.#waitService = new WaitService(deps, this.waits, waitQueues);
    this.unackedPops = new UnackedPops(deps, () => this.transactions);
    this.coordinator = this.#createCoordinator(records, 'client');
    this.nestedCoordinator = this.#createCoordinator(records, 'nested');
    const grantor = new LeaseGrantor(deps, this.#locks);
    this.#grantor = grantor;
    this.#forwarder = new Forwarder(deps);
    const isSingleNode = (): boolean => this.#isSingleNode;
    const { unackedPops } = this;
    const { locator, replica, ring, settings, store, transport } = deps;
    this.commits = {
      grantor,
      records: replica.staging,
      replica,
      ring,
      store,
      transport,
      unfenced: deps.unfenced,
      unackedPops,
    };
    this.#consensus = new Consensus(
      deps,
      (section, executor) => applySection(this.commits, section, executor),
      options.fetchSlot,
    );
    this.#pipeline = createPipeline(deps, {
      consensus: this.#consensus,
      forwarder: this.#forwarder,
      locks: this.#locks,
      outside: this.nestedCoordinator,
      quorum: new QuorumLoader(deps, records, elements),
      unackedPops,
      isSingleNode,
      holdsOnlyCopy: () => options.topology.isOnlyDataHolder && deps.hints.pending === 0,
    });

    this.snapshots = new SnapshotService(deps, {
      acceptor: this.#consensus.acceptor,
      gate: this.#pipeline.gate,
      requireReads: () => options.requireService('read'),
    });
    this.transactions = new NodeTransactions(
      { locator, ring, settings, isSingleNode },
      this.#pipeline,
    );
    this.#transactionService = new TransactionService(deps, {
      grantor,
      consensus: this.#consensus,
      unackedPops,
    });
  }

  /** Starts serving requests from peers. */
  start({ runCommands, runOperation }: PeerCommands): void {
    const deps = this.#deps;
    const { failover, transport } = deps;
    const forwards = new ForwardService(deps, this.#pipeline, runCommands);
    transport.handle(peerKinds.forward, (request) => forwards.handle(request));
    const participants = new ParticipantService(deps, this.#grantor, this.#pipeline, runOperation);
    transport.handle(peerKinds.executeLogs, (request) => participants.handle(request));
    transport.handle(peerKinds.checkLeaves, ({ body }) => answerLeafChecks(deps, body));
    transport.handle(peerKinds.commit, (request) => storeCommits(this.commits, request));
    transport.handle(peerKinds.snapshot, ({ body }) => this.snapshots.handle(body));
    serveReplicaRequests(deps);
    this.#transactionService.start();
    this.#waitService.start();
    this.#consensus.start(this.#options.topology, this.#options.requireService);
    failover.onSilent((member) => this.#transactionService.peerSilent(member));
    failover.start();
  }

  stop(): void {
    this.snapshots.stop();
    this.#consensus.stop();
    this.waits.stop();
    this.#waitService.stop();
  }

  /** Number of slots, or of keys on a single node, that requests and leases have locked. */
  get heldLocks(): number {
    return this.#locks.size;
  }

  /** Number of accepted proposals whose outcome has not been settled. */
  get openProposals(): number {
    return this.#consensus.acceptor.held.size;
  }

  /** True if new operations skip the stages that involve other nodes. */
  get isSingleNode(): boolean {
    return this.#isSingleNode;
  }

  /** True if this node coordinates the key, and reaches enough owners to see and repair all of it. */
  coordinatesWithQuorum({ db, slot }: RecordKey): boolean {
    const { ring, settings } = this.#deps;
    if (this.#isSingleNode) return true;
    const { n, r, w } = settings().quorum(db);
    const hasQuorum = ring.countUp(ring.ownersOf(slot)) >= Math.max(r, w, overlappingR(n, w));
    return hasQuorum && ring.coordinatorOf(slot) === ring.self;
  }

  /** See `ClusterDeps.forward`. */
  runOn(peer: PeerId, commands: Buffer): MaybePromise<Buffer> {
    const member = this.#deps.ring.numberOf(peer);
    if (member === undefined)
      throw new RedisError('CLUSTERDOWN the node is not a member of the ring');
    return this.#forwarder.runOn(member, commands);
  }

  /** Must be called after every membership change. */
  onMembershipChange(): void {
    this.#isSingleNode = this.#options.topology.isSingleNode;
  }

  /** Ends the leases of a member that has gone down. */
  peerDown(id: PeerId): void {
    this.#transactionService.peerDown(id);
  }

  #createCoordinator(reads: DigestReads, origin: 'client' | 'nested'): Coordinator {
    const { counts, locator, mac, replica, ring, scanner, store } = this.#deps;
    const { ownSlots, topology } = this.#options;
    const singleNode = new SingleNodeReader(replica, scanner, counts, {
      nodeName: () => ring.nameOf(ring.self),
      layout: () => ring.version,
      quorum: (db) => this.#deps.settings().quorum(db),
      partitions: topology.identity.partitions,
      records: replica.staging,
      nowMs: () => this.#deps.system.clock.wallMs(),
      locator,
      mac,
      counter: (index) => store.counter(index),
      readable: () => store.readable(),
    });
    const options: RingReaderOptions = {
      isNested: origin === 'nested',
      masterSlots: ownSlots,
      writeNothing: (recordKey, r, strict) => {
        const write = { op: 'update', update: emptyUpdate, options: undefined } as const;
        const request = new KeyRequest('nested', recordKey, write, undefined, r);
        request.policy = quorumPolicy(strict, 'nowhere');
        return this.#pipeline.submit(request);
      },
    };
    const deps: NodeCoordinatorDeps = {
      locator,
      locks: this.#locks,
      singleNode,
      ring: new RingReader(this.#deps, reads, options),
      isSingleNode: () => this.#isSingleNode,
      submit: (request) => this.#pipeline.submit(request),
    };
    return new NodeCoordinator(deps, origin);
  }
}

/** Creates the queues of blocked clients, and wakes them when the replica's collections change. */
function createWaitQueues({ replica, system }: ReplicationComponents): WaitQueues {
  const waitQueues = new WaitQueues(system);
  const { elements: watched } = replica;
  watched.onElement = (element, exists) => {
    if (waitQueues.isEmpty || !wakesBlockedClients(parseElementKey(element.storageKey), exists))
      return;
    const { id } = parentRecordKey(element);
    if (exists) waitQueues.signalElement(id);
    else waitQueues.signalAll(id);
  };
  watched.onPacks = (meta, previous, row) => {
    if (waitQueues.isEmpty || !waitQueues.has(meta.id)) return;
    const count = countNewPackedElements(previous, row);
    if (count > 0) waitQueues.signalElement(meta.id, count);
  };
  watched.onSnapshot = (meta) => waitQueues.signalAll(meta.id);
  // Wake the blocked consumers of a deleted stream. Other blocking commands keep waiting when
  // their key is deleted.
  watched.onCollectionDeleted = (meta, kind) => {
    if (kind === elementKinds.stream) waitQueues.signalAll(meta.id);
  };
  watched.onKeyReplaced = (meta, row) => {
    if (waitQueues.isEmpty || !waitQueues.has(meta.id)) return;
    if (readRecordStatus(row).state === 'deleted') return;
    waitQueues.signalType(meta.id, elementKindOf(storedCollectionKind(row)));
  };
  watched.onFlush = () => waitQueues.flushed();
  return waitQueues;
}
