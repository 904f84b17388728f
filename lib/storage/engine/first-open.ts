/**
 * Opens the map when a process starts, and compares it with what the last process has left beside
 * it. The marker of a clean stop is removed before anything is written, so it is believed once.
 */
import { StoreError } from '../../base/errors.ts';
import type { System } from '../../base/runtime/ports.ts';
import type { Stamp } from '../../model/causal/stamp-clock.ts';
import { aloneName, type CleanStop, readRemains, removeMarker } from './clean-stop.ts';
import { checkBatchRows, type OpenCheck } from './open-check.ts';
import type { OpenNotes, Purpose, Storage } from './storage.ts';

export interface OpenReport {
  readonly created: boolean;
  readonly lastBatch: number;
  /** No stamp above this was ever given out. */
  readonly ceiling: Stamp;
  /** How many acknowledged batches are missing; `verified` tells about single records. */
  readonly lost: number;
  readonly problems: readonly string[];
  /** Set if the last process stopped cleanly and the map is as it left it. */
  readonly marker: CleanStop | undefined;
}

export interface FirstOpen {
  readonly report: OpenReport;
  readonly check: OpenCheck;
  /** The problems of the report that the check does not know of. */
  readonly damaged: readonly string[];
  /** Why the map can only be read. */
  readonly full: StoreError | undefined;
}

export interface FirstOpenPorts {
  /** See `StoreOptions`. */
  readonly salvages: boolean;
  open(purpose: Purpose): Promise<OpenNotes>;
  /** Frees what was kept for a full disk. */
  makeRoom(): Promise<void>;
}

/** The map is closed again if this fails. */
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
    log.warning('the disk is full: the storage is opened for reads only');
    await ports.makeRoom();
    return { ...(await ports.open('reads')), full: error };
  }
}

/**
 * After a power cut the last writes may be missing. After a clean stop the disk had all of them, so
 * these files are not what it has left.
 */
function cutOf(marker: CleanStop | undefined, { lastNumber }: OpenCheck): StoreError | undefined {
  if (marker === undefined || lastNumber >= marker.lastBatch) return undefined;
  const what = `it ends at batch ${lastNumber}, the last stop at ${marker.lastBatch}`;
  return new StoreError('cannot-open', `level is damaged (${what})`);
}

function trusted(marker: CleanStop | undefined, check: OpenCheck): CleanStop | undefined {
  if (marker === undefined) return undefined;
  return marker.lastBatch === check.lastNumber && check.missing === 0 ? marker : undefined;
}
