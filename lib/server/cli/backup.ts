/**
 * `redynamo backup`: downloads a dump of the whole ring. The file is replaced only after the whole
 * dump has been parsed, its checksum verified and its contents synced.
 */

import { randomBytes } from 'node:crypto';
import { realpathSync, rmSync, statSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { CodecError } from '../../base/byte-reader.ts';
import { StoreError } from '../../base/errors.ts';
import { countOf, formatHumanSize } from '../../base/units.ts';
import { DumpFileReader, type DumpPart, defaultSplitBytes } from '../../redis/rdb/dump-file.ts';
import { writeDumpFile } from '../../storage/dumps/dump-io.ts';
import { DiskFiles } from '../../storage/engine/level/disk-files.ts';
import { adoptSocket } from '../launch/source-socket.ts';
import { SourceError, SourceLink } from '../live-import/source-link.ts';
import type { Connection } from './connection.ts';
import { ToolError } from './errors.ts';
import type { Tool, ToolCommand, ToolResult } from './tool.ts';

export const backupCommand: ToolCommand = (program, action) => {
  program
    .command('backup')
    .argument('<file>', 'RDB file to write on this machine')
    .description('download the data of the whole ring as an RDB file')
    .action(action(backup, { replyTimeout: 120 }));
};

async function backup(tool: Tool, file: string): Promise<ToolResult> {
  const { path, exists } = inspectTarget(file);
  const connection = await tool.connectToRing();
  if (exists) await tool.terminal.confirm(`Replace ${file}?`);
  tool.unfinished = `${file} was not ${exists ? 'changed' : 'written'}`;
  const expectedKeys = await estimateKeys(connection);
  const link = await requestDump(connection, tool.replyTimeoutMs);
  const files = new DiskFiles(dirname(path));
  const temporary = `.redynamo-${randomBytes(8).toString('hex')}.tmp`;
  tool.onEnd(() => rmSync(join(dirname(path), temporary), { force: true }));
  const progress = tool.terminal.progress('Backing up', 'keys');
  let keys = 0;
  try {
    const chunks = verified(link.readSnapshot(), (count) => {
      keys += count;
      progress.update(keys, expectedKeys);
    });
    const bytes = await writeDumpFile(files, temporary, chunks);
    await files.rename(temporary, basename(path));
    return {
      json: { file: path, keys, bytes },
      lines: [`Saved ${countOf(keys, 'key')} (${formatHumanSize(bytes)}) to ${file}.`],
    };
  } catch (error) {
    const isRemote = error instanceof SourceError || error instanceof CodecError;
    if (!isRemote && !(error instanceof StoreError)) throw error;
    const what = isRemote
      ? `${connection.address} sent no complete dump`
      : 'cannot write the backup';
    throw new ToolError(`${what}: ${error.message}; ${tool.unfinished}`);
  }
}

/** Follows a symbolic link, and rejects a target that a rename would destroy. */
function inspectTarget(file: string): { readonly path: string; readonly exists: boolean } {
  if (file === '-' || file === '') {
    throw new ToolError(
      'expected a file name; for standard output, use redis-cli --rdb -',
      'usage',
    );
  }
  const found = statSync(file, { throwIfNoEntry: false });
  if (found?.isFile()) return { path: realpathSync(file), exists: true };
  if (found !== undefined || file.endsWith('/'))
    throw new ToolError(`${file} is not a regular file`);
  if (statSync(dirname(file), { throwIfNoEntry: false }) === undefined) {
    throw new ToolError(`the directory ${dirname(file)} does not exist`);
  }
  return { path: resolve(file), exists: false };
}

/** Returns undefined in cluster mode, where a node counts only its own slots. */
async function estimateKeys(connection: Connection): Promise<number | undefined> {
  if ((await connection.info('cluster')).get('cluster_enabled') === '1') return undefined;
  const databases = [...(await connection.info('keyspace')).values()];
  return databases.reduce((sum, line) => sum + Number(/keys=(\d+)/.exec(line)?.[1] ?? 0), 0);
}

async function requestDump(connection: Connection, timeoutMs: number): Promise<SourceLink> {
  await connection.call('REPLCONF', 'capa', 'eof', 'rdb-only', '1');
  const socket = adoptSocket(connection.takeSocket());
  socket.write(Buffer.from('SYNC\r\n'));
  return new SourceLink(socket, timeoutMs);
}

/** Passes the chunks through, and throws a `CodecError` unless they form a valid dump. */
async function* verified(
  chunks: AsyncIterable<Buffer>,
  onKeys: (count: number) => void,
): AsyncGenerator<Buffer> {
  const reader = new DumpFileReader(defaultSplitBytes);
  const count = (parts: Iterable<DumpPart>): void =>
    onKeys([...parts].filter((part) => ('piece' in part ? part.isLast : 'key' in part)).length);
  for await (const chunk of chunks) {
    count(reader.take(chunk));
    yield chunk;
  }
  count(reader.finish());
}
