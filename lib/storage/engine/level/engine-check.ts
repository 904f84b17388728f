/**
 * Validates LevelDB's files before LevelDB opens them. Corruption that would abort the process
 * becomes a one-line startup error that names the file and the remedy. Other damage, such as a
 * wrong value or a lost batch, is left to the checks in `store.ts`. Logs only need to be readable
 * and free of duplicate records, since LevelDB verifies their checksums and drops invalid records.
 *
 * Reading takes about 3 s per GB, so in a large database only the table sizes are checked unless
 * `fullCheck` is set. It is set when the previous process died before finishing its first full
 * scan, because LevelDB may have aborted it.
 */
import type { StoreError } from '../../../base/errors.ts';
import { damagedFileError } from '../open-failure.ts';
import type { DataFiles } from '../storage.ts';
import type { DiskFiles } from './disk-files.ts';
import { findDuplicateLogRecord } from './duplicate-records.ts';
import { LevelCorruptionError } from './level-coding.ts';
import { type LiveTable, Manifest, tableFileName } from './manifest.ts';
import { checkTable } from './table-check.ts';

/** Databases up to this size are always checked in full, which takes about a second. */
const maxFullCheckBytes = 512 * 1024 * 1024;

interface FileCheckOptions {
  readonly fullCheck: boolean;
  readonly stoppedCleanly: boolean;
  /** Corrects single flipped bits in a table. */
  correct?(table: LiveTable): Promise<void>;
}

/** Throws `cannot-open` if the files in the LevelDB directory are unsafe to open. */
export async function checkLevelFiles(
  files: Pick<DiskFiles, 'names' | 'read' | 'size'>,
  { fullCheck, stoppedCleanly, correct }: FileCheckOptions,
): Promise<void> {
  const manifest = await readManifest(files);
  if (manifest === undefined) return assertNoDatabase(files);
  await checkLogs(files, stoppedCleanly ? manifest.logNumber : undefined);
  const { tables } = manifest;
  const totalBytes = tables.reduce((sum, { bytes }) => sum + bytes, 0);
  if (totalBytes > maxFullCheckBytes && !fullCheck) {
    for (const table of tables) await checkLength(files, table);
    return;
  }
  const damaged: LiveTable[] = [];
  for (const table of tables)
    if (!isIntact(await readTable(files, table), table)) damaged.push(table);
  // A salvage may follow, which would drop the entries that can be corrected.
  for (const table of damaged) await correct?.(table);
  for (const table of damaged) {
    const file = await readTable(files, table);
    failOpenOnCorruption(tableFileName(table), () => checkTable(file, table));
  }
}

/** Reads the current MANIFEST. Returns undefined if the database does not exist yet. */
export async function readManifest(files: Pick<DataFiles, 'read'>): Promise<Manifest | undefined> {
  const name = await manifestName(files);
  if (name === undefined) return undefined;
  const bytes = await files.read(name);
  if (bytes === undefined) throw levelFileError(name, 'it is missing');
  const manifest = new Manifest();
  failOpenOnCorruption(name, () => manifest.feed(bytes));
  if (!manifest.isComplete) throw levelFileError(name, 'it is truncated');
  return manifest;
}

/**
 * Throws if tables or logs exist without CURRENT. LevelDB would create a new database and delete
 * the existing tables.
 */
async function assertNoDatabase(files: Pick<DataFiles, 'names'>): Promise<void> {
  const names = await files.names();
  if (names.some((name) => /^\d+\.(ldb|log)$/.test(name)))
    throw levelFileError('CURRENT', 'it is missing');
}

/**
 * Checks the write-ahead logs, because LevelDB treats an unreadable log as empty and deletes it.
 * `requiredLog` is the log that must exist after a clean shutdown; after a power failure its
 * directory entry may be lost.
 */
async function checkLogs(
  files: Pick<DataFiles, 'names' | 'read'>,
  requiredLog: number | undefined,
): Promise<void> {
  const logs = (await files.names()).filter((name) => /^\d+\.log$/.test(name));
  for (const name of logs) {
    const log = await files.read(name);
    if (log !== undefined && findDuplicateLogRecord(log) !== undefined) {
      throw levelFileError(name, 'it contains duplicate records');
    }
  }
  if (requiredLog === undefined || logs.some((name) => Number.parseInt(name, 10) === requiredLog))
    return;
  throw levelFileError(`${String(requiredLog).padStart(6, '0')}.log`, 'it is missing');
}

/** Returns the name of the current MANIFEST, or undefined if the database does not exist yet. */
export async function manifestName(files: Pick<DataFiles, 'read'>): Promise<string | undefined> {
  const current = await files.read('CURRENT');
  if (current === undefined) return undefined;
  const [, name] = /^(MANIFEST-\d+)\n$/.exec(current.toString('latin1')) ?? [];
  if (name === undefined) throw levelFileError('CURRENT', 'it does not name a manifest');
  return name;
}

async function checkLength(files: Pick<DiskFiles, 'size'>, table: LiveTable): Promise<void> {
  const name = tableFileName(table);
  const bytes = await files.size(name);
  if (bytes === undefined) throw levelFileError(name, 'it is missing');
  if (bytes !== table.bytes) throw levelFileError(name, 'its length is wrong');
}

async function readTable(files: Pick<DataFiles, 'read'>, table: LiveTable): Promise<Buffer> {
  const name = tableFileName(table);
  const file = await files.read(name);
  if (file === undefined) throw levelFileError(name, 'it is missing');
  return file;
}

function isIntact(file: Buffer, table: LiveTable): boolean {
  try {
    return checkTable(file, table);
  } catch (error) {
    if (!(error instanceof LevelCorruptionError)) throw error;
    return false;
  }
}

/**
 * Runs `check` and converts a `LevelCorruptionError` into a `cannot-open` error that names the
 * file.
 */
export function failOpenOnCorruption<T>(name: string, check: () => T): T {
  try {
    return check();
  } catch (error) {
    if (error instanceof LevelCorruptionError) throw levelFileError(name, error.message);
    throw error;
  }
}

function levelFileError(name: string, reason: string): StoreError {
  return damagedFileError(`level/${name}`, reason);
}
