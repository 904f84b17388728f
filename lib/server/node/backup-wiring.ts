/** Connects snapshots and scheduled backups to the node's components. */

import { RedisError } from '../../base/errors.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import type { Transport } from '../../cluster/transport/transport.ts';
import { overlappingR } from '../../replication/quorum/read-quorum-tracker.ts';
import type { Storage } from '../../storage/engine/storage.ts';
import type { Store } from '../../storage/engine/store.ts';
import { BackupSchedule } from '../backup/backup-schedule.ts';
import { BackupSeries } from '../backup/backup-series.ts';
import type { BackupTarget } from '../backup/backup-store.ts';
import { DumpSnapshots, type StartSnapshotNode } from '../backup/dump-snapshots.ts';
import { defaultPartBytes } from '../backup/snapshot-parts.ts';
import type { Config } from '../config/config.ts';
import type { Coordination } from './coordination.ts';
import type { Readiness } from './readiness.ts';
import type { RingReporter } from './ring-reporter.ts';
import { minWriteQuorum } from './ring-settings.ts';

interface Components {
  readonly system: System;
  readonly config: Config;
  readonly storage: Storage;
  readonly store: Store;
  readonly backupTarget?: BackupTarget;
}

interface SnapshotComponents extends Components {
  readonly coordination: Coordination;
  readonly reporter: RingReporter;
  readonly transport: Transport;
  readonly startSnapshotNode?: StartSnapshotNode;
  readonly snapshotPartBytes?: number | undefined;
}

export function createDumpSnapshots(components: SnapshotComponents): DumpSnapshots {
  const { config, coordination, reporter, storage, store, system, transport } = components;
  const { members: ring, operations } = coordination;
  return new DumpSnapshots({
    ...{ ring, system, transport },
    service: operations.snapshots,
    startNode: components.startSnapshotNode,
    partBytes: components.snapshotPartBytes ?? defaultPartBytes,
    isSingleNode: () => operations.isSingleNode,
    isStopping: () => reporter.phase === 'stopping',
    neededOwners: () => overlappingR(ring.n, Math.min(ring.n, minWriteQuorum(config, ring.n))),
    requireSpace: async () => {
      if ((await storage.files.freeBytes()) < minFreeBytes(store))
        throw new RedisError('ERR the disk has too little free space for a temporary copy');
    },
  });
}

/** The node refuses writes once only the reserve is left, so a backup stops well before that. */
function minFreeBytes({ space }: Store): number {
  return 2 * space.reserveBytes;
}

/** Returns undefined if the host provides no place for backups. */
export async function openBackupSchedule(
  { system, config, storage, store, backupTarget }: Components,
  readiness: Readiness,
): Promise<BackupSchedule | undefined> {
  if (backupTarget === undefined) return undefined;
  const series = new BackupSeries({
    system,
    dataFiles: storage.files,
    store: backupTarget.openStore(() => minFreeBytes(store)),
    directoryId: backupTarget.identifyDataDirectory(),
  });
  await series.recover();
  return new BackupSchedule({
    system,
    settings: config,
    series,
    isReady: () => readiness.isServing,
  });
}
