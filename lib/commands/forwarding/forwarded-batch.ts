/**
 * Forwards a batch of commands to the coordinator of its keys, the only node that can run the batch
 * in isolation. The request includes the versions recorded by WATCH. The peer rechecks them and
 * runs the commands as a local EXEC. A single command such as MSETNX is sent as a batch of one.
 *
 * A batch makes at most one hop: the receiver never forwards it, even if ownership has changed.
 *
 *   request   u8 db | varint r | varint w (0 means the default)
 *             | varint watched key count | (u8 db, key, version) for each
 *             | varint command count | (varint argument count, arguments) for each
 *             | optional u8 flags
 *             | name and ACL rules of a restricted user, if the batch contains scripts
 *   flags     1: the receiver may run only a prefix of the batch; the sender counts it
 *             2: the receiver runs the whole batch; the sender counts it
 *             4 (added to the above): report the keys that were read
 *             8 (added to the above): the commands come from a live import
 *             16 (added to the above): the reply may be a handle (collections/long-replies.ts)
 *   reply     the reply of EXEC (redis/resp/reply-codec.ts)
 *             | with flag 4: varint count | each key that was read
 *             | the label of each unacknowledged pop (replication/pops/unacked-pops.ts)
 *
 * Keys, versions, arguments, rules and labels are length-prefixed. ACL permissions for a client's
 * commands are checked on the node it is connected to. Commands called by scripts are checked on
 * the node that runs the script.
 */

import { ByteReader, CodecError } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { RedisError } from '../../base/errors.ts';
import { ErrorReply, type Reply } from '../../redis/resp/reply.ts';
import { encodeReply, readReply } from '../../redis/resp/reply-codec.ts';
import type { RemoteTransaction, UnackedPop } from '../../replication/transactions/transaction.ts';
import type { CommandContext, QueuedCommand } from '../core/command.ts';
import { recordWriteForWait } from '../keyspace/key-effects.ts';
import type { ChangeWatch } from '../notifications/client-tracking.ts';
import { tracksReads } from '../notifications/client-tracking.ts';
import { argument } from '../protocol/arguments.ts';
import { RelayedError } from '../protocol/errors.ts';
import type { WatchedKey } from '../session/session.ts';

const initialBufferBytes = 128;
const batchModes = { mayStop: 1, isCounted: 2 } as const;
const reportsReadsFlag = 4;
const replayFlag = 8;
const handleFlag = 16;

export interface Batch {
  readonly watched: readonly WatchedKey[];
  readonly commands: readonly (readonly Buffer[])[];
  /**
   * Allows the receiver to run only a prefix of the batch in one time slice. Implies
   * `isCounted`.
   */
  readonly mayStop?: boolean | undefined;
  /**
   * True if the sender counts the commands in its statistics. Otherwise the executing node counts
   * them.
   */
  readonly isCounted?: boolean | undefined;
  /** True if the only command may return a handle instead of a long reply. */
  readonly takesHandle?: boolean | undefined;
  /** The ACL rules that apply to the batch's scripts. If omitted, scripts are unrestricted. */
  readonly rules?: string | undefined;
}

interface ForwardedBatch extends Batch {
  readonly db: number;
  readonly r: number | undefined;
  readonly w: number | undefined;
  /** If true, the reply lists the keys that were read (see `writeReadKeys`). */
  readonly reportsReads?: boolean;
  readonly isReplaying?: boolean;
}

/** The remote form of a batch of commands. */
export class RemoteBatch<T> implements RemoteTransaction<T> {
  readonly #call: CommandContext;
  readonly #batch: () => Batch;
  readonly #toResult: (reply: Reply) => T;
  #watch: ChangeWatch | undefined;

  /** `batch` is called only if the commands are forwarded. `toResult` converts the reply of EXEC. */
  constructor(call: CommandContext, batch: () => Batch, toResult: (reply: Reply) => T) {
    this.#call = call;
    this.#batch = batch;
    this.#toResult = toResult;
  }

  encode(result: PromiseLike<unknown>): Buffer {
    const call = this.#call;
    const { canonicalCommands, notifier, scripts, session } = call;
    const { db, r, w, isReplaying } = session;
    const batch = this.#batch();
    const { watched, commands, mayStop, isCounted, takesHandle } = batch;
    const rules = rulesForScripts(call, batch);
    const reportsReads = needsReadReport(call, commands, isCounted === true);
    if (reportsReads) this.#watch ??= notifier.caches.watch(session, result);
    for (const args of commands) {
      const entry = canonicalCommands.find(args);
      if (entry?.row.takesScriptSource) scripts.addForwarded(argument(args, 1));
      if (entry?.mayWrite) for (const key of entry.keysOf(args)) recordWriteForWait(call, db, key);
    }
    return encodeBatch({
      watched,
      commands,
      mayStop,
      db,
      r,
      w,
      isCounted,
      rules,
      reportsReads,
      isReplaying,
      takesHandle,
    });
  }

  /** Throws if the batch as a whole has failed. */
  decode(body: Buffer, sinceMs: number): T {
    const { notifier, deps, session } = this.#call;
    const reader = new ByteReader('a reply', body);
    const reply = readReply(reader, deps.health.heartbeat);
    if (this.#watch !== undefined) {
      const keys = readList(reader, () => reader.bytes(reader.varint()));
      notifier.caches.trackRemoteReads(this.#watch, keys);
    }
    while (!reader.isAtEnd) {
      const receipt = reader.bytes(reader.varint());
      session.addPop(deps.keyspace.unackedPops.fromReceipt(receipt, sinceMs));
    }
    if (reply instanceof ErrorReply) throw new RelayedError(reply);
    return this.#toResult(reply);
  }
}

/** Returns the ACL rules to send with a restricted user's scripts. */
function rulesForScripts(
  { canonicalCommands, session }: CommandContext,
  batch: Batch,
): string | undefined {
  const { user } = session;
  if (user?.restrictions === undefined) return undefined;
  if (!batch.commands.some((args) => canonicalCommands.find(args)?.isScript)) return undefined;
  return user.permissions;
}

export function encodeResponse(
  { deps, session }: CommandContext,
  reply: Reply,
  unackedPops: readonly UnackedPop[] = session.unackedPops ?? [],
): Buffer {
  const encoded = encodeReply(reply, deps.health.heartbeat, true);
  const readKeys = session.caching?.collected;
  if (unackedPops.length === 0 && readKeys === undefined) return encoded;
  const writer = new ByteWriter(encoded.length + initialBufferBytes).bytes(encoded);
  if (readKeys !== undefined) writeReadKeys(writer, readKeys);
  for (const pop of unackedPops) writer.lengthPrefixed(pop.receipt(session.createdAtMs));
  return writer.finish();
}

/**
 * True if the command depends only on its keys, not on node or connection state, so any node can
 * run it.
 */
export function isForwardable({ entry, args }: QueuedCommand): boolean {
  const { keys, keyCountAt, keysAfter } = entry.row;
  return (keys ?? keyCountAt ?? keysAfter) !== undefined && entry.pathOf(args) !== 'local';
}

const ringWideCommands = new Set([
  ...['select', 'flushdb', 'flushall', 'dbsize', 'keys', 'scan', 'randomkey'],
  ...['publish', 'spublish'],
]);

/**
 * Like `isForwardable`, but also true for keyless commands that affect the whole ring (FLUSHDB,
 * PUBLISH) or later commands in the batch (SELECT).
 */
export function isNodeIndependent(command: QueuedCommand): boolean {
  const { row, fullName } = command.entry;
  return isForwardable(command) || row.group === 'scripting' || ringWideCommands.has(fullName);
}

export function encodeBatch(batch: ForwardedBatch): Buffer {
  const { db, r = 0, w = 0, watched, commands, mayStop, isCounted, rules } = batch;
  const writer = new ByteWriter(initialBufferBytes).byte(db).varint(r).varint(w);
  writer.varint(watched.length);
  for (const { db: watchedDb, key, version } of watched) {
    writer.byte(watchedDb).lengthPrefixed(key).lengthPrefixed(Buffer.from(version));
  }
  writer.varint(commands.length);
  for (const args of commands) {
    writer.varint(args.length);
    for (const argument of args) writer.lengthPrefixed(argument);
  }
  const mode =
    mayStop === true ? batchModes.mayStop : isCounted === true ? batchModes.isCounted : 0;
  const flags =
    mode |
    (batch.reportsReads ? reportsReadsFlag : 0) |
    (batch.isReplaying ? replayFlag : 0) |
    (batch.takesHandle ? handleFlag : 0);
  if (flags > 0 || rules !== undefined) writer.byte(flags);
  if (rules !== undefined) writer.lengthPrefixed(Buffer.from(rules, 'latin1'));
  return writer.finish();
}

/** The returned keys and arguments share memory with `source`. */
export function decodeBatch(source: Buffer): ForwardedBatch {
  const reader = new ByteReader('a batch', source);
  const text = () => reader.bytes(reader.varint());
  try {
    const db = reader.byte();
    const r = reader.varint() || undefined;
    const w = reader.varint() || undefined;
    const watched = readList(reader, () => ({
      db: reader.byte(),
      key: text(),
      version: text().toString(),
    }));
    const commands = readList(reader, () => readList(reader, text));
    const flags = reader.isAtEnd ? 0 : reader.byte();
    const mode = flags & ~(reportsReadsFlag | replayFlag | handleFlag);
    const rules = reader.isAtEnd ? undefined : text().toString('latin1');
    reader.expectEnd();
    const mayStop = mode === batchModes.mayStop;
    const isCounted = mode > 0;
    const reportsReads = (flags & reportsReadsFlag) !== 0;
    const isReplaying = (flags & replayFlag) !== 0;
    const takesHandle = (flags & handleFlag) !== 0;
    return {
      db,
      r,
      w,
      watched,
      commands,
      mayStop,
      isCounted,
      rules,
      reportsReads,
      isReplaying,
      takesHandle,
    };
  } catch (error) {
    if (!(error instanceof CodecError)) throw error;
    throw new RedisError(`ERR ${error.message}`);
  }
}

function readList<T>(reader: ByteReader, readOne: () => T): T[] {
  const count = reader.varint();
  reader.ensureAvailable(count);
  const items = new Array<T>(count);
  for (let index = 0; index < count; index += 1) items[index] = readOne();
  return items;
}

// Client-side caching for scripts and transactions that another node executes. Only that node knows
// which keys were read, so it lists them in its reply, and the client's node tracks them.

/** Returns true if the executing node has to report the keys that it reads. */
function needsReadReport(
  { session, canonicalCommands }: CommandContext,
  commands: readonly (readonly Buffer[])[],
  isCounted: boolean,
): boolean {
  if (!tracksReads(session)) return false;
  for (const args of commands) {
    const entry = canonicalCommands.find(args);
    if (entry === undefined) continue;
    // A command that this node counts has had its keys tracked by `CommandEntry.run`.
    if (!entry.isScript && (isCounted || !entry.row.flags.includes('readonly'))) continue;
    return true;
  }
  return false;
}

function writeReadKeys(writer: ByteWriter, keys: ReadonlySet<string>): void {
  writer.varint(keys.size);
  for (const key of keys) writer.latin1(key);
}
