/**
 * Creates the components that replicated operations share. Membership, the ring view, pings and
 * leadership depend on each other, so some references are bound late.
 */

import { emptyBytes } from '../../base/bytes.ts';
import type { AdmissionController } from '../../base/runtime/admission-controller.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import type { WaitTracker } from '../../base/runtime/wait-tracker.ts';
import {
  loadCommonCapabilities,
  localCapabilities,
  MemberCapabilities,
  saveCommonCapabilities,
} from '../../cluster/leadership/capabilities.ts';
import { FullDisks } from '../../cluster/leadership/full-disks.ts';
import { InFlight } from '../../cluster/leadership/in-flight.ts';
import { Leadership, type LeadershipDeps } from '../../cluster/leadership/leadership.ts';
import { FailedPeerDrain } from '../../cluster/leadership/peer-drain.ts';
import { Pings } from '../../cluster/leadership/pings.ts';
import { RemoteNodeDetector } from '../../cluster/leadership/remoteness.ts';
import { RerouteQueue } from '../../cluster/leadership/reroute-queue.ts';
import { LayoutRetirement } from '../../cluster/leadership/retirement.ts';
import { RingView } from '../../cluster/leadership/ring-view.ts';
import { MemberTerms } from '../../cluster/leadership/terms.ts';
import { expectsCoordinator } from '../../cluster/leadership/vacancy.ts';
import type { MemberAddresses } from '../../cluster/membership/addresses.ts';
import type { MemberConnector } from '../../cluster/membership/member-connector.ts';
import { Membership } from '../../cluster/membership/membership.ts';
import type { RingClock } from '../../cluster/membership/ring-clock.ts';
import type { LayoutProgress, Topology } from '../../cluster/membership/topology.ts';
import { estimateWorkMs } from '../../cluster/transport/busy-periods.ts';
import type { Transport } from '../../cluster/transport/transport.ts';
import type { MerkleTrees } from '../../replication/antientropy/merkle-trees.ts';
import type { ReplicationComponents } from '../../replication/frontend/components.ts';
import { hintsPerStep } from '../../replication/handoff/hint-batches.ts';
import { readStartupBatchNumber } from '../../replication/handoff/node-rebuild.ts';
import { TimeoutQueue } from '../../replication/messaging/timeout-queue.ts';
import type { OperationCounts } from '../../replication/operations/operation-counts.ts';
import { AcceptorStore } from '../../replication/ordered/acceptor-store.ts';
import { Failover } from '../../replication/ordered/failover.ts';
import { Throttle } from '../../replication/pipeline/admit/throttle.ts';
import { DamageTracker } from '../../replication/quorum/damage-tracker.ts';
import { ExpiryBarrier } from '../../replication/quorum/expiry-barrier.ts';
import { PendingCommits } from '../../replication/quorum/pending-commits.ts';
import type { RegionHooks } from '../../replication/quorum/region-hooks.ts';
import { SloppyWriteTracker } from '../../replication/quorum/sloppy-write-tracker.ts';
import { SpareCopies } from '../../replication/quorum/spare-copies.ts';
import { UnfencedWrites } from '../../replication/quorum/unfenced-writes.ts';
import { UnreplicatedTransactions } from '../../replication/quorum/unreplicated-transactions.ts';
import type { Store } from '../../storage/engine/store.ts';
import { deletedRecordsCounter } from '../../storage/records/counters.ts';
import { KeyLocator } from '../../storage/records/record-key.ts';
import type { HintStore } from '../../storage/replica/hint-store.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import type { KeyScanner } from '../../storage/replica/scanner.ts';
import type { Config } from '../config/config.ts';
import type { ClientEndpoints } from './client-endpoints.ts';
import type { DatabaseCount } from './database-count.ts';
import { minWriteQuorum, watchOperationSettings } from './ring-settings.ts';

export interface RingComponents extends ReplicationComponents {
  readonly capabilities: MemberCapabilities;
  readonly membership: Membership;
  readonly leadership: Leadership;
  readonly terms: MemberTerms;
  readonly lastMessages: FailedPeerDrain;
  readonly retirement: LayoutRetirement;
  readonly fullDisks: FullDisks;
}

interface RingComponentsDeps {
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
  readonly counts: OperationCounts;
  readonly topology: Topology;
  readonly addresses: MemberAddresses;
  readonly connector: MemberConnector;
  readonly regions: RegionHooks | undefined;
}

/** Late-bound references that break the dependency cycles between components. */
interface LateBindings {
  ring?: RingView;
  components?: RingComponents;
  pings?: Pings;
  leadership?: Leadership;
}

/** Maximum number of client operations in flight on one node. */
const maxInFlightOperations = 2048;
/** Delay before a hedged request goes to another node. A healthy node replies within this time. */
const hedgeMs = 80;

export interface RingComponentsHooks {
  readonly databases: DatabaseCount;
  readonly endpoints: ClientEndpoints;
  /**
   * True once the node has loaded the data that it needs to coordinate efficiently after startup.
   */
  hasCaughtUp(): boolean;
  /** Called when other members reveal that this node's disk has lost data that it used to hold. */
  onDiskRollback(): void;
  /** True if clock skew is so large that this node rejects writes. */
  isClockSkewed(): boolean;
}

export async function createRingComponents(
  deps: RingComponentsDeps,
  hooks: RingComponentsHooks,
): Promise<RingComponents> {
  const { system, store, topology } = deps;
  const late: LateBindings = {};
  const opened = await readStartupBatchNumber(store);
  const acceptorStore = await AcceptorStore.open(store, system);
  const capabilities = await loadCapabilities(deps, late);
  const membership = await Membership.create(deps, deps, {
    silenceMs: getPeerSilenceMs(deps),
    ping: () => late.pings?.body() ?? emptyBytes,
    stateVersion: () => late.pings?.stateVersion() ?? 0,
    expectsPings: (member) => late.ring?.supports(member, 'version-0.4') !== true,
    onPing: (member, body, sentAfterMs) => late.pings?.receive(member, body, sentAfterMs),
    numberOf: (id) => late.ring?.numberOf(id),
    isUpgraded: () => late.ring?.allSupport('version-0.4') === true,
    onDiskRollback: () => hooks.onDiskRollback(),
    onStateChange: () => late.ring?.notifyChange(),
  });
  const terms = new MemberTerms(system.clock);
  const ring = new RingView(topology, {
    health: membership.health,
    acceptsWrites: () =>
      store.state !== 'fenced' && late.components?.fullDisks.mayCoordinate !== false,
    gossipStatus: (id) => membership.gossipStatus(id),
    capabilities: (member) => capabilities.of(member),
    isCoordinating: (member) =>
      member === ring.self
        ? late.leadership?.isCoordinating === true
        : terms.isCoordinating(member),
  });
  late.ring = ring;
  const remoteness = new RemoteNodeDetector();
  const membersWithHintBacklog = new Set<number>();
  const inFlight = new InFlight();
  const forwardedTransactions = new InFlight();
  const writes = new InFlight();
  const retirement = new LayoutRetirement({
    oldest: () => topology.oldest.version,
    writes,
    announce: () => membership.health.pingAll(),
  });
  ring.onChange(() => retirement.check());
  const members = { ring, membership };
  const leadership = createLeadership(deps, members, {
    ...{ terms, inFlight, forwardedTransactions },
    acceptsWrites: () => ring.acceptsWrites(ring.self) && !hooks.isClockSkewed(),
    isBehind: () => !hooks.hasCaughtUp(),
    awaitsHints: () => ring.others.some((member) => membersWithHintBacklog.has(member)),
    // With W = 1, the coordinator's own acknowledgement suffices, so its distance from peers does
    // not matter.
    isRemote: () =>
      remoteness.check(membership.health.settledNearestMs, ring.others) &&
      minWriteQuorum(deps.config, deps.topology.identity.n) > 1,
  });
  late.leadership = leadership;
  deps.replica.rows.heartbeat = () => leadership.heartbeat();
  store.onLargeRow((bytes) => deps.transport.announceBusy(estimateWorkMs(0, bytes)));
  const lastMessages = new FailedPeerDrain({
    ...{ system, transport: deps.transport },
    others: () => ring.others.filter((peer) => !ring.isDown(peer)).map((peer) => ring.idOf(peer)),
  });
  const damage = new DamageTracker(store);
  const sloppyWrites = new SloppyWriteTracker(deps.hints, ring);
  late.pings = new Pings(deps.replica, deps.ringClock, {
    bootNonce: store.bootNonce,
    databases: hooks.databases,
    endpoint: () => hooks.endpoints.encoded,
    trackers: () => withOldest(topology.progress, retirement.oldest),
    disk: () => ({ opened, synced: store.syncedBatch, isWiped: topology.isWiped }),
    onProgress: (member, ping) => membership.applyPing(ring.idOf(member), ping),
    term: () => leadership.term,
    nearestMs: () => membership.health.nearestMs,
    common: () => capabilities.common,
    holdsSloppyWrites: () => deps.hints.mayHoldPartial,
    hasHintBacklog: () => deps.hints.pending > hintsPerStep,
    isDamaged: () => damage.isPossible,
    isDiskFull: () => store.space.isFull,
    onAnnouncement: (member, ping) => {
      late.components?.fullDisks.setPeer(member, ping.isDiskFull === true);
      sloppyWrites.updateMember(member, ping.holdsSloppyWrites === true);
      if (ping.hasHintBacklog) membersWithHintBacklog.add(member);
      else membersWithHintBacklog.delete(member);
      damage.updateMember(member, ping.isDamaged);
      capabilities.update(member, ping.capabilities, ping.common);
      terms.update(member, ping.nonce, ping.term);
      remoteness.update(member, ping.nearestMs);
      hooks.endpoints.set(ring.idOf(member), ping.endpoint);
    },
  });
  late.components = assembleComponents(deps, {
    ...{ ...members, capabilities, terms, leadership, lastMessages, damage, sloppyWrites },
    ...{ inFlight, forwardedTransactions, decisions: writes, retirement, acceptorStore },
  });
  return late.components;
}

async function loadCapabilities(
  { store, system, topology }: RingComponentsDeps,
  late: LateBindings,
): Promise<MemberCapabilities> {
  const persisted = await loadCommonCapabilities(store);
  return new MemberCapabilities({
    // A member that joins a single node is assumed to have the same capabilities until it announces
    // its own.
    common: topology.isSingleNode ? localCapabilities : persisted,
    persisted,
    others: () => late.ring?.retained.filter((member) => member !== late.ring?.self) ?? [],
    persist: (common) => saveCommonCapabilities(store, system, common),
  });
}

function withOldest(
  { adopted, complete, reading }: LayoutProgress,
  oldest: number,
): LayoutProgress {
  return { adopted, complete, reading, oldest };
}

export function getPeerSilenceMs({ config }: Pick<RingComponentsDeps, 'config'>): number {
  return config.number('peer-silence-ms');
}

function createLeadership(
  deps: RingComponentsDeps,
  { ring, membership }: Pick<RingComponents, 'ring' | 'membership'>,
  overrides: Pick<
    LeadershipDeps,
    | 'terms'
    | 'inFlight'
    | 'forwardedTransactions'
    | 'acceptsWrites'
    | 'isRemote'
    | 'isBehind'
    | 'awaitsHints'
  >,
): Leadership {
  const { system, transport } = deps;
  const { peerTimestamps } = deps.replica;
  return new Leadership({
    system,
    transport,
    silenceMs: getPeerSilenceMs(deps),
    ...overrides,
    others: () => ring.others.map((peer) => ring.idOf(peer)),
    isUp: (id) => !ring.isDown(ring.numberOf(id) ?? -1),
    mayServe: () => membership.servingState.refusal === undefined,
    nextChange: () => ring.nextChange(),
    sharesKeys: () => ring.n > 1,
    numberOf: (id) => ring.numberOf(id),
    newest: () => peerTimestamps.newestPlausible,
    observeTimestamp: (timestamp) => peerTimestamps.advanceTo(timestamp),
  });
}

type CreatedComponents = Pick<
  RingComponents,
  | ('decisions' | 'lastMessages' | 'membership' | 'retirement' | 'ring' | 'forwardedTransactions')
  | ('acceptorStore' | 'damage' | 'sloppyWrites' | 'leadership' | 'terms' | 'inFlight')
  | 'capabilities'
>;

function assembleComponents(deps: RingComponentsDeps, created: CreatedComponents): RingComponents {
  const { system, ringClock, config, replica } = deps;
  const { ringKey } = deps.topology.identity;
  const { busy } = deps.transport;
  const { ring, membership, inFlight } = created;
  const settings = watchOperationSettings(config, ring, deps.topology.identity.n);
  const silenceMs = getPeerSilenceMs(deps);
  const { health } = membership;
  const failover = new Failover({ health, ring, settings, system, transport: deps.transport });
  return {
    ...deps,
    ...created,
    failover,
    settings,
    fullDisks: new FullDisks({
      space: deps.store.space,
      ring,
      w: (db) => settings().quorum(db).w,
      tombstones: () => deps.store.counter(deletedRecordsCounter),
    }),
    locator: new KeyLocator(ringKey, ring.placement),
    mac: (bytes) => system.hashes.hmacSha256(ringKey, bytes),
    newestTimestamp: () => replica.peerTimestamps.newestPlausible,
    catchUp: (member) => membership.exchange.catchUp(ring.idOf(member)),
    throttle: new Throttle(system, {
      max: maxInFlightOperations,
      deadlineMs: () => Math.min(settings().timeoutMs, silenceMs),
      inFlight,
      longWaits: deps.longWaits,
    }),
    rerouteQueue: new RerouteQueue({
      system,
      layout: () => ring.oldest,
      expectsCoordinator: (slot) => expectsCoordinator(created, slot),
      isChanging: () => created.leadership.isChanging,
      isResuming: () => created.leadership.isResuming,
      cutoffMs: () => busy.cutoffMs(system.clock.monotonicMs()) - settings().timeoutMs,
    }),
    spareCopies: new SpareCopies({ ring, settings, system, transport: deps.transport }),
    pendingCommits: new PendingCommits(),
    unfenced: new UnfencedWrites(),
    unreplicated: new UnreplicatedTransactions(),
    expiries: new ExpiryBarrier(system, () => ringClock.spreadMs),
    hedge: new TimeoutQueue(system, () => hedgeMs),
    deadline: new TimeoutQueue(system, () => settings().timeoutMs, busy),
  };
}
