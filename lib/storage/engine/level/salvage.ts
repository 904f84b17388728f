/**
 * Repairs a corrupt LevelDB directory so that it can be opened (`salvage yes`). Each unsafe table
 * is rebuilt from its readable entries, and the MANIFEST is rewritten to match. A log with
 * duplicate records is truncated at the first duplicate. The checks in `store.ts` then detect any
 * lost data as usual.
 *
 * Without a readable MANIFEST, it is unknown which table has the newest value of a key. A full
 * compaction resolves that and must run before any read. The file `unmerged` exists until it has.
 *
 * An interrupted salvage can safely be run again.
 */
import { emptyBytes } from '../../../base/bytes.ts';
import type { DataFiles } from '../storage.ts';
import { findDuplicateLogRecord } from './duplicate-records.ts';
import {
  compareInternalKeys,
  internalKeyTagBytes,
  LevelCorruptionError,
  LevelWriter,
} from './level-coding.ts';
import { encodeLevelLog } from './level-log.ts';
import { type LiveTable, Manifest, tableFileName, versionEditTags } from './manifest.ts';
import { encodeLevelTable, readableEntries } from './salvaged-table.ts';
import { checkTable } from './table-check.ts';

type EngineFiles = Pick<DataFiles, 'names' | 'read' | 'write'>;

export const compactionPendingFileName = 'unmerged';
const manifestPattern = /^MANIFEST-(\d+)$/;
const tablePattern = /^(\d+)\.ldb$/;

/** Repairs the LevelDB directory `files`. No process may have the database open. */
export async function salvage(files: EngineFiles): Promise<void> {
  const names = await files.names();
  const logs = names.filter((name) => /^\d+\.log$/.test(name));
  for (const name of logs) await truncateDuplicates(files, name);
  const newest = Math.max(1, ...fileNumbers(names, manifestPattern));
  const name = `MANIFEST-${String(newest).padStart(6, '0')}`;
  const existing = names.includes(compactionPendingFileName)
    ? undefined
    : await readManifest(files, name, names);
  const manifest = existing ?? new Manifest();
  if (existing === undefined) {
    await files.write(compactionPendingFileName, emptyBytes, true);
    for (const number of fileNumbers(names, tablePattern))
      manifest.put({ ...unknownTable, number });
  }
  let lastSequence = 0;
  for (const table of manifest.tables) {
    lastSequence = Math.max(lastSequence, await repairTable(files, manifest, table));
  }
  if (existing === undefined) {
    const all = fileNumbers(names, /^(?:MANIFEST-)?(\d+)(?:\.\w+)?$/);
    manifest.feed(encodeLevelLog([encodeInitialEdit(1 + Math.max(newest, ...all), lastSequence)]));
  }
  await files.write(name, manifest.compacted, true);
  const current = Buffer.from(`${name}\n`);
  if ((await files.read('CURRENT'))?.equals(current) !== true) {
    await files.write('CURRENT', current, true);
  }
}

async function truncateDuplicates(files: EngineFiles, name: string): Promise<void> {
  const log = (await files.read(name)) ?? emptyBytes;
  const end = findDuplicateLogRecord(log);
  if (end !== undefined) await files.write(name, log.subarray(0, end), true);
}

function fileNumbers(names: readonly string[], pattern: RegExp): readonly number[] {
  return names.flatMap((name) => pattern.exec(name)?.slice(1).map(Number) ?? []);
}

/** Returns undefined if the manifest is corrupt or refers to tables that no longer exist. */
async function readManifest(
  files: EngineFiles,
  name: string,
  names: readonly string[],
): Promise<Manifest | undefined> {
  const manifest = new Manifest();
  try {
    manifest.feed((await files.read(name)) ?? emptyBytes);
  } catch (error) {
    if (!(error instanceof LevelCorruptionError)) throw error;
    return undefined;
  }
  const present = new Set(fileNumbers(names, tablePattern));
  const isCurrent = manifest.tables.every(({ number }) => present.has(number));
  return manifest.isComplete && isCurrent ? manifest : undefined;
}

/** Tables of unknown level go to level 0, where key ranges may overlap. */
const unknownTable = { level: 0, bytes: 0, smallest: emptyBytes, largest: emptyBytes };

/**
 * Rebuilds the table if it is corrupt. Returns its highest sequence number, or 0 if it was not
 * rebuilt.
 */
async function repairTable(
  files: EngineFiles,
  manifest: Manifest,
  table: LiveTable,
): Promise<number> {
  const name = tableFileName(table);
  const file = (await files.read(name)) ?? emptyBytes;
  if (isSafeToOpen(file, table)) return 0;
  const { level, smallest, largest } = table;
  const entries = readableEntries(file).filter(
    ({ key }) =>
      level === 0 ||
      (compareInternalKeys(key, smallest) >= 0 && compareInternalKeys(key, largest) <= 0),
  );
  const [first] = entries;
  const last = entries.at(-1);
  if (first === undefined || last === undefined) {
    manifest.remove(table.number);
    return 0;
  }
  const bytes = encodeLevelTable(entries);
  await files.write(name, bytes, true);
  manifest.put({ ...table, bytes: bytes.length, smallest: first.key, largest: last.key });
  return entries.reduce((newest, { key }) => Math.max(newest, sequenceOf(key)), 0);
}

function isSafeToOpen(file: Buffer, table: LiveTable): boolean {
  try {
    checkTable(file, table);
    return true;
  } catch (error) {
    if (!(error instanceof LevelCorruptionError)) throw error;
    return false;
  }
}

function sequenceOf(key: Buffer): number {
  return Number(key.readBigUInt64LE(key.length - internalKeyTagBytes) >> 8n);
}

/**
 * Encodes the base fields of a rebuilt MANIFEST. Log number 0 makes LevelDB replay every existing
 * log.
 */
function encodeInitialEdit(nextFile: number, lastSequence: number): Buffer {
  return new LevelWriter()
    .varint(versionEditTags.comparator)
    .string(Buffer.from('leveldb.BytewiseComparator'))
    .varint(versionEditTags.logNumber)
    .varint(0)
    .varint(versionEditTags.nextFile)
    .varint(nextFile)
    .varint(versionEditTags.lastSequence)
    .varint(lastSequence).bytes;
}
