/**
 * Assembles, starts and stops the node's distributed components: membership, partition ownership,
 * request routing, data movement and anti-entropy.
 */

import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { AdmissionController } from '../../base/runtime/admission-controller.ts';
import { type System, sleepFor } from '../../base/runtime/interfaces.ts';
import type { WaitTracker } from '../../base/runtime/wait-tracker.ts';
import type { WorkerRound } from '../../base/runtime/worker.ts';
import { Worker } from '../../base/runtime/worker.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import { SlotMapCache } from '../../cluster/leadership/slot-map-cache.ts';
import type { MemberAddresses } from '../../cluster/membership/addresses.ts';
import { IdentityError } from '../../cluster/membership/identity.ts';
import type { MemberConnector } from '../../cluster/membership/member-connector.ts';
import type { Membership } from '../../cluster/membership/membership.ts';
import type { RingClock } from '../../cluster/membership/ring-clock.ts';
import type { Topology } from '../../cluster/membership/topology.ts';
import type { PubSub } from '../../cluster/pubsub/pubsub.ts';
import { RingPubSubPeers } from '../../cluster/pubsub/ring-peers.ts';
import { type KnownScripts, ScriptExchange } from '../../cluster/scripts/script-exchange.ts';
import { estimateWorkMs } from '../../cluster/transport/busy-periods.ts';
import { maxMessageEffectMs } from '../../cluster/transport/limits.ts';
import type { Transport } from '../../cluster/transport/transport.ts';
import type { Ring } from '../../commands/core/deps.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import type { MerkleTrees } from '../../replication/antientropy/merkle-trees.ts';
import { DataMovement } from '../../replication/handoff/data-movement.ts';
import type { OperationCounts } from '../../replication/operations/operation-counts.ts';
import { RegionReplication } from '../../replication/regions/region-replication.ts';
import { ClusterSlots } from '../../replication/scans/cluster-slots.ts';
import { MasterSlots } from '../../replication/scans/master-slots.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { HintStore } from '../../storage/replica/hint-store.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import type { SlotCounts } from '../../storage/replica/rows/slot-counts.ts';
import type { KeyScanner } from '../../storage/replica/scanner.ts';
import type { Sweeper } from '../../storage/replica/sweeper.ts';
import type { Config } from '../config/config.ts';
import { RingUsers, type RingUsersDeps } from '../ring-users/ring-users.ts';
import { AntiEntropyTasks } from './anti-entropy-tasks.ts';
import { ClientEndpoints } from './client-endpoints.ts';
import { DatabaseCount } from './database-count.ts';
import type { PeerCommands } from './operations.ts';
import { Operations } from './operations.ts';
import { type RegionSetup, refuseIfLinked } from './region-setup.ts';
import { Regions } from './regions.ts';
import { createRingComponents, getPeerSilenceMs, type RingComponents } from './ring-components.ts';
import { minWriteQuorum } from './ring-settings.ts';
import { logRingSizeWarnings } from './ring-size-warnings.ts';
import { ringStatus } from './ring-status.ts';
import { RingTime } from './ring-time.ts';
import { ServingGuard } from './serving-guard.ts';
import { startupRefusal } from './version-guard.ts';

interface CoordinationDeps extends RingUsersDeps {
  readonly system: System;
  readonly ringClock: RingClock;
  readonly config: Config;
  readonly transport: Transport;
  readonly store: Store;
  readonly background: AdmissionController;
  readonly longWaits: WaitTracker;
  readonly trees: MerkleTrees;
  readonly replica: Replica;
  readonly hints: HintStore;
  readonly scanner: KeyScanner;
  readonly sweeper: Sweeper;
  readonly slotCounts: SlotCounts | undefined;
  readonly counts: OperationCounts;
  readonly topology: Topology;
  readonly addresses: MemberAddresses;
  readonly connector: MemberConnector;
  readonly pubsub: PubSub;
  readonly reapGraceMs?: number | undefined;
  readonly region: RegionSetup | undefined;
}

/**
 * Maximum time that shutdown waits for hints and pop acknowledgements to be delivered. It counts
 * toward the 9 s shutdown limit.
 */
const maxDrainMs = 1000;
const pollIntervalMs = 10;
const leavePeriodMs = 500;
const clocksPeriodMs = 100;
const databasesPeriodMs = 500;

export class Coordination {
  readonly membership: Membership;
  readonly operations: Operations;
  readonly servingGuard: ServingGuard;
  readonly slotMaps: SlotMapCache;
  readonly clusterSlots: ClusterSlots | undefined;
  readonly antiEntropy: AntiEntropyTasks;
  readonly scripts: ScriptExchange;
  readonly users: RingUsers | undefined;
  /** Undefined unless the node has a `region`. */
  readonly regions: Regions | undefined;
  readonly #deps: CoordinationDeps;
  readonly #components: RingComponents;
  readonly #databases: DatabaseCount;
  readonly #time: RingTime;
  readonly #pubsubPeers: RingPubSubPeers;
  readonly #movement: DataMovement;
  readonly #workers: Worker[] = [];

  static async create(deps: CoordinationDeps): Promise<Coordination> {
    let coordination: Coordination | undefined;
    const databases = new DatabaseCount(deps);
    const endpoints = new ClientEndpoints(deps.config, deps.topology.selfId);
    const regions = deps.region && new RegionReplication(deps.region.state);
    const components = await createRingComponents(
      { ...deps, regions },
      {
        databases,
        endpoints,
        onDiskRollback: () => {
          if (coordination !== undefined) coordination.#movement.startRebuild();
        },
        hasCaughtUp: () => coordination === undefined || coordination.operations.catchUp.isDone,
        isClockSkewed: () => coordination !== undefined && coordination.#time.refusal !== undefined,
      },
    );
    coordination = new Coordination(deps, components, databases, endpoints, regions);
    await coordination.operations.unackedPops.restore();
    return coordination;
  }

  private constructor(
    deps: CoordinationDeps,
    components: RingComponents,
    databases: DatabaseCount,
    endpoints: ClientEndpoints,
    replication: RegionReplication | undefined,
  ) {
    const { topology, transport, system, slotCounts } = deps;
    const { membership, ring } = components;
    this.#deps = deps;
    this.#components = components;
    this.#databases = databases;
    this.membership = membership;
    this.#time = new RingTime(deps.ringClock, ring, topology, system.log);
    this.servingGuard = new ServingGuard({
      ...{ topology, time: this.#time },
      servingState: membership.servingState,
      exchange: membership.exchange,
      isWiping: () => this.#movement.isWiping,
    });
    transport.setGuard((from, access) => this.servingGuard.admitPeer(from, access));
    this.slotMaps = new SlotMapCache(ring, endpoints);
    this.clusterSlots = slotCounts && new ClusterSlots(components, this.slotMaps, slotCounts);
    this.operations = new Operations(components, {
      topology,
      ownSlots: slotCounts && new MasterSlots(this.slotMaps, slotCounts),
      requireService: (service) => this.servingGuard.requireService(service),
      fetchSlot: (slot, members) => this.antiEntropy.fetchSlot(slot, members),
    });
    const reaping = {
      trees: deps.trees,
      graceMs: deps.reapGraceMs ?? maxMessageEffectMs,
      isLayoutStable: () => !topology.isChanging && !ring.isDisputed,
      holders: () => [topology.selfId, ...membership.others().values()],
    };
    this.regions =
      deps.region &&
      replication &&
      new Regions({
        ...{ ...components, ...deps.region, ...reaping, replication, topology },
        config: deps.config,
        pubsub: deps.pubsub,
        commits: this.operations.commits,
        clockSpreadMs: () => deps.ringClock.spreadMs,
        mayHaveStaleDisk: () => this.#movement.mayHaveStaleDisk,
        requireService: () => this.servingGuard.requireService('keep'),
      });
    this.antiEntropy = new AntiEntropyTasks(components, {
      ...reaping,
      dead: deps.sweeper.deadElements,
      shared: this.regions?.reaping,
      transactions: this.operations.transactions,
      mayBeOld: () => this.#movement.mayHaveStaleDisk,
      heldNoUnownedRecordsSince: (atMs) => this.#movement.hasNoStraysSince(atMs),
    });
    this.#movement = new DataMovement(components, topology, {
      minW: () => minWriteQuorum(deps.config, topology.identity.n),
      hasDuplicateProcess: () => membership.servingState.refusal !== undefined,
      hasRetired: () => components.retirement.isDrained,
      heldByAll: (owners, records) => this.antiEntropy.heldByAll(owners, records),
    });
    this.scripts = new ScriptExchange(transport, {
      others: () => membership.others().values(),
      isUp: (id) => membership.status(id) !== 'down',
    });
    this.users = RingUsers.create(deps, ring);
    this.#pubsubPeers = new RingPubSubPeers(transport, system, deps.pubsub, {
      ids: () => membership.others().values(),
      isMember: (id) => topology.isKnown(id),
      isUp: (id) => membership.status(id) !== 'down',
    });
    topology.onChange(() => this.#onTopologyChange());
  }

  /** True in a multi-node ring, where operations may need network round trips. */
  get isMultiNode(): boolean {
    return !this.operations.isSingleNode;
  }

  /**
   * True if the process has stalled since `sinceMs`; see `Leadership`. Always false on a single
   * node, where no other coordinator can take over.
   */
  stalledSince(sinceMs: number): boolean {
    return this.isMultiNode && this.#components.leadership.stalledSince(sinceMs);
  }

  /** Counts the times that this process has acquired leadership or stepped down. */
  get term(): number {
    return this.#components.leadership.term;
  }

  announceWork(items: number, bytes: number): void {
    this.announceBusy(estimateWorkMs(items, bytes));
  }

  announceBusy(ms: number): void {
    if (this.isMultiNode) this.#components.transport.announceBusy(ms);
  }

  /** Sends a heartbeat during long synchronous work. See `Leadership`. */
  heartbeat(): void {
    if (this.isMultiNode) this.#components.leadership.heartbeat();
  }

  /** See `Leadership.onHeartbeat`. */
  onHeartbeat(listener: (workedMs: number) => void): void {
    this.#components.leadership.onHeartbeat(listener);
  }

  /** A counter that increases whenever routing may have changed. See `ClusterDeps.routingVersion`. */
  get routingVersion(): number {
    const { ring, leadership, terms } = this.#components;
    return ring.changes + leadership.changes + terms.changes;
  }

  /** The offset of this node's clock from those of its peers. */
  get clockOffsetMs(): number {
    return this.#deps.ringClock.offsetMs;
  }

  /** See `ClusterDeps.mayMissOldWrites`. */
  get mayMissOldWrites(): boolean {
    const { ring, sloppyWrites } = this.#components;
    const isMemberDown = ring.countUp(ring.active) < ring.active.length;
    return isMemberDown || sloppyWrites.areUndelivered || this.regions?.isBehind === true;
  }

  get mayHoldUnownedRecords(): boolean {
    return !this.#movement.hasNoStraysSince(Number.POSITIVE_INFINITY);
  }

  get partitionsToReceive(): number {
    return this.#movement.partitionsToReceive;
  }

  get membersUp(): number {
    const { ring } = this.#components;
    return ring.active.filter((member) => ring.status(member) === 'up').length;
  }

  get fullDisks(): RingComponents['fullDisks'] {
    return this.#components.fullDisks;
  }

  /** The members' shared capabilities and their reachability. */
  get members(): RingView {
    return this.#components.ring;
  }

  /** True if this node has two-way connectivity with every member that is up. */
  get isFullyConnected(): boolean {
    const { ring, membership } = this.#components;
    return ring.others.every(
      (member) => ring.stateOf(member) === 'down' || membership.health.isMutual(member),
    );
  }

  /** Returns the ring status that DYN.RING reports. */
  ring(): Ring {
    return ringStatus(this.#components.ring, this.#deps.topology, this.membership.gossip);
  }

  /**
   * Returns the last timestamp of a key whose tombstone was purged, so that WATCH can detect the
   * change, or 0 if there is none since the last flush. Always 0 in a multi-node ring, where
   * tombstones outlive any WATCH.
   */
  lastPurgedTimestamp(db: number, key: Buffer): Timestamp {
    const { replica, locator } = this.#components;
    if (this.isMultiNode) return 0;
    const last = replica.purgedKeys.lastWriteOf(locator.locate(db, key));
    return last > replica.flushed.of(db) ? last : 0;
  }

  /**
   * Resolves once a peer confirms that it remembers the process that wrote the clean-shutdown
   * marker. A single node needs no confirmation.
   */
  confirmPreviousBoot(bootNonce: number): MaybePromise<void> {
    if (!this.isMultiNode) return undefined;
    const others = [...this.membership.others().values()];
    return this.membership.nonces.confirmPrevious(bootNonce, others);
  }

  /**
   * Call before each append to the commit log (rule: send before logging). Other messages can wait for
   * the append, and then share a frame with the messages that it causes.
   */
  sendDirectCommits(): void {
    if (this.#components.pendingCommits.size > 0) this.#deps.transport.flush();
  }

  /** Prefetches the local records of the keys in upcoming pipelined requests. */
  prefetch(keys: readonly Buffer[]): void {
    const { replica, locator } = this.#components;
    replica.prefetch(locator.prehash(keys));
  }

  /**
   * Starts serving peers. Resolves once their liveness and the ring time are known, or after a
   * short timeout. `serve` executes the commands that peers send. Rejects with an
   * `IdentityError` if a member's release is too old.
   */
  async start(serve: PeerCommands, known: KnownScripts): Promise<void> {
    const { lastMessages, leadership } = this.#components;
    if (this.#deps.topology.isRebuilding) await this.#movement.resumeWipe();
    if (this.users !== undefined) await this.users.open();
    if (this.regions === undefined)
      refuseIfLinked(this.#deps.transport, this.membership.servingState);
    else this.regions.start();
    this.operations.start(serve);
    leadership.registerHandlers();
    lastMessages.start();
    this.scripts.start(known);
    this.#pubsubPeers.start();
    this.#watchPeerHealth();
    this.membership.start();
    this.#movement.start();
    this.antiEntropy.start();
    this.#startWorker('leaving', leavePeriodMs, () => this.#leaveWhenDone());
    this.#startWorker('ring-time', clocksPeriodMs, () => this.#time.synchronize());
    this.#startWorker('database-count', databasesPeriodMs, () => this.#reconcileDatabases());
    logRingSizeWarnings(this.#components);
    await this.#waitForPeers();
    const refusal = startupRefusal(this.#components, this.#deps.connector);
    if (refusal !== undefined) throw new IdentityError(refusal);
    this.#components.capabilities.markUpgraded();
    this.#movement.markDiskChecked();
    this.#time.initialize();
    this.#time.synchronize();
    await this.#reconcileDatabases();
    if (this.regions !== undefined) await this.regions.connect();
    await leadership.start();
    if (this.users !== undefined) await this.users.start();
  }

  #startWorker(name: string, periodMs: number, round: WorkerRound): void {
    const worker = new Worker(this.#deps.system, name, round);
    worker.runEvery(periodMs);
    this.#workers.push(worker);
  }

  async #reconcileDatabases(): Promise<void> {
    const before = this.#databases.current;
    await this.#databases.reconcile({
      countKeys: (db) => this.operations.coordinator.counts(db, 'whole ring'),
    });
    if (this.#databases.current > before) this.membership.health.pingAll();
  }

  async stop(): Promise<void> {
    const { leadership, transport } = this.#components;
    this.users?.stop();
    await this.#drainDeliveries();
    await leadership.stop();
    if (this.regions !== undefined) await this.regions.stop();
    this.operations.stop();
    for (const worker of this.#workers) void worker.stop();
    if (this.#canLeave()) await this.membership.announceLeft();
    this.membership.stop();
    // Closing the transport fails requests to unresponsive peers immediately, so shutdown need not
    // wait for their timeouts.
    const ended = Promise.all([this.#movement.stop(), this.antiEntropy.stop()]);
    await transport.stop();
    await ended;
  }

  #watchPeerHealth(): void {
    const { ring, transport } = this.#components;
    const { health } = this.membership;
    health.onUp((member) => {
      ring.notifyChange();
      this.#movement.onPeerUp(member);
      this.antiEntropy.onPeerUp(member);
      this.scripts.peerUp(ring.idOf(member));
      this.users?.peerUp(member);
    });
    health.onDown((_, id) => {
      ring.notifyChange();
      this.#pubsubPeers.peerDown(id);
      this.operations.peerDown(id);
      transport.failPendingCalls(id);
    });
  }

  /** Called when the layouts change, or when a member makes progress in a layout change. */
  #onTopologyChange(): void {
    if (this.operations.isSingleNode && !this.#deps.topology.isSingleNode)
      this.#enableMerkleTrees();
    this.operations.onMembershipChange();
    if (this.#deps.topology.isChanging) this.#pubsubPeers.ringChanged();
    this.#pubsubPeers.purgeRemoved();
  }

  /**
   * Enables the Merkle trees, which a single node does not maintain, and scans the existing records
   * to build them.
   */
  #enableMerkleTrees(): void {
    const { trees, store } = this.#deps;
    if (!trees.enable()) return;
    trees.invalidate();
    store.recount();
  }

  /**
   * True if this node is no longer in any layout and holds no hints. The new owners have
   * bootstrapped by then, so its remaining records are redundant.
   */
  #canLeave(): boolean {
    return this.#isOutOfLayout() && this.#deps.hints.pending === 0;
  }

  #isOutOfLayout(): boolean {
    const { topology } = this.#deps;
    return !topology.isChanging && !topology.isActive(topology.selfId);
  }

  /**
   * Briefly delays shutdown for two kinds of delivery. A leaving node hands off its hints, or the
   * other members would keep waiting for it. Every node sends its pop acknowledgements to owners
   * that have just restarted, or they would requeue the elements.
   */
  async #drainDeliveries(): Promise<void> {
    const { system, hints } = this.#deps;
    for (let leftMs = maxDrainMs; leftMs > 0; leftMs -= pollIntervalMs) {
      const hasHints = this.#isOutOfLayout() && hints.pending > 0;
      if (!hasHints && !this.operations.unackedPops.hasPendingAcks) return;
      await sleepFor(system.timers, pollIntervalMs);
    }
  }

  /**
   * Announces that this node has left, once its redundant records have also been handed off or the
   * other members have already dropped it.
   */
  #leaveWhenDone(): void {
    const isDone = !this.#movement.isPending || this.membership.wasRejectedAsNonMember;
    if (this.#canLeave() && isDone) void this.membership.announceLeft();
  }

  /**
   * Waits until all members are up and the ring time is known, or until `peer-silence-ms` has
   * passed. The full failure-detection timeout is needed because a member that is merely busy may
   * still be coordinating this node's keys.
   */
  #waitForPeers(): Promise<void> {
    const { ring, system } = this.#components;
    const silenceMs = getPeerSilenceMs(this.#deps);
    const endAtMs = system.clock.monotonicMs() + silenceMs;
    // A slow process connects late, so elapsed time alone proves little. Until a peer responds,
    // also require a minimum number of polls.
    let pollsLeft = silenceMs / pollIntervalMs;
    return new Promise((resolve) => {
      const poll = (): void => {
        const isComplete = ring.active.every((member) => !ring.isDown(member));
        const isAlone = ring.others.every((member) => ring.isDown(member));
        pollsLeft -= 1;
        const hasTimedOut = system.clock.monotonicMs() >= endAtMs && (!isAlone || pollsLeft < 0);
        const isRefused = startupRefusal(this.#components, this.#deps.connector) !== undefined;
        if ((isComplete && this.#time.isKnown) || hasTimedOut || isRefused) resolve();
        else system.timers.after(pollIntervalMs, poll);
      };
      poll();
    });
  }
}
