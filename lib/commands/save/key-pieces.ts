/**
 * Reads all keys of a node or ring in the RDB encoding, with bounded memory. Each key is read at its own
 * moment, so the result is a snapshot only if nothing writes meanwhile.
 */

import { assert } from '../../base/assert.ts';
import { RedisError } from '../../base/errors.ts';
import { yieldToEventLoop } from '../../base/runtime/time-slicing.ts';
import { ErrorReply, type Reply } from '../../redis/resp/reply.ts';
import { maxScanPageKeys } from '../../replication/operations/coordinator.ts';
import type { CommandContext, CommandEntry } from '../core/command.ts';
import type { DumpPiece } from '../core/deps.ts';
import { finalCursor } from '../core/value-transfers.ts';
import { runInternal } from '../replay/internal-batch.ts';
import { withNewSession } from '../replay/internal-context.ts';
import { buildRequest } from '../replay/replay-table.ts';
import { rediscoverLibraries } from '../scripting/libraries.ts';

/**
 * Limits on each batch of keys read. The size of a batch in bytes is estimated from the previous
 * batch.
 */
const maxBatchKeys = 100;
const targetBatchBytes = 4 * 1024 * 1024;

/** Returns the FUNCTION DUMP payload. `call` must be an internal context. */
export async function readLibraries(call: CommandContext): Promise<Buffer> {
  await rediscoverLibraries(call);
  const libraries = await commandOf(call, 'function|dump').run(call, []);
  if (!Buffer.isBuffer(libraries)) throw toError(libraries);
  return libraries;
}

/** Yields the keys of all slots from `fromSlot` on. `call` must be an internal context. */
export async function* readKeys(call: CommandContext, fromSlot = 0): AsyncGenerator<DumpPiece> {
  for (let db = 0; db < call.deps.settings.number('databases'); db += 1) {
    const { keys, mayBeMore } = await call.coordinator.counts(db, 'whole ring');
    // Skip empty databases: every scan iterates over the keys of all databases, and fails if too
    // many owners are down.
    if (keys > 0 || mayBeMore === true) yield* readDatabase(call, db, fromSlot);
  }
}

async function* readDatabase(
  call: CommandContext,
  db: number,
  fromSlot: number,
): AsyncGenerator<DumpPiece> {
  const { placement } = call.deps.cluster;
  let cursor = 0n;
  let count = 1;
  do {
    const page = await call.coordinator.scan(db, cursor, maxScanPageKeys, { scope: 'whole ring' });
    const wanted = page.keys.filter((key) => fromSlot === 0 || placement.slotOf(key) >= fromSlot);
    for (let from = 0; from < wanted.length;) {
      const keys = wanted.slice(from, from + count);
      const reads = groupByCoordinator(call, db, keys).map((group) =>
        read(withNewSession(call, db), group),
      );
      let bytes = 1;
      for (const first of (await Promise.all(reads)).flat()) {
        bytes += first.key.length + first.bytes.length;
        if (first.cursor === finalCursor) yield { begins: { db, ...first }, bytes: first.bytes };
        else yield* readLargeKey(call, db, first);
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

async function* readLargeKey(
  call: CommandContext,
  db: number,
  { key, cursor: firstCursor }: Piece,
): AsyncGenerator<DumpPiece> {
  const read = async (cursor: string): Promise<Piece | undefined> =>
    toPiece(key, await runInternal(call, db, buildRequest('dyn.dump', key, cursor)));
  let piece = await read(firstCursor);
  if (piece !== undefined) yield { begins: { db, ...piece }, bytes: piece.bytes };
  while (piece !== undefined && piece.cursor !== finalCursor) {
    // A local read may complete without any I/O.
    await yieldToEventLoop(call.deps.system.timers);
    piece = await read(piece.cursor);
    assert(piece !== undefined, 'a dump that has begun must outlive its key');
    yield { begins: undefined, bytes: piece.bytes };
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
