/**
 * Runs a script as a transaction. Its commands see each other's writes, and other clients see them
 * atomically. If it needs data that is not in memory, the data is loaded and the script restarts.
 * As in Redis, a script that raises an error keeps its earlier writes. A script that exceeds its
 * time, memory or stack limit is rolled back.
 */
import { isBytes, mapKey } from '../../base/bytes.ts';
import { wireText } from '../../base/error-codes.ts';
import { notAnInteger, RedisError } from '../../base/errors.ts';
import { toHashableString } from '../../base/hashable.ts';
import type { CommandReply, ScriptFlag, ScriptReply, ScriptRun } from '../../redis/lua/host.ts';
import { ScriptMemoryMonitor } from '../../redis/lua/memory-watch.ts';
import {
  DoubleReply,
  ErrorReply,
  MapReply,
  type Reply,
  SetReply,
  SimpleString,
  Verbatim,
} from '../../redis/resp/reply.ts';
import { notLoaded } from '../../replication/transactions/unit.ts';
import { noteDenial } from '../acl/denials.ts';
import { denialFor, refusalInScript } from '../acl/permissions.ts';
import type { CommandEntry } from '../core/command.ts';
import { type Call, drawn, type Handler } from '../core/command.ts';
import type { Ports } from '../core/ports.ts';
import { argument, clampedInteger } from '../protocol/arguments.ts';
import type { SeenContexts } from '../session/seen-contexts.ts';
import { Session } from '../session/session.ts';
import { isCluster } from '../settings/settings.ts';
import { runInside, unitOf, within } from '../transactions/together.ts';

/** An EVAL script or a library function. */
interface Runnable {
  readonly flags: ReadonlySet<ScriptFlag> | undefined;
  run(run: ScriptRun): ScriptReply;
}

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
export function scriptArguments(
  args: readonly Buffer[],
  isReadOnly: boolean,
  notANumber: string = notAnInteger,
): ScriptArguments {
  const count = clampedInteger(argument(args, 2), notANumber);
  if (count > args.length - 3) {
    throw new RedisError("ERR Number of keys can't be greater than number of args");
  }
  if (count < 0) throw new RedisError("ERR Number of keys can't be negative");
  return { keys: args.slice(3, 3 + count), argv: args.slice(3 + count), isReadOnly };
}

/**
 * SCRIPT KILL and FUNCTION KILL. A script runs within one event-loop tick, so no script can be
 * running when another command is processed.
 */
export const kill: Handler = () => {
  throw new RedisError('NOTBUSY No scripts in execution right now.');
};

/** Must be called inside a transaction. */
export function runScript(call: Call, runnable: Runnable, given: ScriptArguments): Reply {
  if (runnable.flags?.has('no-cluster') === true && isCluster(call.ports)) {
    throw new RedisError("ERR Can not run script on cluster, 'no-cluster' flag is set.");
  }
  if (given.isReadOnly && runnable.flags?.has('no-writes') === false) {
    throw new RedisError('ERR Can not execute a script with write flag using *_ro command.');
  }
  const run = (): Reply => {
    const { contexts } = call.session;
    // The connection inherits the causal contexts that the script saw, unless the script is
    // aborted.
    const seen = contexts?.fork();
    const reply = replyOf(runnable.run(new Run(call, runnable, given, seen)));
    if (seen !== undefined) contexts?.adopt(seen);
    return reply;
  };
  // Aborting the script does not fail the other commands of the transaction.
  return unitOf(call).attempt(run);
}

/** The server side of one script execution: runs its commands and enforces its limits. */
class Run implements ScriptRun {
  readonly keys: readonly Buffer[];
  readonly argv: readonly Buffer[];
  readonly #call: Call;
  readonly #isReadOnly: boolean;
  readonly #startedAtMs: number;
  #lookAtMs: number;
  /** How long the script ran before the run became speculative. */
  #soundMs = 0;
  #checkpointsLeft = 0;
  #memory: ScriptMemoryMonitor | undefined;
  #loggedBytes = 0;
  #usesDiskReserve: boolean;

  constructor(
    call: Call,
    { flags }: Runnable,
    { keys, argv, isReadOnly }: ScriptArguments,
    seen: SeenContexts | undefined,
  ) {
    this.keys = keys;
    this.argv = argv;
    this.#isReadOnly = isReadOnly || flags?.has('no-writes') === true;
    this.#usesDiskReserve = flags?.has('allow-oom') === true;
    const { session, ports } = call;
    const unit = unitOf(call);
    this.#startedAtMs = ports.system.clock.monotonicMs();
    this.#lookAtMs = this.#startedAtMs + lookEveryMs;
    this.#call = within(call, unit, scriptSession(session, seen, this.#startedAtMs));
  }

  /**
   * The random seed is reused when the transaction restarts, so the script behaves the same way.
   */
  get seed(): number {
    const call = this.#call;
    return drawn(call, 'seed', () => call.ports.system.random.below(seedsMax));
  }

  call(args: Buffer[]): CommandReply {
    const entry = this.#call.commands.find(args);
    if (entry === undefined) return this.#refused(unknownCommand);
    const refusal =
      refusalOf(entry, args, this.#isReadOnly) ??
      this.#refusalOfUser(entry, args) ??
      this.#refusalOfNode(entry) ??
      this.#refusalOfDisk(entry, args);
    if (refusal !== undefined) return this.#refused(refusal);
    unitOf(this.#call).setScriptCommand(args);
    const reply =
      entry.row.keys === undefined ? this.#runKeyless(entry, args) : this.#run(entry, args);
    if (this.#call.session.turnAtMs > this.#lookAtMs) this.#afterLongCommands();
    return reply;
  }

  #run(entry: CommandEntry, args: readonly Buffer[]): CommandReply {
    return runInside(this.#call, entry, args) as CommandReply;
  }

  #runKeyless(entry: CommandEntry, args: readonly Buffer[]): CommandReply {
    try {
      return this.#run(entry, args);
    } catch (error) {
      const unit = unitOf(this.#call);
      if (error !== notLoaded || unit.isSpeculative) throw error;
      const waits = unit.memoize('waits', () => new ScriptWaits(this.#startedAtMs));
      waits.add(args);
      if (waits.seemEndless) this.#endAfter(thresholdMs(this.#call.ports), waits.sinceMs);
      throw error;
    }
  }

  /**
   * Checks the limits after slow commands, which count as one script step however long they take.
   * The node can send heartbeats between commands, so the full busy-reply-threshold applies even in
   * a ring.
   */
  #afterLongCommands(): void {
    const { ports, session } = this.#call;
    const unit = unitOf(this.#call);
    unit.heartbeat(Number.POSITIVE_INFINITY);
    this.#lookAtMs = session.turnAtMs + lookEveryMs;
    const tookMs = session.turnAtMs - this.#startedAtMs;
    if (!unit.isSpeculative) this.#soundMs = tookMs;
    // A speculative run only discovers which keys to load, so it gets a smaller time budget.
    else if (tookMs > Math.max(timeInRingMaxMs, 2 * this.#soundMs)) throw notLoaded;
    if (this.#watch().isOverLimitNow()) throw new RedisError(tooMuchMemory, 'aborted');
    this.#endAfter(thresholdMs(ports));
  }

  #refused(refusal: ErrorReply): ErrorReply {
    const { unit, statistics } = this.#call;
    if (unit?.isRepeating !== true) statistics.answeredError(refusal);
    return refusal;
  }

  #refusalOfUser(entry: CommandEntry, args: readonly Buffer[]): ErrorReply | undefined {
    const denial = denialFor(this.#call.session, entry, args);
    if (denial === undefined) return undefined;
    noteDenial(this.#call, entry, denial, 'lua');
    return new ErrorReply(refusalInScript(denial, args));
  }

  /** Returns an error for a script's write if the node is currently rejecting writes. */
  #refusalOfNode({ writes }: CommandEntry): ErrorReply | undefined {
    const refusal = writes ? this.#call.ports.health.refusal() : undefined;
    return refusal && new ErrorReply(refusal.text);
  }

  /**
   * As with `maxmemory` in Redis, a script that has written is not refused halfway. If the reserve
   * runs out too, the whole script is rolled back.
   */
  #refusalOfDisk(entry: CommandEntry, args: readonly Buffer[]): ErrorReply | undefined {
    if (!entry.writes) return undefined;
    const { ports, session } = this.#call;
    const refusal = ports.health.diskRefusal(entry, args, session.db, this.#usesDiskReserve);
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
    return entry && denialFor(session, entry, args) === undefined;
  }

  checkpoint(): void {
    const { unit, ports } = this.#call;
    // A speculative run works with guessed values and might never terminate. Allow it as many
    // checkpoints as it passed before, so that each attempt discovers twice as many keys.
    this.#checkpointsLeft += unit?.isSpeculative === true ? -1 : 1;
    if (this.#checkpointsLeft < 0) throw notLoaded;
    unit?.heartbeat();
    if (this.#watch().isOverLimit()) throw new RedisError(tooMuchMemory, 'aborted');
    this.#endAfter(timeLimitMs(ports));
  }

  #watch(): ScriptMemoryMonitor {
    this.#memory ??= new ScriptMemoryMonitor(
      () => this.#call.ports.server.process().usedMemoryBytes,
    );
    return this.#memory;
  }

  #endAfter(limitMs: number, sinceMs: number = this.#startedAtMs): void {
    if (this.#call.ports.system.clock.monotonicMs() < sinceMs + limitMs) return;
    throw new RedisError(
      `ERR the script ran for more than ${limitMs} ms; it was aborted and ${wireText.rolledBack}`,
      'aborted',
    );
  }

  onResourceExhausted(text: string): never {
    throw new RedisError(text, 'aborted');
  }

  log(level: number, message: string): void {
    const { log } = this.#call.ports.system;
    if (this.#loggedBytes > logBytesMax) return;
    this.#loggedBytes += bytesPerLogLine + message.length;
    const line = this.#loggedBytes > logBytesMax ? logIsFull : message;
    const write = (): void => log[logLevels[level] ?? 'notice'](line, { by: 'a script' });
    unitOf(this.#call).unlessSpeculative(write);
  }
}

const seedsMax = 2 ** 31;

const tooMuchMemory = `ERR the script used more than 1 GB of memory; it was aborted and ${wireText.rolledBack}`;

/**
 * Maximum log output of one run. The lines are buffered until it ends, and writing them blocks the
 * node.
 */
const logBytesMax = 4 * 1024 * 1024;
const bytesPerLogLine = 100;
const logIsFull = 'script exceeded its log output limit; further lines are dropped';

/**
 * Script time limit in a ring. Peers would consider a node down if it stayed silent much longer.
 */
const timeInRingMaxMs = 500;

const lookEveryMs = 20;

function thresholdMs({ settings }: Ports): number {
  return settings.number('busy-reply-threshold') || Number.POSITIVE_INFINITY;
}

function timeLimitMs(ports: Ports): number {
  return Math.min(
    thresholdMs(ports),
    ports.cluster.severalMembers ? timeInRingMaxMs : Number.POSITIVE_INFINITY,
  );
}

const logLevels = ['debug', 'verbose', 'notice', 'warning'] as const;

/**
 * Resets and returns the session that a connection's scripts share. SELECT in a script affects only
 * that script, and a script uses RESP2 unless it asks for RESP3.
 */
function scriptSession(session: Session, seen: SeenContexts | undefined, nowMs: number): Session {
  const { id, address, localAddress, createdAtMs } = session;
  session.inScripts ??= new Session(id, address, localAddress, createdAtMs);
  const own = session.inScripts;
  own.source = 'lua';
  own.authenticated = true;
  own.user = session.user;
  own.caching = session.caching;
  own.db = session.db;
  own.r = session.r;
  own.w = session.w;
  own.contexts = seen;
  own.caller = session;
  own.turnAtMs = nowMs;
  return own;
}

/** Redis propagates these commands to replicas, so it forbids them in read-only scripts. */
const asWrites = new Set(['publish', 'spublish', 'pfcount']);

const unknownCommand = new ErrorReply('ERR Unknown Redis command called from script');

function refusalOf(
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
  if (isReadOnly && (entry.writes || asWrites.has(entry.fullName))) {
    return new ErrorReply('ERR Write commands are not allowed from read-only scripts.');
  }
  return undefined;
}

function replyOf(answer: ScriptReply): Reply {
  if (answer === null || typeof answer !== 'object' || isBytes(answer)) return answer;
  if (!('kind' in answer)) return answer.map(replyOf);
  switch (answer.kind) {
    case 'simple':
      return new SimpleString(answer.text);
    case 'error':
      return new ErrorReply(answer.text, answer.isCounted);
    case 'verbatim':
      return new Verbatim(answer.text);
    case 'double':
      return new DoubleReply(answer.value);
    case 'set':
      return new SetReply(answer.items.map(replyOf));
    case 'map':
      return new MapReply(
        answer.entries.map(([key, value]) => [replyOf(key), replyOf(value)] as const),
      );
  }
}

// A command that cannot reply synchronously (KEYS, SCAN) restarts the script with a fresh time
// limit. That is legitimate for a script that iterates over a database. A script that keeps
// repeating its requests is assumed to be in an infinite loop, and all its runs share one time
// limit.

/** Maximum number of distinct requests tracked. This is enough to SCAN millions of keys. */
const waitsMax = 1000;
const repeatsMax = 10;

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
    if (this.#count <= waitsMax)
      this.#requests.add(toHashableString(request.map(mapKey).join(' ')));
  }

  get seemEndless(): boolean {
    return this.#count - this.#requests.size > repeatsMax;
  }
}
