/**
 * SAVE, BGSAVE and LASTSAVE. A save writes the data of the whole ring to an RDB file
 * (redis/rdb/dump-file.ts). Clients are served meanwhile, so the dump is not a point-in-time
 * snapshot: each key is captured at some moment during the save.
 */
import { assert } from '../../base/assert.ts';
import { RedisError } from '../../base/errors.ts';
import { andThen } from '../../base/later.ts';
import { yieldToEventLoop } from '../../base/runtime/in-turns.ts';
import { type DumpedKey, DumpFileWriter } from '../../redis/rdb/dump-file.ts';
import { ErrorReply, ok, type Reply, SimpleString } from '../../redis/resp/reply.ts';
import { maxScanPageKeys } from '../../replication/coordinator/common/coordinator.ts';
import type { Call, Command, CommandEntry, Handler } from '../core/command.ts';
import { seconds } from '../dump-files/saves.ts';
import { Options } from '../protocol/arguments.ts';
import { beside, unseen } from './unseen.ts';

/**
 * Limits on each batch of keys read. The size of a batch in bytes is estimated from the previous
 * batch.
 */
const togetherMax = 100;
const togetherBytes = 4 * 1024 * 1024;
/** Number of bytes buffered before each disk write. */
const chunkBytes = 256 * 1024;
/** The reply of PEXPIRETIME for a missing key. */
const isMissing = -2;

const save: Handler = (call) => {
  call.ports.disk.saves.requireIdle();
  return andThen(write(call), () => ok);
};

const bgsave: Handler = (call, args) => {
  const options = new Options(args, 1);
  if (!options.done && !options.take('schedule')) options.refuse();
  if (!options.done) options.refuse();
  call.ports.cluster.members.requireAll('collections', 'SAVE');
  call.ports.disk.saves.requireIdle();
  if (call.unit !== undefined) {
    // The dump must include the writes of the enclosing transaction.
    call.unit.onCommit(() => void saveAndLog(call));
    return new SimpleString('Background saving scheduled');
  }
  void saveAndLog(call);
  return new SimpleString('Background saving started');
};

/** Writes a dump and logs the result. Resolves to false if it failed. */
export async function saveAndLog(call: Call): Promise<boolean> {
  const { settings, system } = call.ports;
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

/** Throws at once if this node refuses reads, or members cannot run DUMP in a transaction. */
function write(call: Call): Promise<void> {
  const { ports } = call;
  ports.cluster.members.requireAll('collections', 'SAVE');
  const refusal = ports.health.refusal();
  if (refusal?.scope === 'everything') throw new RedisError(refusal.text);
  return ports.disk.saves.run(ports.settings.text('dbfilename'), {
    chunks: (id) => chunksOf(dumpOf(unseen(call), id)),
    isIncomplete: () => !ports.cluster.severalMembers && ports.metrics.damagedRecords() > 0,
  });
}

/** Coalesces small buffers into writes of about `chunkBytes`. */
async function* chunksOf(pieces: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  let held: Buffer[] = [];
  let bytes = 0;
  for await (const piece of pieces) {
    held.push(piece);
    bytes += piece.length;
    if (bytes < chunkBytes) continue;
    yield Buffer.concat(held);
    held = [];
    bytes = 0;
  }
  yield Buffer.concat(held);
}

async function* dumpOf(call: Call, id: string): AsyncGenerator<Buffer> {
  const { settings, system } = call.ports;
  const { version } = call.ports.server;
  const writer = new DumpFileWriter();
  yield writer.header(`${version}+${id}`, system.clock.wallMs());
  const libraries = await commandOf(call, 'function|dump').run(call, []);
  if (!Buffer.isBuffer(libraries)) throw failureOf(libraries);
  yield writer.libraries(libraries);
  for (let db = 0; db < settings.number('databases'); db += 1) {
    const { keys, mayBeMore } = await call.coordinator.counts(db, 'whole ring');
    // Skip empty databases: every scan iterates over the keys of all databases, and fails if too
    // many owners are down.
    if (keys > 0 || mayBeMore === true) yield* keysIn(call, db, writer);
  }
  yield writer.end();
}

async function* keysIn(call: Call, db: number, writer: DumpFileWriter): AsyncGenerator<Buffer> {
  let cursor = 0n;
  let count = 1;
  do {
    const page = await call.coordinator.scan(db, cursor, maxScanPageKeys, 'whole ring');
    for (let from = 0; from < page.keys.length; ) {
      const keys = page.keys.slice(from, from + count);
      const reads = byOwner(call, db, keys).map((some) => read(beside(call, db), some));
      const pieces = (await Promise.all(reads)).flat().map((key) => writer.key({ db, ...key }));
      yield* pieces;
      const bytes = pieces.reduce((sum, { length }) => sum + length, 1);
      from += keys.length;
      count = Math.ceil(Math.min(togetherMax, 2 * count, (togetherBytes * keys.length) / bytes));
      await yieldToEventLoop(call.ports.system.timers);
    }
    cursor = page.cursor;
  } while (cursor !== 0n);
}

/**
 * Groups keys by coordinator, because a transaction is atomic only if one node owns all its keys.
 */
function byOwner({ ports }: Call, db: number, keys: readonly Buffer[]): readonly Buffer[][] {
  const groups = new Map<string, Buffer[]>();
  for (const key of keys) {
    const node = ports.keyspace.units.nodeFor(db, [key]);
    const name = typeof node === 'string' ? node : node.peer;
    const group = groups.get(name);
    if (group === undefined) groups.set(name, [key]);
    else group.push(key);
  }
  return [...groups.values()];
}

/**
 * Reads the serialized value and expiry of each key in one transaction. Keys deleted since the scan
 * are omitted.
 */
async function read(
  call: Call,
  keys: readonly Buffer[],
): Promise<readonly Omit<DumpedKey, 'db'>[]> {
  const questions = [commandOf(call, 'dump'), commandOf(call, 'pexpiretime')];
  call.session.queue = keys.flatMap((key) =>
    questions.map((entry) => ({ entry, args: [Buffer.from(entry.name), key] })),
  );
  const replies = await commandOf(call, 'exec').run(call, []);
  if (!Array.isArray(replies)) throw failureOf(replies);
  return keys.flatMap((key, at) => {
    const [dump, expireAtMs] = replies.slice(2 * at, 2 * at + 2);
    if (dump === null || expireAtMs === isMissing) return [];
    if (!Buffer.isBuffer(dump)) throw failureOf(dump);
    if (expireAtMs instanceof ErrorReply) throw failureOf(expireAtMs);
    return [{ key, dump, expireAtMs: Math.max(0, Number(expireAtMs)) }];
  });
}

function commandOf({ commands }: Call, name: string): CommandEntry {
  const entry = commands.named(name);
  assert(entry !== undefined, `the command table must contain ${name}`);
  return entry;
}

function failureOf(reply: Reply | undefined): RedisError {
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
    handler: ({ ports }) => seconds(ports.disk.saves.lastAtMs),
  },
];
