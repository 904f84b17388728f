/**
 * Routes each request to its command handler. Checks run in the same order as in Redis: the command
 * exists, the arity is correct, the client is authenticated, and the command is allowed inside
 * MULTI. The request then waits for any CLIENT PAUSE to end, and is either queued for EXEC or
 * executed.
 *
 * A synchronous reply is returned directly, without allocating a promise.
 */

import { NotCoordinator } from '../../base/errors.ts';
import { andThen, isPromise, type MaybePromise } from '../../base/maybe-promise.ts';
import {
  ErrorReply,
  noReply,
  PushReply,
  queued,
  type Reply,
  ReplySequence,
} from '../../redis/resp/reply.ts';
import type { Coordinator } from '../../replication/operations/coordinator.ts';
import {
  defaultPolicy,
  type QuorumPolicy,
  quorumPolicy,
} from '../../replication/operations/quorum-policy.ts';
import type {
  RunOperation,
  TransactionTraits,
} from '../../replication/transactions/transaction.ts';
import { logAclDenial } from '../acl/denials.ts';
import { aclDenialMessage, checkSessionPermissions } from '../acl/permissions.ts';
import { SlotCoverageGuard } from '../cluster/coverage.ts';
import type { Command, CommandContext } from '../core/command.ts';
import { type CommandEntry, CommandIndex } from '../core/command.ts';
import type { CommandDeps } from '../core/deps.ts';
import type { Dispatch } from '../core/dispatch.ts';
import { Diagnostics } from '../diagnostics/diagnostics.ts';
import { type CommandCounters, Statistics } from '../diagnostics/statistics.ts';
import { recordKeyUsage } from '../keyspace/key-usage.ts';
import { commandPolicy } from '../keyspace/sloppy-commands.ts';
import type { CommandMetadata } from '../metadata/command-metadata.ts';
import { largeRequestArguments, type PipelineOverlap } from '../metadata/command-metadata.ts';
import { resetCachingAfter } from '../notifications/client-tracking.ts';
import { KeyspaceNotifier } from '../notifications/notifier.ts';
import { retainArguments } from '../protocol/arguments.ts';
import {
  noAuthError,
  notAllowedInMultiError,
  notAllowedWhileSubscribedError,
  outOfMemoryError,
  toErrorReply,
  unknownCommand,
  unknownSubcommand,
  wrongArgumentCount,
} from '../protocol/errors.ts';
import { withReplayCommands } from '../replicaof/stream-commands.ts';
import { FunctionCache } from '../script-cache/function-cache.ts';
import { ScriptCache } from '../script-cache/script-cache.ts';
import { isIndependentScript } from '../scripting/script-queue.ts';
import { type CommandMetrics, collectCommandMetrics } from '../server/command-metrics.ts';
import { BusyScripts } from '../session/busy-scripts.ts';
import { ClientPause } from '../session/client-pause.ts';
import { KeysInFlight, orderingClassOf } from '../session/keys-in-flight.ts';
import { isResp2Subscriber, type QueuedRequest, Session } from '../session/session.ts';
import { parseCommandRenames } from '../settings/renames.ts';
import { contextInTransaction } from '../transactions/atomic-handler.ts';
import { createPeerSession, runForwardedBatch } from '../transactions/forwarded-exec.ts';
import { serveKeyOperation } from '../transactions/key-operations.ts';
import { resetMultiState } from '../transactions/transactions.ts';
import { admitAtLimit, mayNeedRoom } from './memory-admission.ts';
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
const maxPrefetchedKeyBytes = 64;

/** Approximate memory overhead of each argument queued by MULTI. */
const queuedOverheadBytes = 64;

export class Dispatcher implements Dispatch {
  readonly statistics = new Statistics();
  readonly #coordinator: Coordinator;
  readonly #deps: CommandDeps;
  /** See `CommandContext`. */
  readonly #commands: CommandIndex;
  readonly #canonicalCommands: CommandIndex;
  readonly #pause: ClientPause;
  readonly #coverage: SlotCoverageGuard;
  readonly busyScripts: BusyScripts;
  readonly scripts = new ScriptCache();
  readonly functions: FunctionCache;
  readonly notifier: KeyspaceNotifier;
  readonly diagnostics: Diagnostics;
  #replayCommands: CommandIndex | undefined;
  #lastCall: CommandContext | undefined;

  constructor(
    coordinator: Coordinator,
    deps: CommandDeps,
    rows: readonly Command[] = commandTable,
  ) {
    this.#coordinator = coordinator;
    this.#deps = deps;
    const { system, settings, cluster } = deps;
    const { clients, pubsub } = deps.connections;
    const renames = parseCommandRenames(deps.settings.text('rename-command'));
    this.#commands = new CommandIndex(rows, this.statistics, renames);
    this.#canonicalCommands =
      renames.size === 0 ? this.#commands : new CommandIndex(rows, this.statistics);
    this.#pause = new ClientPause(deps.system.timers);
    this.busyScripts = new BusyScripts(system.clock);
    this.#coverage = new SlotCoverageGuard({ settings, slotMap: () => cluster.slotMap() });
    this.functions = new FunctionCache(deps.disk.libraryNames);
    this.notifier = new KeyspaceNotifier({
      system,
      settings,
      clients,
      pubsub,
      routingVersion: () => cluster.routingVersion(),
    });
    this.statistics.onUncertain = () => this.notifier.reportPossibleMiss('uncertainWrite');
    this.diagnostics = new Diagnostics({
      system,
      settings,
      longWaits: deps.metrics.longWaits,
      placement: deps.cluster.placement,
    });
  }

  prefetch(requests: readonly (readonly Buffer[])[]): void {
    if (requests.length < 2) return;
    const keys: Buffer[] = [];
    for (const [, key] of requests) {
      if (key !== undefined && key.length <= maxPrefetchedKeyBytes) keys.push(key);
    }
    this.#deps.keyspace.prefetch(keys);
  }

  heartbeat(): void {
    this.#deps.health.heartbeat();
  }

  find(args: readonly Buffer[]): CommandEntry | undefined {
    return this.#commands.find(args);
  }

  overlaps(session: Session, args: readonly Buffer[], entry = this.find(args)): PipelineOverlap {
    if (session.inFlight?.isSaturated === true || entry === undefined) return false;
    // Popped elements count as delivered only once all in-flight requests have replied, so a paused
    // request must not join them.
    if (this.#pause.isActive) return false;
    if (session.contexts !== undefined) return false;
    const { memory } = this.#deps;
    if (memory.isActive && mayNeedRoom(session, entry) && memory.isTight) return false;
    if (this.#joinsScriptQueue(session, args, entry)) return 'queued';
    if (entry.isScript && isIndependentScript(this.#callOf(session), entry, args)) return true;
    // In a multi-node ring a transaction waits for other nodes before it executes, so later
    // commands could overtake it.
    const executesLocally =
      entry.row.overlaps === 'after-execution' && !this.#deps.cluster.isMultiNode;
    return executesLocally ? 'after-execution' : entry.overlaps(args);
  }

  /**
   * True if the request is a script that can join the queue of its connection's in-flight scripts.
   */
  #joinsScriptQueue(
    session: Session,
    args: readonly Buffer[],
    { isScript }: CommandEntry,
  ): boolean {
    const isOpen = session.scripts?.isOpen === true && session.caching?.next === undefined;
    return isOpen && isScript && args.length <= largeRequestArguments;
  }

  execute(session: Session, args: readonly Buffer[], entry = this.find(args)): MaybePromise<Reply> {
    if (entry === undefined || !this.#deps.cluster.isMultiNode)
      return this.#respond(session, entry, args);
    const overlaps = entry.isScript
      ? isIndependentScript(this.#callOf(session), entry, args)
      : entry.overlaps(args);
    return overlaps
      ? this.#respondInOrder(session, entry, args)
      : this.#respond(session, entry, args);
  }

  /** Runs a batch forwarded by a peer, and returns the encoded reply. It may retain `body`. */
  runForwarded(
    body: Buffer,
    traits?: TransactionTraits,
    deadlineMs?: number,
    policy?: QuorumPolicy,
  ): MaybePromise<Buffer> {
    return runForwardedBatch(
      this.#newCall(createPeerSession(this.#deps), policy),
      body,
      traits,
      deadlineMs,
      this.#getReplayCommands,
    );
  }

  /** Executes one operation of a peer's cross-group transaction. */
  readonly runOperation: RunOperation = (txn, key, name, args) => {
    const call = contextInTransaction(this.#newCall(createPeerSession(this.#deps)), txn);
    return serveKeyOperation(call, key, { name, args }, this.#getReplayCommands);
  };

  get commandCounters(): readonly CommandCounters[] {
    return this.#commands.all.map(({ counters }) => counters);
  }
  readonly #getReplayCommands = (): CommandIndex => {
    this.#replayCommands ??= new CommandIndex(
      withReplayCommands(this.#canonicalCommands),
      new Statistics(),
    );
    return this.#replayCommands;
  };

  /** Collects the values for the metrics endpoint. */
  measure(): MaybePromise<CommandMetrics> {
    return collectCommandMetrics(this.backgroundContext('metrics'));
  }

  /** Returns a context for work that no client has requested. */
  backgroundContext(name: string): CommandContext {
    return this.#newCall(new Session(0, name, name, this.#deps.system.clock.monotonicMs()));
  }

  #respond(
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
    return isHeld ? applyReplyModeLater(session, reply) : applyReplyMode(session, reply);
  }

  /**
   * In a multi-node ring, delays the request until it can no longer overtake an earlier command of
   * the same connection on any of its keys.
   */
  #respondInOrder(
    session: Session,
    entry: CommandEntry,
    args: readonly Buffer[],
  ): MaybePromise<Reply> {
    const keys = entry.keysOf(args);
    const isStrict = session.strict ?? this.#coordinator.quorum(session.db).strict;
    const route = orderingClassOf(entry, args, keys, this.#deps.cluster, isStrict);
    session.inFlight ??= new KeysInFlight();
    const { inFlight } = session;
    const predecessors = inFlight.barrierFor(route, keys);
    const reply =
      predecessors === undefined
        ? this.#respond(session, entry, args)
        : this.#respondAfter(predecessors, session, entry, args);
    if (isPromise(reply)) {
      inFlight.add(route, keys, reply, predecessors);
      inFlight.addWeight(route.path, args.length, reply);
    }
    return reply;
  }

  #respondAfter(
    predecessors: PromiseLike<void>,
    session: Session,
    entry: CommandEntry,
    args: readonly Buffer[],
  ): PromiseLike<Reply> {
    const owned = retainArguments(args);
    const sinceMs = this.#deps.system.clock.monotonicMs();
    const bytes = owned.reduce((sum, { length }) => sum + length, 0);
    const { inFlight } = session;
    if (inFlight !== undefined) inFlight.waitingBytes += bytes;
    return predecessors.then(() => {
      if (inFlight !== undefined) inFlight.waitingBytes -= bytes;
      return this.#respond(session, entry, owned, sinceMs);
    });
  }

  /**
   * `sinceMs` is the arrival time of a request that had to wait behind earlier requests of its
   * connection. `hasRoom` means that `maxmemory` has admitted the request already.
   */
  #admit(
    session: Session,
    entry: CommandEntry | undefined,
    rawArgs: readonly Buffer[],
    sinceMs?: number,
    hasRoom = false,
  ): MaybePromise<Reply> {
    session.lastCommand = entry?.fullName ?? '';
    const refusal =
      entry === undefined
        ? this.#unknownCommandError(rawArgs)
        : this.#rejectionOf(session, entry, rawArgs, sinceMs);
    if (refusal !== undefined || entry === undefined) return this.#reject(session, entry, refusal);
    const isNew = sinceMs === undefined;
    if (isNew && this.#pause.mustWait(session, mayWrite(session, entry, 'mayReplicate')))
      return this.#admitAfterPause(session, entry, rawArgs);
    const { memory } = this.#deps;
    const isLimited = memory.isActive && mayNeedRoom(session, entry);
    // A request that has waited for its predecessors must not wait again, or others would overtake it.
    if (isLimited && isNew && !hasRoom && memory.isPressed)
      return this.#admitAtLimit(session, entry, rawArgs);
    if (memory.isActive) recordKeyUsage(this.#deps, session, entry, rawArgs);
    const args = entry.withCanonicalName(rawArgs);
    if (session.queue !== undefined && !neverQueued.has(entry.fullName)) {
      return this.#enqueue(session, session.queue, { entry, args: retainArguments(args) });
    }
    const policy = this.#deps.cluster.isMultiNode
      ? commandPolicy(this.#coordinator, session, entry, args)
      : quorumPolicy(session.strict, 'nowhere');
    const call = this.#callOf(session, policy);
    const reply = entry.run(
      call,
      args.length > largeRequestArguments ? retainArguments(args) : args,
    );
    if (isLimited && isPromise(reply)) memory.trackWrite(args, reply);
    if (session.caching !== undefined) resetCachingAfter(session, entry, reply);
    return reply;
  }

  #admitAtLimit(
    session: Session,
    entry: CommandEntry,
    rawArgs: readonly Buffer[],
  ): MaybePromise<Reply> {
    const { system, health } = this.#deps;
    const args = retainArguments(rawArgs);
    const sinceMs = system.clock.monotonicMs();
    return andThen(admitAtLimit(this.#callOf(session), { entry, args }), (hasRoom) => {
      if (!hasRoom) return this.#reject(session, entry, outOfMemoryError);
      if (mayWrite(session, entry, 'mayReplicate') && health.stalledSince(sinceMs))
        return this.#reject(session, entry, toErrorReply(new NotCoordinator()).text);
      return this.#admit(session, entry, args, undefined, true);
    });
  }

  #admitAfterPause(
    session: Session,
    entry: CommandEntry,
    rawArgs: readonly Buffer[],
  ): MaybePromise<Reply> {
    // As in Redis, a paused request is dropped if its client disconnects before the pause ends.
    if (!session.mayBlock) return session.closeWithoutReply();
    const owned = retainArguments(rawArgs);
    session.isPaused = true;
    return this.#pause.resumed.then(() => {
      session.isPaused = false;
      return session.isDisconnected ? noReply : this.#admit(session, entry, owned);
    });
  }

  #unknownCommandError(args: readonly Buffer[]): string {
    const parent = this.#commands.parent(args[0]);
    return parent === undefined
      ? unknownCommand(args)
      : unknownSubcommand(parent.row.name, args[1]);
  }

  #rejectionOf(
    session: Session,
    entry: CommandEntry,
    args: readonly Buffer[],
    sinceMs: number | undefined,
  ): string | undefined {
    if (!entry.accepts(args.length)) return wrongArgumentCount(entry.fullName);
    if (!session.authenticated && !entry.withoutAuth) return noAuthError;
    if (session.queue !== undefined && entry.notInMulti) return notAllowedInMultiError;
    const denial = checkSessionPermissions(session, entry, args);
    if (denial !== undefined) {
      logAclDenial({ deps: this.#deps, session, txn: undefined }, entry, denial);
      return aclDenialMessage(denial, entry, args);
    }
    if (isResp2Subscriber(session) && !whileSubscribed.has(entry.fullName)) {
      return notAllowedWhileSubscribedError(entry.fullName);
    }
    if (!this.busyScripts.isEmpty && !entry.row.flags.includes('allow_busy')) {
      const busy = this.busyScripts.refusalFor(session);
      if (busy !== undefined) return busy;
    }
    const uncovered = this.#coverage.errorFor(session, entry, args);
    if (uncovered !== undefined) return uncovered;
    if (sinceMs !== undefined && entry.mayWrite && this.#deps.health.stalledSince(sinceMs)) {
      return toErrorReply(new NotCoordinator()).text;
    }
    const refusal = this.#deps.health.refusal();
    if (refusal === undefined) return this.#noRoomError(session, entry, args);
    const runsOthers = entry.isScript || (entry.fullName === 'exec' && session.queue !== undefined);
    if (entry.row.flags.includes('stale') && !runsOthers) return undefined;
    return refusal.scope === 'everything' || mayWrite(session, entry, 'writes')
      ? refusal.text
      : undefined;
  }

  /** EXEC checks its commands again, because the disk may have filled since they were queued. */
  #noRoomError(
    session: Session,
    entry: CommandMetadata,
    args: readonly Buffer[],
  ): string | undefined {
    if (entry.writes) return this.#deps.health.noRoomError(entry, args, session.db);
    if (session.queue === undefined || session.queueFailed || entry.fullName !== 'exec')
      return undefined;
    for (const command of session.queue) {
      const refusal = this.#noRoomError(session, command.entry, command.args);
      if (refusal !== undefined) return refusal;
    }
    return undefined;
  }

  #reject(session: Session, entry: CommandEntry | undefined, text = ''): ErrorReply {
    const reply = new ErrorReply(
      entry?.fullName === 'exec' ? abortTransaction(session, text) : text,
    );
    session.queueFailed = session.queue !== undefined;
    if (session.caching !== undefined && !session.queueFailed) session.caching.next = undefined;
    this.statistics.countError(reply);
    if (entry !== undefined) entry.counters.rejected += 1;
    return reply;
  }

  #enqueue(session: Session, queue: QueuedRequest[], command: QueuedRequest): Reply {
    queue.push(command);
    for (const argument of command.args) {
      session.queuedBytes += argument.length + queuedOverheadBytes;
    }
    const maxBytes = this.#deps.settings.number('client-query-buffer-limit');
    if (session.queuedBytes <= maxBytes) return queued;
    this.#deps.connections.traffic.queryLimitDisconnections += 1;
    this.#deps.connections.clients.byId(session.id)?.kill('now');
    return noReply;
  }

  /**
   * Reuses the previous context when possible, because a connection's requests tend to arrive in
   * bursts.
   */
  #callOf(session: Session, policy = defaultPolicy): CommandContext {
    if (this.#lastCall?.session === session && this.#lastCall.policy === policy)
      return this.#lastCall;
    this.#lastCall = this.#newCall(session, policy);
    return this.#lastCall;
  }

  #newCall(session: Session, policy = defaultPolicy): CommandContext {
    return {
      session,
      coordinator: this.#coordinator,
      deps: this.#deps,
      statistics: this.statistics,
      commands: this.#commands,
      canonicalCommands: this.#canonicalCommands,
      pause: this.#pause,
      scripts: this.scripts,
      busyScripts: this.busyScripts,
      functions: this.functions,
      notifier: this.notifier,
      diagnostics: this.diagnostics,
      batched: false,
      txn: undefined,
      policy,
    };
  }
}

/** Discards the transaction of a rejected EXEC and returns the EXECABORT message. */
function abortTransaction(session: Session, refusal: string): string {
  resetMultiState(session);
  return `EXECABORT Transaction discarded because of: ${refusal.replace(/^ERR /, '')}`;
}

/** `flag` selects the property that counts as a write. EXEC is a write if any queued command is. */
function mayWrite(session: Session, entry: CommandEntry, flag: 'writes' | 'mayReplicate'): boolean {
  if (entry[flag]) return true;
  return (
    entry.row.name === 'exec' && session.queue?.some((command) => command.entry[flag]) === true
  );
}

/**
 * Suppresses the reply to a request that started with replies off, unless the request turned them
 * back on (CLIENT REPLY ON or RESET).
 */
function applyReplyMode(session: Session, reply: MaybePromise<Reply>): MaybePromise<Reply> {
  if (session.replies === 'on') return reply;
  if (session.replies === 'skipping') session.replies = 'on';
  return andThen(reply, suppress);
}

/** Push replies, such as SUBSCRIBE confirmations, are never suppressed. */
function suppress(reply: Reply): Reply {
  return reply instanceof PushReply || reply instanceof ReplySequence ? reply : noReply;
}

function applyReplyModeLater(session: Session, reply: MaybePromise<Reply>): MaybePromise<Reply> {
  return andThen(reply, (late) => applyReplyMode(session, late));
}
