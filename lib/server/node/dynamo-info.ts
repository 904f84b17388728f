/**
 * Builds the `dynamo` and `persistence` sections of INFO from the state of storage and replication.
 */

import type { AdmissionController } from '../../base/runtime/admission-controller.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import type { Topology } from '../../cluster/membership/topology.ts';
import type { LinkCounts, Transport } from '../../cluster/transport/transport.ts';
import type { InfoFields } from '../../commands/core/deps.ts';
import type { OperationCounts } from '../../replication/operations/operation-counts.ts';
import type { SaveManager } from '../../storage/dumps/saves.ts';
import type { Store, StoreState } from '../../storage/engine/store.ts';
import { deletedRecordsCounter, expiredRecordsCounter } from '../../storage/records/counters.ts';
import type { HintStore } from '../../storage/replica/hint-store.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import type { Sweeper } from '../../storage/replica/sweeper.ts';
import type { BackupSchedule } from '../backup/backup-schedule.ts';
import type { Config } from '../config/config.ts';
import type { Coordination } from './coordination.ts';
import type { DataLossTracker } from './data-loss-tracker.ts';
import type { Readiness } from './readiness.ts';

interface DynamoInfoDeps {
  readonly system: System;
  readonly config: Config;
  readonly store: Store;
  readonly losses: DataLossTracker;
  readonly background: AdmissionController;
  readonly replica: Replica;
  readonly hints: HintStore;
  readonly sweeper: Sweeper;
  readonly counts: OperationCounts;
  readonly topology: Topology;
  readonly transport: Pick<Transport, 'sent' | 'linkCounts'>;
  readonly coordination: Coordination;
  readonly readiness: Readiness;
}

export function dynamoInfoFields(deps: DynamoInfoDeps, eventLoopDelayP99Ms: number): InfoFields {
  return [
    ['serving', deps.readiness.isServing ? 1 : 0],
    ...memberFields(deps),
    ...linkFields(deps.transport.linkCounts()),
    ['peer_frames_sent', deps.transport.sent.frames],
    ['peer_messages_sent', deps.transport.sent.messages],
    ...hintFields(deps),
    ...operationFields(deps),
    ...syncFields(deps),
    ...recordFields(deps),
    ['clock_offset_ms', deps.coordination.clockOffsetMs],
    ['background_throttle', Math.round(deps.background.pauseMs)],
    ['event_loop_delay_p99_ms', eventLoopDelayP99Ms.toFixed(2)],
  ];
}

function memberFields({ coordination, topology }: DynamoInfoDeps): InfoFields {
  const { identity, reading, selfId, isChanging, newest } = topology;
  const { members } = coordination.ring();
  const { gossip, exchange } = coordination.membership;
  const self = members.find(({ id }) => id === selfId);
  const { n, r, w } = coordination.operations.coordinator.quorum(0);
  return [
    ['node_id', identity.nodeId.toString('hex')],
    ['node_name', self?.name ?? ''],
    ['cluster_name', identity.clusterName],
    ['zone', self?.zone ?? ''],
    ['weight', self?.weight ?? 0],
    ['ring_version', newest.version],
    ['ring_transition', isChanging ? newest.version : 0],
    ['layout_conflict', exchange.hasConflict ? 1 : 0],
    ['members', reading.members.length],
    ['members_up', coordination.membersUp],
    ['members_outdated', coordination.members.outdated],
    ['leadership_term', coordination.term],
    ['suspicions_refuted', gossip.refuted],
    ['partitions_owned', self?.partitions ?? 0],
    ['partitions_first', self?.first ?? 0],
    ['quorum_n', n],
    ['quorum_r', r],
    ['quorum_w', w],
  ];
}

function hintFields({ coordination, hints, counts, system }: DynamoInfoDeps): InfoFields {
  const { oldestAtMs } = hints;
  return [
    ['hints_pending', hints.pending],
    ['hints_load_bearing', hints.loadBearing],
    ['hints_bytes', hints.bytes],
    ['hints_delivered', counts.hintsDelivered],
    ['unowned_records_pending', coordination.mayHoldUnownedRecords ? 1 : 0],
    ['hint_oldest_age_ms', oldestAtMs === 0 ? 0 : Math.max(0, system.clock.wallMs() - oldestAtMs)],
  ];
}

function operationFields({ replica, counts, coordination }: DynamoInfoDeps): InfoFields {
  return [
    ['read_repairs', counts.readRepairs],
    ['reads', counts.reads],
    ['reads_with_siblings', replica.valueReader.readsWithSiblings],
    ['writes', counts.writes],
    ['reads_sloppy', counts.readsSloppy],
    ['writes_sloppy', counts.writesSloppy],
    ['writes_sloppy_owner', counts.writesSloppyOwner],
    ['writes_sloppy_fallback', counts.writesSloppyFallback],
    ['writes_sloppy_wrongtype', counts.sloppyWrongTypes],
    ['writes_uncertain', counts.writesUncertain],
    ['second_rounds', counts.secondRounds],
    ['cross_group_transactions', counts.crossGroupTransactions],
    ['locks_held', coordination.operations.heldLocks],
    ['proposals_open', coordination.operations.openProposals],
    ['ordered_commits', counts.orderedCommits],
    ['slot_elections', counts.slotElections],
    ['elections_failed', counts.electionsFailed],
    ['incomplete_loads', counts.incompleteLoads],
    ['receipts_replayed', counts.receiptsReplayed],
    ['forwards', counts.forwards],
    ['elements_returned', counts.elementsReturned],
    ['read_quorum_failures', counts.readFailures],
    ['write_quorum_failures', counts.writeFailures],
  ];
}

function syncFields({ counts, coordination }: DynamoInfoDeps): InfoFields {
  const { sync } = counts;
  const { oldestCleanAgeMs, treesRebuilding } = coordination.antiEntropy;
  return [
    ['sync_exchanges', sync.exchanges],
    ['sync_records_sent', sync.recordsSent],
    ['sync_records_repaired', sync.recordsRepaired],
    ['sync_oldest_clean_age_ms', oldestCleanAgeMs],
    ['trees_rebuilding', treesRebuilding],
  ];
}

function recordFields(deps: DynamoInfoDeps): InfoFields {
  const { topology, store, losses, replica, hints, coordination, sweeper } = deps;
  return [
    ['records', store.records - hints.pending],
    ['tombstones', store.counter(deletedRecordsCounter) + store.counter(expiredRecordsCounter)],
    ['tombstones_reaped', coordination.antiEntropy.reaped + sweeper.purgedRecords],
    ['lost_records', store.lostRecords + losses.previouslyLost],
    ['corrupt_records', store.corruptRecords],
    ['transfer_partitions_pending', topology.pending.length],
    ['storage_state', storageState(deps)],
    ['storage_bytes', store.sizeBytes()],
    ['storage_compacting', store.isCompacting ? 1 : 0],
    ['disk_full', store.space.isFull ? 1 : 0],
    ['disk_free_bytes', Number.isFinite(store.space.freeBytes) ? store.space.freeBytes : -1],
    ['disk_reserve_bytes', store.space.reserveBytes],
    ['cache_used_bytes', replica.cacheBytes],
    ['collection_cache_used_bytes', replica.elements.collections.bytes],
    ['collection_indexes', replica.elements.collections.indexes.directory.size],
    ['collection_index_checkpoints', replica.elements.collections.indexes.checkpoints],
    ['collection_indexes_damaged', replica.elements.collections.indexes.damaged],
    ['epoch_renewals', replica.actors.renewals],
  ];
}

export function storageState({
  store,
  losses,
}: Pick<DynamoInfoDeps, 'store' | 'losses'>): StoreState {
  return store.state === 'ok' && losses.previouslyLost > 0 ? 'degraded' : store.state;
}

/**
 * Returns the AOF and RDB fields that Redis dashboards expect. The AOF fields describe the commit
 * log.
 */
export function persistenceInfoFields(
  { config, store, losses }: Pick<DynamoInfoDeps, 'config' | 'store' | 'losses'>,
  saves: SaveManager,
  backups: BackupSchedule | undefined,
): InfoFields {
  const writable = store.state !== 'fenced' && !store.space.isFull;
  return [
    ['loading', 0],
    ['async_loading', 0],
    ...saves.fields(backups?.lastAtMs),
    ...(backups?.fields ?? []),
    ['aof_enabled', 1],
    ['aof_rewrite_in_progress', 0],
    ['aof_rewrite_scheduled', 0],
    ['aof_last_rewrite_time_sec', -1],
    ['aof_current_rewrite_time_sec', -1],
    ['aof_last_bgrewrite_status', 'ok'],
    ['aof_last_write_status', writable ? 'ok' : 'err'],
    ['appendfsync', config.text('appendfsync')],
    ['storage_state', storageState({ store, losses })],
    ['storage_batches', store.batches],
  ];
}

function linkFields({ open, plaintext, renewing }: LinkCounts): InfoFields {
  return [
    ['peer_links', open],
    ['peer_links_plaintext', plaintext],
    ['peer_links_renewing', renewing],
  ];
}
