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
import type { System, Timer } from '../../base/runtime/ports.ts';
import type { Timestamp } from '../../model/causal/stamp-clock.ts';
import { bodyEnd, bodyStart, type Crc32, isSound, sealRow } from './row.ts';
import type { SmallFiles } from './storage.ts';

export interface CleanStop {
  readonly epoch: number;
  readonly lastBatch: number;
  readonly lastStamp: Timestamp;
  readonly bootNonce: number;
}

/**
 * Name of the file that exists only while this node is the sole member of its ring
 * (cluster/membership/spare-identity.ts). Such a node cannot recover lost data from other replicas.
 */
export const aloneName = 'identity';
export const markerName = 'clean-stop';
export const unreadName = 'unread';
const watermarkName = 'watermark';
const markerBytes = 3 * 6 + timestampBytes;
const watermarkBytes = 2 * 6;
const watermarkPeriodMs = 250;

export function writeMarker(files: SmallFiles, marker: CleanStop, crc32: Crc32): Promise<void> {
  const bytes = sealRow(
    Buffer.from(markerName),
    markerBytes,
    (target, offset) => {
      let at = target.writeUIntBE(marker.epoch, offset, 6);
      at = target.writeUIntBE(marker.lastBatch, at, 6);
      at = target.writeUIntBE(marker.bootNonce, at, 6);
      writeTimestamp(target, marker.lastStamp, at);
    },
    crc32,
  );
  return files.write(markerName, bytes, true);
}

export interface Remains {
  readonly marker: CleanStop | undefined;
  /** Number of the last batch known to have been acknowledged, or 0 if unknown. */
  readonly acknowledged: number;
  readonly problems: readonly string[];
}

/**
 * Reads the shutdown marker and watermark of the previous process. A corrupt file is reported and
 * treated as missing.
 */
export async function readRemains(files: SmallFiles, crc32: Crc32): Promise<Remains> {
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
  files: SmallFiles,
  crc32: Crc32,
): Promise<CleanStop | 'damaged' | undefined> {
  const bytes = await files.read(markerName);
  if (bytes === undefined) return undefined;
  if (!isWhole(markerName, bytes, markerBytes, crc32)) return 'damaged';
  return {
    epoch: bytes.readUIntBE(bodyStart, 6),
    lastBatch: bytes.readUIntBE(bodyStart + 6, 6),
    bootNonce: bytes.readUIntBE(bodyStart + 12, 6),
    lastStamp: readTimestamp(bytes, bodyStart + 18),
  };
}

/** Removes the marker and syncs the removal to disk. */
export function removeMarker(files: SmallFiles): Promise<void> {
  return files.remove(markerName);
}

/**
 * Treats an empty file as missing: some file systems leave one when power fails after an unsynced
 * replacement.
 */
async function readWatermark(files: SmallFiles, crc32: Crc32): Promise<number | 'damaged'> {
  const bytes = await files.read(watermarkName);
  if (bytes === undefined || bytes.length === 0) return 0;
  if (!isWhole(watermarkName, bytes, watermarkBytes, crc32)) return 'damaged';
  return bytes.readUIntBE(bodyStart + 6, 6);
}

function isWhole(name: string, bytes: Buffer, bodyBytes: number, crc32: Crc32): boolean {
  return isSound(Buffer.from(name), bytes, crc32) && bodyEnd(bytes) === bodyStart + bodyBytes;
}

/**
 * Persists the number of the last acknowledged batch, at most four times a second and one write at
 * a time.
 */
export class Watermark {
  readonly #files: SmallFiles;
  readonly #system: System;
  readonly #bootNonce: number;
  #acknowledged = 0;
  #written = 0;
  #writing: Promise<void> | undefined;
  #pause: Timer | undefined;
  #stopped = false;

  constructor(files: SmallFiles, system: System, bootNonce: number) {
    this.#files = files;
    this.#system = system;
    this.#bootNonce = bootNonce;
  }

  note(acknowledged: number): void {
    this.#acknowledged = acknowledged;
    if (this.#writing === undefined && this.#pause === undefined) this.#begin();
  }

  /** Writes the final watermark. No write is in flight once this resolves. */
  async stop(): Promise<void> {
    this.#stopped = true;
    this.#pause?.cancel();
    await this.#writing;
    if (this.#written < this.#acknowledged) await this.#write(this.#acknowledged);
  }

  #begin(): void {
    if (this.#stopped || this.#written === this.#acknowledged) return;
    this.#writing = this.#write(this.#acknowledged).then(() => {
      this.#writing = undefined;
      if (this.#stopped) return;
      this.#pause = this.#system.timers.after(watermarkPeriodMs, () => {
        this.#pause = undefined;
        this.#begin();
      });
    });
  }

  /** Failures are only logged, because a stale watermark is harmless. */
  async #write(acknowledged: number): Promise<void> {
    const bytes = sealRow(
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
