/** Metrics of live imports and of DYN.LOAD. */

import { gauge, infoNumber, type Metric } from './metric.ts';

function flag(name: string, help: string, field: string, value: string): Metric {
  return {
    name,
    type: 'gauge',
    help,
    collect: ({ node }) => node && Number(node.info.get(field) === value),
  };
}

/** INFO has the field only during a live import. */
function duringImport(name: string, help: string, field: string, divisor: number): Metric {
  return {
    name,
    type: 'gauge',
    help,
    collect: (snapshot) => snapshot.node && (infoNumber(snapshot, field) ?? 0) / divisor,
  };
}

export const importMetrics: readonly Metric[] = [
  flag('import_active', '1 while the ring follows a source and is read-only.', 'role', 'slave'),
  flag(
    'import_failed',
    '1 if the latest live import failed or was ended incomplete.',
    'import_status',
    'failed',
  ),
  flag(
    'import_link_up',
    "1 if the snapshot is loaded and the source's commands are arriving.",
    'import_status',
    'streaming',
  ),
  duringImport(
    'import_lag_seconds',
    'Age of the oldest command that was received but not applied.',
    'import_lag_ms',
    1000,
  ),
  duringImport(
    'import_lag_bytes',
    'Size of the commands that were received but not applied.',
    'import_lag_bytes',
    1,
  ),
  duringImport(
    'import_projected_bytes',
    'Expected data size of the member that is closest to its maxmemory, once the snapshot is loaded.',
    'import_projected_bytes',
    1,
  ),
  duringImport(
    'import_maxmemory_bytes',
    "That member's maxmemory during a live import; 0 means none.",
    'import_maxmemory',
    1,
  ),
  gauge('import_total_keys', 'Keys in the snapshot or file of the latest import.'),
  gauge('import_processed_keys', 'Keys of that snapshot or file that were stored or skipped.'),
];
