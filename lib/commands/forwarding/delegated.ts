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
 *             | the label of each unacknowledged pop (replication/transactions/parcels.ts)
 *
 * Keys, versions, arguments, rules and labels are length-prefixed. ACL permissions for a client's
 * commands are checked on the node it is connected to. Commands called by scripts are checked on
 * the node that runs the script.
 */
import { assert } from '../../base/assert.ts';
import { ByteReader, CodecError } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { fromMapKey, pooledCopy } from '../../base/bytes.ts';
import { NotCoordinator, RedisError } from '../../base/errors.ts';
import { andThen, isPromise, type MaybePromise } from '../../base/later.ts';
import { fastFlatMap } from '../../base/lists.ts';
import type { RerouteTicket } from '../../cluster/leadership/hold-back.ts';
import { maxReroutes } from '../../cluster/leadership/succession.ts';
import { slotOf } from '../../model/ring/slots.ts';
import { ErrorReply, type Reply } from '../../redis/resp/reply.ts';
import { encodeReply, readReply } from '../../redis/resp/reply-codec.ts';
import type { PeerRef } from '../../replication/coordinator/common/coordinator.ts';
import { NoResponseError } from '../../replication/coordinator/common/unanswered.ts';
import { databaseKeyId } from '../../replication/transactions/unit.ts';
import type { Call, CommandIndex, QueuedCommand } from '../core/command.ts';
import type { Ports } from '../core/ports.ts';
import type { ChangeWatch } from '../notifications/client-caches.ts';
import { tracksReads } from '../notifications/client-caches.ts';
import { unknownCommand, wrongArgumentCount } from '../protocol/errors.ts';
import type { Caching } from '../session/session.ts';
import { Session, type Watched } from '../session/session.ts';

const usualBytes = 256;
const execRequest = [Buffer.from('exec')];
const signs = { mayStop: 1, isCounted: 2 } as const;
const reportsReadsFlag = 4;

interface Batch {
  readonly watched: readonly Watched[];
  readonly commands: readonly (readonly Buffer[])[];
  /**
   * Allows the receiver to run only a prefix of the batch; see `Session.queueMayStop`. Implies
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

interface DelegatedBatch extends Batch {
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
export function delegate(call: Call, { peer }: PeerRef, batch: Batch): MaybePromise<Reply> {
  const { db, r, w } = call.session;
  const rules = rulesForScripts(call, batch);
  // Older members do not understand this flag.
  const isCounted =
    batch.isCounted === true && call.ports.cluster.members.allSupport('script-lines');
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
  const { holdBack } = call.ports.cluster;
  const { longWaits } = call.ports.metrics;
  const { pubsub } = call.ports.connections;
  const ticket = holdBack.ticket(slots, 'batch');
  for (const args of commands) keepSource(call, args);
  const sending = { call, body, ticket };
  const answer = andThen(pubsub.settled(), () =>
    holdBack.canSend(ticket)
      ? orAnew(sending, call.ports.cluster.delegate(peer, body), maxReroutes)
      : sendLater(sending, new NotCoordinator(), maxReroutes, { peer }),
  );
  const watch = reportsReads ? call.notifier.caches.watch(call.session, answer) : undefined;
  return andThen(answer, (bytes) => {
    longWaits.recordAll('quorum', ticket.sinceMs, () => slots);
    return replyOf(call, bytes, ticket.sinceMs, watch);
  });
}

/**
 * Returns the ACL rules to send with a restricted user's scripts. Throws if any member is too old
 * to enforce them.
 */
function rulesForScripts({ ownNames, ports, session }: Call, batch: Batch): string | undefined {
  const { user } = session;
  if (user?.limits === undefined) return undefined;
  if (!batch.commands.some((args) => ownNames.find(args)?.isScript)) return undefined;
  ports.cluster.members.requireAll('users', 'a script run by a restricted user');
  if (user.limits.selectors.some(({ databases }) => databases !== 'all')) {
    ports.cluster.members.requireAll('database-acls', 'a script run by a user with a db= rule');
  }
  // Members without that capability also mistake byte 0xA0 in a selector for a space.
  if (user.limits.selectors.length > 1 && user.permissions.includes('\xa0')) {
    ports.cluster.members.requireAll(
      'database-acls',
      'a script run by a user with non-ASCII selectors',
    );
  }
  return user.permissions;
}

function keepSource({ ownNames, scripts }: Call, args: readonly Buffer[]): void {
  const [, source] = args;
  if (source !== undefined && ownNames.find(args)?.row.takesSource) scripts.keepSource(source);
}

interface Sending {
  readonly call: Call;
  readonly body: Buffer;
  readonly ticket: RerouteTicket;
}

/**
 * Reroutes the batch if the attempt fails with a retryable error, at most `retriesLeft` more times.
 */
function orAnew(
  sending: Sending,
  answer: MaybePromise<Buffer>,
  times: number,
): MaybePromise<Buffer> {
  sending.call.ports.cluster.holdBack.track(sending.ticket, answer);
  if (!isPromise(answer) || times === 0) return answer;
  return answer.then(undefined, (error: unknown) => {
    if (!(error instanceof RedisError && mayRepeat(sending, error))) throw error;
    return sendLater(sending, error, times - 1);
  });
}

function mayRepeat(sending: Sending, error: RedisError): boolean {
  if (!(error instanceof NoResponseError)) return error.code === 'not-coordinator';
  return !error.mayHaveExecuted || onlyReads(sending);
}

function onlyReads({ call, body }: Sending): boolean {
  return decodeBatch(body).commands.every((args) => call.ownNames.find(args)?.mayWrite === false);
}

/**
 * Waits for the batch's position in the reroute queue, then sends it to the current coordinator.
 * Fails with `error` if it cannot be sent. `crossShardPeer` is the destination if no single node
 * owns all the keys.
 */
function sendLater(
  sending: Sending,
  error: RedisError,
  times: number,
  apart?: PeerRef,
): MaybePromise<Buffer> {
  const { call, body, ticket } = sending;
  const { ports } = call;
  const fail = (): never => {
    throw error;
  };
  const send = (): MaybePromise<Buffer> => {
    if (ports.health.stoodStillSince(ticket.sinceMs) && !onlyReads(sending)) fail();
    const { db, watched, commands } = decodeBatch(body);
    const used = fastFlatMap(commands, (args) => keysOf(call, args));
    const best = ports.keyspace.units.nodeFor(db, [...watched.map(({ key }) => key), ...used]);
    const node = best === 'several' ? (apart ?? fail()) : best;
    if (node !== 'here') return ports.cluster.delegate(node.peer, body);
    return runDelegated({ ...call, session: sessionOfPeer(ports), settledHere: true }, body);
  };
  return ports.cluster.holdBack.waitToSend(ticket).then(() => orAnew(sending, send(), times), fail);
}

/** Creates the session in which a forwarded batch runs. */
export function sessionOfPeer({ system }: Pick<Ports, 'system'>): Session {
  const session = new Session(0, 'peer', 'peer', system.clock.monotonicMs());
  session.authenticated = true;
  session.isRemote = true;
  return session;
}

function keysOf({ ownNames }: Call, args: readonly Buffer[]): readonly Buffer[] {
  return ownNames.find(args)?.keysOf(args) ?? [];
}

function replyOf(call: Call, body: Buffer, askedAtMs: number, watch?: ChangeWatch): Reply {
  const { notifier, ports, session } = call;
  try {
    const reader = new ByteReader('a reply', pooledCopy(body));
    const reply = readReply(reader, ports.health.goesOn);
    if (watch !== undefined) {
      const keys = listOf(reader, () => reader.bytes(reader.varint()));
      notifier.caches.readElsewhere(watch, keys);
    }
    while (!reader.isAtEnd) {
      const label = reader.bytes(reader.varint());
      session.addPop(ports.keyspace.parcels.fromReceipt(label, askedAtMs));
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
export function runDelegated(call: Call, body: Buffer): MaybePromise<Buffer> {
  const { session, ownNames } = call;
  const batch = decodeBatch(pooledCopy(body));
  session.db = batch.db;
  session.r = batch.r;
  session.w = batch.w;
  session.parcels = [];
  if (batch.reportsReads === true) session.caching = collectingReads();
  session.queue = batch.commands.map((args) => queuedCommand(ownNames, args));
  session.queueMayStop = batch.mayStop === true;
  session.isCountedElsewhere = batch.isCounted === true;
  if (batch.rules !== undefined) session.user = call.ports.connections.users.visitor(batch.rules);
  for (const watched of batch.watched) {
    session.watched.set(databaseKeyId(watched.db, watched.key), watched);
  }
  const exec = ownNames.find(execRequest);
  assert(exec !== undefined, 'the command table must contain EXEC');
  return andThen(exec.runUncounted(call, []), (reply) => {
    if (reply instanceof ErrorReply && reply.code === 'not-coordinator') throw new NotCoordinator();
    return andThen(call.ports.connections.pubsub.settled(), () => encodeAnswer(call, reply));
  });
}

function encodeAnswer({ ports, session }: Call, reply: Reply): Buffer {
  const { parcels = [] } = session;
  const encoded = encodeReply(
    reply,
    ports.health.goesOn,
    ports.cluster.members.allSupport('repeated-values'),
  );
  const readKeys = session.caching?.collected;
  if (parcels.length === 0 && readKeys === undefined) return encoded;
  const writer = new ByteWriter(encoded.length + usualBytes).bytes(encoded);
  if (readKeys !== undefined) writeReadKeys(writer, readKeys);
  for (const { receipt } of parcels) writer.lengthPrefixed(receipt);
  return writer.finish();
}

/**
 * Validates the command again, because the sender may run a release with a different command table.
 */
function queuedCommand(commands: CommandIndex, args: readonly Buffer[]): QueuedCommand {
  const entry = commands.find(args);
  if (entry === undefined || !(entry.row.ofMembers || isOfRing({ entry, args }))) {
    throw new RedisError(unknownCommand(args));
  }
  if (!entry.accepts(args.length)) throw new RedisError(wrongArgumentCount(entry.fullName));
  return { entry, args };
}

/**
 * True if the command depends only on its keys, not on node or connection state, so any node can
 * run it.
 */
export function mayTravel({ entry, args }: QueuedCommand): boolean {
  const { keys, keyCountAt, keysBehind } = entry.row;
  return (keys ?? keyCountAt ?? keysBehind) !== undefined && entry.pathOf(args) !== 'local';
}

const ofAllKeys = new Set([
  ...['select', 'flushdb', 'flushall', 'dbsize', 'keys', 'scan', 'randomkey'],
  ...['publish', 'spublish'],
]);

/**
 * Like `isForwardable`, but also true for keyless commands that affect the whole ring (FLUSHDB,
 * PUBLISH) or later commands in the batch (SELECT).
 */
export function isOfRing(command: QueuedCommand): boolean {
  const { row, fullName } = command.entry;
  return mayTravel(command) || row.group === 'scripting' || ofAllKeys.has(fullName);
}

export function encodeBatch(batch: DelegatedBatch): Buffer {
  const { db, r = 0, w = 0, watched, commands, mayStop, isCounted, rules } = batch;
  const writer = new ByteWriter(usualBytes).byte(db).varint(r).varint(w);
  writer.varint(watched.length);
  for (const { db: watchedDb, key, version } of watched) {
    writer.byte(watchedDb).lengthPrefixed(key).lengthPrefixed(Buffer.from(version));
  }
  writer.varint(commands.length);
  for (const args of commands) {
    writer.varint(args.length);
    for (const argument of args) writer.lengthPrefixed(argument);
  }
  const sign = mayStop === true ? signs.mayStop : isCounted === true ? signs.isCounted : 0;
  const flags = batch.reportsReads === true ? sign | reportsReadsFlag : sign;
  if (flags > 0 || rules !== undefined) writer.byte(flags);
  if (rules !== undefined) writer.lengthPrefixed(Buffer.from(rules, 'latin1'));
  return writer.finish();
}

/** The returned keys and arguments share memory with `source`. */
export function decodeBatch(source: Buffer): DelegatedBatch {
  const reader = new ByteReader('a batch', source);
  const text = () => reader.bytes(reader.varint());
  try {
    const db = reader.byte();
    const r = reader.varint() || undefined;
    const w = reader.varint() || undefined;
    const watched = listOf(reader, () => ({
      db: reader.byte(),
      key: text(),
      version: text().toString(),
    }));
    const commands = listOf(reader, () => listOf(reader, text));
    const flags = reader.isAtEnd ? 0 : reader.byte();
    const sign = flags & ~reportsReadsFlag;
    const rules = reader.isAtEnd ? undefined : text().toString('latin1');
    reader.expectEnd();
    const mayStop = sign === signs.mayStop;
    const batch = { db, r, w, watched, commands, mayStop, isCounted: sign > 0, rules };
    return flags === sign ? batch : { ...batch, reportsReads: true };
  } catch (error) {
    if (!(error instanceof CodecError)) throw error;
    throw new RedisError(`ERR ${error.message}`);
  }
}

function listOf<T>(reader: ByteReader, readOne: () => T): T[] {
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
  { session, ownNames, notifier, ports }: Call,
  commands: readonly (readonly Buffer[])[],
  isCounted: boolean,
): boolean {
  if (!tracksReads(session)) return false;
  for (const args of commands) {
    const entry = ownNames.find(args);
    if (entry === undefined) continue;
    // A command that this node counts has had its keys tracked by `CommandEntry.run`.
    if (!entry.isScript && (isCounted || !entry.row.flags.includes('readonly'))) continue;
    if (ports.cluster.members.allSupport('read-reports')) return true;
    notifier.caches.reads(session, entry.keysOf(args));
  }
  return false;
}

/** The tracking state of the session that executes a forwarded batch. */
function collectingReads(): Caching {
  const collected = new Set<string>();
  return { mode: 'default', prefixes: [], noLoop: false, redirect: 0, next: undefined, collected };
}

function writeReadKeys(writer: ByteWriter, keys: ReadonlySet<string>): void {
  writer.varint(keys.size);
  for (const key of keys) writer.lengthPrefixed(fromMapKey(key));
}
