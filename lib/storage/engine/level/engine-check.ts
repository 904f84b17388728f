/**
 * Checks LevelDB's files before LevelDB opens them. Damage that would abort the process is refused
 * here, in one line that names the file and the remedy. Other damage (a wrong value, a lost batch)
 * passes; the checks of `store.ts` find it. Logs must be readable and not repeat themselves:
 * LevelDB verifies their checksums and drops what fails. Reading takes about 3 s a GB, so of a big
 * map only the lengths are checked, unless more is `wanted`: if the last process died before it had
 * read everything once, and may have been aborted by the engine.
 */
import { StoreError } from '../../../base/errors.ts';
import type { SmallFiles } from '../storage.ts';
import type { DiskFiles } from './disk-files.ts';
import { Damage } from './engine-bytes.ts';
import { type LiveTable, Manifest } from './manifest.ts';
import { repetitionIn } from './repeated-log.ts';
import { checkTable } from './table-check.ts';

/** Maps up to this size are always read, which takes a second. */
const smallMapBytesMax = 512 * 1024 * 1024;

/** `files` are those of the engine's directory. */
export async function checkEngine(
  files: Pick<DiskFiles, 'names' | 'read' | 'size'>,
  { wanted, stoppedCleanly }: { readonly wanted: boolean; readonly stoppedCleanly: boolean },
): Promise<void> {
  const manifest = await readManifest(files);
  if (manifest === undefined) return assertNoMap(files);
  await checkLogs(files, stoppedCleanly ? manifest.logNumber : undefined);
  const { tables } = manifest;
  const sumBytes = tables.reduce((sum, { bytes }) => sum + bytes, 0);
  const check = sumBytes > smallMapBytesMax && !wanted ? checkLength : checkOne;
  for (const table of tables) await check(files, table);
}

/** The one in use; undefined: there is no map yet. */
export async function readManifest(files: Pick<SmallFiles, 'read'>): Promise<Manifest | undefined> {
  const name = await manifestName(files);
  if (name === undefined) return undefined;
  const bytes = await files.read(name);
  if (bytes === undefined) throw refusal(name, 'it is missing');
  const manifest = new Manifest();
  refusing(name, () => manifest.take(bytes));
  if (!manifest.isWhole) throw refusal(name, 'it is cut off');
  return manifest;
}

/** Without CURRENT the engine begins a new map, and removes the tables of the one that is there. */
async function assertNoMap(files: Pick<SmallFiles, 'names'>): Promise<void> {
  const names = await files.names();
  if (names.some((name) => /^\d+\.(ldb|log)$/.test(name)))
    throw refusal('CURRENT', 'it is missing');
}

/**
 * The engine takes a log that it cannot open for an empty one, and then removes it. `needed`: the
 * one that is there after a clean stop; after a power cut its name may be lost.
 */
async function checkLogs(
  files: Pick<SmallFiles, 'names' | 'read'>,
  needed: number | undefined,
): Promise<void> {
  const logs = (await files.names()).filter((name) => /^\d+\.log$/.test(name));
  for (const name of logs) {
    const log = await files.read(name);
    if (log !== undefined && repetitionIn(log) !== undefined) {
      throw refusal(name, 'it repeats itself');
    }
  }
  if (needed === undefined || logs.some((name) => Number.parseInt(name, 10) === needed)) return;
  throw refusal(`${String(needed).padStart(6, '0')}.log`, 'it is missing');
}

/** The name of the MANIFEST in use; undefined: there is no map yet. */
export async function manifestName(files: Pick<SmallFiles, 'read'>): Promise<string | undefined> {
  const current = await files.read('CURRENT');
  if (current === undefined) return undefined;
  const [, name] = /^(MANIFEST-\d+)\n$/.exec(current.toString('latin1')) ?? [];
  if (name === undefined) throw refusal('CURRENT', 'it names no manifest');
  return name;
}

async function checkLength(files: Pick<DiskFiles, 'size'>, table: LiveTable): Promise<void> {
  const name = nameOf(table);
  const bytes = await files.size(name);
  if (bytes === undefined) throw refusal(name, 'it is missing');
  if (bytes !== table.bytes) throw refusal(name, 'its length is wrong');
}

function nameOf({ number }: LiveTable): string {
  return `${String(number).padStart(6, '0')}.ldb`;
}

async function checkOne(files: Pick<SmallFiles, 'read'>, table: LiveTable): Promise<void> {
  const name = nameOf(table);
  const file = await files.read(name);
  if (file === undefined) throw refusal(name, 'it is missing');
  refusing(name, () => checkTable(file, table));
}

/** Turns the damage of a file into a refusal to open. */
export function refusing<T>(name: string, check: () => T): T {
  try {
    return check();
  } catch (error) {
    if (error instanceof Damage) throw refusal(name, error.message);
    throw error;
  }
}

function refusal(name: string, what: string): StoreError {
  return new StoreError('cannot-open', `level/${name} is damaged (${what})`);
}
