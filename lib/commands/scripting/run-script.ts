/**
 * Runs a script as a transaction. Its commands see each other's writes, and other clients see them
 * atomically. If it needs data that is not in memory, the data is loaded and the script restarts.
 * As in Redis, a script that raises an error keeps its earlier writes. A script that exceeds its
 * memory or stack limit is rolled back, and one that takes long continues in long-script.ts.
 */

import { isBytes, mapKey } from '../../base/bytes.ts';
import { peerErrorTexts } from '../../base/error-codes.ts';
import { notAnInteger, notLoaded, RedisError } from '../../base/errors.ts';
import { toHashableString } from '../../base/hashable.ts';
import type { CommandReply, ScriptFlag, ScriptReply } from '../../redis/lua/host.ts';
import { ScriptMemoryMonitor } from '../../redis/lua/memory-monitor.ts';
import {
  DoubleReply,
  ErrorReply,
  MapReply,
  type Reply,
  SetReply,
  SimpleString,
  Verbatim,
} from '../../redis/resp/reply.ts';
import type { RedisVersion } from '../../redis/version.ts';
import { logAclDenial } from '../acl/denials.ts';
import { checkSessionPermissions, scriptDenialMessage } from '../acl/permissions.ts';
import type { CommandEntry } from '../core/command.ts';
import { type CommandContext, stableAcrossRetries } from '../core/command.ts';
import type { CommandDeps } from '../core/deps.ts';
import { recordKeyUsage } from '../keyspace/key-usage.ts';
import { argument, parseClampedInteger } from '../protocol/arguments.ts';
import { outOfMemoryError } from '../protocol/errors.ts';
import { redisVersionOf } from '../protocol/redis-version.ts';
import { Session } from '../session/session.ts';
import type { TrackedContexts } from '../session/tracked-contexts.ts';
import { isClusterEnabled } from '../settings/settings.ts';
import {
  contextInTransaction,
  currentTransaction,
  runInTransaction,
} from '../transactions/atomic-handler.ts';
import {
  Interruption,
  LongScript,
  type ObservedRun,
  type RunLimits,
  type Runnable,
} from './long-script.ts';

interface ScriptArguments {
  readonly keys: readonly Buffer[];
  readonly argv: readonly Buffer[];
  /** True for the read-only command variants, such as EVAL_RO. */
  readonly isReadOnly: boolean;
}

/**
 * Parses `EVAL script numkeys [key ...] [arg ...]` and its variants. `notANumber` is the error text
 * for a non-numeric `numkeys`.
 */
export function parseScriptArguments(
  args: readonly Buffer[],
  isReadOnly: boolean,
  notANumber: string = notAnInteger,
): ScriptArguments {
  const count = parseClampedInteger(argument(args, 2), notANumber);
  if (count > args.length - 3) {
    throw new RedisError("ERR Number of keys can't be greater than number of args");
  }
  if (count < 0) throw new RedisError("ERR Number of keys can't be negative");
  return { keys: args.slice(3, 3 + count), argv: args.slice(3 + count), isReadOnly };
}

/** True if a script with these flags must not start at `maxmemory`. */
export function requiresRoom(flags: ReadonlySet<ScriptFlag>): boolean {
  return !flags.has('allow-oom') && !flags.has('no-writes');
}

/** Must be called inside a transaction. */
export function runScript(
  call: CommandContext,
  runnable: Runnable,
  scriptArgs: ScriptArguments,
): Reply {
  if (runnable.flags?.has('no-cluster') === true && isClusterEnabled(call.deps)) {
    throw new RedisError("ERR Can not run script on cluster, 'no-cluster' flag is set.");
  }
  if (scriptArgs.isReadOnly && runnable.flags?.has('no-writes') === false) {
    throw new RedisError('ERR Can not execute a script with write flag using *_ro command.');
  }
  // The limit may have been reached since the request was admitted.
  const { memory } = call.deps;
  const isLimited = memory.isActive && runnable.flags !== undefined && requiresRoom(runnable.flags);
  if (isLimited && memory.isFull(scriptArgs.keys)) throw new RedisError(outOfMemoryError);
  const run = (): Reply => {
    const { contexts } = call.session;
    // The connection inherits the causal contexts that the script saw, unless the script is
    // aborted.
    const seen = contexts?.fork();
    const reply = toReply(runOrContinue(call, runnable, scriptArgs, seen));
    if (seen !== undefined) contexts?.adopt(seen);
    return reply;
  };
  // Aborting the script does not fail the other commands of the transaction.
  return currentTransaction(call).attempt(run);
}

function runOrContinue(
  call: CommandContext,
  runnable: Runnable,
  scriptArgs: ScriptArguments,
  seen: TrackedContexts | undefined,
): ScriptReply {
  const txn = currentTransaction(call);
  const { stepNumber } = txn;
  const known = call.busyScripts.isEmpty ? undefined : longScriptAt(call, stepNumber).script;
  if (known !== undefined)
    return known.continue(
      call,
      runnable,
      (limits) => new ScriptExecution(call, runnable, scriptArgs, seen, limits),
    );
  const limitMs = thresholdMs(call.deps);
  const run = new ScriptExecution(call, runnable, scriptArgs, seen, { limitMs, mayUseData: true });
  try {
    return runnable.run(run);
  } catch (error) {
    if (!(error instanceof Interruption)) throw error;
    const slot = longScriptAt(call, stepNumber);
    if (slot.script === undefined)
      call.deps.system.log.warning('a script has passed busy-reply-threshold', { limitMs });
    slot.script ??= new LongScript(call, runnable, `script ${stepNumber}`, limitMs);
    return slot.script.pauseAfter(call, run);
  }
}

const longScripts = new WeakMap<object, Map<number, { script?: LongScript }>>();

/** Returns the place of the script that begins at this step, in all attempts of the transaction. */
function longScriptAt(call: CommandContext, stepNumber: number): { script?: LongScript } {
  const { identity } = currentTransaction(call);
  const places = longScripts.get(identity) ?? new Map();
  const place = places.get(stepNumber) ?? {};
  longScripts.set(identity, places.set(stepNumber, place));
  return place;
}

/** The server side of one script execution: runs its commands and enforces its limits. */
class ScriptExecution implements ObservedRun {
  hasWritten = false;
  hasEffects = false;
  readonly #limits: RunLimits;
  readonly version: RedisVersion;
  readonly keys: readonly Buffer[];
  readonly argv: readonly Buffer[];
  readonly #call: CommandContext;
  readonly #isReadOnly: boolean;
  readonly #startedAtMs: number;
  #nextCheckAtMs: number;
  /** When a check first found that the run's slice had ended. */
  #overrunSinceMs: number | undefined;
  /** How long the script ran before the run became speculative. */
  #nonSpeculativeMs = 0;
  #checksLeft = 0;
  #memory: ScriptMemoryMonitor | undefined;
  #loggedBytes = 0;
  #usesDiskReserve: boolean;

  constructor(
    call: CommandContext,
    { flags }: Runnable,
    { keys, argv, isReadOnly }: ScriptArguments,
    seen: TrackedContexts | undefined,
    limits: RunLimits,
  ) {
    this.#limits = limits;
    this.#memory = limits.memory;
    this.version = redisVersionOf(call.deps);
    this.keys = keys;
    this.argv = argv;
    this.#isReadOnly = isReadOnly || flags?.has('no-writes') === true;
    this.#usesDiskReserve = flags?.has('allow-oom') === true;
    const { session, deps } = call;
    const txn = currentTransaction(call);
    this.#startedAtMs = deps.system.clock.monotonicMs();
    this.#nextCheckAtMs = this.#startedAtMs + checkIntervalMs;
    this.#call = contextInTransaction(call, txn, scriptSession(session, seen, this.#startedAtMs));
  }

  /**
   * The random seed is reused when the transaction restarts, so the script behaves the same way.
   */
  get seed(): number {
    const call = this.#call;
    return stableAcrossRetries(call, 'seed', () => call.deps.system.random.below(maxSeeds));
  }

  get elapsedMs(): number {
    return this.#call.deps.system.clock.monotonicMs() - this.#startedAtMs;
  }

  call(args: Buffer[]): CommandReply {
    const entry = this.#call.commands.find(args);
    if (entry?.fullName !== 'time') {
      if (!this.#limits.mayUseData) throw new Interruption();
      this.hasEffects = true;
    }
    if (entry === undefined) return this.#countError(unknownCommand);
    const refusal =
      checkCommand(entry, args, this.#isReadOnly) ??
      this.#checkAcl(entry, args) ??
      this.#checkNodeWritable(entry) ??
      this.#checkDiskSpace(entry, args);
    if (refusal !== undefined) return this.#countError(refusal);
    this.hasWritten ||= entry.writes;
    currentTransaction(this.#call).setScriptCommand(args);
    const { deps, session } = this.#call;
    if (deps.memory.isActive) recordKeyUsage(deps, session, entry, args);
    const reply =
      entry.row.keys === undefined ? this.#runKeyless(entry, args) : this.#run(entry, args);
    if (this.#call.session.lastClockMs > this.#nextCheckAtMs) this.#checkLimitsAfterCommand();
    return reply;
  }

  #run(entry: CommandEntry, args: readonly Buffer[]): CommandReply {
    return runInTransaction(this.#call, entry, args) as CommandReply;
  }

  #runKeyless(entry: CommandEntry, args: readonly Buffer[]): CommandReply {
    try {
      return this.#run(entry, args);
    } catch (error) {
      const txn = currentTransaction(this.#call);
      if (error !== notLoaded || txn.isSpeculative) throw error;
      const waits = txn.memoize('waits', () => new ScriptWaits(this.#startedAtMs));
      waits.add(args);
      if (waits.isLikelyInfinite) this.#enforceTimeLimit(waits.sinceMs);
      throw error;
    }
  }

  /** Checks the limits after slow commands, which count as one script step however long they take. */
  #checkLimitsAfterCommand(): void {
    const { session } = this.#call;
    const txn = currentTransaction(this.#call);
    txn.heartbeat(Number.POSITIVE_INFINITY);
    this.#nextCheckAtMs = session.lastClockMs + checkIntervalMs;
    const elapsedMs = session.lastClockMs - this.#startedAtMs;
    if (!txn.isSpeculative) this.#nonSpeculativeMs = elapsedMs;
    // A speculative run only discovers which keys to load, so it gets a smaller time budget.
    else if (elapsedMs > Math.max(speculativeRunMs, 2 * this.#nonSpeculativeMs)) throw notLoaded;
    if (this.#memoryWatch().isOverLimitNow()) throw new RedisError(memoryLimitError, 'aborted');
    this.#enforceTimeLimit();
  }

  #countError(refusal: ErrorReply): ErrorReply {
    const { txn, statistics } = this.#call;
    if (txn?.isRepeating !== true) statistics.countError(refusal);
    return refusal;
  }

  #checkAcl(entry: CommandEntry, args: readonly Buffer[]): ErrorReply | undefined {
    const denial = checkSessionPermissions(this.#call.session, entry, args);
    if (denial === undefined) return undefined;
    logAclDenial(this.#call, entry, denial, 'lua');
    return new ErrorReply(scriptDenialMessage(denial, args));
  }

  /** Returns an error for a script's write if the node is currently rejecting writes. */
  #checkNodeWritable({ writes }: CommandEntry): ErrorReply | undefined {
    const refusal = writes ? this.#call.deps.health.refusal() : undefined;
    return refusal && new ErrorReply(refusal.text);
  }

  /**
   * As with `maxmemory` in Redis, a script that has written is not refused halfway. If the reserve
   * runs out too, the whole script is rolled back.
   */
  #checkDiskSpace(entry: CommandEntry, args: readonly Buffer[]): ErrorReply | undefined {
    if (!entry.writes) return undefined;
    const { deps, session } = this.#call;
    const refusal = deps.health.noRoomError(entry, args, session.db, this.#usesDiskReserve);
    if (refusal === undefined) {
      this.#usesDiskReserve = true;
      return undefined;
    }
    if (this.#usesDiskReserve) throw new RedisError(refusal);
    return new ErrorReply(refusal);
  }

  mayCall(args: Buffer[]): boolean | undefined {
    const { commands, session } = this.#call;
    const entry = commands.find(args);
    return entry && checkSessionPermissions(session, entry, args) === undefined;
  }

  checkLimits(): void {
    const { txn } = this.#call;
    // A speculative run works with guessed values and might never terminate. Allow it as many
    // limit checks as it passed before, so that each attempt discovers twice as many keys.
    this.#checksLeft += txn?.isSpeculative === true ? -1 : 1;
    if (this.#checksLeft < 0) throw notLoaded;
    txn?.heartbeat(Number.POSITIVE_INFINITY);
    if (this.#memoryWatch().isOverLimit()) throw new RedisError(memoryLimitError, 'aborted');
    this.#enforceTimeLimit();
  }

  #memoryWatch(): ScriptMemoryMonitor {
    this.#memory ??= new ScriptMemoryMonitor(
      () => this.#call.deps.server.process().usedMemoryBytes,
    );
    return this.#memory;
  }

  /** Returns the time from which the run's limit counts. */
  #limitStartMs(): number {
    const { sliceMs } = this.#limits;
    if (sliceMs === undefined) return this.#startedAtMs;
    const { elapsedMs } = this;
    if (elapsedMs >= sliceMs) this.#overrunSinceMs ??= this.#startedAtMs + elapsedMs;
    return this.#overrunSinceMs ?? Number.POSITIVE_INFINITY;
  }

  #enforceTimeLimit(sinceMs: number = this.#limitStartMs()): void {
    const { deps, txn } = this.#call;
    // A speculative run has its own limits.
    if (deps.system.clock.monotonicMs() >= sinceMs + this.#limits.limitMs && !txn?.isSpeculative)
      throw new Interruption();
  }

  onResourceExhausted(text: string): never {
    throw new RedisError(text, 'aborted');
  }

  log(level: number, message: string): void {
    const { log } = this.#call.deps.system;
    this.hasEffects = true;
    if (this.#loggedBytes > maxLogBytes) return;
    this.#loggedBytes += bytesPerLogLine + message.length;
    const line = this.#loggedBytes > maxLogBytes ? logLimitMessage : message;
    const write = (): void => log[logLevels[level] ?? 'notice'](line, { by: 'a script' });
    currentTransaction(this.#call).unlessSpeculative(write);
  }
}

const maxSeeds = 2 ** 31;

const memoryLimitError = `ERR the script used more than 1 GB of memory; it was aborted and ${peerErrorTexts.rolledBack}`;

/**
 * Maximum log output of one run. The lines are buffered until it ends, and writing them blocks the
 * node.
 */
const maxLogBytes = 4 * 1024 * 1024;
const bytesPerLogLine = 100;
const logLimitMessage = 'script exceeded its log output limit; further lines are dropped';

/** Minimum time for which a speculative run may continue to discover keys. */
const speculativeRunMs = 500;

const checkIntervalMs = 20;

function thresholdMs({ settings }: CommandDeps): number {
  return settings.number('busy-reply-threshold') || Number.POSITIVE_INFINITY;
}

const logLevels = ['debug', 'verbose', 'notice', 'warning'] as const;

/**
 * Resets and returns the session that a connection's scripts share. SELECT in a script affects only
 * that script, and a script uses RESP2 unless it asks for RESP3.
 */
function scriptSession(
  session: Session,
  seen: TrackedContexts | undefined,
  nowMs: number,
): Session {
  const { id, address, localAddress, createdAtMs } = session;
  session.scriptSession ??= new Session(id, address, localAddress, createdAtMs);
  const inner = session.scriptSession;
  inner.source = 'lua';
  inner.authenticated = true;
  inner.user = session.user;
  inner.caching = session.caching;
  inner.db = session.db;
  inner.r = session.r;
  inner.w = session.w;
  inner.contexts = seen;
  inner.caller = session;
  inner.lastClockMs = nowMs;
  return inner;
}

/** Redis propagates these commands to replicas, so it forbids them in read-only scripts. */
const propagatedCommands = new Set(['publish', 'spublish', 'pfcount']);

const unknownCommand = new ErrorReply('ERR Unknown Redis command called from script');

function checkCommand(
  entry: CommandEntry,
  args: readonly Buffer[],
  isReadOnly: boolean,
): ErrorReply | undefined {
  if (!entry.accepts(args.length)) {
    return new ErrorReply('ERR Wrong number of args calling Redis command from script');
  }
  if (entry.notInScripts) {
    return new ErrorReply('ERR This Redis command is not allowed from script');
  }
  if (isReadOnly && (entry.writes || propagatedCommands.has(entry.fullName))) {
    return new ErrorReply('ERR Write commands are not allowed from read-only scripts.');
  }
  return undefined;
}

function toReply(result: ScriptReply): Reply {
  if (result === null || typeof result !== 'object' || isBytes(result)) return result;
  if (!('kind' in result)) return result.map(toReply);
  switch (result.kind) {
    case 'simple':
      return new SimpleString(result.text);
    case 'error':
      return new ErrorReply(result.text, result.isCounted);
    case 'verbatim':
      return new Verbatim(result.text);
    case 'double':
      return new DoubleReply(result.value);
    case 'set':
      return new SetReply(result.items.map(toReply));
    case 'map':
      return new MapReply(
        result.entries.map(([key, value]) => [toReply(key), toReply(value)] as const),
      );
  }
}

// A command that cannot reply synchronously (KEYS, SCAN) restarts the script with a fresh time
// limit. That is legitimate for a script that iterates over a database. A script that keeps
// repeating its requests is assumed to be in an infinite loop, and all its runs count toward
// the threshold.

/** Maximum number of distinct requests tracked. This is enough to SCAN millions of keys. */
const maxWaits = 1000;
const maxRepeats = 10;

class ScriptWaits {
  /** Start time of the first run that had to wait. */
  readonly sinceMs: number;
  readonly #requests = new Set<string>();
  #count = 0;

  constructor(sinceMs: number) {
    this.sinceMs = sinceMs;
  }

  add(request: readonly Buffer[]): void {
    this.#count += 1;
    if (this.#count <= maxWaits)
      this.#requests.add(toHashableString(request.map(mapKey).join(' ')));
  }

  get isLikelyInfinite(): boolean {
    return this.#count - this.#requests.size > maxRepeats;
  }
}
