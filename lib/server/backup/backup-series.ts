/**
 * Writes dated backups to `backup-dir` and deletes the oldest.
 *
 * Invariant: a backup is deleted only after a newer one is durable, and only if this node wrote it.
 * The `last-backup` record in the data directory lists those backups with the random IDs in their
 * headers. It also names the data directory, so that a copy of the node does not take them for its
 * own. Losing the record is safe: the existing backups are then kept.
 */

import { RedisError, StoreError } from '../../base/errors.ts';
import { noop } from '../../base/maybe-promise.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import {
  type DumpDraft,
  decodeSaveRecord,
  dumpIdBytes,
  encodeSaveRecord,
  type SaveRecord,
} from '../../storage/dumps/save-record.ts';
import type { DataFiles } from '../../storage/engine/storage.ts';
import { type BackupStore, datedBackupName } from './backup-store.ts';

export interface BackupSeriesDeps {
  readonly system: System;
  readonly dataFiles: DataFiles;
  readonly store: BackupStore;
  /** Identifies the data directory. It survives a rename, but a copy has another one. */
  readonly directoryId: string;
}

export type BackupSource = (draft: DumpDraft) => AsyncIterable<Buffer>;

export interface BackupOptions {
  /** The number of backups to retain, including the new one. */
  readonly keep: number;
  readonly isCompressed: boolean;
}

const recordName = 'last-backup';
const noBackups: SaveRecord = { savedAtMs: 0, dumps: [] };

export class BackupSeries {
  /** The size of the last good backup, or 0 if it is unknown. */
  lastBytes = 0;
  readonly #deps: BackupSeriesDeps;
  #record = noBackups;

  constructor(deps: BackupSeriesDeps) {
    this.#deps = deps;
  }

  /** The wall-clock time at which the last good backup began. */
  get lastAtMs(): number | undefined {
    return this.#record.dumps.length === 0 ? undefined : this.#record.savedAtMs;
  }

  /** Reads the record of earlier backups. */
  async recover(): Promise<void> {
    const { dataFiles, directoryId, store, system } = this.#deps;
    const bytes = await dataFiles.read(recordName).catch(() => Buffer.alloc(0));
    if (bytes === undefined) return;
    const record = decodeSaveRecord(bytes);
    if (record === undefined) {
      system.log.warning('ignoring a backup record that is damaged or has an unknown version', {
        file: recordName,
      });
      return;
    }
    // Version 0.3.0 did not record the directory.
    if (record.directoryId === undefined) await this.#save(record);
    else if (record.directoryId === directoryId) this.#record = record;
    else system.log.notice('the data directory is a copy, so its earlier backups will be kept');
    const [name] = this.#record.dumps.at(-1) ?? [];
    if (name === undefined) return;
    // Not awaited, because an unresponsive network mount must not delay startup.
    store.sizeOf(name).then((size = 0) => {
      this.lastBytes ||= size;
    }, noop);
  }

  /** Writes a backup, and then deletes the oldest. One call at a time. */
  async write(
    source: BackupSource,
    { keep, isCompressed }: BackupOptions,
  ): Promise<DumpDraft & { readonly name: string }> {
    const { store, system } = this.#deps;
    const { unfinished } = this.#record;
    const savedAtMs = system.clock.wallMs();
    const id = system.random.bytes(dumpIdBytes).toString('hex');
    const draft = { id, name: datedBackupName(savedAtMs, id, isCompressed) };
    // If the store is unreachable, the write reports that.
    if (unfinished !== undefined) await store.discardUnfinished(unfinished).catch(noop);
    await this.#save({ ...this.#record, unfinished: draft.name });
    this.lastBytes = await store.write(draft.name, source(draft));
    const older = await this.#prune(this.#record.dumps, keep - 1);
    await this.#save({ savedAtMs, dumps: [...older, [draft.name, id]] });
    return draft;
  }

  /** Returns the backups that remain. Those that were removed or replaced do not count. */
  async #prune(backups: SaveRecord['dumps'], keep: number): Promise<SaveRecord['dumps']> {
    const { store, system } = this.#deps;
    const remaining = new Map(backups);
    let intact = 0;
    for (const [name, id] of backups.toReversed()) {
      try {
        const isOwn =
          (await store.sizeOf(name)) !== undefined && (await store.readHeader(name)).includes(id);
        if (isOwn) intact += 1;
        if (isOwn && intact <= keep) continue;
        if (isOwn) await store.remove(name);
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

  /** A failure here does not fail the backup. At worst, the node later keeps more than it should. */
  async #save(record: SaveRecord): Promise<void> {
    const { dataFiles, directoryId, system } = this.#deps;
    try {
      await dataFiles.write(recordName, encodeSaveRecord({ ...record, directoryId }), true);
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      system.log.warning('could not record the backup', { error: error.message });
    }
    this.#record = record;
  }
}
