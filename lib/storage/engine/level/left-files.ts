/**
 * The list of what a clean stop has left: files of the engine with their lengths and checksums. A
 * log that was cut short, or one of a later moment beside an older copy, looks sound to the engine:
 * it would serve old values and deleted keys. So an opening compares first, before the engine
 * changes anything.
 *
 * The list speaks of the marker of the same stop, too. Whatever opens the storage removes that one,
 * so a list never outlives what it says.
 *
 *   file = a sealed row: lines of `name length crc32`
 */
import { StoreError } from '../../../base/errors.ts';
import { aloneName, markerName } from '../clean-stop.ts';
import { bodyEnd, bodyStart, type Crc32, isSound, sealRow } from '../row.ts';
import type { SmallFiles } from '../storage.ts';

const listName = 'clean-files';
const listKey = Buffer.from(listName);
const enginePattern = /^(?:CURRENT|MANIFEST-\d+|\d+\.log)$/;
const logPattern = /^level\/(\d+)\.log$/;

interface LeftFile {
  readonly name: string;
  readonly bytes: number;
  readonly crc: number;
}

/** In the data directory, which has those of the engine in `level`. */
export class LeftFiles {
  readonly #files: SmallFiles;
  readonly #engineFiles: Pick<SmallFiles, 'names'>;
  readonly #crc32: Crc32;
  /** The marker that the opening has found. */
  #found: LeftFile | undefined;

  constructor(files: SmallFiles, engineFiles: Pick<SmallFiles, 'names'>, crc32: Crc32) {
    this.#files = files;
    this.#engineFiles = engineFiles;
    this.#crc32 = crc32;
  }

  /** To be called when the engine is closed; without a marker of this stop nothing is noted. */
  async note(): Promise<void> {
    const marker = await this.#read(markerName);
    if (marker === undefined || marker.crc === this.#found?.crc) return;
    const left = [marker];
    for (const name of await this.#engineNames()) {
      const file = await this.#read(name);
      if (file !== undefined) left.push(file);
    }
    const body = Buffer.from(
      left.map(({ name, bytes, crc }) => `${name} ${bytes} ${crc}\n`).join(''),
    );
    const row = sealRow(listKey, body.length, (to, at) => to.set(body, at), this.#crc32);
    await this.#files.write(listName, row, true);
  }

  /** Throws `cannot-open` if the files of a node alone are not as they were left. */
  async check(): Promise<void> {
    const present = await this.#read(markerName);
    this.#found = present;
    if ((await this.#files.read(aloneName)) === undefined) return;
    const [marker, ...listed] = await this.#listed();
    if (marker === undefined || present === undefined) return;
    // Another stop, of a version that writes no list.
    if (present.bytes === marker.bytes && present.crc !== marker.crc) return;
    for (const file of [marker, ...listed]) compare(file, await this.#read(file.name));
    const newest = Math.max(...listed.map(({ name }) => logNumber(name)));
    const later = (await this.#engineNames()).find((name) => logNumber(name) > newest);
    if (later !== undefined) {
      throw new StoreError('cannot-open', `${later} is of a later moment than the other files`);
    }
  }

  /** Before the engine opens its files, and changes them. */
  async forget(): Promise<void> {
    if ((await this.#files.read(listName)) !== undefined) await this.#files.remove(listName);
  }

  async #listed(): Promise<readonly LeftFile[]> {
    const row = await this.#files.read(listName);
    if (row === undefined) return [];
    if (!isSound(listKey, row, this.#crc32)) throw damaged(listName, 'it is not whole');
    const lines = row.toString('latin1', bodyStart, bodyEnd(row)).trimEnd().split('\n');
    return lines.map((line) => {
      const [name = '', bytes, crc] = line.split(' ');
      return { name, bytes: Number(bytes), crc: Number(crc) };
    });
  }

  async #engineNames(): Promise<readonly string[]> {
    const names = await this.#engineFiles.names();
    return names.filter((name) => enginePattern.test(name)).map((name) => `level/${name}`);
  }

  async #read(name: string): Promise<LeftFile | undefined> {
    const bytes = await this.#files.read(name);
    return bytes && { name, bytes: bytes.length, crc: this.#crc32(bytes) };
  }
}

/** Negative for other files. */
function logNumber(name: string): number {
  return Number(logPattern.exec(name)?.[1] ?? -1);
}

function compare(listed: LeftFile, present: LeftFile | undefined): void {
  const { name, bytes, crc } = listed;
  if (present === undefined) throw damaged(name, 'it is missing');
  if (present.bytes < bytes) throw damaged(name, 'it is cut off');
  if (present.bytes > bytes || present.crc !== crc) throw damaged(name, 'it has changed');
}

function damaged(name: string, what: string): StoreError {
  return new StoreError('cannot-open', `${name} is damaged (${what})`);
}
