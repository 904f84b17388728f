/**
 * Writes dated backups into `backup-dir` and deletes the oldest.
 *
 * Invariant: a file is deleted only after a newer backup is durable, and only if this node wrote it.
 * The `last-backup` record in the data directory lists those files with the random IDs in their
 * headers. Losing the record is safe: the existing backups are then kept.
 */

import { RedisError, StoreError } from '../../base/errors.ts';
import { noop } from '../../base/maybe-promise.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import { formatHumanSize } from '../../base/units.ts';
import { readDumpHeader, writeDumpFile } from '../../storage/dumps/dump-io.ts';
import {
  decodeSaveRecord,
  dumpIdBytes,
  encodeSaveRecord,
  type SaveRecord,
} from '../../storage/dumps/save-record.ts';
import type { DataFiles } from '../../storage/engine/storage.ts';

export interface BackupLocation {
  readonly files: DataFiles;
  /** Creates the directory if it is missing. */
  prepare(): Promise<void>;
  sizeOf(name: string): Promise<number | undefined>;
}

export interface BackupDirectoryDeps {
  readonly system: System;
  readonly dataFiles: DataFiles;
  readonly location: BackupLocation;
  readonly nodeId: string;
  /** A backup fails rather than leave less, because it may share its disk with the data. */
  minFreeBytes(): number;
}

/** Yields a dump whose header contains `id`. */
export type BackupSource = (id: string) => AsyncIterable<Buffer>;

const recordName = 'last-backup';

export class BackupDirectory {
  /** The size of the last good backup, or 0 if it is unknown. */
  lastBytes = 0;
  readonly #deps: BackupDirectoryDeps;
  #record: SaveRecord | undefined;

  constructor(deps: BackupDirectoryDeps) {
    this.#deps = deps;
  }

  /** The wall-clock time at which the last good backup began. */
  get lastAtMs(): number | undefined {
    return this.#record?.savedAtMs;
  }

  /** Reads the record of earlier backups. */
  async recover(): Promise<void> {
    const { dataFiles, location, system } = this.#deps;
    const bytes = await dataFiles.read(recordName).catch(() => Buffer.alloc(0));
    if (bytes === undefined) return;
    this.#record = decodeSaveRecord(bytes);
    const [name] = this.#record?.dumps.at(-1) ?? [];
    if (name === undefined) {
      system.log.warning('ignoring a backup record that is damaged or has an unknown version', {
        file: recordName,
      });
      return;
    }
    // Not awaited, because an unresponsive network mount must not delay startup.
    location.sizeOf(name).then((size = 0) => {
      this.lastBytes ||= size;
    }, noop);
  }

  /** Writes a backup, retains the newest `keep`, and returns its name. One call at a time. */
  async write(source: BackupSource, keep: number): Promise<string> {
    const { location, system, nodeId } = this.#deps;
    const savedAtMs = system.clock.wallMs();
    const id = system.random.bytes(dumpIdBytes).toString('hex');
    const name = `redynamo-${formatUtc(savedAtMs)}-${id.slice(0, 8)}.rdb`;
    // One name per node, so that the next backup replaces what a crash has left.
    const temporary = `.redynamo-${nodeId}.tmp`;
    await location.prepare();
    try {
      const bytes = await writeDumpFile(
        location.files,
        temporary,
        this.#whileSpaceLasts(source(id)),
      );
      await location.files.rename(temporary, name);
      this.lastBytes = bytes;
    } catch (error) {
      await location.files.remove(temporary).catch(noop);
      throw error;
    }
    const older = await this.#prune(this.#record?.dumps ?? [], keep - 1);
    await this.#save({ savedAtMs, dumps: [...older, [name, id]] });
    return name;
  }

  async *#whileSpaceLasts(chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
    const { location, minFreeBytes } = this.#deps;
    for await (const chunk of chunks) {
      if ((await location.files.freeBytes()) - chunk.length < minFreeBytes()) {
        throw new RedisError(
          `ERR backup-dir has less than ${formatHumanSize(minFreeBytes())} of free space`,
        );
      }
      yield chunk;
    }
  }

  /** Returns the backups that remain. Files that were removed or replaced do not count. */
  async #prune(backups: SaveRecord['dumps'], keep: number): Promise<SaveRecord['dumps']> {
    const { location, system } = this.#deps;
    const remaining = new Map(backups);
    let intact = 0;
    for (const [name, id] of backups.toReversed()) {
      try {
        const isOwn =
          (await location.sizeOf(name)) !== undefined &&
          (await readDumpHeader(location.files, name)).includes(id);
        if (isOwn) intact += 1;
        if (isOwn && intact <= keep) continue;
        if (isOwn) await location.files.remove(name);
        remaining.delete(name);
      } catch (error) {
        if (!(error instanceof StoreError || error instanceof RedisError)) throw error;
        system.log.warning('could not apply backup-keep to a file', {
          file: name,
          error: error.message,
        });
      }
    }
    return [...remaining];
  }

  /** The backup is already in place, so a failure here does not fail it. */
  async #save(record: SaveRecord): Promise<void> {
    try {
      await this.#deps.dataFiles.write(recordName, encodeSaveRecord(record), true);
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      this.#deps.system.log.warning('could not record the backup', { error: error.message });
    }
    this.#record = record;
  }
}

/** Returns the basic ISO 8601 form, such as `20260131T235959Z`. */
function formatUtc(atMs: number): string {
  const parts = new Intl.DateTimeFormat('en-US', {
    timeZone: 'UTC',
    hourCycle: 'h23',
    year: 'numeric',
    month: '2-digit',
    day: '2-digit',
    hour: '2-digit',
    minute: '2-digit',
    second: '2-digit',
  }).formatToParts(atMs);
  const { year, month, day, hour, minute, second } = Object.fromEntries(
    parts.map(({ type, value }) => [type, value]),
  );
  return `${year}${month}${day}T${hour}${minute}${second}Z`;
}
