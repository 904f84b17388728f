/**
 * `redynamo backup`: downloads a dump of the whole ring. It takes its place only after the whole dump
 * has been parsed, its checksum verified and its contents stored durably.
 */

import { CodecError } from '../../base/byte-reader.ts';
import { StoreError } from '../../base/errors.ts';
import { countOf, formatHumanSize } from '../../base/units.ts';
import { DumpFileReader, type DumpPart, defaultSplitBytes } from '../../redis/rdb/dump-file.ts';
import { gzipSuffix } from '../backup/backup-store.ts';
import { gzip } from '../launch/gzip.ts';
import { adoptSocket } from '../launch/source-socket.ts';
import { SourceError, SourceLink } from '../live-import/source-link.ts';
import { type BackupFlags, openDestination } from './backup-destinations.ts';
import type { Connection } from './connection.ts';
import { ToolError } from './errors.ts';
import { parseCount } from './options.ts';
import type { Tool, ToolCommand, ToolResult } from './tool.ts';

export const backupCommand: ToolCommand = (program, action) => {
  program
    .command('backup')
    .argument('<file|url>', 'RDB file on this machine, s3://bucket/key or s3://bucket/prefix/')
    .description('download the data of the whole ring as an RDB file')
    .option('--gzip', 'compress the backup (default: if its name ends in .gz)')
    .option('--keep <count>', 'then delete all but this many backups under the prefix', parseCount)
    .action(action(backup, { replyTimeout: 120 }));
};

async function backup(tool: Tool, target: string, flags: BackupFlags): Promise<ToolResult> {
  const destination = await openDestination(tool, target, flags);
  const { exists, path, shown } = destination;
  const connection = await tool.connectToRing();
  if (exists) await tool.terminal.confirm(`Replace ${shown}?`);
  tool.unfinished = `${shown} was not ${exists ? 'changed' : 'written'}`;
  const expectedKeys = await estimateKeys(connection);
  const progress = tool.terminal.progress('Backing up', 'keys');
  let keys = 0;
  let caveat: string | undefined;
  const dump = verified(download(connection, tool.replyTimeoutMs), (parts) => {
    for (const part of parts) {
      if ('caveat' in part) ({ caveat } = part);
      else if ('piece' in part ? part.isLast : 'key' in part) keys += 1;
    }
    progress.update(keys, expectedKeys);
  });
  const bytes = await destination
    .write(flags.gzip || path.endsWith(gzipSuffix) ? gzip(dump) : dump)
    .catch((error: unknown) => explainFailure(error, connection, tool.unfinished));
  tool.unfinished = `${shown} was written`;
  const deleted = await destination.prune();
  const lines = [`Saved ${countOf(keys, 'key')} (${formatHumanSize(bytes)}) to ${shown}.`];
  if (caveat !== undefined)
    lines.push(`Warning: it is not a snapshot, but consistent only key by key: ${caveat}.`);
  if (deleted.length > 0) lines.push(`Deleted ${countOf(deleted.length, 'older backup')}.`);
  return {
    json: { file: path, keys, bytes, caveat, ...(flags.keep !== undefined && { deleted }) },
    lines,
  };
}

function explainFailure(error: unknown, { address }: Connection, consequence: string): never {
  const isRemote = error instanceof SourceError || error instanceof CodecError;
  if (!isRemote && !(error instanceof StoreError)) throw error;
  const what = isRemote ? `${address} sent no complete dump` : 'cannot write the backup';
  throw new ToolError(`${what}: ${error.message}; ${consequence}`);
}

/** Returns undefined in cluster mode, where a node counts only its own slots. */
async function estimateKeys(connection: Connection): Promise<number | undefined> {
  if ((await connection.info('cluster')).get('cluster_enabled') === '1') return undefined;
  const databases = [...(await connection.info('keyspace')).values()];
  return databases.reduce((sum, line) => sum + Number(/keys=(\d+)/.exec(line)?.[1] ?? 0), 0);
}

/** The ring takes its snapshot only when the destination asks for the first chunk. */
async function* download(connection: Connection, timeoutMs: number): AsyncGenerator<Buffer> {
  await connection.call('REPLCONF', 'capa', 'eof', 'rdb-only', '1');
  const socket = adoptSocket(connection.takeSocket());
  socket.write(Buffer.from('SYNC\r\n'));
  yield* new SourceLink(socket, timeoutMs).readSnapshot();
}

/** Passes the chunks through, and throws a `CodecError` unless they form a valid dump. */
async function* verified(
  chunks: AsyncIterable<Buffer>,
  onParts: (parts: Iterable<DumpPart>) => void,
): AsyncGenerator<Buffer> {
  const reader = new DumpFileReader(defaultSplitBytes);
  for await (const chunk of chunks) {
    onParts(reader.take(chunk));
    yield chunk;
  }
  onParts(reader.finish());
}
