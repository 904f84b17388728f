/**
 * SAVE, BGSAVE and LASTSAVE. A save writes a snapshot of the whole ring to an RDB file
 * (redis/rdb/dump-file.ts) while clients are served. SYNC and scheduled backups produce their dumps in
 * the same way.
 */

import { RedisError } from '../../base/errors.ts';
import { andThen } from '../../base/maybe-promise.ts';
import { DumpFileWriter } from '../../redis/rdb/dump-file.ts';
import { ok, SimpleString } from '../../redis/resp/reply.ts';
import type { DumpDraft } from '../../storage/dumps/save-record.ts';
import { msToSeconds } from '../../storage/dumps/saves.ts';
import type { Command, CommandContext, Handler } from '../core/command.ts';
import { OptionReader } from '../protocol/arguments.ts';
import { createInternalContext } from '../replay/internal-context.ts';
import { readKeys, readLibraries } from './key-pieces.ts';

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
    chunks: (draft) => dumpChunks(call, draft, 'everything'),
    isIncomplete: () => mayLackRecords(call),
  });
}

/**
 * Yields a dump. Unlike SAVE, which can salvage a damaged node, it fails
 * if data may be missing, and does so before the chunk that would complete the file.
 */
export async function* backupChunks(
  call: CommandContext,
  draft: DumpDraft,
  scope: DumpScope = 'everything',
): AsyncGenerator<Buffer> {
  requireReads(call);
  const fullSyncs = call.deps.imports?.report()?.fullSyncs;
  for await (const chunk of dumpChunks(call, draft, scope)) {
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

function dumpChunks(
  call: CommandContext,
  draft: DumpDraft,
  scope: DumpScope,
): AsyncGenerator<Buffer> {
  return coalesce(serializeAll(createInternalContext(call), draft, scope));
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
  draft: DumpDraft,
  scope: DumpScope,
): AsyncGenerator<Buffer> {
  const { disk, server, system } = call.deps;
  const writer = new DumpFileWriter();
  const snapshot = scope === 'everything' ? await disk.takeSnapshot() : undefined;
  try {
    yield writer.header(`${server.version}+${draft.id}`, system.clock.wallMs());
    // The libraries are read after the snapshot, so that none is missing that a write in it has used.
    yield writer.libraries(await readLibraries(call));
    const pieces = snapshot?.pieces((fromSlot) => readKeys(call, fromSlot)) ?? [];
    for await (const { begins, bytes } of pieces)
      yield begins ? writer.beginKey(begins, bytes) : writer.continueKey(bytes);
  } finally {
    snapshot?.release();
  }
  draft.caveat = snapshot?.caveat;
  if (draft.caveat !== undefined) {
    system.log.warning('a dump is consistent only key by key', { reason: draft.caveat });
    yield writer.caveat(draft.caveat);
  }
  yield writer.end();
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
