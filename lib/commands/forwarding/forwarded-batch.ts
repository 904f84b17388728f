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
 *   reply     the reply of EXEC (redis/resp/reply-codec.ts)
 *             | with flag 4: varint count | each key that was read
 *             | the label of each unacknowledged pop (replication/transactions/unacked-pops.ts)
 *
 * Keys, versions, arguments, rules and labels are length-prefixed. ACL permissions for a client's
 * commands are checked on the node it is connected to. Commands called by scripts are checked on
 * the node that runs the script.
 */

import { fastFlatMap } from '../../base/arrays.ts';
import { assert } from '../../base/assert.ts';
import { ByteReader, CodecError } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { fromMapKey, pooledCopy } from '../../base/bytes.ts';
import { NotCoordinator, RedisError } from '../../base/errors.ts';
import { andThen, isPromise, type MaybePromise } from '../../base/maybe-promise.ts';
import { maxReroutes } from '../../cluster/leadership/leadership.ts';
import type { RerouteTicket } from '../../cluster/leadership/reroute-queue.ts';
import { slotOf } from '../../model/ring/slots.ts';
import { ErrorReply, type Reply } from '../../redis/resp/reply.ts';
import { encodeReply, readReply } from '../../redis/resp/reply-codec.ts';
import type { PeerRef } from '../../replication/coordinator/common/coordinator.ts';
import { NoResponseError } from '../../replication/coordinator/common/quorum-errors.ts';
import { databaseKeyId } from '../../replication/transactions/transaction.ts';
import type { CommandContext, CommandIndex, QueuedCommand } from '../core/command.ts';
import type { CommandDeps } from '../core/deps.ts';
import type { ChangeWatch } from '../notifications/client-tracking.ts';
import { tracksReads } from '../notifications/client-tracking.ts';
import { unknownCommand, wrongArgumentCount } from '../protocol/errors.ts';
import type { TrackingState } from '../session/session.ts';
import { Session, type WatchedKey } from '../session/session.ts';

const initialBufferBytes = 256;
const execRequest = [Buffer.from('exec')];
const batchModes = { mayStop: 1, isCounted: 2 } as const;
const reportsReadsFlag = 4;

interface Batch {
  readonly watched: readonly WatchedKey[];
  readonly commands: readonly (readonly Buffer[])[];
  /**
   * Allows the receiver to run only a prefix of the batch; see `Session.allowPartialExec`. Implies
   * `isCounted`.
   */
  readonly mayStop?: boolean | undefined;
  /**
   * True if the sender counts the commands in its statistics. Otherwise the executing node counts
   * them.
   */
  readonly isCounted?: boolean | undefined;
  /** The ACL rules that apply to the batch's scripts. If omitted, scripts are unrestricted. */
  readonly rules?: string | undefined;
}

interface ForwardedBatch extends Batch {
  readonly db: number;
  readonly r: number | undefined;
  readonly w: number | undefined;
  /** If true, the reply lists the keys that were read (see `writeReadKeys`). */
  readonly reportsReads?: boolean;
}

/**
 * Forwards the batch to a peer and returns its EXEC reply. The batch is rerouted to the current
 * coordinator if the peer never started it, or if it is read-only and the peer did not reply.
 */
export function forwardBatch(
  call: CommandContext,
  { peer }: PeerRef,
  batch: Batch,
): MaybePromise<Reply> {
  const { db, r, w } = call.session;
  const rules = rulesForScripts(call, batch);
  // Older members do not understand this flag.
  const isCounted =
    batch.isCounted === true && call.deps.cluster.members.allSupport('script-batches');
  const { watched, commands, mayStop } = batch;
  const reportsReads = prepareTracking(call, commands, isCounted);
  // Written out, because a spread here costs as much as the rest of this function.
  const body = encodeBatch({
    watched,
    commands,
    mayStop,
    db,
    r,
    w,
    isCounted,
    rules,
    reportsReads,
  });
  const slots = fastFlatMap(commands, (args) => keysOf(call, args).map(slotOf));
  const { rerouteQueue } = call.deps.cluster;
  const { longWaits } = call.deps.metrics;
  const { pubsub } = call.deps.connections;
  const ticket = rerouteQueue.ticket(slots, 'batch');
  for (const args of commands) cacheScriptSource(call, args);
  const pending = { call, body, ticket };
  const response = andThen(pubsub.settled(), () =>
    rerouteQueue.canSend(ticket)
      ? rerouteOnFailure(pending, call.deps.cluster.forward(peer, body), maxReroutes)
      : reroute(pending, new NotCoordinator(), maxReroutes, { peer }),
  );
  const watch = reportsReads ? call.notifier.caches.watch(call.session, response) : undefined;
  return andThen(response, (bytes) => {
    longWaits.recordAll('quorum', ticket.sinceMs, () => slots);
    return decodeResponse(call, bytes, ticket.sinceMs, watch);
  });
}

/**
 * Returns the ACL rules to send with a restricted user's scripts. Throws if any member is too old
 * to enforce them.
 */
function rulesForScripts(
  { canonicalCommands, deps, session }: CommandContext,
  batch: Batch,
): string | undefined {
  const { user } = session;
  if (user?.restrictions === undefined) return undefined;
  if (!batch.commands.some((args) => canonicalCommands.find(args)?.isScript)) return undefined;
  deps.cluster.members.requireAll('users', 'a script run by a restricted user');
  if (user.restrictions.selectors.some(({ databases }) => databases !== 'all')) {
    deps.cluster.members.requireAll('database-acls', 'a script run by a user with a db= rule');
  }
  // Members without that capability also mistake byte 0xA0 in a selector for a space.
  if (user.restrictions.selectors.length > 1 && user.permissions.includes('\xa0')) {
    deps.cluster.members.requireAll(
      'database-acls',
      'a script run by a user with non-ASCII selectors',
    );
  }
  return user.permissions;
}

function cacheScriptSource(
  { canonicalCommands, scripts }: CommandContext,
  args: readonly Buffer[],
): void {
  const [, source] = args;
  if (source !== undefined && canonicalCommands.find(args)?.row.takesScriptSource)
    scripts.addForwarded(source);
}

interface PendingForward {
  readonly call: CommandContext;
  readonly body: Buffer;
  readonly ticket: RerouteTicket;
}

/**
 * Reroutes the batch if the attempt fails with a retryable error, at most `retriesLeft` more times.
 */
function rerouteOnFailure(
  pending: PendingForward,
  response: MaybePromise<Buffer>,
  retriesLeft: number,
): MaybePromise<Buffer> {
  pending.call.deps.cluster.rerouteQueue.track(pending.ticket, response);
  if (!isPromise(response) || retriesLeft === 0) return response;
  return response.then(undefined, (error: unknown) => {
    if (!(error instanceof RedisError && isRetryable(pending, error))) throw error;
    return reroute(pending, error, retriesLeft - 1);
  });
}

function isRetryable(pending: PendingForward, error: RedisError): boolean {
  if (!(error instanceof NoResponseError)) return error.code === 'not-coordinator';
  return !error.mayHaveExecuted || isReadOnly(pending);
}

function isReadOnly({ call, body }: PendingForward): boolean {
  return decodeBatch(body).commands.every(
    (args) => call.canonicalCommands.find(args)?.mayWrite === false,
  );
}

/**
 * Waits for the batch's position in the reroute queue, then sends it to the current coordinator.
 * Fails with `error` if it cannot be sent. `crossShardPeer` is the destination if no single node
 * owns all the keys.
 */
function reroute(
  pending: PendingForward,
  error: RedisError,
  retriesLeft: number,
  crossShardPeer?: PeerRef,
): MaybePromise<Buffer> {
  const { call, body, ticket } = pending;
  const { deps } = call;
  const fail = (): never => {
    throw error;
  };
  const send = (): MaybePromise<Buffer> => {
    if (deps.health.stalledSince(ticket.sinceMs) && !isReadOnly(pending)) fail();
    const { db, watched, commands } = decodeBatch(body);
    const used = fastFlatMap(commands, (args) => keysOf(call, args));
    const best = deps.keyspace.transactions.nodeFor(db, [
      ...watched.map(({ key }) => key),
      ...used,
    ]);
    const node = best === 'cross-shard' ? (crossShardPeer ?? fail()) : best;
    if (node !== 'here') return deps.cluster.forward(node.peer, body);
    return runForwardedBatch(
      { ...call, session: createPeerSession(deps), mustRunLocally: true },
      body,
    );
  };
  return deps.cluster.rerouteQueue
    .waitToSend(ticket)
    .then(() => rerouteOnFailure(pending, send(), retriesLeft), fail);
}

/** Creates the session in which a forwarded batch runs. */
export function createPeerSession({ system }: Pick<CommandDeps, 'system'>): Session {
  const session = new Session(0, 'peer', 'peer', system.clock.monotonicMs());
  session.authenticated = true;
  session.isRemote = true;
  return session;
}

function keysOf({ canonicalCommands }: CommandContext, args: readonly Buffer[]): readonly Buffer[] {
  return canonicalCommands.find(args)?.keysOf(args) ?? [];
}

function decodeResponse(
  call: CommandContext,
  body: Buffer,
  sentAtMs: number,
  watch?: ChangeWatch,
): Reply {
  const { notifier, deps, session } = call;
  try {
    const reader = new ByteReader('a reply', pooledCopy(body));
    const reply = readReply(reader, deps.health.heartbeat);
    if (watch !== undefined) {
      const keys = readList(reader, () => reader.bytes(reader.varint()));
      notifier.caches.trackRemoteReads(watch, keys);
    }
    while (!reader.isAtEnd) {
      const label = reader.bytes(reader.varint());
      session.addPop(deps.keyspace.unackedPops.fromReceipt(label, sentAtMs));
    }
    return reply;
  } catch (error) {
    if (!(error instanceof CodecError)) throw error;
    throw new RedisError(
      `UNCERTAIN the reply from the coordinator cannot be read: ${error.message}`,
    );
  }
}

/**
 * Executes a forwarded batch by loading it into the new session of `call` and running EXEC. `body`
 * is valid only during this tick.
 */
export function runForwardedBatch(call: CommandContext, body: Buffer): MaybePromise<Buffer> {
  const { session, canonicalCommands } = call;
  const batch = decodeBatch(pooledCopy(body));
  session.db = batch.db;
  session.r = batch.r;
  session.w = batch.w;
  session.unackedPops = [];
  if (batch.reportsReads === true) session.caching = collectingReads();
  session.queue = batch.commands.map((args) => queuedCommand(canonicalCommands, args));
  session.allowPartialExec = batch.mayStop === true;
  session.isCountedByOrigin = batch.isCounted === true;
  if (batch.rules !== undefined) session.user = call.deps.connections.users.remoteUser(batch.rules);
  for (const watched of batch.watched) {
    session.watched.set(databaseKeyId(watched.db, watched.key), watched);
  }
  const exec = canonicalCommands.find(execRequest);
  assert(exec !== undefined, 'the command table must contain EXEC');
  return andThen(exec.runUncounted(call, []), (reply) => {
    if (reply instanceof ErrorReply && reply.code === 'not-coordinator') throw new NotCoordinator();
    return andThen(call.deps.connections.pubsub.settled(), () => encodeResponse(call, reply));
  });
}

function encodeResponse({ deps, session }: CommandContext, reply: Reply): Buffer {
  const { unackedPops = [] } = session;
  const encoded = encodeReply(
    reply,
    deps.health.heartbeat,
    deps.cluster.members.allSupport('repeated-values'),
  );
  const readKeys = session.caching?.collected;
  if (unackedPops.length === 0 && readKeys === undefined) return encoded;
  const writer = new ByteWriter(encoded.length + initialBufferBytes).bytes(encoded);
  if (readKeys !== undefined) writeReadKeys(writer, readKeys);
  for (const { receipt } of unackedPops) writer.lengthPrefixed(receipt);
  return writer.finish();
}

/**
 * Validates the command again, because the sender may run a release with a different command table.
 */
function queuedCommand(commands: CommandIndex, args: readonly Buffer[]): QueuedCommand {
  const entry = commands.find(args);
  if (entry === undefined || !(entry.row.allowedFromPeers || isNodeIndependent({ entry, args }))) {
    throw new RedisError(unknownCommand(args));
  }
  if (!entry.accepts(args.length)) throw new RedisError(wrongArgumentCount(entry.fullName));
  return { entry, args };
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
  const flags = batch.reportsReads === true ? mode | reportsReadsFlag : mode;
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
    const mode = flags & ~reportsReadsFlag;
    const rules = reader.isAtEnd ? undefined : text().toString('latin1');
    reader.expectEnd();
    const mayStop = mode === batchModes.mayStop;
    const batch = { db, r, w, watched, commands, mayStop, isCounted: mode > 0, rules };
    return flags === mode ? batch : { ...batch, reportsReads: true };
  } catch (error) {
    if (!(error instanceof CodecError)) throw error;
    throw new RedisError(`ERR ${error.message}`);
  }
}

function readList<T>(reader: ByteReader, readOne: () => T): T[] {
  const count = reader.varint();
  reader.ensureAvailable(count);
  const items: T[] = [];
  for (let index = 0; index < count; index += 1) items.push(readOne());
  return items;
}

// Client-side caching for scripts and transactions that another node executes. Only that node knows
// which keys were read, so it lists them in its reply, and the client's node tracks them.

/**
 * Returns true if the executing node has to report the keys that it reads. Older members cannot, so
 * during an upgrade the declared keys are tracked instead.
 */
function prepareTracking(
  { session, canonicalCommands, notifier, deps }: CommandContext,
  commands: readonly (readonly Buffer[])[],
  isCounted: boolean,
): boolean {
  if (!tracksReads(session)) return false;
  for (const args of commands) {
    const entry = canonicalCommands.find(args);
    if (entry === undefined) continue;
    // A command that this node counts has had its keys tracked by `CommandEntry.run`.
    if (!entry.isScript && (isCounted || !entry.row.flags.includes('readonly'))) continue;
    if (deps.cluster.members.allSupport('read-reports')) return true;
    notifier.caches.trackReads(session, entry.keysOf(args));
  }
  return false;
}

/** The tracking state of the session that executes a forwarded batch. */
function collectingReads(): TrackingState {
  const collected = new Set<string>();
  return { mode: 'default', prefixes: [], noLoop: false, redirect: 0, next: undefined, collected };
}

function writeReadKeys(writer: ByteWriter, keys: ReadonlySet<string>): void {
  writer.varint(keys.size);
  for (const key of keys) writer.lengthPrefixed(fromMapKey(key));
}
