/** Reports a live import in INFO and ROLE, with the fields of a Redis replica where they exist. */

import type { ImportReport } from '../../cluster/status/ring-report.ts';
import type { InfoFields, MemberSize } from '../../commands/core/deps.ts';
import type { ImportProgress, ImportRecord } from '../../commands/replicaof/import-state.ts';
import type { Reply } from '../../redis/resp/reply.ts';

export interface ImportView {
  readonly record: ImportRecord;
  readonly progress: ImportProgress;
  readonly importerName: string;
  readonly nowMs: number;
  /** The member that is closest to its `maxmemory`. */
  readonly fullest: MemberSize | undefined;
}

function statusOf({ record, progress }: ImportView): string {
  if (record.failure !== '') return 'failed';
  if (record.isActive) return progress.status;
  return record.startedAtMs === 0 ? 'none' : 'ended';
}

function isSyncing(status: string): boolean {
  return status === 'downloading' || status === 'loading';
}

export function importReport(view: ImportView): ImportReport {
  const { record, progress } = view;
  return {
    source: `${record.host}:${record.port}`,
    status: statusOf(view),
    error: record.failure || progress.error,
    fullSyncs: progress.fullSyncs,
  };
}

export function replicaRole(view: ImportView): Reply {
  const { record, progress } = view;
  const status = statusOf(view);
  if (status === 'streaming')
    return ['slave', record.host, record.port, 'connected', progress.appliedOffset];
  return ['slave', record.host, record.port, isSyncing(status) ? 'sync' : 'connect', -1];
}

export function importInfoFields(view: ImportView): InfoFields {
  const { record, progress } = view;
  const error = record.failure || (record.isActive ? progress.error : (record.caveat ?? ''));
  const status: InfoFields = [
    ['import_status', statusOf(view)],
    // Clients parse a value with both "," and "=" as a map.
    ['import_last_error', error.replace(/[^ -~]|=/g, '?')],
    ['import_total_keys', progress.totalKeys],
    ['import_processed_keys', progress.processedKeys],
  ];
  if (!record.isActive) return status;
  return [
    ...replicaFields(view),
    ...status,
    ['import_node', view.importerName],
    ['import_lag_bytes', progress.lagBytes],
    ['import_lag_ms', progress.lagMs],
    ['import_full_syncs', progress.fullSyncs],
    ['import_partial_syncs', progress.partialSyncs],
    ['import_projected_bytes', projectedBytes(view)],
    ['import_maxmemory', view.fullest?.limitBytes ?? 0],
  ];
}

/** Extrapolates the size of the fullest member from the keys that have been loaded. */
function projectedBytes({ fullest, progress }: ImportView): number {
  const { status, totalKeys, processedKeys } = progress;
  const usedBytes = fullest?.usedBytes ?? 0;
  if (status === 'downloading') return 0;
  if (status !== 'loading') return usedBytes;
  return processedKeys === 0 ? 0 : Math.round((usedBytes * totalKeys) / processedKeys);
}

function replicaFields(view: ImportView): InfoFields {
  const { record, progress, nowMs } = view;
  const { snapshotBytes, downloadedBytes } = progress;
  const status = statusOf(view);
  const isUp = status === 'streaming';
  const secondsSince = (atMs: number): number =>
    atMs === 0 ? -1 : Math.max(0, Math.floor((nowMs - atMs) / 1000));
  const sync: InfoFields = [
    ['master_sync_total_bytes', snapshotBytes],
    ['master_sync_read_bytes', downloadedBytes],
    ['master_sync_left_bytes', Math.max(0, snapshotBytes - downloadedBytes)],
    [
      'master_sync_perc',
      (snapshotBytes === 0 ? 0 : (100 * downloadedBytes) / snapshotBytes).toFixed(2),
    ],
    ['master_sync_last_io_seconds_ago', secondsSince(progress.lastIoAtMs)],
  ];
  const down: InfoFields = [['master_link_down_since_seconds', secondsSince(progress.downAtMs)]];
  return [
    ['role', 'slave'],
    ['master_host', record.host],
    ['master_port', record.port],
    ['master_link_status', isUp ? 'up' : 'down'],
    ['master_last_io_seconds_ago', isUp ? secondsSince(progress.lastIoAtMs) : -1],
    ['master_sync_in_progress', Number(isSyncing(status))],
    ['slave_read_repl_offset', progress.receivedOffset],
    ['slave_repl_offset', progress.appliedOffset],
    ...(isSyncing(status) ? sync : []),
    ...(isUp ? [] : down),
    ['slave_priority', 0],
    ['slave_read_only', 1],
    ['master_replid', progress.replicationId || '0'.repeat(40)],
    ['master_repl_offset', progress.appliedOffset],
  ];
}
