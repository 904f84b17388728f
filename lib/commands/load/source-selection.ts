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
import type { CommandDeps } from '../core/deps.ts';
import type { AofSupport } from '../replay/aof-support.ts';
import { scratchDirectory } from '../replay/aof-support.ts';
import { fileError, LoadError, readSource, type Source } from '../replay/source-reader.ts';
import { parseManifest } from './aof-manifest.ts';

export type SourceChoice = Source['format'] | 'newest' | { readonly path: string };

interface SourceDeps extends Pick<CommandDeps, 'disk' | 'settings'> {
  readonly aof: AofSupport | undefined;
}

const maxManifestBytes = 1024 * 1024;
/** Covers the auxiliary fields at the start of a dump. */
const headerBytes = 1024;
/** Redis records the creation time of a dump shortly after the fork that fixes its contents. */
const forkMarginMs = 1000;
/** A lower bound on the creation time of any AOF: the year Redis was first released. */
const earliestAofMs = Date.UTC(2009, 0);
const multiPartName = /\.\d+\.(base\.(rdb|aof)|incr\.aof)$/;

export async function selectSource(deps: SourceDeps, choice: SourceChoice): Promise<Source> {
  if (typeof choice === 'object') return sourceAt(deps, choice.path);
  const dump = deps.settings.text('dbfilename');
  if (choice === 'rdb') return sourceAt(deps, dump);
  const configured = await configuredAof(deps);
  const path = configured ?? (await discoverAof(deps, ''));
  if (path === undefined && choice === 'aof') {
    throw new RedisError('ERR there is no append-only file in dir');
  }
  if (path === undefined) return onlyDump(deps, dump);
  const aof: Source = { ...(await sourceAt(deps, path)), format: 'aof' };
  if (choice === 'aof' || path === dump || (await entryAt(deps, dump)) === undefined) return aof;
  const header = await readHeader(deps, dump);
  const isOwn = isOwnDumpFile(header);
  if (!isOwn && (await endsBefore(deps, aof, createdAtMs(header)))) return sourceAt(deps, dump);
  // A dump of this server, or an AOF under another name, may be an unrelated data set. An empty
  // AOF is what Redis creates when it is restarted with `appendonly yes` on top of a dump.
  if (!isOwn && configured !== undefined && !(await isEmpty(deps, aof))) return aof;
  throw new LoadError(
    `dir holds both ${JSON.stringify(dump)} and ${JSON.stringify(path)}: ` +
      'choose with DYN.LOAD RDB or DYN.LOAD AOF',
  );
}

/** A SAVE before the import renames the Redis dump and leaves an empty one in its place. */
async function onlyDump(deps: SourceDeps, dump: string): Promise<Source> {
  const source = await sourceAt(deps, dump);
  const kept = (await list(deps, '')).find(({ name }) => name.startsWith(`${dump}.kept-`));
  if (kept === undefined || !isOwnDumpFile(await readHeader(deps, dump))) return source;
  if (!(await isEmpty(deps, source))) return source;
  throw new LoadError(
    `${JSON.stringify(dump)} is empty, and an earlier dump was kept as ` +
      `${JSON.stringify(kept.name)}: load that one with DYN.LOAD FILE`,
  );
}

async function isEmpty(deps: SourceDeps, source: Source): Promise<boolean> {
  for await (const part of readSource(deps, source, true)) if (!('ignored' in part)) return false;
  return true;
}

/** True if the last write to the AOF certainly preceded `atMs`. */
async function endsBefore(deps: SourceDeps, { paths }: Source, atMs = 0): Promise<boolean> {
  let modifiedAtMs = 0;
  for (const path of paths) {
    modifiedAtMs = Math.max(modifiedAtMs, (await entryAt(deps, path))?.modifiedAtMs ?? atMs);
  }
  // Some archivers reset modification times. A file cannot be older than its own preamble.
  const startedAtMs = createdAtMs(await readHeader(deps, paths[0] ?? '')) ?? earliestAofMs;
  const latestMs = modifiedAtMs + forkMarginMs;
  return startedAtMs <= latestMs && latestMs < atMs;
}

async function configuredAof(deps: SourceDeps): Promise<string | undefined> {
  const name = deps.settings.text('appendfilename');
  const manifest = `${name}.manifest`;
  for (const path of [joinPaths(deps.settings.text('appenddirname'), manifest), manifest, name]) {
    if (isInsideDir(path) && (await entryAt(deps, path)) !== undefined) return path;
  }
  return undefined;
}

/** Looks for an AOF under any name: in a directory, or as a manifest one level below it. */
async function discoverAof(deps: SourceDeps, directory: string): Promise<string | undefined> {
  const paths: string[] = [];
  for (const { name, isDirectory } of await list(deps, directory)) {
    const path = joinPaths(directory, name);
    if (!isDirectory) paths.push(path);
    else if (name !== scratchDirectory) {
      // Unrelated directories such as lost+found may be unreadable.
      for (const inner of await list(deps, path).catch(() => [])) {
        const isPart = inner.name.endsWith('.manifest') || multiPartName.test(inner.name);
        if (isPart) paths.push(joinPaths(path, inner.name));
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
async function sourceAt(deps: SourceDeps, path: string): Promise<Source> {
  if (!isInsideDir(path))
    throw new RedisError('ERR the path must be relative to dir and inside it');
  const entry = await entryAt(deps, path);
  if (entry === undefined) throw new RedisError(`ERR there is no file ${path} in dir`);
  if (entry.isDirectory) {
    const inner = await discoverAof(deps, path);
    if (inner === undefined) throw new RedisError(`ERR there is no append-only file in ${path}`);
    return sourceAt(deps, inner);
  }
  if (path.endsWith('.manifest')) return { format: 'aof', paths: await listedFiles(deps, path) };
  return { format: path.endsWith('.aof') ? 'aof' : 'rdb', paths: [path] };
}

async function listedFiles(deps: SourceDeps, manifest: string): Promise<readonly string[]> {
  const bytes = await readHeader(deps, manifest, maxManifestBytes + 1);
  const directory = joinPaths(...segmentsOf(manifest).slice(0, -1));
  const present = new Set((await list(deps, directory)).map(({ name }) => name));
  try {
    if (bytes.length > maxManifestBytes) throw new CodecError('the manifest exceeds 1 MB');
    return parseManifest(bytes).map((name) => {
      if (present.has(name)) return joinPaths(directory, name);
      // When Redis 7 upgrades a single-file AOF, it writes the manifest before it moves the file.
      if (name === deps.settings.text('appendfilename')) return name;
      throw new CodecError(`the listed file ${JSON.stringify(name)} is missing`);
    });
  } catch (error) {
    throw fileError(manifest, error);
  }
}

async function entryAt(deps: SourceDeps, path: string): Promise<DirectoryEntry | undefined> {
  const segments = segmentsOf(path);
  const entries = await list(deps, joinPaths(...segments.slice(0, -1)));
  return entries.find(({ name }) => name === segments.at(-1));
}

async function list(
  { aof, disk }: SourceDeps,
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

export async function readHeader(
  { disk }: Pick<CommandDeps, 'disk'>,
  path: string,
  bytes: number = headerBytes,
): Promise<Buffer> {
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

function joinPaths(...paths: readonly string[]): string {
  return paths.flatMap(segmentsOf).join('/');
}
