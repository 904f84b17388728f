/**
 * Opens storage at startup and checks it against the previous process's shutdown marker and
 * watermark. The marker is removed before anything is written, so it is trusted only once.
 */
import { StoreError } from '../../base/errors.ts';
import type { System } from '../../base/runtime/ports.ts';
import type { Timestamp } from '../../model/causal/stamp-clock.ts';
import { aloneName, type CleanStop, readRemains, removeMarker } from './clean-stop.ts';
import { checkBatchRows, type OpenCheck } from './open-check.ts';
import { damagedFileError } from './open-failure.ts';
import type { OpenNotes, Purpose, Storage } from './storage.ts';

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
  readonly marker: CleanStop | undefined;
}

export interface FirstOpen {
  readonly report: OpenReport;
  readonly check: OpenCheck;
  /** The entries of `report.problems` that did not come from `check`. */
  readonly damaged: readonly string[];
  /** Set if storage was opened read-only because the disk is full. */
  readonly full: StoreError | undefined;
}

export interface FirstOpenPorts {
  /** See `StoreOptions`. */
  readonly salvages: boolean;
  open(purpose: Purpose): Promise<OpenNotes>;
  /** Frees the space reserved for recovering from a full disk. */
  makeRoom(): Promise<void>;
}

/** Opens and checks storage. Closes it again if a check throws. */
export async function openFirst(
  storage: Storage,
  system: System,
  ports: FirstOpenPorts,
): Promise<FirstOpen> {
  const { created, dropped, tornOff, full } = await openAsPossible(system, ports);
  try {
    const { crc32 } = system.hashes;
    const { files } = storage;
    const left = await readRemains(files, crc32);
    const check = await checkBatchRows(storage, left.acknowledged, crc32, tornOff);
    const cut = ports.salvages ? undefined : cutOf(left.marker, check);
    if (cut !== undefined && (await files.read(aloneName)) !== undefined) throw cut;
    await removeMarker(files);
    const damaged = [...dropped, ...left.problems];
    const report = {
      created,
      lastBatch: check.row.number,
      ceiling: check.row.ceiling,
      lost: check.missing,
      problems: [...damaged, ...check.problems],
      marker: trusted(left.marker, check),
    };
    return { report, check, damaged, full };
  } catch (error) {
    await storage.close();
    throw error;
  }
}

async function openAsPossible(
  { log }: System,
  ports: FirstOpenPorts,
): Promise<OpenNotes & { readonly full?: StoreError }> {
  try {
    return await ports.open('writes');
  } catch (error) {
    if (!(error instanceof StoreError) || error.code !== 'full') throw error;
    log.warning('disk is full; opening storage read-only');
    await ports.makeRoom();
    return { ...(await ports.open('reads')), full: error };
  }
}

/**
 * Returns an error if storage ends before the batch named in the shutdown marker. A power failure
 * can lose the last writes, but a clean shutdown syncs them all, so the files must have been
 * altered.
 */
function cutOf(marker: CleanStop | undefined, { lastNumber }: OpenCheck): StoreError | undefined {
  if (marker === undefined || lastNumber >= marker.lastBatch) return undefined;
  const what = `it ends at batch ${lastNumber}, but was shut down at batch ${marker.lastBatch}`;
  return damagedFileError('level', what);
}

function trusted(marker: CleanStop | undefined, check: OpenCheck): CleanStop | undefined {
  if (marker === undefined) return undefined;
  return marker.lastBatch === check.lastNumber && check.missing === 0 ? marker : undefined;
}
