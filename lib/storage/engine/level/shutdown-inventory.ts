/**
 * Records the lengths and checksums of LevelDB's files at a clean shutdown. LevelDB cannot detect a
 * truncated log, or a newer log left next to a restored backup, and would serve stale values and
 * deleted keys. Startup therefore checks the files against this inventory before LevelDB modifies
 * them.
 *
 * The inventory also lists the marker of the same shutdown. Opening storage always removes that
 * marker, so a stale inventory is never used.
 *
 *   file = a checksummed row: lines of `name length crc32`
 */

import { damagedFileError, OpenError } from '../open-failure.ts';
import { buildChecksummedRow, type Crc32, isRowIntact, rowBodyEnd, rowBodyStart } from '../row.ts';
import { shutdownMarkerFileName, singleNodeFileName } from '../shutdown-marker.ts';
import type { DataFiles } from '../storage.ts';

const listName = 'clean-files';
const listKey = Buffer.from(listName);
const enginePattern = /^(?:CURRENT|MANIFEST-\d+|\d+\.log)$/;
const logPattern = /^level\/(\d+)\.log$/;

interface InventoryEntry {
  readonly name: string;
  readonly bytes: number;
  readonly crc: number;
}

/**
 * The inventory is stored in the data directory. LevelDB's files are in its `level` subdirectory.
 */
export class ShutdownInventory {
  readonly #files: DataFiles;
  readonly #engineFiles: Pick<DataFiles, 'names'>;
  readonly #crc32: Crc32;
  /** The shutdown marker that was present at startup. */
  #startupMarker: InventoryEntry | undefined;

  constructor(files: DataFiles, engineFiles: Pick<DataFiles, 'names'>, crc32: Crc32) {
    this.#files = files;
    this.#engineFiles = engineFiles;
    this.#crc32 = crc32;
  }

  /**
   * Writes the inventory. Call after closing LevelDB. Does nothing unless this process has written
   * a shutdown marker.
   */
  async write(): Promise<void> {
    const marker = await this.#read(shutdownMarkerFileName);
    if (marker === undefined || marker.crc === this.#startupMarker?.crc) return;
    const entries = [marker];
    for (const name of await this.#engineNames()) {
      const file = await this.#read(name);
      if (file !== undefined) entries.push(file);
    }
    const body = Buffer.from(
      entries.map(({ name, bytes, crc }) => `${name} ${bytes} ${crc}\n`).join(''),
    );
    const row = buildChecksummedRow(
      listKey,
      body.length,
      (to, at) => to.set(body, at),
      this.#crc32,
    );
    await this.#files.write(listName, row, true);
  }

  /**
   * In a single-node ring, throws `cannot-open` if the files have changed since the clean shutdown.
   */
  async check(): Promise<void> {
    const present = await this.#read(shutdownMarkerFileName);
    this.#startupMarker = present;
    if ((await this.#files.read(singleNodeFileName)) === undefined) return;
    const [marker, ...listed] = await this.#readEntries();
    if (marker === undefined || present === undefined) return;
    // The marker is from a later shutdown, by a release that does not write an inventory.
    if (present.bytes === marker.bytes && present.crc !== marker.crc) return;
    for (const file of [marker, ...listed]) assertUnchanged(file, await this.#read(file.name));
    const newest = Math.max(...listed.map(({ name }) => logNumber(name)));
    const newerLog = (await this.#engineNames()).find((name) => logNumber(name) > newest);
    if (newerLog !== undefined) {
      throw new OpenError(
        `${newerLog} is newer than the other files`,
        'empty the data directory before restoring a backup into it',
      );
    }
  }

  /** Deletes the inventory. Call before LevelDB opens and modifies its files. */
  async remove(): Promise<void> {
    if ((await this.#files.read(listName)) !== undefined) await this.#files.remove(listName);
  }

  async #readEntries(): Promise<readonly InventoryEntry[]> {
    const row = await this.#files.read(listName);
    if (row === undefined) return [];
    if (!isRowIntact(listKey, row, this.#crc32))
      throw damagedFileError(listName, 'it fails its checksum');
    const lines = row.toString('latin1', rowBodyStart, rowBodyEnd(row)).trimEnd().split('\n');
    return lines.map((line) => {
      const [name = '', bytes, crc] = line.split(' ');
      return { name, bytes: Number(bytes), crc: Number(crc) };
    });
  }

  async #engineNames(): Promise<readonly string[]> {
    const names = await this.#engineFiles.names();
    return names.filter((name) => enginePattern.test(name)).map((name) => `level/${name}`);
  }

  async #read(name: string): Promise<InventoryEntry | undefined> {
    const bytes = await this.#files.read(name);
    return bytes && { name, bytes: bytes.length, crc: this.#crc32(bytes) };
  }
}

/** Returns the number in a LevelDB log file name, or -1 for any other file. */
function logNumber(name: string): number {
  return Number(logPattern.exec(name)?.[1] ?? -1);
}

function assertUnchanged(listed: InventoryEntry, present: InventoryEntry | undefined): void {
  const { name, bytes, crc } = listed;
  if (present === undefined) throw damagedFileError(name, 'it is missing');
  if (present.bytes < bytes) throw damagedFileError(name, 'it is truncated');
  if (present.bytes > bytes || present.crc !== crc) throw damagedFileError(name, 'it has changed');
}
