/**
 * Opens storage at startup and checks it against the previous process's shutdown marker and
 * watermark. The marker is removed before anything is written, so it is trusted only once.
 */
import { StoreError } from '../../base/errors.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import { type BatchCheckResult, checkBatchRows } from './open-check.ts';
import { damagedFileError } from './open-failure.ts';
import {
  readShutdownState,
  removeShutdownMarker,
  type ShutdownMarker,
  singleNodeFileName,
} from './shutdown-marker.ts';
import type { OpenMode, OpenResult, Storage } from './storage.ts';

export interface OpenReport {
  readonly created: boolean;
  readonly lastBatch: number;
  /** Upper bound on every timestamp that this node has issued. */
  readonly ceiling: Timestamp;
  /**
   * Number of acknowledged batches that are missing. `Store.verified` reports the loss of
   * individual records.
   */
  readonly lost: number;
  readonly problems: readonly string[];
  /** Set if the previous process shut down cleanly and storage is unchanged since then. */
  readonly marker: ShutdownMarker | undefined;
}

export interface StartupOpenResult {
  readonly report: OpenReport;
  readonly check: BatchCheckResult;
  /** The entries of `report.problems` that did not come from `check`. */
  readonly damaged: readonly string[];
  /** Set if storage was opened read-only because the disk is full. */
  readonly full: StoreError | undefined;
}

export interface StartupOpenDeps {
  /** See `StoreOptions`. */
  readonly salvages: boolean;
  open(purpose: OpenMode): Promise<OpenResult>;
  /** Frees the space reserved for recovering from a full disk. */
  releaseBallast(): Promise<void>;
}

/** Opens and checks storage. Closes it again if a check throws. */
export async function openStorageAtStartup(
  storage: Storage,
  system: System,
  deps: StartupOpenDeps,
): Promise<StartupOpenResult> {
  const { created, dropped, tornBatches, full } = await openWithReadOnlyFallback(system, deps);
  try {
    const { crc32 } = system.hashes;
    const { files } = storage;
    const shutdown = await readShutdownState(files, crc32);
    const check = await checkBatchRows(storage, shutdown.acknowledged, crc32, tornBatches);
    const truncation = deps.salvages ? undefined : truncationError(shutdown.marker, check);
    if (truncation !== undefined && (await files.read(singleNodeFileName)) !== undefined)
      throw truncation;
    await removeShutdownMarker(files);
    const damaged = [...dropped, ...shutdown.problems];
    const report = {
      created,
      lastBatch: check.row.number,
      ceiling: check.row.ceiling,
      lost: check.missing,
      problems: [...damaged, ...check.problems],
      marker: trustedMarker(shutdown.marker, check),
    };
    return { report, check, damaged, full };
  } catch (error) {
    await storage.close();
    throw error;
  }
}

async function openWithReadOnlyFallback(
  { log }: System,
  deps: StartupOpenDeps,
): Promise<OpenResult & { readonly full?: StoreError }> {
  try {
    return await deps.open('writes');
  } catch (error) {
    if (!(error instanceof StoreError) || error.code !== 'full') throw error;
    log.warning('disk is full; opening storage read-only');
    await deps.releaseBallast();
    return { ...(await deps.open('reads')), full: error };
  }
}

/**
 * Returns an error if storage ends before the batch named in the shutdown marker. A power failure
 * can lose the last writes, but a clean shutdown syncs them all, so the files must have been
 * altered.
 */
function truncationError(
  marker: ShutdownMarker | undefined,
  { lastNumber }: BatchCheckResult,
): StoreError | undefined {
  if (marker === undefined || lastNumber >= marker.lastBatch) return undefined;
  const detail = `it ends at batch ${lastNumber}, but was shut down at batch ${marker.lastBatch}`;
  return damagedFileError('level', detail);
}

function trustedMarker(
  marker: ShutdownMarker | undefined,
  check: BatchCheckResult,
): ShutdownMarker | undefined {
  if (marker === undefined) return undefined;
  return marker.lastBatch === check.lastNumber && check.missing === 0 ? marker : undefined;
}
