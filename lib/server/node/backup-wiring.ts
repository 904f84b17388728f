/** Connects scheduled backups to the node's storage and readiness. */

import type { System } from '../../base/runtime/interfaces.ts';
import type { Topology } from '../../cluster/membership/topology.ts';
import type { Storage } from '../../storage/engine/storage.ts';
import type { Store } from '../../storage/engine/store.ts';
import { BackupDirectory, type BackupLocation } from '../backup/backup-directory.ts';
import { BackupSchedule } from '../backup/backup-schedule.ts';
import type { Config } from '../config/config.ts';
import type { Readiness } from './readiness.ts';

interface Components {
  readonly system: System;
  readonly config: Config;
  readonly storage: Storage;
  readonly store: Store;
  readonly topology: Topology;
  readonly backupLocation?: BackupLocation;
}

/** Returns undefined if the host provides no place for backups. */
export async function openBackupSchedule(
  { system, config, storage, store, topology, backupLocation }: Components,
  readiness: Readiness,
): Promise<BackupSchedule | undefined> {
  if (backupLocation === undefined) return undefined;
  const directory = new BackupDirectory({
    system,
    dataFiles: storage.files,
    location: backupLocation,
    nodeId: topology.selfId,
    // The node refuses writes once only the reserve is left.
    minFreeBytes: () => 2 * store.space.reserveBytes,
  });
  await directory.recover();
  return new BackupSchedule({
    system,
    settings: config,
    directory,
    isReady: () => readiness.isServing,
  });
}
