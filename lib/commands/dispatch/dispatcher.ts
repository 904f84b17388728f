/**
 * Routes each request to its command handler. Checks run in the same order as in Redis: the command
 * exists, the arity is correct, the client is authenticated, and the command is allowed inside
 * MULTI. The request then waits for any CLIENT PAUSE to end, and is either queued for EXEC or
 * executed.
 *
 * A synchronous reply is returned directly, without allocating a promise.
 */

import { NotCoordinator } from '../../base/errors.ts';
import { andThen, isPromise, type MaybePromise } from '../../base/later.ts';
import {
  ErrorReply,
  noReply,
  PushReply,
  queued,
  type Reply,
  ReplySequence,
} from '../../redis/resp/reply.ts';
import type { Coordinator } from '../../replication/coordinator/common/coordinator.ts';
import { noteDenial } from '../acl/denials.ts';
import { denialFor, refusalText } from '../acl/permissions.ts';
import { Coverage } from '../cluster/coverage.ts';
import type { Call, Command } from '../core/command.ts';
import { type CommandEntry, CommandIndex } from '../core/command.ts';
import type { Dispatch } from '../core/dispatch.ts';
import type { Ports } from '../core/ports.ts';
import { Diagnostics } from '../diagnostics/diagnostics.ts';
import { Statistics } from '../diagnostics/statistics.ts';
import { runDelegated, sessionOfPeer } from '../forwarding/delegated.ts';
import type { CommandMetadata } from '../metadata/command-metadata.ts';
import { largeRequestArguments, type Overlap } from '../metadata/command-metadata.ts';
import { resetCachingAfter } from '../notifications/client-caches.ts';
import { Notifier } from '../notifications/notifier.ts';
import { ownAll } from '../protocol/arguments.ts';
import {
  errorReply,
  noAuth,
  notInMulti,
  notWhileSubscribed,
  unknownCommand,
  unknownSubcommand,
  wrongArgumentCount,
} from '../protocol/errors.ts';
import { FunctionCache } from '../script-cache/function-cache.ts';
import { ScriptCache } from '../script-cache/script-cache.ts';
import { type Measures, measure } from '../server/measures.ts';
import { KeysInFlight } from '../session/in-flight.ts';
import { Pause } from '../session/pause.ts';
import { type QueuedRequest, Session, takesOnlyMessages } from '../session/session.ts';
import { renamesIn } from '../settings/renames.ts';
import { EditLines, editBytesMax } from '../string/edit-lines.ts';
import { leaveTransaction } from '../transactions/transactions.ts';
import { commandTable } from './table.ts';

/** Commands that a RESP2 client may send while it is subscribed. */
const whileSubscribed = new Set([
  ...['subscribe', 'psubscribe', 'ssubscribe', 'unsubscribe', 'punsubscribe', 'sunsubscribe'],
  ...['ping', 'quit', 'reset'],
]);

/** Commands that run immediately even inside MULTI. */
const neverQueued = new Set(['multi', 'exec', 'discard', 'watch', 'quit', 'reset']);

/**
 * Prefetching assumes that the first argument is a key. Longer arguments are not worth hashing and
 * may not be keys at all.
 */
const prefetchedKeyBytesMax = 64;

/** Approximate memory overhead of each argument queued by MULTI. */
const queuedOverheadBytes = 64;

export class Dispatcher implements Dispatch {
  readonly statistics = new Statistics();
  readonly #coordinator: Coordinator;
  readonly #ports: Ports;
  /** See `Call`. */
  readonly #commands: CommandIndex;
  readonly #ownNames: CommandIndex;
  readonly #pause: Pause;
  readonly #editLines: EditLines;
  readonly #coverage: Coverage;
  readonly scripts = new ScriptCache();
  readonly functions: FunctionCache;
  readonly notifier: Notifier;
  readonly diagnostics: Diagnostics;
  #lastCall: Call | undefined;

  constructor(coordinator: Coordinator, ports: Ports, rows: readonly Command[] = commandTable) {
    this.#coordinator = coordinator;
    this.#ports = ports;
    const { system, settings, cluster, keyspace } = ports;
    const { clients, pubsub } = ports.connections;
    const renames = renamesIn(ports.settings.text('rename-command'));
    this.#commands = new CommandIndex(rows, this.statistics, renames);
    this.#ownNames = renames.size === 0 ? this.#commands : new CommandIndex(rows, this.statistics);
    this.#pause = new Pause(ports.system.timers);
    this.#coverage = new Coverage({ settings, slotMap: () => cluster.slotMap() });
    this.#editLines = new EditLines((db, key) => keyspace.storedBytes(db, key));
    this.functions = new FunctionCache(ports.disk.libraryNames);
    this.notifier = new Notifier({
      system,
      settings,
      clients,
      pubsub,
      wayChanges: () => cluster.wayChanges(),
    });
    this.statistics.onUncertain = () => this.notifier.mayMiss('uncertainWrite');
    this.diagnostics = new Diagnostics({ system, settings, longWaits: ports.metrics.longWaits });
  }

  prefetch(requests: readonly (readonly Buffer[])[]): void {
    if (requests.length < 2) return;
    const keys: Buffer[] = [];
    for (const [, key] of requests) {
      if (key !== undefined && key.length <= prefetchedKeyBytesMax) keys.push(key);
    }
    this.#ports.keyspace.prefetch(keys);
  }

  goesOn(): void {
    this.#ports.health.goesOn();
  }

  find(args: readonly Buffer[]): CommandEntry | undefined {
    return this.#commands.find(args);
  }

  overlaps(session: Session, args: readonly Buffer[], entry = this.find(args)): Overlap {
    if (session.inFlight?.isCrowded === true || entry === undefined) return false;
    // Popped elements count as delivered only once all in-flight requests have replied, so a paused
    // request must not join them.
    if (this.#pause.isOn) return false;
    if (session.contexts !== undefined || this.#mayOvertakeEdit(session, args, entry)) return false;
    if (this.#joinsLine(session, args, entry)) return 'in line';
    // In a multi-node ring a transaction waits for other nodes before it executes, so later
    // commands could overtake it.
    const decidesHere =
      entry.row.overlaps === 'when decided' && !this.#ports.cluster.severalMembers;
    return decidesHere ? 'when decided' : entry.overlaps(args);
  }

  /**
   * While a connection has a queued string edit, only further edits may start, up to a byte limit.
   */
  #mayOvertakeEdit(session: Session, args: readonly Buffer[], entry: CommandEntry): boolean {
    if (session.editBytes === 0) return false;
    return session.editBytes > editBytesMax || entry.pathOf(args) !== 'edit';
  }

  /**
   * True if the request is a script that can join the queue of its connection's in-flight scripts.
   */
  #joinsLine(session: Session, args: readonly Buffer[], { isScript }: CommandEntry): boolean {
    const isOpen = session.scripts?.isOpen === true && session.caching?.next === undefined;
    return isOpen && isScript && args.length <= largeRequestArguments;
  }

  execute(session: Session, args: readonly Buffer[], entry = this.find(args)): MaybePromise<Reply> {
    return this.#ports.cluster.severalMembers && entry?.overlaps(args) === true
      ? this.#inOrder(session, entry, args)
      : this.#answer(session, entry, args);
  }

  /**
   * Runs a batch forwarded by a peer (`ClusterPort.delegate`) and returns the encoded reply. Throws
   * a `RedisError` if the batch cannot be decoded.
   */
  runDelegated(body: Buffer): MaybePromise<Buffer> {
    const session = sessionOfPeer(this.#ports);
    return runDelegated(this.#newCall(session, true), body);
  }

  /** Collects the values for the metrics endpoint. */
  measure(): MaybePromise<Measures> {
    const session = new Session(0, 'metrics', 'metrics', this.#ports.system.clock.monotonicMs());
    return measure(this.#newCall(session));
  }

  #answer(
    session: Session,
    entry: CommandEntry | undefined,
    args: readonly Buffer[],
    sinceMs?: number,
  ): MaybePromise<Reply> {
    if (session.replies === 'on') return this.#admit(session, entry, args, sinceMs);
    if (session.replies === 'skip') session.replies = 'skipping';
    const reply = this.#admit(session, entry, args, sinceMs);
    // The paused command may be CLIENT REPLY ON, so decide whether to suppress its reply only after
    // it has run.
    const isHeld = session.isPaused && session.replies === 'off';
    return isHeld ? andThen(reply, (late) => quieted(session, late)) : quieted(session, reply);
  }

  /**
   * In a multi-node ring, delays the request until it can no longer overtake an earlier command of
   * the same connection on any of its keys.
   */
  #inOrder(session: Session, entry: CommandEntry, args: readonly Buffer[]): MaybePromise<Reply> {
    const way = { path: entry.pathOf(args), changes: this.#ports.cluster.wayChanges() };
    const keys = entry.keysOf(args);
    session.inFlight ??= new KeysInFlight();
    const { inFlight } = session;
    const turn = inFlight.turnOf(way, keys);
    const reply =
      turn === undefined
        ? this.#answer(session, entry, args)
        : this.#answerThen(turn, session, entry, args);
    if (isPromise(reply)) {
      inFlight.add(way, keys, reply, turn);
      inFlight.weigh(way.path, args.length, reply);
    }
    return reply;
  }

  #answerThen(
    turn: PromiseLike<void>,
    session: Session,
    entry: CommandEntry,
    args: readonly Buffer[],
  ): PromiseLike<Reply> {
    const owned = ownAll(args);
    const sinceMs = this.#ports.system.clock.monotonicMs();
    const bytes = owned.reduce((sum, { length }) => sum + length, 0);
    const { inFlight } = session;
    if (inFlight !== undefined) inFlight.waitingBytes += bytes;
    return turn.then(() => {
      if (inFlight !== undefined) inFlight.waitingBytes -= bytes;
      return this.#answer(session, entry, owned, sinceMs);
    });
  }

  /**
   * `sinceMs` is the arrival time of a request that had to wait behind earlier requests of its
   * connection.
   */
  #admit(
    session: Session,
    entry: CommandEntry | undefined,
    given: readonly Buffer[],
    sinceMs?: number,
  ): MaybePromise<Reply> {
    session.lastCommand = entry?.fullName ?? '';
    const refusal =
      entry === undefined ? this.#unknown(given) : this.#refusalOf(session, entry, given, sinceMs);
    if (refusal !== undefined || entry === undefined) return this.#refuse(session, entry, refusal);
    const isNew = sinceMs === undefined;
    if (isNew && this.#pause.holds(session, mayWrite(session, entry, 'mayReplicate'))) {
      // As in Redis, a paused request is dropped if its client disconnects before the pause ends.
      if (!session.mayWait) return session.giveUp();
      const owned = ownAll(given);
      session.isPaused = true;
      return this.#pause.over.then(() => {
        session.isPaused = false;
        return session.isGone ? noReply : this.#admit(session, entry, owned);
      });
    }
    const args = entry.byOwnName(given);
    if (session.queue !== undefined && !neverQueued.has(entry.fullName)) {
      return this.#enqueue(session, session.queue, { entry, args: ownAll(args) });
    }
    const call = this.#callOf(session);
    const reply = entry.run(call, args.length > largeRequestArguments ? ownAll(args) : args);
    if (session.caching !== undefined) resetCachingAfter(session, entry, reply);
    return reply;
  }

  #unknown(args: readonly Buffer[]): string {
    const parent = this.#commands.parent(args[0]);
    return parent === undefined
      ? unknownCommand(args)
      : unknownSubcommand(parent.row.name, args[1]);
  }

  #refusalOf(
    session: Session,
    entry: CommandEntry,
    args: readonly Buffer[],
    sinceMs: number | undefined,
  ): string | undefined {
    if (!entry.accepts(args.length)) return wrongArgumentCount(entry.fullName);
    if (!session.authenticated && !entry.withoutAuth) return noAuth;
    if (session.queue !== undefined && entry.notInMulti) return notInMulti;
    const denial = denialFor(session, entry, args);
    if (denial !== undefined) {
      noteDenial({ ports: this.#ports, session, unit: undefined }, entry, denial);
      return refusalText(denial, entry, args);
    }
    if (takesOnlyMessages(session) && !whileSubscribed.has(entry.fullName)) {
      return notWhileSubscribed(entry.fullName);
    }
    const uncovered = this.#coverage.refusalOf(session, entry, args);
    if (uncovered !== undefined) return uncovered;
    if (sinceMs !== undefined && entry.mayWrite && this.#ports.health.stoodStillSince(sinceMs)) {
      return errorReply(new NotCoordinator()).text;
    }
    const refusal = this.#ports.health.refusal();
    if (refusal === undefined) return this.#diskRefusal(session, entry, args);
    const runsOthers = entry.isScript || (entry.fullName === 'exec' && session.queue !== undefined);
    if (entry.row.flags.includes('stale') && !runsOthers) return undefined;
    return refusal.scope === 'everything' || mayWrite(session, entry, 'writes')
      ? refusal.text
      : undefined;
  }

  /** EXEC checks its commands again, because the disk may have filled since they were queued. */
  #diskRefusal(
    session: Session,
    entry: CommandMetadata,
    args: readonly Buffer[],
  ): string | undefined {
    if (entry.writes) return this.#ports.health.diskRefusal(entry, args, session.db);
    if (session.queue === undefined || session.queueFailed || entry.fullName !== 'exec')
      return undefined;
    for (const command of session.queue) {
      const refusal = this.#diskRefusal(session, command.entry, command.args);
      if (refusal !== undefined) return refusal;
    }
    return undefined;
  }

  #refuse(session: Session, entry: CommandEntry | undefined, text = ''): ErrorReply {
    const reply = new ErrorReply(entry?.fullName === 'exec' ? aborted(session, text) : text);
    session.queueFailed = session.queue !== undefined;
    if (session.caching !== undefined && !session.queueFailed) session.caching.next = undefined;
    this.statistics.answeredError(reply);
    if (entry !== undefined) entry.counters.rejected += 1;
    return reply;
  }

  #enqueue(session: Session, queue: QueuedRequest[], command: QueuedRequest): Reply {
    queue.push(command);
    for (const argument of command.args) {
      session.queuedBytes += argument.length + queuedOverheadBytes;
    }
    const bytesMax = this.#ports.settings.number('client-query-buffer-limit');
    if (session.queuedBytes <= bytesMax) return queued;
    this.#ports.connections.traffic.queryLimitDisconnections += 1;
    this.#ports.connections.clients.byId(session.id)?.kill('now');
    return noReply;
  }

  /**
   * Reuses the previous context when possible, because a connection's requests tend to arrive in
   * bursts.
   */
  #callOf(session: Session): Call {
    if (this.#lastCall?.session === session) return this.#lastCall;
    this.#lastCall = this.#newCall(session);
    return this.#lastCall;
  }

  #newCall(session: Session, settledHere = false): Call {
    return {
      session,
      coordinator: this.#coordinator,
      ports: this.#ports,
      statistics: this.statistics,
      commands: this.#commands,
      ownNames: this.#ownNames,
      pause: this.#pause,
      editLines: this.#editLines,
      scripts: this.scripts,
      functions: this.functions,
      notifier: this.notifier,
      diagnostics: this.diagnostics,
      batched: false,
      unit: undefined,
      settledHere,
    };
  }
}

/** Discards the transaction of a rejected EXEC and returns the EXECABORT message. */
function aborted(session: Session, refusal: string): string {
  leaveTransaction(session);
  return `EXECABORT Transaction discarded because of: ${refusal.replace(/^ERR /, '')}`;
}

/** `flag` selects the property that counts as a write. EXEC is a write if any queued command is. */
function mayWrite(session: Session, entry: CommandEntry, by: 'writes' | 'mayReplicate'): boolean {
  if (entry[by]) return true;
  return entry.row.name === 'exec' && session.queue?.some((command) => command.entry[by]) === true;
}

/**
 * Suppresses the reply to a request that started with replies off, unless the request turned them
 * back on (CLIENT REPLY ON or RESET).
 */
function quieted(session: Session, reply: MaybePromise<Reply>): MaybePromise<Reply> {
  if (session.replies === 'on') return reply;
  if (session.replies === 'skipping') session.replies = 'on';
  return andThen(reply, silence);
}

/** Push replies, such as SUBSCRIBE confirmations, are never suppressed. */
function silence(reply: Reply): Reply {
  return reply instanceof PushReply || reply instanceof ReplySequence ? reply : noReply;
}
