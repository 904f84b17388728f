/**
 * Writes dump files into the data directory.
 *
 * Invariant: a new dump replaces only the dump that this node last wrote under the same name,
 * recognized by a random id in its header. Any other dump may be the only copy of its data, so it
 * is renamed first. That includes loaded dumps, because a load can skip keys.
 */

import { RedisError, StoreError } from '../../base/errors.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import { isDumpFile, isOwnDumpFile } from '../../redis/rdb/dump-file.ts';
import type { DataFiles } from '../engine/storage.ts';
import { readDumpHeader, writeDumpFile } from './dump-io.ts';
import {
  type DumpDraft,
  decodeSaveRecord,
  dumpIdBytes,
  encodeSaveRecord,
  type SaveRecord,
  saveRecordName,
  withDump,
} from './save-record.ts';

export interface DumpSource {
  /** The contents of the file. */
  chunks(draft: DumpDraft): AsyncIterable<Buffer>;
  /** Called after the last chunk. True if damaged records may have been left out. */
  isIncomplete(): boolean;
}

/** The `ctime` field up to its value, a 32-bit count of seconds. */
const ctimePrefix = Buffer.from('\xfa\x05ctime\xc2', 'latin1');
const temporaryName = /^redynamo-save-[0-9a-f]{16}\.tmp$/;
/** The node creates and removes these files as it runs, so a dump there would not last. */
const reservedName =
  /^(ballast|clean-(files|stop)|commit-log-\d+|hash-trees|identity|import-state|last-(backup|save)|unread|watermark)$/;

export class DumpDirectory {
  readonly #files: DataFiles;
  readonly #system: System;
  #record: SaveRecord | undefined;

  constructor(files: DataFiles, system: System) {
    this.#files = files;
    this.#system = system;
  }

  /** Wall-clock time of the last completed dump; undefined if there has been none. */
  get savedAtMs(): number | undefined {
    return this.#record?.savedAtMs;
  }

  /** Reads the record of earlier saves and removes the temporary files of interrupted ones. */
  async recover(dbfilename: string): Promise<void> {
    try {
      const names = await this.#files.names();
      if (names.includes(saveRecordName)) await this.#readRecord();
      else if (names.includes(dbfilename)) await this.#readLegacyTime(dbfilename);
      for (const name of names) if (temporaryName.test(name)) await this.#files.remove(name);
    } catch (error) {
      if (!(error instanceof StoreError || error instanceof RedisError)) throw error;
      this.#system.log.warning('could not inspect earlier dumps', { error: error.message });
    }
  }

  async #readRecord(): Promise<void> {
    const bytes = await this.#files.read(saveRecordName);
    this.#record = bytes && decodeSaveRecord(bytes);
    if (this.#record !== undefined) return;
    this.#system.log.warning('ignoring a save record that is damaged or has an unknown version', {
      file: saveRecordName,
    });
  }

  /** Earlier versions kept no record, but their dumps carry a creation time. */
  async #readLegacyTime(name: string): Promise<void> {
    const header = await readDumpHeader(this.#files, name);
    const at = header.indexOf(ctimePrefix);
    const valueAt = at + ctimePrefix.length;
    if (!isOwnDumpFile(header) || at < 0 || valueAt + 4 > header.length) return;
    this.#record = { savedAtMs: header.readInt32LE(valueAt) * 1000, dumps: [] };
  }

  /** The dump is durable under `name` when this resolves. One call at a time. */
  async write(name: string, source: DumpSource): Promise<DumpDraft> {
    if (reservedName.test(name.replace(/\.tmp$/, '')) || temporaryName.test(name)) {
      throw new RedisError(`ERR ${name} is reserved by the server: set dbfilename to another name`);
    }
    // Fail early. The check is repeated at the end, because a file may appear in the meantime.
    if ((await this.#files.names()).includes(name)) await this.#requireDump(name);
    const id = this.#system.random.bytes(dumpIdBytes).toString('hex');
    const temporary = `redynamo-save-${id}.tmp`;
    const draft = { id };
    try {
      await writeDumpFile(this.#files, temporary, source.chunks(draft));
      await this.#preserveExisting(name, source.isIncomplete());
      await this.#files.rename(temporary, name);
    } catch (error) {
      await this.#files.remove(temporary);
      throw error;
    }
    await this.#recordSave(name, id);
    return draft;
  }

  async #preserveExisting(name: string, isIncomplete: boolean): Promise<void> {
    const { log } = this.#system;
    const names = new Set(await this.#files.names());
    if (!names.has(name)) return;
    const header = await this.#requireDump(name);
    const beforeDamage = `${name}.before-damage`;
    if (isIncomplete && !names.has(beforeDamage)) {
      await this.#files.rename(name, beforeDamage);
      log.warning('kept the previous dump because the new one may lack corrupt or lost records', {
        file: beforeDamage,
      });
      return;
    }
    if (this.#record?.dumps.some(([file, id]) => file === name && header.includes(id))) return;
    let number = 1;
    while (names.has(`${name}.kept-${number}`)) number += 1;
    const keptAs = `${name}.kept-${number}`;
    await this.#files.rename(name, keptAs);
    log.warning("renamed an existing dump because it is not from this node's last save", {
      file: name,
      keptAs,
    });
  }

  /** Returns the header. Other files, such as a configuration file, must not even be renamed. */
  async #requireDump(name: string): Promise<Buffer> {
    const header = await readDumpHeader(this.#files, name);
    if (header.length === 0 || isDumpFile(header)) return header;
    throw new RedisError(
      `ERR ${name} already exists and is not a dump: set dbfilename to another name`,
    );
  }

  /** The dump is already in place, so a failure here does not fail the save. */
  async #recordSave(name: string, id: string): Promise<void> {
    const record = withDump(this.#record, name, id, this.#system.clock.wallMs());
    try {
      await this.#files.write(saveRecordName, encodeSaveRecord(record), true);
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      this.#system.log.warning('could not record the time of the save', { error: error.message });
    }
    this.#record = record;
  }
}
