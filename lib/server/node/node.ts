/**
 * Assembles a node from its components and defines their startup and shutdown order. The clock,
 * disk, network and clients are injected through `NodeDeps`: real ones by `launch/`, simulated ones
 * by `spec/sim`.
 */

import { StoreError } from '../../base/errors.ts';
import { Deferred, noop, runWithCallbacks } from '../../base/maybe-promise.ts';
import { AdmissionController } from '../../base/runtime/admission-controller.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import { WaitTracker } from '../../base/runtime/wait-tracker.ts';
import type { Worker } from '../../base/runtime/worker.ts';
import { loadCommonCapabilities, mayHaveChunks } from '../../cluster/leadership/capabilities.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import type { MemberAddresses } from '../../cluster/membership/addresses.ts';
import { IdentityError } from '../../cluster/membership/identity.ts';
import type { MemberConnector } from '../../cluster/membership/member-connector.ts';
import {
  corruptRow,
  readMetadataRow,
  readMirrored,
} from '../../cluster/membership/mirrored-rows.ts';
import { type JoinedRing, RingBootstrap } from '../../cluster/membership/ring-bootstrap.ts';
import { RingClock } from '../../cluster/membership/ring-clock.ts';
import type { Topology } from '../../cluster/membership/topology.ts';
import type { PubSub } from '../../cluster/pubsub/pubsub.ts';
import { LinkNetwork } from '../../cluster/regions/link-network.ts';
import type { MasterElection } from '../../cluster/sentinel/master-election.ts';
import type { RingReport } from '../../cluster/status/ring-report.ts';
import type { Transport } from '../../cluster/transport/transport.ts';
import type { BulkLimits } from '../../commands/core/bulk-limits.ts';
import type { Command, CommandContext } from '../../commands/core/command.ts';
import type { CommandDeps, ProcessView } from '../../commands/core/deps.ts';
import type { Dispatch } from '../../commands/core/dispatch.ts';
import type { Dispatcher } from '../../commands/dispatch/dispatcher.ts';
import type { AofSupport } from '../../commands/replay/aof-support.ts';
import { backupChunks } from '../../commands/save/saving.ts';
import type { LibraryNameStore } from '../../commands/script-cache/function-cache.ts';
import type { Clients, TrafficCounters } from '../../commands/session/clients.ts';
import type { UserRegistry } from '../../commands/session/users.ts';
import { HybridClock } from '../../model/causal/hybrid-clock.ts';
import { MerkleTrees } from '../../replication/antientropy/merkle-trees.ts';
import {
  restoreMerkleTrees,
  saveMerkleTrees,
  type TreeFileDeps,
} from '../../replication/antientropy/saved-trees.ts';
import { MemoryLimit } from '../../replication/eviction/memory-limit.ts';
import { OperationCounts } from '../../replication/operations/operation-counts.ts';
import { SaveManager } from '../../storage/dumps/saves.ts';
import type { Appendfsync } from '../../storage/engine/group-commit.ts';
import { nodeMetadataKey } from '../../storage/engine/keys.ts';
import type { OpenReport } from '../../storage/engine/startup-open.ts';
import type { Storage } from '../../storage/engine/storage.ts';
import { Store } from '../../storage/engine/store.ts';
import {
  FlushTimestamps,
  flushMetaName,
  reclaimedMetaName,
} from '../../storage/records/flush-timestamps.ts';
import { KeyLocator } from '../../storage/records/record-key.ts';
import { CollectionDiscovery } from '../../storage/replica/collections/collection-discovery.ts';
import { HintStore } from '../../storage/replica/hint-store.ts';
import type { IndexLimits } from '../../storage/replica/indexes/index-manager.ts';
import { startRecount } from '../../storage/replica/recount.ts';
import { Replica } from '../../storage/replica/replica.ts';
import { KeyBloomFilter } from '../../storage/replica/rows/key-filter.ts';
import { SlotCounts } from '../../storage/replica/rows/slot-counts.ts';
import { KeyScanner } from '../../storage/replica/scanner.ts';
import { Sweeper } from '../../storage/replica/sweeper.ts';
import { createRingActivity, type RingActivity } from '../activity/ring-activity.ts';
import type { BackupSchedule } from '../backup/backup-schedule.ts';
import type { BackupTarget } from '../backup/backup-store.ts';
import type { StartSnapshotNode } from '../backup/dump-snapshots.ts';
import type { EmptyReplica } from '../backup/snapshot-parts.ts';
import type { Config } from '../config/config.ts';
import { ImportStore } from '../live-import/import-store.ts';
import { type ConnectToSource, LiveImport } from '../live-import/live-import.ts';
import type { NodeSnapshot } from '../monitoring/snapshot.ts';
import { createDumpSnapshots, openBackupSchedule } from './backup-wiring.ts';
import { createDispatcher } from './command-wiring.ts';
import { Coordination } from './coordination.ts';
import { DataLossTracker } from './data-loss-tracker.ts';
import { openDatabases, warnOfHiddenKeys } from './database-count.ts';
import { startMemoryLimit } from './eviction-wiring.ts';
import { loadLibraryNames } from './library-names.ts';
import { createMetricsCollector } from './metrics-collector.ts';
import { regionSeedsOf, ringBootstrapOptions } from './peer-options.ts';
import { Readiness } from './readiness.ts';
import { loadRegion, type RegionSetup } from './region-setup.ts';
import { RingReporter } from './ring-reporter.ts';
import { RowConverter } from './row-converter.ts';
import { createMasterElection } from './sentinel-wiring.ts';

interface NodeComponents {
  /** The runtime services, with `ringClock` as their clock. */
  readonly system: System;
  readonly ringClock: RingClock;
  readonly config: Config;
  readonly transport: Transport;
  readonly store: Store;
  readonly losses: DataLossTracker;
  readonly libraryNames: LibraryNameStore;
  /** Issues the timestamps of writes. */
  readonly clock: HybridClock;
  readonly background: AdmissionController;
  readonly longWaits: WaitTracker;
  readonly trees: MerkleTrees;
  readonly replica: Replica;
  readonly hints: HintStore;
  readonly scanner: KeyScanner;
  readonly sweeper: Sweeper;
  /** Key counts per slot. Defined only with `cluster-enabled yes`. */
  readonly slotCounts: SlotCounts | undefined;
  readonly counts: OperationCounts;
  readonly founding: RingBootstrap;
  readonly topology: Topology;
  readonly addresses: MemberAddresses;
  readonly connector: MemberConnector;
  readonly pubsub: PubSub;
  readonly coordination: Coordination;
  readonly readiness: Readiness;
  readonly backups: BackupSchedule | undefined;
  readonly election: MasterElection | undefined;
  readonly imports: LiveImport | undefined;
  readonly reporter: RingReporter;
  readonly converter: RowConverter;
  readonly memory: MemoryLimit;
}

export interface NodeDeps {
  readonly system: System;
  readonly storage: Storage;
  /** Without it, the node writes no scheduled backups. */
  readonly backupTarget?: BackupTarget;
  readonly transport: Transport;
  /** Connects to other regions. Required if, and only if, the node has a `region`. */
  readonly regionTransport?: Transport | undefined;
  readonly clients: Clients;
  readonly traffic: TrafficCounters;
  readonly pubsub: PubSub;
  readonly users: UserRegistry;
  readonly aof?: AofSupport;
  /** Opens the link of a live import. Without it, the node takes no part in imports. */
  readonly connectToSource?: ConnectToSource | undefined;
  /** Without it, the node reads its dumps key by key. */
  readonly startSnapshotNode?: StartSnapshotNode;
  /** Replaces the standard size of the parts in which a snapshot is dumped. */
  readonly snapshotPartBytes?: number | undefined;
  /** On a scratch node, keys expire as if the time stood still at this moment. */
  readonly expiryFrozenAtMs?: number;
  /** On a scratch node, stores records before the background tasks start. */
  readonly fill?: (replica: EmptyReplica) => Promise<void>;
  /** Replaces the standard sizes of collection pages. */
  readonly indexLimits?: IndexLimits | undefined;
  /** Replaces the standard sizes from which collections are written in bulk. */
  readonly bulkLimits?: BulkLimits | undefined;
  /** Replaces the grace period of tombstones. No message may be delayed for longer. */
  readonly reapGraceMs?: number | undefined;
  /** Replaces the standard command table. */
  readonly commands?: readonly Command[];
  readonly version: string;
  /** The actual client port, which may differ from the directive if `port` is 0. */
  readonly clientPort: number;
  process(): ProcessView;
  /** Called during a long tick in a ring, with the CPU time that it has taken so far. */
  readonly onLongTick?: ((workedMs: number) => void) | undefined;
  /** Called when a client sends SHUTDOWN. */
  shutdown(): void;
  /**
   * Stops this node and starts a new one on the same storage. Resolves once the new node has joined
   * its ring.
   */
  restart(replaces?: string): Promise<void>;
  /** The dead member that was passed to `restart`. Overrides `replace-node`. */
  readonly replaces?: string | undefined;
}

export interface Node {
  readonly dispatch: Dispatch;
  /** Returns a context in which the host can run commands. */
  backgroundContext(name: string): CommandContext;
  /** The services behind `dispatch`, which the Sentinel port shares. */
  readonly commandDeps: CommandDeps;
  /** Undefined without a Sentinel port. The host starts it once clients can connect. */
  readonly election: MasterElection | undefined;
  /** Collects the node's state for `/metrics`. */
  measure(): Promise<NodeSnapshot>;
  /** True while this node buffers a large collection that is being dumped or restored. */
  isTransferring(): boolean;
  report(): Promise<RingReport>;
  readonly activity: RingActivity;
  /** Returns why the node is not ready for clients, or undefined if it is ready. */
  notReadyReason(): string | undefined;
  /** Resolves when the background verification of the storage has finished. */
  readonly verified: PromiseLike<unknown>;
  /** Makes status reports show a shutdown while the host is still draining its clients. */
  markStopping(): void;
  stop(): Promise<void>;
}

export async function createNode(config: Config, hostDeps: NodeDeps): Promise<Node> {
  const deps = withRingTime(hostDeps);
  const { system, storage, transport } = deps;
  const clock = new HybridClock(0);
  const filter = new KeyBloomFilter();
  const background = new AdmissionController(system);
  const trees = new MerkleTrees();
  /** Resolves once all components that consume the startup scan have been created. */
  const isReady = new Deferred<void>();
  const slotCounts = config.flag('cluster-enabled') ? new SlotCounts() : undefined;
  const counted = { filter, observer: trees, slotCounts, discovery: new CollectionDiscovery() };
  let rollBack = (): void => {};
  let reopened = (): void => {};
  let damaged = (): void => {};
  let beforeBatch = (): void => {};
  const store: Store = new Store(storage, system, {
    ...{ appendfsync: appendfsyncOf(config), salvages: config.flag('salvage') },
    lastTimestamp: () => clock.last,
    background,
    longWaits: deps.longWaits,
    startRecount: (snapshot) => startRecount(snapshot, { ...counted, isReady, store }),
    beforeBatch: () => beforeBatch(),
    onFence: () => rollBack(),
    onReopened: () => reopened(),
    onDamage: () => damaged(),
  });
  const report = await store.open();
  clock.advanceTo(report.ceiling);
  const bootstrapDeps = { system, transport, files: storage.files };
  const network =
    deps.regionTransport && new LinkNetwork(deps.regionTransport, system, regionSeedsOf(config));
  const bootstrapOptions = ringBootstrapOptions(config, deps, network);
  const founding = new RingBootstrap(store, bootstrapDeps, bootstrapOptions);
  const founders = { config, founding, store, system, transport };
  const joinedRing = await establishRing(founders, network, isReady, report);
  const { topology } = joinedRing;
  const { databases, ringKey } = topology.identity;
  const createImports = await prepareImports(deps, ringKey);
  trees.init(ringKey, !topology.isSingleNode);
  const treeFiles = { files: storage.files, crc32: system.hashes.crc32, log: system.log };
  await restoreMerkleTrees(
    treeFiles,
    trees,
    store.sums,
    mayHaveChunks(await loadCommonCapabilities(store)),
  );

  const replica = new Replica(store, system, clock, {
    ...{ ...counted, databases, background },
    cacheBytes: recordCacheBytes(config),
    indexLimits: deps.indexLimits,
    isOnlyDataHolder: () => topology.isOnlyDataHolder,
  });
  replica.restoreFlushed(await loadFlushTimestamps(store, databases, system));
  await replica.start();
  isReady.resolve();
  rollBack = () => replica.rollBack();
  damaged = () => replica.assumeLoss();
  reopened = () => {
    replica.reopened();
    topology.saveAgain();
  };
  const locator = new KeyLocator(ringKey, topology.placement);
  await deps.fill?.({ replica, locator }).catch(async (error: unknown) => {
    founding.stop();
    await transport.stop();
    await replica.stop();
    await store.close();
    throw error;
  });
  const hints = new HintStore(replica, store, system, {
    hintQuotaBytes: () => config.number('hint-quota-bytes'),
  });
  const scanner = new KeyScanner(replica, store, system);
  // Pending hints must delay tombstone purging: a hint for a removed member is merged locally and
  // may be older than a tombstone.
  const isSingleNode = (): boolean => topology.isOnlyDataHolder && hints.pending === 0;
  const sweeper = new Sweeper(replica, store, system, { databases, isSingleNode });
  const losses = await DataLossTracker.load(store, system, () => topology.isOnlyDataHolder);
  const libraryNames = await loadLibraryNames(store, system);
  const saves = await SaveManager.open(storage.files, system, config.text('dbfilename'));

  const core = { config, clock, background, store, trees, replica, hints, scanner, sweeper };
  const counts = new OperationCounts();
  const persisted = { losses, libraryNames };
  const localComponents = {
    ...deps,
    ...core,
    ...persisted,
    slotCounts,
    counts,
    founding,
    ...joinedRing,
  };
  const coordination = await Coordination.create(localComponents);
  if (deps.onLongTick !== undefined) coordination.onHeartbeat(deps.onLongTick);
  const readiness = new Readiness(coordination, store, system.clock);
  const imports = createImports?.(coordination.members);
  const reporter = new RingReporter({ ...localComponents, coordination, readiness, imports });
  const backups = await openBackupSchedule(localComponents, readiness);
  const election = createMasterElection({ ...localComponents, coordination, readiness });
  const components = {
    ...localComponents,
    imports,
    coordination,
    readiness,
    election,
    backups,
    reporter,
    snapshots: createDumpSnapshots({ ...localComponents, coordination, reporter }),
    converter: new RowConverter(localComponents),
    memory: new MemoryLimit({
      ...localComponents,
      ring: coordination.members,
      databases: () => topology.identity.databases,
      maxCandidateBytes: config.number('cache-bytes') / 8,
      maxWaitMs: () => config.number('request-timeout-ms'),
      locator,
    }),
  };
  beforeBatch = () => {
    components.memory.check();
    coordination.sendDirectCommits();
  };
  const dispatch = createDispatcher(components, deps, saves);
  assignClientIdRange(deps.clients, topology);
  const activity = createRingActivity(components, dispatch);
  try {
    await start(components, dispatch, report);
  } catch (error) {
    if (error instanceof IdentityError) await stop(components, treeFiles);
    throw error;
  }

  const commandDeps = dispatch.backgroundContext('sentinel').deps;
  return {
    dispatch,
    backgroundContext: (name) => dispatch.backgroundContext(name),
    commandDeps,
    election,
    measure: createMetricsCollector(components, dispatch),
    isTransferring: () => !commandDeps.disk.transfers.isEmpty,
    report: () => reporter.report(),
    activity,
    notReadyReason: () => readiness.notReadyReason,
    verified: store.verified,
    markStopping: () => {
      reporter.phase = 'stopping';
    },
    stop: () => stop(components, treeFiles),
  };
}

/** Starts the background tasks and begins serving other members. */
async function start(
  components: NodeComponents,
  dispatch: Dispatcher,
  report: OpenReport,
): Promise<void> {
  const { config, system, store, background, sweeper, hints, topology, coordination } = components;
  const { databases } = topology.identity;
  config.onChange('appendfsync', () => store.setAppendfsync(appendfsyncOf(config)));
  resumeEpochIfClean(report, components);
  warnOfHiddenKeys(config, databases, store, system.log);
  background.start();
  sweeper.start(await loadReclaimedTimestamps(store, databases));
  hints.start();
  await coordination.start(
    {
      runCommands: (...request) => dispatch.runForwarded(...request),
      runOperation: dispatch.runOperation,
    },
    dispatch,
  );
  // A node that has refused to start must leave its data readable by the previous release.
  components.converter.start();
  startMemoryLimit(components, dispatch.backgroundContext('eviction'));
  components.backups?.start((draft) => backupChunks(dispatch.backgroundContext('backup'), draft));
  await components.imports?.start(dispatch.backgroundContext('import'));
  components.reporter.phase = 'running';
}

/**
 * Derives a range of client IDs from the node ID, so that members assign different IDs. All IDs
 * stay below 2^53.
 */
function assignClientIdRange(clients: Clients, topology: Topology): void {
  const hexDigits = 5;
  const number = 1 + Number.parseInt(topology.selfId.slice(0, hexDigits), 16);
  const update = (): void =>
    clients.startIdsAfter(topology.isOnlyDataHolder ? 0 : number * 2 ** 32);
  update();
  topology.onChange(update);
}

/**
 * Replaces the system clock with ring time for all components except the transport, which never
 * reads the wall clock. Also gives the node its own list of workers.
 */
function withRingTime(deps: NodeDeps): NodeDeps & Pick<NodeComponents, 'ringClock' | 'longWaits'> {
  const ringClock = new RingClock(deps.system.clock);
  ringClock.expiryFrozenAtMs = deps.expiryFrozenAtMs;
  const system = { ...deps.system, clock: ringClock, workers: new Set<Worker>() };
  return { ...deps, ringClock, system, longWaits: new WaitTracker(ringClock) };
}

/**
 * Stops the components in reverse dependency order, and saves the Merkle trees for the next
 * startup.
 */
async function stop(components: NodeComponents, treeFiles: TreeFileDeps): Promise<void> {
  const { founding, background, sweeper, coordination, transport } = components;
  const { store, trees, replica, clock } = components;
  components.reporter.phase = 'stopping';
  await Promise.all([
    components.election?.stop(),
    components.backups?.stop(),
    components.imports?.stop(),
    components.memory.stop(),
  ]);
  founding.stop();
  background.stop();
  await components.converter.stop();
  await sweeper.stop();
  await coordination.stop();
  await transport.stop();
  await replica.stop();
  await store.settled();
  await saveMerkleTrees(treeFiles, trees, store.sums);
  await store.close({ epoch: replica.actors.epoch, lastTimestamp: clock.last });
}

/**
 * Resumes the previous process's actor epoch if that process shut down cleanly and the storage is
 * verified to be exactly as it left it.
 */
function resumeEpochIfClean(
  { marker }: OpenReport,
  { store, replica, coordination }: Pick<NodeComponents, 'store' | 'replica' | 'coordination'>,
): void {
  const check = ({ intact }: { readonly intact: boolean }): void => {
    if (!intact || marker === undefined) return;
    const trust = (): void => replica.actors.resumeEpoch(marker.epoch);
    runWithCallbacks(() => coordination.confirmPreviousBoot(marker.bootNonce), trust, noop);
  };
  store.verified.listen(check, noop);
}

/** Restores the node's ring membership, or joins or creates a ring. May wait for other nodes. */
async function establishRing(
  deps: Pick<NodeComponents, 'config' | 'founding' | 'store' | 'system' | 'transport'>,
  network: LinkNetwork | undefined,
  isReady: Deferred<void>,
  report: OpenReport,
): Promise<JoinedRing & { readonly region: RegionSetup | undefined }> {
  const { config, founding, store, transport } = deps;
  try {
    if (network !== undefined) await network.start();
    const joinedRing = await founding.establish(report);
    openDatabases(config, joinedRing.topology, store);
    config.override('colocated-prefixes', joinedRing.topology.identity.colocatedPrefixes);
    return { ...joinedRing, region: await loadRegion(deps, joinedRing.topology, network) };
  } catch (error) {
    founding.stop();
    await network?.stop();
    await transport.stop();
    isReady.reject(new StoreError('closed'));
    await store.close();
    throw error;
  }
}

/**
 * Loads the flush timestamps at startup (storage/records/flush-timestamps.ts). Throws if both copies
 * are corrupt, because flushed keys would otherwise reappear.
 */
async function loadFlushTimestamps(
  store: Store,
  databases: number,
  system: System,
): Promise<FlushTimestamps> {
  const found = await readMirrored(store, flushMetaName, FlushTimestamps.decode, system);
  return found ?? FlushTimestamps.none(databases);
}

/**
 * Loads the timestamps of the flushes whose space has been reclaimed. If the row is corrupt,
 * reclamation simply runs again.
 */
async function loadReclaimedTimestamps(store: Store, databases: number): Promise<FlushTimestamps> {
  const found = await readMetadataRow(
    store,
    nodeMetadataKey(reclaimedMetaName),
    FlushTimestamps.decode,
  );
  return found === undefined || found === corruptRow ? FlushTimestamps.none(databases) : found;
}

/**
 * Memory used outside the record cache: LevelDB's write buffers and mapped tables, and V8's young
 * generation under load.
 */
const engineOverheadBytes = 84 * 1024 * 1024;

/**
 * Returns the size of the record cache. `cache-bytes` also covers the engine's overhead, which is
 * subtracted up to half of the budget.
 */
function recordCacheBytes(config: Config): number {
  const cacheBytes = config.number('cache-bytes');
  return Math.max(cacheBytes / 2, cacheBytes - engineOverheadBytes);
}

function appendfsyncOf(config: Config): Appendfsync {
  const text = config.text('appendfsync');
  return text === 'always' || text === 'no' ? text : 'everysec';
}

/**
 * Restores the state of a live import, which may freeze expiry and so must precede any access to
 * records. Returns a factory for the service, which needs the ring.
 */
async function prepareImports(
  {
    connectToSource,
    ringClock,
    storage,
    system,
    transport,
  }: NodeDeps & Pick<NodeComponents, 'ringClock'>,
  ringKey: Buffer,
): Promise<((ring: RingView) => LiveImport) | undefined> {
  if (connectToSource === undefined) return undefined;
  const freezeExpiry = (atMs: number | undefined): void => {
    ringClock.expiryFrozenAtMs = atMs;
  };
  const state = await ImportStore.open({ files: storage.files, system, ringKey, freezeExpiry });
  return (ring) => new LiveImport(state, { ring, transport }, connectToSource);
}
