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
import type { SmallFiles } from '../storage.ts';
import { compareInternal, Damage, EngineWriter, tagBytes } from './engine-bytes.ts';
import { logOf } from './engine-log.ts';
import { type LiveTable, Manifest, tags } from './manifest.ts';
import { repetitionIn } from './repeated-log.ts';
import { readableEntries, tableOf } from './salvaged-table.ts';
import { checkTable } from './table-check.ts';

type EngineFiles = Pick<SmallFiles, 'names' | 'read' | 'write'>;

export const unmergedName = 'unmerged';
const manifestPattern = /^MANIFEST-(\d+)$/;
const tablePattern = /^(\d+)\.ldb$/;

/** Repairs the LevelDB directory `files`. No process may have the database open. */
export async function salvage(files: EngineFiles): Promise<void> {
  const names = await files.names();
  const logs = names.filter((name) => /^\d+\.log$/.test(name));
  for (const name of logs) await cutRepetition(files, name);
  const newest = Math.max(1, ...numbersOf(names, manifestPattern));
  const name = `MANIFEST-${String(newest).padStart(6, '0')}`;
  const known = names.includes(unmergedName) ? undefined : await readManifest(files, name, names);
  const manifest = known ?? new Manifest();
  if (known === undefined) {
    await files.write(unmergedName, emptyBytes, true);
    for (const number of numbersOf(names, tablePattern)) manifest.put({ ...unknownTable, number });
  }
  let lastWrite = 0;
  for (const table of manifest.tables) {
    lastWrite = Math.max(lastWrite, await renew(files, manifest, table));
  }
  if (known === undefined) {
    const all = numbersOf(names, /^(?:MANIFEST-)?(\d+)(?:\.\w+)?$/);
    manifest.take(logOf([beginning(1 + Math.max(newest, ...all), lastWrite)]));
  }
  await files.write(name, manifest.compacted, true);
  const current = Buffer.from(`${name}\n`);
  if ((await files.read('CURRENT'))?.equals(current) !== true) {
    await files.write('CURRENT', current, true);
  }
}

async function cutRepetition(files: EngineFiles, name: string): Promise<void> {
  const log = (await files.read(name)) ?? emptyBytes;
  const end = repetitionIn(log);
  if (end !== undefined) await files.write(name, log.subarray(0, end), true);
}

function numbersOf(names: readonly string[], pattern: RegExp): readonly number[] {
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
    manifest.take((await files.read(name)) ?? emptyBytes);
  } catch (error) {
    if (!(error instanceof Damage)) throw error;
    return undefined;
  }
  const present = new Set(numbersOf(names, tablePattern));
  const isCurrent = manifest.tables.every(({ number }) => present.has(number));
  return manifest.isWhole && isCurrent ? manifest : undefined;
}

/** Tables of unknown level go to level 0, where key ranges may overlap. */
const unknownTable = { level: 0, bytes: 0, smallest: emptyBytes, largest: emptyBytes };

/**
 * Rebuilds the table if it is corrupt. Returns its highest sequence number, or 0 if it was not
 * rebuilt.
 */
async function renew(files: EngineFiles, manifest: Manifest, table: LiveTable): Promise<number> {
  const name = `${String(table.number).padStart(6, '0')}.ldb`;
  const file = (await files.read(name)) ?? emptyBytes;
  if (isFit(file, table)) return 0;
  const { level, smallest, largest } = table;
  const entries = readableEntries(file).filter(
    ({ key }) =>
      level === 0 || (compareInternal(key, smallest) >= 0 && compareInternal(key, largest) <= 0),
  );
  const [first] = entries;
  const last = entries.at(-1);
  if (first === undefined || last === undefined) {
    manifest.remove(table.number);
    return 0;
  }
  const bytes = tableOf(entries);
  await files.write(name, bytes, true);
  manifest.put({ ...table, bytes: bytes.length, smallest: first.key, largest: last.key });
  return entries.reduce((newest, { key }) => Math.max(newest, writeOf(key)), 0);
}

function isFit(file: Buffer, table: LiveTable): boolean {
  try {
    checkTable(file, table);
    return true;
  } catch (error) {
    if (!(error instanceof Damage)) throw error;
    return false;
  }
}

function writeOf(key: Buffer): number {
  return Number(key.readBigUInt64LE(key.length - tagBytes) >> 8n);
}

/**
 * Encodes the base fields of a rebuilt MANIFEST. Log number 0 makes LevelDB replay every existing
 * log.
 */
function beginning(nextFile: number, lastWrite: number): Buffer {
  return new EngineWriter()
    .varint(tags.comparator)
    .string(Buffer.from('leveldb.BytewiseComparator'))
    .varint(tags.logNumber)
    .varint(0)
    .varint(tags.nextFile)
    .varint(nextFile)
    .varint(tags.lastSequence)
    .varint(lastWrite).bytes;
}
