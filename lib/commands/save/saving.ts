/**
 * SAVE, BGSAVE and LASTSAVE. A save writes the data of the whole ring to an RDB file
 * (redis/rdb/dump-file.ts). Clients are served meanwhile, so the dump is not a point-in-time
 * snapshot: each key is captured at some moment during the save. SYNC and scheduled backups
 * produce their dumps in the same way.
 */

import { assert } from '../../base/assert.ts';
import { RedisError } from '../../base/errors.ts';
import { andThen } from '../../base/maybe-promise.ts';
import { yieldToEventLoop } from '../../base/runtime/time-slicing.ts';
import { DumpFileWriter } from '../../redis/rdb/dump-file.ts';
import { ErrorReply, ok, type Reply, SimpleString } from '../../redis/resp/reply.ts';
import { maxScanPageKeys } from '../../replication/operations/coordinator.ts';
import { msToSeconds } from '../../storage/dumps/saves.ts';
import type { Command, CommandContext, CommandEntry, Handler } from '../core/command.ts';
import { finalCursor } from '../core/value-transfers.ts';
import { OptionReader } from '../protocol/arguments.ts';
import { runInternal } from '../replay/internal-batch.ts';
import { createInternalContext, withNewSession } from '../replay/internal-context.ts';
import { buildRequest } from '../replay/replay-table.ts';
import { rediscoverLibraries } from '../scripting/libraries.ts';

/**
 * Limits on each batch of keys read. The size of a batch in bytes is estimated from the previous
 * batch.
 */
const maxBatchKeys = 100;
const targetBatchBytes = 4 * 1024 * 1024;
/** Number of bytes buffered before each disk write. */
const chunkBytes = 256 * 1024;

export type DumpScope = 'everything' | 'functions';

const save: Handler = (call) => {
  call.deps.disk.saves.requireIdle();
  return andThen(write(call), () => ok);
};

const bgsave: Handler = (call, args) => {
  const options = new OptionReader(args, 1);
  if (!options.done && !options.take('schedule')) options.reject();
  if (!options.done) options.reject();
  call.deps.disk.saves.requireIdle();
  if (call.txn !== undefined) {
    // The dump must include the writes of the enclosing transaction.
    call.txn.onCommit(() => void saveAndLog(call));
    return new SimpleString('Background saving scheduled');
  }
  void saveAndLog(call);
  return new SimpleString('Background saving started');
};

/** Writes a dump and logs the result. Resolves to false if it failed. */
export async function saveAndLog(call: CommandContext): Promise<boolean> {
  const { settings, system } = call.deps;
  const file = settings.text('dbfilename');
  try {
    await write(call);
    system.log.notice('saved the dump file', { file });
    return true;
  } catch (error) {
    system.log.warning('failed to save the dump file', { file, error: String(error) });
    return false;
  }
}

/** Throws at once if this node refuses reads. */
function write(call: CommandContext): Promise<void> {
  const { deps } = call;
  requireReads(call);
  return deps.disk.saves.run(deps.settings.text('dbfilename'), {
    chunks: (id) => dumpChunks(call, id, 'everything'),
    isIncomplete: () => mayLackRecords(call),
  });
}

/**
 * Yields a dump whose header contains `id`. Unlike SAVE, which can salvage a damaged node, it fails
 * if data may be missing, and does so before the chunk that would complete the file.
 */
export async function* backupChunks(
  call: CommandContext,
  id: string,
  scope: DumpScope = 'everything',
): AsyncGenerator<Buffer> {
  requireReads(call);
  const fullSyncs = call.deps.imports?.report()?.fullSyncs;
  for await (const chunk of dumpChunks(call, id, scope)) {
    requireReads(call);
    const running = call.deps.imports?.report();
    // A full synchronization erases the data before it loads the snapshot.
    if (running && (running.status !== 'streaming' || running.fullSyncs !== fullSyncs))
      throw new RedisError('ERR the backup may lack keys, because an import is not in sync');
    if (mayLackRecords(call)) {
      throw new RedisError(
        'ERR the backup would lack corrupt or lost records; BGSAVE writes the remaining data',
      );
    }
    // A large value is split so that it stays within a client's output buffer limit.
    for (let at = 0; at < chunk.length; at += 2 * chunkBytes)
      yield chunk.subarray(at, at + 2 * chunkBytes);
  }
}

function dumpChunks(call: CommandContext, id: string, scope: DumpScope): AsyncGenerator<Buffer> {
  return coalesce(serializeAll(createInternalContext(call), id, scope));
}

function requireReads({ deps }: CommandContext): void {
  const refusal = deps.health.refusal();
  if (refusal?.scope === 'everything') throw new RedisError(refusal.text);
}

/** A ring reads damaged records from their other owners. */
function mayLackRecords({ deps }: CommandContext): boolean {
  return !deps.cluster.isMultiNode && deps.metrics.damagedRecords() > 0;
}

/** Coalesces small buffers into writes of about `chunkBytes`. */
async function* coalesce(pieces: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  let buffered: Buffer[] = [];
  let bytes = 0;
  for await (const piece of pieces) {
    buffered.push(piece);
    bytes += piece.length;
    if (bytes < chunkBytes) continue;
    yield Buffer.concat(buffered);
    buffered = [];
    bytes = 0;
  }
  yield Buffer.concat(buffered);
}

async function* serializeAll(
  call: CommandContext,
  id: string,
  scope: DumpScope,
): AsyncGenerator<Buffer> {
  const { settings, system } = call.deps;
  const { version } = call.deps.server;
  const writer = new DumpFileWriter();
  yield writer.header(`${version}+${id}`, system.clock.wallMs());
  await rediscoverLibraries(call);
  const libraries = await commandOf(call, 'function|dump').run(call, []);
  if (!Buffer.isBuffer(libraries)) throw toError(libraries);
  yield writer.libraries(libraries);
  const databases = scope === 'everything' ? settings.number('databases') : 0;
  for (let db = 0; db < databases; db += 1) {
    const { keys, mayBeMore } = await call.coordinator.counts(db, 'whole ring');
    // Skip empty databases: every scan iterates over the keys of all databases, and fails if too
    // many owners are down.
    if (keys > 0 || mayBeMore === true) yield* serializeDatabase(call, db, writer);
  }
  yield writer.end();
}

async function* serializeDatabase(
  call: CommandContext,
  db: number,
  writer: DumpFileWriter,
): AsyncGenerator<Buffer> {
  let cursor = 0n;
  let count = 1;
  do {
    const page = await call.coordinator.scan(db, cursor, maxScanPageKeys, { scope: 'whole ring' });
    for (let from = 0; from < page.keys.length; ) {
      const keys = page.keys.slice(from, from + count);
      const reads = groupByCoordinator(call, db, keys).map((group) =>
        read(withNewSession(call, db), group),
      );
      let bytes = 1;
      for (const first of (await Promise.all(reads)).flat()) {
        bytes += first.key.length + first.bytes.length;
        if (first.cursor === finalCursor) yield writer.beginKey({ db, ...first }, first.bytes);
        else yield* serializeLargeKey(call, db, first, writer);
      }
      from += keys.length;
      count = Math.ceil(
        Math.min(maxBatchKeys, 2 * count, (targetBatchBytes * keys.length) / bytes),
      );
      await yieldToEventLoop(call.deps.system.timers);
    }
    cursor = page.cursor;
  } while (cursor !== 0n);
}

/** A piece of a DUMP payload without its footer. `cursor` is that of the next piece. */
interface Piece {
  readonly key: Buffer;
  readonly cursor: string;
  readonly bytes: Buffer;
  readonly expireAtMs: number;
}

async function* serializeLargeKey(
  call: CommandContext,
  db: number,
  { key, cursor: firstCursor }: Piece,
  writer: DumpFileWriter,
): AsyncGenerator<Buffer> {
  const read = async (cursor: string): Promise<Piece | undefined> =>
    toPiece(key, await runInternal(call, db, buildRequest('dyn.dump', key, cursor)));
  let piece = await read(firstCursor);
  if (piece !== undefined) yield writer.beginKey({ db, ...piece }, piece.bytes);
  while (piece !== undefined && piece.cursor !== finalCursor) {
    piece = await read(piece.cursor);
    assert(piece !== undefined, 'a dump that has begun must outlive its key');
    yield writer.continueKey(piece.bytes);
  }
}

/** Interprets a reply of DYN.DUMP. Returns undefined if the key does not exist. */
function toPiece(key: Buffer, reply: Reply | undefined): Piece | undefined {
  if (reply === null) return undefined;
  const [cursor, bytes, expireAtMs]: readonly Reply[] = Array.isArray(reply) ? reply : [];
  if (!Buffer.isBuffer(bytes)) throw toError(reply);
  return { key, cursor: String(cursor), bytes, expireAtMs: Number(expireAtMs) };
}

/**
 * Groups keys by coordinator, because a transaction is atomic only if one node owns all its keys.
 */
function groupByCoordinator(
  { deps }: CommandContext,
  db: number,
  keys: readonly Buffer[],
): readonly Buffer[][] {
  const groups = new Map<string, Buffer[]>();
  for (const key of keys) {
    const node = deps.keyspace.transactions.nodeFor(db, [key]);
    const name = typeof node === 'string' ? node : node.peer;
    const group = groups.get(name);
    if (group === undefined) groups.set(name, [key]);
    else group.push(key);
  }
  return [...groups.values()];
}

/** Reads the first piece of each key in one transaction. Keys deleted since the scan are omitted. */
async function read(call: CommandContext, keys: readonly Buffer[]): Promise<readonly Piece[]> {
  const replies = await exec(
    call,
    keys.map((key) => buildRequest('dyn.dump', key, finalCursor)),
  );
  return keys.flatMap((key, at) => toPiece(key, replies[at]) ?? []);
}

async function exec(
  call: CommandContext,
  requests: readonly (readonly Buffer[])[],
): Promise<readonly Reply[]> {
  call.session.queue = requests.map((args) => ({ entry: commandOf(call, String(args[0])), args }));
  const replies = await commandOf(call, 'exec').run(call, []);
  if (!Array.isArray(replies)) throw toError(replies);
  return replies;
}

function commandOf({ commands }: CommandContext, name: string): CommandEntry {
  const entry = commands.findByFullName(name);
  assert(entry !== undefined, `the command table must contain ${name}`);
  return entry;
}

function toError(reply: Reply | undefined): RedisError {
  return new RedisError(
    reply instanceof ErrorReply
      ? reply.text
      : 'ERR the save failed because a key could not be read',
  );
}

const common = { group: 'server', since: '1.0.0' } as const;

export const savingCommands: readonly Command[] = [
  {
    ...common,
    name: 'save',
    arity: 1,
    flags: ['admin', 'noscript', 'no_async_loading', 'no_multi'],
    summary: 'Save the data of the whole ring to an RDB file',
    syntax: '',
    handler: save,
  },
  {
    ...common,
    name: 'bgsave',
    arity: -1,
    flags: ['admin', 'noscript', 'no_async_loading'],
    summary: 'Save the data of the whole ring to an RDB file in the background',
    syntax: '[SCHEDULE]',
    takesEffectOnCommit: true,
    handler: bgsave,
  },
  {
    ...common,
    name: 'lastsave',
    arity: 1,
    flags: ['loading', 'stale', 'fast'],
    summary: 'Return the Unix time of the last successful save',
    syntax: '',
    handler: ({ deps }) => msToSeconds(deps.disk.saves.lastAtMs),
  },
];
