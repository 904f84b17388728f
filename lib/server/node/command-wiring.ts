/**
 * Creates the command dispatcher and wires the node's components to the interfaces that commands
 * use (commands/core/deps.ts).
 */

import { RedisError, StoreError } from '../../base/errors.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import type { WaitTracker } from '../../base/runtime/wait-tracker.ts';
import { WeightedSemaphore } from '../../base/runtime/weighted-semaphore.ts';
import type { RingBootstrap } from '../../cluster/membership/ring-bootstrap.ts';
import type { RingClock } from '../../cluster/membership/ring-clock.ts';
import type { Topology } from '../../cluster/membership/topology.ts';
import type { MasterElection } from '../../cluster/sentinel/master-election.ts';
import { type BulkLimits, defaultBulkLimits } from '../../commands/core/bulk-limits.ts';
import type { Command, CommandContext } from '../../commands/core/command.ts';
import type {
  RingChanges as Changes,
  CommandDeps,
  ConnectionsDeps,
  ImportDeps,
  ServerDeps,
} from '../../commands/core/deps.ts';
import { ValueTransfers } from '../../commands/core/value-transfers.ts';
import { Dispatcher } from '../../commands/dispatch/dispatcher.ts';
import { commandTable } from '../../commands/dispatch/table.ts';
import { compactSnapshot } from '../../commands/generic/snapshot-compaction.ts';
import { removeExpiredFields } from '../../commands/hash/expired-fields.ts';
import { withAofSupport } from '../../commands/load/loading.ts';
import { keyEvents } from '../../commands/notifications/notifier.ts';
import { outOfMemoryError } from '../../commands/protocol/errors.ts';
import type { AofSupport } from '../../commands/replay/aof-support.ts';
import type { LibraryNameStore } from '../../commands/script-cache/function-cache.ts';
import { createContextCodec } from '../../model/causal/context.ts';
import type { MemoryLimit } from '../../replication/eviction/memory-limit.ts';
import type { OperationCounts } from '../../replication/operations/operation-counts.ts';
import type { Transaction } from '../../replication/transactions/transaction.ts';
import type { SaveManager } from '../../storage/dumps/saves.ts';
import { parseDataKey } from '../../storage/engine/keys.ts';
import type { Storage } from '../../storage/engine/storage.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import { distinctKeys, parentRecordKey, parseRecordKey } from '../../storage/records/record-key.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import type { Sweeper } from '../../storage/replica/sweeper.ts';
import type { BackupSchedule } from '../backup/backup-schedule.ts';
import type { DumpSnapshots } from '../backup/dump-snapshots.ts';
import type { Config } from '../config/config.ts';
import type { Coordination } from './coordination.ts';
import type { DataLossTracker } from './data-loss-tracker.ts';
import { dynamoInfoFields, persistenceInfoFields } from './dynamo-info.ts';
import type { Readiness } from './readiness.ts';
import type { Regions } from './regions.ts';
import type { RingReporter } from './ring-reporter.ts';

/**
 * Maximum number of keys that are reconciled with their elements concurrently. A network partition
 * can leave thousands inconsistent.
 */
const maxConcurrentReconciliations = 32;

const readOnly = {
  scope: 'writes',
  text: "READONLY You can't write against a read only replica.",
} as const;

type InfoSources = Parameters<typeof dynamoInfoFields>[0] &
  Parameters<typeof persistenceInfoFields>[0];

/** The components of the node that commands use, in addition to those that INFO reports on. */
type Components = InfoSources & {
  readonly system: System;
  readonly ringClock: RingClock;
  readonly config: Config;
  readonly store: Store;
  readonly losses: DataLossTracker;
  readonly libraryNames: LibraryNameStore;
  readonly longWaits: WaitTracker;
  readonly replica: Replica;
  readonly sweeper: Sweeper;
  readonly memory: MemoryLimit;
  readonly counts: OperationCounts;
  readonly backups: BackupSchedule | undefined;
  readonly snapshots: DumpSnapshots;
  readonly election: MasterElection | undefined;
  readonly founding: RingBootstrap;
  readonly topology: Topology;
  readonly coordination: Coordination;
  readonly readiness: Readiness;
  readonly imports: ImportDeps | undefined;
  readonly reporter: RingReporter;
};

/** Services that the hosting process provides to commands. */
interface Host extends ConnectionsDeps, Omit<ServerDeps, 'runId' | 'timeUs'> {
  readonly aof?: AofSupport;
  readonly bulkLimits?: BulkLimits | undefined;
  readonly storage: Pick<Storage, 'files'>;
  /** Replaces the standard command table. */
  readonly commands?: readonly Command[];
  restart(replaces?: string): Promise<void>;
}

/**
 * Creates the dispatcher and connects it to the sweeper. Every owner detects that a key has
 * expired, but only its coordinator publishes the keyspace event.
 */
export function createDispatcher(
  components: Components,
  hostDeps: Host,
  saves: SaveManager,
): Dispatcher {
  const { coordination, replica, sweeper } = components;
  const { coordinator } = coordination.operations;
  const rows = withAofSupport(hostDeps.commands ?? commandTable, hostDeps.aof);
  const dispatch = new Dispatcher(
    coordinator,
    createCommandDeps(components, hostDeps, saves),
    rows,
  );
  sweeper.onExpired = ({ storageKey }) => {
    if (!dispatch.notifier.isActive) return;
    const { db, key } = parseDataKey(storageKey);
    if (coordinator.coordinatorOf(db, [key]) === 'here') {
      dispatch.notifier.changed(db, key, [keyEvents.expired], undefined);
    } else dispatch.notifier.reportPossibleMiss('expiryLeftToOthers');
  };
  const reconciliations = new WeightedSemaphore(maxConcurrentReconciliations);
  sweeper.onInconsistent = ({ storageKey }) => {
    const metaKey = parseRecordKey(storageKey);
    // A copy that is being dropped is incomplete on purpose. Reconciliation would fetch it again.
    if (!coordination.members.isOwner(metaKey.slot)) return;
    const { db, key } = parseDataKey(storageKey);
    const body = (txn: Transaction): void => txn.reconcile(db, key);
    const { transactions } = coordination.operations;
    const retryLater = (): void => replica.staging.recheck(metaKey);
    // Reconciliation may delete the key although no client asked for that, so it must read enough
    // replicas to see every acknowledged element.
    const { n, r, w } = coordinator.quorum(db);
    const readQuorum = replica.elements.isCollection(metaKey) ? Math.max(r, n - w + 1) : r;
    const reconcile = async (): Promise<void> =>
      transactions.run({ keys: [{ db, key }], r: readQuorum }, body);
    reconciliations.run(1, reconcile).catch(retryLater);
  };
  sweeper.onProvisional = (meta) => {
    if (coordination.operations.coordinatesWithQuorum(meta)) sweeper.onInconsistent(meta);
  };
  sweeper.fields.removeExpired = fieldRemover(components, dispatch.backgroundContext('expiry'));
  sweeper.compactSnapshot = snapshotCompactor(components, dispatch.backgroundContext('compaction'));
  if (coordination.regions !== undefined)
    connectRegions(coordination.regions, components, dispatch);
  return dispatch;
}

/** The writes of other regions invalidate client-side caches, but publish no keyspace events. */
function connectRegions(regions: Regions, { imports }: Components, { notifier }: Dispatcher): void {
  regions.isImporting = () => imports?.isActive === true;
  regions.onMerged = (records) => {
    if (!notifier.caches.isActive) return;
    const keys = records.map(({ recordKey }) =>
      recordKey.isElement ? parentRecordKey(recordKey) : recordKey,
    );
    for (const { db, key } of distinctKeys(keys)) notifier.changed(db, key, [], undefined);
  };
}

function snapshotCompactor(
  { coordination }: Components,
  call: CommandContext,
): (meta: RecordKey) => Promise<boolean> {
  return async (meta) => {
    // Only the coordinator compacts. If that role has moved, a later removal triggers a check
    // there.
    if (!coordination.operations.coordinatesWithQuorum(meta)) return true;
    const { n, r, w } = call.coordinator.quorum(meta.db);
    try {
      return await compactSnapshot(call, parseDataKey(meta.storageKey), Math.max(r, n - w + 1));
    } catch (error) {
      if (error instanceof RedisError || error instanceof StoreError) return true;
      throw error;
    }
  };
}

function fieldRemover(
  { coordination, sweeper }: Components,
  call: CommandContext,
): (meta: RecordKey) => Promise<boolean> {
  return async (meta) => {
    if (!coordination.operations.coordinatesWithQuorum(meta)) {
      if (call.notifier.isActive) call.notifier.reportPossibleMiss('expiryLeftToOthers');
      return false;
    }
    const { n, r, w } = call.coordinator.quorum(meta.db);
    try {
      const key = parseDataKey(meta.storageKey);
      const { removed, hasMore } = await removeExpiredFields(call, key, Math.max(r, n - w + 1));
      sweeper.fields.expiredFields += removed;
      return hasMore;
    } catch (error) {
      // The index entries remain, so the sweeper tries again.
      if (error instanceof RedisError || error instanceof StoreError) return false;
      throw error;
    }
  };
}

function createCommandDeps(
  components: Components,
  hostDeps: Host,
  saves: SaveManager,
): CommandDeps {
  const { system, config, longWaits, topology, coordination, readiness, sweeper } = components;
  const { counts, losses, ringClock, founding, imports, memory } = components;
  const { operations, regions, servingGuard } = coordination;
  return {
    system,
    settings: config,
    bulkLimits: hostDeps.bulkLimits ?? defaultBulkLimits,
    imports,
    memory,
    keyspace: {
      transactions: operations.transactions,
      waits: operations.waits,
      unackedPops: operations.unackedPops,
      coordinator: operations.nestedCoordinator,
      contexts: createContextCodec(topology.identity.ringKey, system.hashes),
      clusterSlots: coordination.clusterSlots,
      lastPurgedTimestamp: (db, key) => coordination.lastPurgedTimestamp(db, key),
      prefetch: (keys) => coordination.prefetch(keys),
    },
    cluster: {
      regions,
      mayMissOldWrites: () => coordination.mayMissOldWrites,
      scriptExchange: coordination.scripts,
      ringUsers: coordination.users,
      ring: () => coordination.ring(),
      report: () => components.reporter.report(),
      members: coordination.members,
      placement: topology.placement,
      slotMap: () => coordination.slotMaps.current(),
      sentinel: components.election,
      changes: createRingChanges(components, hostDeps),
      get isMultiNode() {
        return !operations.isSingleNode;
      },
      routingVersion: () => coordination.routingVersion,
      forward: (peer, body) => operations.runOn(peer, body),
    },
    health: {
      heartbeat: () => coordination.heartbeat(),
      announceBusy: (ms) => coordination.announceBusy(ms),
      announceWork: (items, bytes) => coordination.announceWork(items, bytes),
      refusal: () =>
        founding.refusal ??
        servingGuard.current ??
        regions?.refusal ??
        (imports?.isActive ? readOnly : undefined),
      noRoomError: (command, args, db, usesReserve) => {
        const isLimited = memory.isActive && command.addsData && usesReserve !== true;
        if (isLimited && memory.isFull(command.keysOf(args))) return outOfMemoryError;
        return coordination.fullDisks.refusal(command, args, db, usesReserve);
      },
      outage: () => readiness.outage,
      stalledSince: (sinceMs) => coordination.stalledSince(sinceMs),
    },
    connections: {
      clients: hostDeps.clients,
      traffic: hostDeps.traffic,
      users: hostDeps.users,
      pubsub: hostDeps.pubsub,
    },
    disk: {
      files: hostDeps.storage.files,
      sync: () =>
        components.store.sync().then(
          () => true,
          () => false,
        ),
      saves,
      takeSnapshot: () => components.snapshots.take(),
      transfers: new ValueTransfers(components.system, topology.identity.nodeId.toString('hex')),
      libraryNames: components.libraryNames,
    },
    metrics: {
      longWaits,
      persistence: () => persistenceInfoFields(components, saves, components.backups),
      dynamo: () => dynamoInfoFields(components, hostDeps.process().eventLoopDelayP99Ms),
      damagedRecords: () => components.store.corruptRecords + components.store.lostRecords,
      expiredKeys: () => sweeper.expiredKeys,
      expiredFields: () => sweeper.fields.expiredFields,
      evictedKeys: () => memory.evictor.evictedKeys,
      dataBytes: () => memory.evictor.usedBytes,
      resetStatistics: () => {
        counts.reset();
        losses.reset();
        sweeper.expiredKeys = 0;
        memory.evictor.evictedKeys = 0;
        sweeper.fields.expiredFields = 0;
      },
    },
    server: {
      clientPort: hostDeps.clientPort,
      version: hostDeps.version,
      process: () => hostDeps.process(),
      shutdown: () => hostDeps.shutdown(),
      timeUs: () => ringClock.timeUs(),
      runId: system.random.bytes(20).toString('hex'),
    },
  };
}

function createRingChanges(
  { coordination, founding }: Pick<Components, 'coordination' | 'founding'>,
  hostDeps: Pick<Host, 'restart'>,
): Changes {
  const { changes } = coordination.membership;
  return {
    join: async (host, port, replaces) => {
      await founding.joinAnother({ host, port }, replaces);
      await hostDeps.restart(replaces);
    },
    leave: (node) => changes.leave(node),
    weight: (node, weight) => changes.weight(node, weight),
    remove: (node, force) => changes.remove(node, force),
    plan: (change) => changes.plan(change),
  };
}
