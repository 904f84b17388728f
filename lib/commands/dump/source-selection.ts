/**
 * Chooses the files that DYN.LOAD reads. As in Redis, an AOF takes precedence over a dump, unless
 * the dump was created after the last write to the AOF. When neither can be shown to hold the
 * newer data, the operator must choose.
 */
import { CodecError } from '../../base/byte-reader.ts';
import { emptyBytes } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { createdAtMs, isOwnDumpFile } from '../../redis/rdb/dump-file.ts';
import type { DirectoryEntry } from '../../storage/engine/level/disk-files.ts';
import type { Ports } from '../core/ports.ts';
import { parseManifest } from './aof-manifest.ts';
import type { AofSupport } from './aof-support.ts';
import { scratchDirectory } from './aof-support.ts';
import { fileError, LoadError, readSource, type Source } from './source-reader.ts';

export type SourceChoice = Source['format'] | 'newest' | { readonly path: string };

interface SourcePorts extends Pick<Ports, 'disk' | 'settings'> {
  readonly aof: AofSupport | undefined;
}

const manifestBytesMax = 1024 * 1024;
/** Covers the auxiliary fields at the start of a dump. */
const headBytes = 1024;
/** Redis records the creation time of a dump shortly after the fork that fixes its contents. */
const forkMarginMs = 1000;
/** A lower bound on the creation time of any AOF: the year Redis was first released. */
const firstReleaseMs = Date.UTC(2009, 0);
const multiPartName = /\.\d+\.(base\.(rdb|aof)|incr\.aof)$/;

export async function selectSource(ports: SourcePorts, choice: SourceChoice): Promise<Source> {
  if (typeof choice === 'object') return sourceAt(ports, choice.path);
  const dump = ports.settings.text('dbfilename');
  if (choice === 'rdb') return sourceAt(ports, dump);
  const configured = await configuredAof(ports);
  const path = configured ?? (await discoverAof(ports, ''));
  if (path === undefined && choice === 'aof') {
    throw new RedisError('ERR there is no append-only file in dir');
  }
  if (path === undefined) return onlyDump(ports, dump);
  const aof: Source = { ...(await sourceAt(ports, path)), format: 'aof' };
  if (choice === 'aof' || path === dump || (await entryAt(ports, dump)) === undefined) return aof;
  const head = await readHead(ports, dump, headBytes);
  const isOwn = isOwnDumpFile(head);
  if (!isOwn && (await endsBefore(ports, aof, createdAtMs(head)))) return sourceAt(ports, dump);
  // A dump of this server, or an AOF under another name, may be an unrelated data set. An empty
  // AOF is what Redis creates when it is restarted with `appendonly yes` on top of a dump.
  if (!isOwn && configured !== undefined && !(await isEmpty(ports, aof))) return aof;
  throw new LoadError(
    `dir holds both ${JSON.stringify(dump)} and ${JSON.stringify(path)}: ` +
      'choose with DYN.LOAD RDB or DYN.LOAD AOF',
  );
}

/** A SAVE before the import renames the Redis dump and leaves an empty one in its place. */
async function onlyDump(ports: SourcePorts, dump: string): Promise<Source> {
  const source = await sourceAt(ports, dump);
  const kept = (await list(ports, '')).find(({ name }) => name.startsWith(`${dump}.kept-`));
  if (kept === undefined || !isOwnDumpFile(await readHead(ports, dump, headBytes))) return source;
  if (!(await isEmpty(ports, source))) return source;
  throw new LoadError(
    `${JSON.stringify(dump)} is empty, and an earlier dump was kept as ` +
      `${JSON.stringify(kept.name)}: load that one with DYN.LOAD FILE`,
  );
}

async function isEmpty(ports: SourcePorts, source: Source): Promise<boolean> {
  for await (const part of readSource(ports, source)) if (!('ignored' in part)) return false;
  return true;
}

/** True if the last write to the AOF certainly preceded `atMs`. */
async function endsBefore(ports: SourcePorts, { paths }: Source, atMs = 0): Promise<boolean> {
  let modifiedAtMs = 0;
  for (const path of paths) {
    modifiedAtMs = Math.max(modifiedAtMs, (await entryAt(ports, path))?.modifiedAtMs ?? atMs);
  }
  // Some archivers reset modification times. A file cannot be older than its own preamble.
  const begunAtMs = createdAtMs(await readHead(ports, paths[0] ?? '', headBytes)) ?? firstReleaseMs;
  const latestMs = modifiedAtMs + forkMarginMs;
  return begunAtMs <= latestMs && latestMs < atMs;
}

async function configuredAof(ports: SourcePorts): Promise<string | undefined> {
  const name = ports.settings.text('appendfilename');
  const manifest = `${name}.manifest`;
  for (const path of [joined(ports.settings.text('appenddirname'), manifest), manifest, name]) {
    if (isInsideDir(path) && (await entryAt(ports, path)) !== undefined) return path;
  }
  return undefined;
}

/** Looks for an AOF under any name: in a directory, or as a manifest one level below it. */
async function discoverAof(ports: SourcePorts, directory: string): Promise<string | undefined> {
  const paths: string[] = [];
  for (const { name, isDirectory } of await list(ports, directory)) {
    const path = joined(directory, name);
    if (!isDirectory) paths.push(path);
    else if (name !== scratchDirectory) {
      // Unrelated directories such as lost+found may be unreadable.
      for (const inner of await list(ports, path).catch(() => [])) {
        const isPart = inner.name.endsWith('.manifest') || multiPartName.test(inner.name);
        if (isPart) paths.push(joined(path, inner.name));
      }
    }
  }
  const found = paths.filter(
    (path) =>
      /\.(manifest|aof)$/.test(path) &&
      !multiPartName.test(path) &&
      !/(^|\/)temp-[^/]*$/.test(path),
  );
  if (found.length > 1) {
    throw new LoadError(`there are several AOFs, ${JSON.stringify(found)}: use DYN.LOAD FILE`);
  }
  const orphan = paths.find((path) => multiPartName.test(path));
  if (found.length === 0 && orphan !== undefined) {
    throw new LoadError(`the manifest for ${JSON.stringify(orphan)} is missing`);
  }
  return found[0];
}

/** `path` names a dump, an AOF, a manifest, or the directory of a manifest. */
async function sourceAt(ports: SourcePorts, path: string): Promise<Source> {
  if (!isInsideDir(path))
    throw new RedisError('ERR the path must be relative to dir and inside it');
  const entry = await entryAt(ports, path);
  if (entry === undefined) throw new RedisError(`ERR there is no file ${path} in dir`);
  if (entry.isDirectory) {
    const inner = await discoverAof(ports, path);
    if (inner === undefined) throw new RedisError(`ERR there is no append-only file in ${path}`);
    return sourceAt(ports, inner);
  }
  if (path.endsWith('.manifest')) return { format: 'aof', paths: await listedFiles(ports, path) };
  return { format: path.endsWith('.aof') ? 'aof' : 'rdb', paths: [path] };
}

async function listedFiles(ports: SourcePorts, manifest: string): Promise<readonly string[]> {
  const bytes = await readHead(ports, manifest, manifestBytesMax + 1);
  const directory = joined(...segmentsOf(manifest).slice(0, -1));
  const present = new Set((await list(ports, directory)).map(({ name }) => name));
  try {
    if (bytes.length > manifestBytesMax) throw new CodecError('the manifest exceeds 1 MB');
    return parseManifest(bytes).map((name) => {
      if (present.has(name)) return joined(directory, name);
      // When Redis 7 upgrades a single-file AOF, it writes the manifest before it moves the file.
      if (name === ports.settings.text('appendfilename')) return name;
      throw new CodecError(`the listed file ${JSON.stringify(name)} is missing`);
    });
  } catch (error) {
    throw fileError(manifest, error);
  }
}

async function entryAt(ports: SourcePorts, path: string): Promise<DirectoryEntry | undefined> {
  const segments = segmentsOf(path);
  const entries = await list(ports, joined(...segments.slice(0, -1)));
  return entries.find(({ name }) => name === segments.at(-1));
}

async function list(
  { aof, disk }: SourcePorts,
  directory: string,
): Promise<readonly DirectoryEntry[]> {
  try {
    if (aof !== undefined) return await aof.list(directory);
    const names = directory === '' ? await disk.files.names() : [];
    return names.map((name) => ({ name, isDirectory: false, modifiedAtMs: 0 }));
  } catch (error) {
    throw fileError(directory, error);
  }
}

async function readHead({ disk }: SourcePorts, path: string, bytes: number): Promise<Buffer> {
  try {
    for await (const piece of disk.files.readChunks(path, bytes)) return piece;
    return emptyBytes;
  } catch (error) {
    throw fileError(path, error);
  }
}

function isInsideDir(path: string): boolean {
  return !path.startsWith('/') && !path.includes('\0') && !segmentsOf(path).includes('..');
}

function segmentsOf(path: string): readonly string[] {
  return path.split('/').filter((segment) => segment !== '' && segment !== '.');
}

function joined(...paths: readonly string[]): string {
  return paths.flatMap(segmentsOf).join('/');
}
