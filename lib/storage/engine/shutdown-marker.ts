/**
 * Marker files that record how the previous process exited.
 *
 * The *clean shutdown marker* is the last thing written and synced at shutdown. The next process
 * durably removes it before serving clients. An epoch may continue across a restart only if the
 * marker is present (rule: actor lifetime), so a doubtful marker is treated as missing.
 *
 * The *watermark* holds the number of the last acknowledged batch. It is written after the
 * acknowledgements, without fsync. It survives a process crash, and is ahead of the log only if the
 * log has lost its tail.
 *
 * The *unread* file exists from opening until the first full scan completes. A process that dies in
 * that window may have been aborted by LevelDB because of corruption that the next start would hit
 * too.
 */
import { readTimestamp, timestampBytes, writeTimestamp } from '../../base/bytes.ts';
import { StoreError } from '../../base/errors.ts';
import type { System, Timer } from '../../base/runtime/interfaces.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import { buildChecksummedRow, type Crc32, isRowIntact, rowBodyEnd, rowBodyStart } from './row.ts';
import type { DataFiles } from './storage.ts';

export interface ShutdownMarker {
  readonly epoch: number;
  readonly lastBatch: number;
  readonly lastTimestamp: Timestamp;
  readonly bootNonce: number;
}

/**
 * Name of the file that exists only while this node is the sole member of its ring
 * (cluster/membership/identity-backup.ts). Such a node cannot recover lost data from other replicas.
 */
export const singleNodeFileName = 'identity';
export const shutdownMarkerFileName = 'clean-stop';
export const unverifiedMarkerFileName = 'unread';
const watermarkName = 'watermark';
const markerBytes = 3 * 6 + timestampBytes;
const watermarkBytes = 2 * 6;
const watermarkPeriodMs = 250;

export function writeShutdownMarker(
  files: DataFiles,
  marker: ShutdownMarker,
  crc32: Crc32,
): Promise<void> {
  const bytes = buildChecksummedRow(
    Buffer.from(shutdownMarkerFileName),
    markerBytes,
    (target, offset) => {
      let at = target.writeUIntBE(marker.epoch, offset, 6);
      at = target.writeUIntBE(marker.lastBatch, at, 6);
      at = target.writeUIntBE(marker.bootNonce, at, 6);
      writeTimestamp(target, marker.lastTimestamp, at);
    },
    crc32,
  );
  return files.write(shutdownMarkerFileName, bytes, true);
}

export interface ShutdownState {
  readonly marker: ShutdownMarker | undefined;
  /** Number of the last batch known to have been acknowledged, or 0 if unknown. */
  readonly acknowledged: number;
  readonly problems: readonly string[];
}

/**
 * Reads the shutdown marker and watermark of the previous process. A corrupt file is reported and
 * treated as missing.
 */
export async function readShutdownState(files: DataFiles, crc32: Crc32): Promise<ShutdownState> {
  const watermark = await readWatermark(files, crc32);
  const found = await readMarker(files, crc32);
  const marker = found === 'damaged' ? undefined : found;
  return {
    marker,
    acknowledged: Math.max(watermark === 'damaged' ? 0 : watermark, marker?.lastBatch ?? 0),
    problems: [
      ...(watermark === 'damaged' ? ['the watermark is damaged'] : []),
      ...(found === 'damaged' ? ['the clean shutdown marker is damaged'] : []),
    ],
  };
}

/** Returns 'damaged' if the marker exists but is invalid. */
async function readMarker(
  files: DataFiles,
  crc32: Crc32,
): Promise<ShutdownMarker | 'damaged' | undefined> {
  const bytes = await files.read(shutdownMarkerFileName);
  if (bytes === undefined) return undefined;
  if (!isValidFile(shutdownMarkerFileName, bytes, markerBytes, crc32)) return 'damaged';
  return {
    epoch: bytes.readUIntBE(rowBodyStart, 6),
    lastBatch: bytes.readUIntBE(rowBodyStart + 6, 6),
    bootNonce: bytes.readUIntBE(rowBodyStart + 12, 6),
    lastTimestamp: readTimestamp(bytes, rowBodyStart + 18),
  };
}

/** Removes the marker and syncs the removal to disk. */
export function removeShutdownMarker(files: DataFiles): Promise<void> {
  return files.remove(shutdownMarkerFileName);
}

/**
 * Treats an empty file as missing: some file systems leave one when power fails after an unsynced
 * replacement.
 */
async function readWatermark(files: DataFiles, crc32: Crc32): Promise<number | 'damaged'> {
  const bytes = await files.read(watermarkName);
  if (bytes === undefined || bytes.length === 0) return 0;
  if (!isValidFile(watermarkName, bytes, watermarkBytes, crc32)) return 'damaged';
  return bytes.readUIntBE(rowBodyStart + 6, 6);
}

function isValidFile(name: string, bytes: Buffer, bodyBytes: number, crc32: Crc32): boolean {
  return (
    isRowIntact(Buffer.from(name), bytes, crc32) && rowBodyEnd(bytes) === rowBodyStart + bodyBytes
  );
}

/**
 * Persists the number of the last acknowledged batch, at most four times a second and one write at
 * a time.
 */
export class BatchWatermark {
  readonly #files: DataFiles;
  readonly #system: System;
  readonly #bootNonce: number;
  #acknowledged = 0;
  #written = 0;
  #writing: Promise<void> | undefined;
  #cooldown: Timer | undefined;
  #stopped = false;

  constructor(files: DataFiles, system: System, bootNonce: number) {
    this.#files = files;
    this.#system = system;
    this.#bootNonce = bootNonce;
  }

  advance(acknowledged: number): void {
    this.#acknowledged = acknowledged;
    if (this.#writing === undefined && this.#cooldown === undefined) this.#startWrite();
  }

  /** Writes the final watermark. No write is in flight once this resolves. */
  async stop(): Promise<void> {
    this.#stopped = true;
    this.#cooldown?.cancel();
    await this.#writing;
    if (this.#written < this.#acknowledged) await this.#write(this.#acknowledged);
  }

  #startWrite(): void {
    if (this.#stopped || this.#written === this.#acknowledged) return;
    this.#writing = this.#write(this.#acknowledged).then(() => {
      this.#writing = undefined;
      if (this.#stopped) return;
      this.#cooldown = this.#system.timers.after(watermarkPeriodMs, () => {
        this.#cooldown = undefined;
        this.#startWrite();
      });
    });
  }

  /** Failures are only logged, because a stale watermark is harmless. */
  async #write(acknowledged: number): Promise<void> {
    const bytes = buildChecksummedRow(
      Buffer.from(watermarkName),
      watermarkBytes,
      (target, offset) => {
        target.writeUIntBE(this.#bootNonce, offset, 6);
        target.writeUIntBE(acknowledged, offset + 6, 6);
      },
      this.#system.hashes.crc32,
    );
    try {
      await this.#files.write(watermarkName, bytes, false);
      this.#written = acknowledged;
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      this.#system.log.verbose('the watermark could not be written', { code: error.code });
    }
  }
}
