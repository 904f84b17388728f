/**
 * Name, type, labels and help text of every metric. Both `/metrics` and the reference in the manual
 * are generated from this table. Every numeric INFO field needs a row; a test checks that.
 */

import { alertableErrors, type CommandCounters } from '../../commands/diagnostics/statistics.ts';
import type { StoreState } from '../../storage/engine/store.ts';
import { importMetrics } from './import-metrics.ts';
import {
  counter,
  gauge,
  type Metric,
  metricPrefix,
  optionalGauge,
  type Series,
  seconds,
  secondsGauge,
  stateSet,
} from './metric.ts';
import { regionMetrics } from './region-metrics.ts';
import { type NodeSnapshot, phases } from './snapshot.ts';

export interface MetricGroup {
  readonly title: string;
  readonly metrics: readonly Metric[];
}

const identityFields = ['node_id', 'node_name', 'cluster_name', 'zone'];

/** Typed as a `Record`, so that the compiler reports a missing state. */
const storageStates: Record<StoreState, true> = {
  ok: true,
  checking: true,
  degraded: true,
  fenced: true,
};

/**
 * Error prefixes that are safe to use as labels. Scripts can return any text as an error, and
 * `/metrics` is readable without a password.
 */
const plainErrorCode = /^[\w-]{1,64}:?$/;

export const metricGroups: readonly MetricGroup[] = [
  {
    title: 'Process',
    metrics: [
      {
        name: 'build_info',
        type: 'gauge',
        help: 'Always 1. The label holds the server version.',
        labels: ['version'],
        collect: ({ version }) => [[1, version]],
      },
      {
        name: 'phase',
        type: 'gauge',
        help: '1 for the current phase of the process: starting, running or stopping.',
        labels: ['phase'],
        collect: ({ phase }) => stateSet(phases, phase),
      },
      {
        name: 'serving',
        type: 'gauge',
        help: '1 if the node is ready for clients, as reported by /readyz.',
        field: 'serving',
        collect: ({ isReady }) => Number(isReady),
      },
      {
        name: 'start_time_seconds',
        type: 'gauge',
        help: 'Unix time at which the process started.',
        collect: ({ startedAtMs }) => seconds(startedAtMs),
      },
      gauge('uptime_in_seconds', 'Time since the process started.'),
      counter('used_cpu_user', 'CPU time spent in user mode.', 'cpu_user_seconds_total'),
      counter('used_cpu_sys', 'CPU time spent in the kernel.', 'cpu_system_seconds_total'),
      {
        name: 'event_loop_busy_seconds_total',
        type: 'counter',
        help: 'Time the main thread was busy. A rate near 1 means that the node is saturated.',
        collect: ({ eventLoopBusyMs }) => seconds(eventLoopBusyMs),
      },
      secondsGauge(
        'event_loop_delay_p99_ms',
        '99th percentile of the event loop delay since the process started.',
        'event_loop_delay_p99_seconds',
      ),
      secondsGauge(
        'background_throttle',
        'Current pause between time slices of background work.',
        'background_pause_seconds',
      ),
    ],
  },
  {
    title: 'Memory',
    metrics: [
      gauge(
        'used_memory',
        'Memory used by the JavaScript heap and by buffers.',
        'memory_used_bytes',
      ),
      gauge('used_memory_rss', 'Resident set size.', 'memory_resident_bytes'),
      gauge('used_memory_peak', 'Peak resident set size.', 'memory_resident_peak_bytes'),
      gauge('total_system_memory', 'Physical memory of the machine.', 'system_memory_bytes'),
      gauge('mem_fragmentation_ratio', 'Resident set size divided by used memory.'),
      {
        name: 'heap_used_bytes',
        type: 'gauge',
        help: 'Memory used by the JavaScript heap.',
        collect: ({ heapUsedBytes }) => heapUsedBytes,
      },
      {
        name: 'heap_limit_bytes',
        type: 'gauge',
        help: 'Heap size at which the process runs out of memory.',
        collect: ({ heapLimitBytes }) => heapLimitBytes,
      },
      gauge('cache_used_bytes', 'Memory used by the record cache.'),
      gauge('collection_cache_used_bytes', 'Estimated memory used by cached collections.'),
      gauge('collection_indexes', 'Large collections that have an index on disk.'),
      counter('collection_index_checkpoints', 'Times that changed index pages were written.'),
      counter('collection_indexes_damaged', 'Damaged indexes that were rebuilt.'),
      {
        name: 'cache_limit_bytes',
        type: 'gauge',
        help: 'The cache-bytes setting.',
        collect: ({ node }) => node?.cacheLimitBytes,
      },
      gauge('number_of_cached_scripts', 'Lua scripts in the script cache.'),
    ],
  },
  {
    title: 'Clients',
    metrics: [
      gauge('connected_clients', 'Open client connections.'),
      gauge('maxclients', 'Maximum number of client connections.'),
      gauge(
        'blocked_clients',
        'Clients waiting in a blocking command or for the end of CLIENT PAUSE.',
      ),
      gauge('tracking_clients', 'Clients with CLIENT TRACKING enabled.'),
      gauge('tracking_total_keys', 'Keys in the client tracking table.'),
      gauge('tracking_total_items', 'Pairs of key and client in the client tracking table.'),
      gauge('tracking_total_prefixes', 'Prefixes tracked in BCAST mode.'),
      counter(
        'total_connections_received',
        'Client connections received.',
        'connections_received_total',
      ),
      counter('rejected_connections', 'Connections rejected by maxclients or protected mode.'),
      counter('total_net_input_bytes', 'Bytes received from clients.', 'net_input_bytes_total'),
      counter('total_net_output_bytes', 'Bytes sent to clients.', 'net_output_bytes_total'),
      counter(
        'client_query_buffer_limit_disconnections',
        'Clients disconnected by client-query-buffer-limit.',
      ),
      counter(
        'client_output_buffer_limit_disconnections',
        'Clients disconnected by client-output-buffer-limit.',
      ),
      gauge('pubsub_channels', 'Channels with subscribers.'),
      gauge('pubsub_patterns', 'Channel patterns with subscribers.'),
      gauge('pubsubshard_channels', 'Shard channels with subscribers.'),
      gauge('cluster_enabled', '1 if the node presents the ring as a Redis Cluster.'),
      {
        name: 'tls_certificate_expiry_timestamp_seconds',
        type: 'gauge',
        help: 'Unix time at which the loaded server certificate expires. Absent without TLS.',
        collect: ({ certificateExpiresAtMs }) => seconds(certificateExpiresAtMs),
      },
    ],
  },
  {
    title: 'Commands',
    metrics: [
      counter('total_commands_processed', 'Commands executed.', 'commands_processed_total'),
      {
        name: 'command_calls_total',
        type: 'counter',
        help: 'Calls that were executed.',
        labels: ['command'],
        collect: perCommand(({ calls }) => calls),
      },
      {
        name: 'command_failed_calls_total',
        type: 'counter',
        help: 'Calls that were executed and returned an error.',
        labels: ['command'],
        collect: perCommand(({ failed }) => failed),
      },
      {
        name: 'command_rejected_calls_total',
        type: 'counter',
        help: 'Calls rejected before execution, for example for their arity or by an ACL.',
        labels: ['command'],
        collect: perCommand(({ rejected }) => rejected),
      },
      {
        name: 'command_busy_seconds_total',
        type: 'counter',
        help: 'Main thread time spent on a command, excluding waits for the disk or for peers.',
        labels: ['command'],
        collect: perCommand(({ busyMs }) => busyMs / 1000),
      },
      {
        name: 'command_duration_seconds',
        type: 'histogram',
        help: 'Time from the start of a command to its reply. Blocking commands exclude waiting.',
        labels: ['command'],
        collect: perCommand(({ durations }) => durations),
      },
      counter('total_error_replies', 'Error replies of any kind.', 'error_replies_total'),
      {
        name: 'errors_total',
        type: 'counter',
        help: 'Error replies by error prefix.',
        labels: ['code'],
        collect: ({ node }) => node && errorSeries(node),
      },
    ],
  },
  {
    title: 'Keyspace',
    metrics: [
      {
        name: 'keys',
        type: 'gauge',
        help: 'Keys per non-empty database, as DBSIZE counts them on this node.',
        labels: ['db'],
        collect: ({ node }) => node?.keyspace.map(({ db, keys }) => [keys, `${db}`]),
      },
      {
        name: 'expiring_keys',
        type: 'gauge',
        help: 'Keys with an expiry time, per non-empty database.',
        labels: ['db'],
        collect: ({ node }) => node?.keyspace.map(({ db, expires }) => [expires, `${db}`]),
      },
      counter('keyspace_hits', 'Lookups that found their key.'),
      counter('keyspace_misses', 'Lookups that did not find their key.'),
      counter('expired_keys', 'Keys that expired on this node.'),
      counter('expired_subkeys', 'Expired hash fields that this node has removed.'),
      counter('evicted_keys', 'Keys that this node has evicted because of maxmemory.'),
      gauge(
        'used_memory_dataset',
        "Size of this node's data, which maxmemory limits.",
        'data_bytes',
      ),
      gauge('maxmemory', 'The maxmemory setting; 0 means no limit.', 'data_limit_bytes'),
    ],
  },
  {
    title: 'Ring',
    metrics: [
      {
        name: 'node_info',
        type: 'gauge',
        help: 'Always 1. The labels identify the node.',
        labels: identityFields,
        collect: ({ node }) =>
          node && [[1, ...identityFields.map((field) => `${node.info.get(field)}`)]],
      },
      gauge('members', 'Members of the ring.'),
      gauge('members_up', 'Members that respond to this node, including itself.'),
      gauge('members_outdated', 'Members that run an older version.'),
      gauge('leadership_term', 'Times this process has acquired leadership or stepped down.'),
      {
        name: 'member_up',
        type: 'gauge',
        help: '0 if gossip has declared the member down, otherwise 1.',
        labels: ['member', 'member_id'],
        collect: ({ node }) =>
          node?.members.map(({ state, name, id }) => [Number(state !== 'down'), name, id]),
      },
      gauge('peer_links', 'Authenticated connections to and from peers.'),
      gauge('peer_links_plaintext', 'Peer connections without TLS.'),
      gauge(
        'peer_links_renewing',
        'Peer connections that predate a change of secrets or certificates.',
      ),
      counter('peer_frames_sent', 'Frames sent to peers.'),
      counter('peer_messages_sent', 'Requests, replies and heartbeats sent to peers.'),
      counter('suspicions_refuted', 'Times this node refuted a suspicion that it was down.'),
      gauge('ring_version', 'Version of the newest layout known to this node.'),
      gauge(
        'ring_transition',
        'Version of the layout being adopted; 0 if no change is in progress.',
      ),
      gauge('layout_conflict', '1 if a peer has a different layout with the same version.'),
      gauge('weight', 'Weight of this node in the layout.'),
      gauge('partitions_owned', 'Partitions of which this node is an owner.'),
      gauge('partitions_first', 'Partitions of which this node is the preferred coordinator.'),
      gauge('transfer_partitions_pending', 'Partitions that this node has yet to receive.'),
      secondsGauge(
        'clock_offset_ms',
        'How far the local clock is ahead of the median clock of the ring.',
        'clock_offset_seconds',
      ),
    ],
  },
  { title: 'Regions', metrics: regionMetrics },
  { title: 'Import', metrics: importMetrics },
  {
    title: 'Replication',
    metrics: [
      gauge('quorum_n', 'Replicas per key (N).'),
      gauge('quorum_r', 'Read quorum (R) of database 0.'),
      gauge('quorum_w', 'Write quorum (W) of database 0.'),
      counter('reads', 'Reads, including collection reads and read-only scripts.'),
      counter('reads_with_siblings', 'Reads that found concurrent values.'),
      counter('read_repairs', 'Stale replicas repaired by reads.'),
      counter('read_quorum_failures', 'Reads that failed to reach a quorum.'),
      counter('writes', 'Writes of any data type, including transactions and scripts.'),
      counter('reads_sloppy', 'Reads answered by fewer than R owners.'),
      counter('writes_sloppy', 'Record writes that needed a hint to reach their quorum.'),
      counter('writes_sloppy_owner', 'Writes executed as an owner without a read quorum.'),
      counter('writes_sloppy_fallback', 'Writes executed as a fallback without a read quorum.'),
      counter('writes_sloppy_wrongtype', 'Keys whose sloppy writes were for another type.'),
      counter('writes_uncertain', 'Writes that failed but may have been applied.'),
      counter(
        'write_quorum_failures',
        'Writes that were refused for lack of a quorum and not applied.',
      ),
      counter(
        'second_rounds',
        'Writes repeated because a replica held a version they had not seen.',
      ),
      counter(
        'cross_group_transactions',
        'Transactions that this node ran on keys that it does not own.',
      ),
      gauge('locks_held', 'Slots that requests and leases have locked on this node.'),
      gauge('proposals_open', 'Accepted proposals that are not settled yet.'),
      counter('ordered_commits', 'Proposals that this node committed.'),
      counter('slot_elections', 'Slots that this node won in elections.'),
      counter('elections_failed', 'Elections that found no majority or lost to another node.'),
      counter(
        'incomplete_loads',
        'Fenced batches that read a quorum because this node differed from a majority.',
      ),
      counter('receipts_replayed', 'Retries answered with the result of an earlier attempt.'),
      counter('forwards', 'Operations forwarded to another coordinator.'),
      counter('elements_returned', 'Popped elements requeued because delivery was not confirmed.'),
      counter('epoch_renewals', 'Times this node started a new actor epoch.'),
    ],
  },
  {
    title: 'Hints and anti-entropy',
    metrics: [
      gauge('unowned_records_pending', '1 while the node may hold records that it does not own.'),
      gauge('hints_pending', 'Hints waiting for delivery to their owners.'),
      gauge(
        'hints_load_bearing',
        'Pending hints that count toward the quorum of an acknowledged write.',
      ),
      gauge('hints_bytes', 'Size of the pending hints.'),
      {
        name: 'hint_quota_bytes',
        type: 'gauge',
        help: 'The hint-quota-bytes setting.',
        collect: ({ node }) => node?.hintQuotaBytes,
      },
      secondsGauge(
        'hint_oldest_age_ms',
        'Age of the oldest pending hint; 0 if there is none.',
        'hint_oldest_age_seconds',
      ),
      counter('hints_delivered', 'Hints delivered to their owners.'),
      counter('sync_exchanges', 'Anti-entropy exchanges with other owners.'),
      counter('sync_records_sent', 'Records sent by anti-entropy.'),
      counter('sync_records_repaired', 'Records repaired by anti-entropy.'),
      secondsGauge(
        'sync_oldest_clean_age_ms',
        'Time since all other owners were last known to match this node.',
        'sync_oldest_clean_age_seconds',
      ),
      gauge('trees_rebuilding', 'Partitions whose Merkle trees are being rebuilt.'),
    ],
  },
  {
    title: 'Storage',
    metrics: [
      {
        name: 'storage_state',
        type: 'gauge',
        help: '1 for the current storage state, as in INFO: ok, checking, degraded or fenced.',
        labels: ['state'],
        collect: ({ node }) =>
          node && stateSet(Object.keys(storageStates), node.info.get('storage_state')),
      },
      {
        name: 'storage_writable',
        type: 'gauge',
        help: '1 if the storage accepts writes; 0 if the disk is full or has failed.',
        collect: isOk('aof_last_write_status'),
      },
      gauge('storage_bytes', 'Size of the stored data on disk.'),
      gauge('storage_compacting', '1 while a compaction is reclaiming the space of deleted data.'),
      gauge('disk_full', '1 if only the reserve is free, so commands that add data are refused.'),
      optionalGauge('disk_free_bytes', 'Free space on the file system of the data directory.'),
      gauge('disk_reserve_bytes', 'Free space kept for deletes and compaction.'),
      counter('storage_batches', 'Write batches committed.'),
      gauge('records', 'Records on this node, including collection elements and tombstones.'),
      gauge('tombstones', 'Deleted and expired records that have not been reaped yet.'),
      counter('tombstones_reaped', 'Tombstones reaped.'),
      gauge('lost_records', 'Records that the storage check found missing.'),
      gauge('corrupt_records', 'Records that failed their checksum.'),
    ],
  },
  {
    title: 'Backups',
    metrics: [
      gauge('rdb_bgsave_in_progress', '1 while a dump is being written.'),
      gauge(
        'rdb_last_save_time',
        'Unix time of the last successful dump, or of startup if this node never wrote one.',
        'rdb_last_save_timestamp_seconds',
      ),
      gauge(
        'rdb_last_backup_time',
        'Unix time of the last successful dump, or 0 if this node never wrote one.',
        'rdb_last_backup_timestamp_seconds',
      ),
      gauge('backup_interval_seconds', 'Time between scheduled backups, or 0 if they are off.'),
      gauge('backup_in_progress', '1 while a scheduled backup is being written.'),
      gauge(
        'backup_last_success_time',
        'Unix time at which the last good scheduled backup began, or 0 if there is none.',
        'backup_last_success_timestamp_seconds',
      ),
      gauge('backup_age_seconds', 'Age of the last good scheduled backup, or -1 if there is none.'),
      gauge('backup_last_size_bytes', 'Size of the last good scheduled backup.'),
      counter('backup_failures', 'Scheduled backups that have failed since startup.'),
      {
        name: 'backup_last_ok',
        type: 'gauge',
        help: '0 if the last scheduled backup failed, otherwise 1.',
        collect: isOk('backup_last_status'),
      },
      counter('rdb_saves', 'Dumps completed since startup.'),
      {
        name: 'rdb_last_save_success',
        type: 'gauge',
        help: '0 if the last attempt to write a dump failed, otherwise 1.',
        collect: isOk('rdb_last_bgsave_status'),
      },
      optionalGauge(
        'rdb_last_bgsave_time_sec',
        'Duration of the last dump. Absent before the first one.',
        'rdb_last_save_duration_seconds',
      ),
      optionalGauge(
        'rdb_current_bgsave_time_sec',
        'Duration of the running dump so far. Absent if none is running.',
        'rdb_current_save_duration_seconds',
      ),
    ],
  },
];

export const currentMetrics: readonly Metric[] = metricGroups.flatMap(({ metrics }) => metrics);

/** INFO fields that describe Redis features which do not exist here. */
const constantFields = [
  'redis_git_sha1',
  'redis_git_dirty',
  'arch_bits',
  'cluster_connections',
  'used_memory_lua',
  'loading',
  'async_loading',
  'rdb_changes_since_last_save',
  'aof_enabled',
  'aof_rewrite_in_progress',
  'aof_rewrite_scheduled',
  'aof_last_rewrite_time_sec',
  'aof_current_rewrite_time_sec',
  'sync_full',
  'sync_partial_ok',
  'sync_partial_err',
  'evicted_clients',
  'latest_fork_usec',
  'total_forks',
  'migrate_cached_sockets',
  'connected_slaves',
  'master_replid2',
  'master_repl_offset',
  'second_repl_offset',
  'repl_backlog_active',
  'used_cpu_sys_children',
  'used_cpu_user_children',
];

/** Gauges named after INFO fields, kept for existing dashboards. */
export const legacyMetrics: readonly Metric[] = [
  ...currentMetrics.flatMap(({ name, field = name }) =>
    field === name ? [] : gauge(field, replacedBy(name)),
  ),
  gauge('uptime_in_days', replacedBy('uptime_in_seconds')),
  gauge('instantaneous_ops_per_sec', replacedBy('commands_processed_total')),
  gauge('process_id', 'Legacy: the process ID.'),
  gauge('tcp_port', 'Legacy: the client port.'),
  gauge('server_time_usec', 'Legacy: Unix time in microseconds.'),
  ...constantFields.map((field) => gauge(field, 'Legacy: a constant from INFO.')),
];

/** Legacy gauges with the database number in their names. */
export function legacyKeyspaceMetrics(keyspace: NodeSnapshot['keyspace']): readonly Metric[] {
  return keyspace.flatMap(({ db, keys, expires }): Metric[] => [
    { name: `db${db}_keys`, type: 'gauge', help: replacedBy('keys'), collect: () => keys },
    {
      name: `db${db}_expires`,
      type: 'gauge',
      help: replacedBy('expiring_keys'),
      collect: () => expires,
    },
  ]);
}

function replacedBy(name: string): string {
  return `Legacy: use ${metricPrefix}${name}.`;
}

function perCommand(read: (counters: CommandCounters) => Series[0]): Metric['collect'] {
  return ({ node }) => node?.commands.map(({ fullName, counters }) => [read(counters), fullName]);
}

function isOk(field: string): Metric['collect'] {
  return ({ node }) => node && Number(node.info.get(field) === 'ok');
}

function errorSeries({ errors }: NodeSnapshot): readonly Series[] {
  // Start from zero, because `increase()` misses the event that creates a series.
  const counts = new Map(alertableErrors.map((code) => [code, 0]));
  for (const [code, count] of errors) {
    const label = plainErrorCode.test(code) ? code : 'other';
    counts.set(label, (counts.get(label) ?? 0) + count);
  }
  return [...counts].map(([code, count]) => [count, code]);
}
