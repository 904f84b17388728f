/**
 * Types for the command table and its handlers. Command metadata (arity, flags, key positions) is
 * declared as data, which drives COMMAND, the dispatcher's checks and docs/reference/commands.md. A handler
 * parses its arguments, calls the coordinator and returns a reply. It never touches a socket.
 */

import type { MaybePromise } from '../../base/maybe-promise.ts';
import { mapResult } from '../../base/maybe-promise.ts';
import { expiryTimeMs, toWallMs } from '../../base/runtime/expiry-time.ts';
import type { Reply } from '../../redis/resp/reply.ts';
import { ErrorReply } from '../../redis/resp/reply.ts';
import type { Coordinator } from '../../replication/operations/coordinator.ts';
import type { QuorumPolicy } from '../../replication/operations/quorum-policy.ts';
import type { Transaction } from '../../replication/transactions/transaction.ts';
import type { Diagnostics } from '../diagnostics/diagnostics.ts';
import type { Statistics } from '../diagnostics/statistics.ts';
import { CommandCounters } from '../diagnostics/statistics.ts';
import type { AccessPath, CommandMetadata, CommandSpec } from '../metadata/command-metadata.ts';
import {
  keysAfterKeyword,
  keysAfterNumkeys,
  largeRequestArguments,
  targetKeys,
} from '../metadata/command-metadata.ts';
import type { KeyspaceNotifier } from '../notifications/notifier.ts';
import { isKeyword, retainArguments } from '../protocol/arguments.ts';
import { toErrorReply, wrongArgumentCount } from '../protocol/errors.ts';
import type { FunctionCache } from '../script-cache/function-cache.ts';
import type { ScriptCache } from '../script-cache/script-cache.ts';
import type { BusyScripts } from '../session/busy-scripts.ts';
import type { ClientPause } from '../session/client-pause.ts';
import type { QueuedRequest, Session } from '../session/session.ts';
import type { CommandDeps } from './deps.ts';

/**
 * The session and services available to a command handler. It is immutable, so a handler may retain
 * it.
 */
export interface CommandContext {
  readonly session: Session;
  /** Inside EXEC, this is the coordinator of the transaction that has locked the keys. */
  readonly coordinator: Coordinator;
  readonly deps: CommandDeps;
  readonly statistics: Statistics;
  /** Commands by the names that clients and scripts use, after `rename-command` is applied. */
  readonly commands: CommandIndex;
  /**
   * Commands by their original names, ignoring `rename-command`. Requests between nodes always use
   * these names.
   */
  readonly canonicalCommands: CommandIndex;
  readonly pause: ClientPause;
  readonly scripts: ScriptCache;
  readonly busyScripts: BusyScripts;
  readonly functions: FunctionCache;
  readonly notifier: KeyspaceNotifier;
  readonly diagnostics: Diagnostics;
  /** True inside EXEC or a script, where a command must not block. */
  readonly batched: boolean;
  /** The enclosing transaction, if any. Its `coordinator` returns results synchronously. */
  readonly txn: Transaction | undefined;
  /** Applies to all reads and writes of the request. */
  readonly policy: QuorumPolicy;
}

/**
 * Returns the wall-clock time in milliseconds. The time is frozen for the duration of a
 * transaction.
 */
export function wallMsOf({ txn, deps }: Pick<CommandContext, 'txn' | 'deps'>): number {
  const { clock } = deps.system;
  return txn === undefined ? clock.wallMs() : toWallMs(clock, txn.nowMs);
}

/** Returns the time against which a write checks expiry. */
export function expiryTimeOf({ txn, deps }: Pick<CommandContext, 'txn' | 'deps'>): number {
  return txn?.nowMs ?? expiryTimeMs(deps.system.clock);
}

/**
 * Computes a random or time-dependent value that stays the same when a script is retried. A script
 * may derive key names from the value, and a retry to lock those keys must arrive at the same
 * names. Cross-group transactions need it too. See `Transaction.memoize`.
 */
export function stableAcrossRetries<T>(
  { session, txn }: Pick<CommandContext, 'session' | 'txn'>,
  kind: string,
  compute: () => T,
  isStillValid?: (cached: T) => boolean,
): T {
  return txn !== undefined && (session.source === 'lua' || txn.mustBeRepeatable)
    ? txn.memoize(kind, compute, isStillValid)
    : compute();
}

/** Returns a source of the random numbers that order concurrent insertions into a list. */
export function listTiebreakers({ deps, txn }: CommandContext): () => number {
  const { random } = deps.system;
  if (txn?.mustBeRepeatable !== true) return () => random.u48();
  const tiebreaker = txn.memoize('tiebreaker', () => random.u48());
  return () => tiebreaker;
}

/**
 * `args[0]` is the command name as the client spelled it. The arguments are borrowed: copy them
 * with `ownedCopy()` to keep them beyond the current tick.
 */
export type Handler = (call: CommandContext, args: readonly Buffer[]) => MaybePromise<Reply>;

/** A queued request together with the means to execute it. */
export interface QueuedCommand extends QueuedRequest {
  readonly entry: CommandEntry;
}

export function isExecutable(request: QueuedRequest): request is QueuedCommand {
  return request.entry instanceof CommandEntry;
}

export interface Command extends CommandSpec {
  readonly subcommands?: readonly Command[];
  /** Omitted for container commands, which only have subcommands. */
  readonly handler?: Handler;
}

// The runtime form of the command table, with precomputed flags and per-command counters. Every
// request needs a name lookup, so names are hashed case-insensitively in the request buffer without
// allocating a string.

/** A command or subcommand, with its call statistics. */
export class CommandEntry implements CommandMetadata {
  readonly row: Command;
  /** The name that clients use, after `rename-command` is applied. */
  readonly name: string;
  /** The original name including any parent command, such as `get` or `client|list`. */
  readonly fullName: string;
  readonly subcommands: NameTable;
  readonly counters = new CommandCounters();
  readonly writes: boolean;
  /** True if the command may add data and is therefore rejected when the disk is full. */
  readonly addsData: boolean;
  /** True if the command runs a Lua script or function. */
  readonly isScript: boolean;
  /** True for write commands and for scripts that are not read-only. */
  readonly mayWrite: boolean;
  /** True if CLIENT PAUSE WRITE delays the command. */
  readonly mayReplicate: boolean;
  readonly #isReadOnly: boolean;
  readonly withoutAuth: boolean;
  readonly notInMulti: boolean;
  readonly notInScripts: boolean;
  /** True if `rename-command` applies to this command or its parent. */
  readonly isRenamed: boolean;
  readonly sloppy: Command['sloppy'];
  readonly #path: NonNullable<Command['path']>;
  readonly #handler: Handler;
  readonly #statistics: Statistics;

  constructor(
    row: Command,
    parent: CommandEntry | undefined,
    statistics: Statistics,
    name = row.name,
  ) {
    const fullName = parent === undefined ? row.name : `${parent.row.name}|${row.name}`;
    this.row = withUniformShape(row);
    this.name = name;
    this.fullName = fullName;
    this.isRenamed = name !== row.name || parent?.isRenamed === true;
    this.subcommands = new NameTable(
      (row.subcommands ?? []).map((sub) => new CommandEntry(sub, this, statistics)),
    );
    this.writes = row.flags.includes('write');
    this.addsData = row.flags.includes('denyoom');
    this.#isReadOnly = row.flags.includes('readonly');
    this.isScript = row.group === 'scripting' && row.keyCountAt !== undefined;
    this.mayWrite = this.writes || (this.isScript && !this.#isReadOnly);
    this.mayReplicate = this.mayWrite || row.mayReplicate === true;
    this.withoutAuth = row.flags.includes('no_auth');
    this.notInMulti = row.flags.includes('no_multi');
    this.notInScripts = row.flags.includes('noscript');
    this.sloppy = row.sloppy;
    this.#path = row.path ?? (this.#isReadOnly ? 'read' : 'change');
    this.#handler = row.handler ?? (() => new ErrorReply(wrongArgumentCount(fullName)));
    this.#statistics = statistics;
  }

  /** True if `count` arguments, including the command name, satisfy the arity. */
  accepts(count: number): boolean {
    const { arity } = this.row;
    return arity >= 0 ? count === arity : count >= -arity;
  }

  /**
   * True if the request may start while earlier pipelined requests are in flight. Always false for
   * large requests.
   */
  overlaps(args: readonly Buffer[]): boolean {
    return this.row.overlaps === true && args.length <= largeRequestArguments;
  }

  /** Extracts the request's keys, using the key positions in the command table. */
  keysOf(args: readonly Buffer[]): readonly Buffer[] {
    const { keys, keyCountAt, keysAfter, targetsAfter } = this.row;
    if (keysAfter !== undefined) return keysAfterKeyword(args, keysAfter);
    if (keyCountAt !== undefined) {
      const counted = keysAfterNumkeys(args, keyCountAt, this.row.countedKeyStep);
      return keys === undefined ? counted : [...args.slice(keys.first, keys.last + 1), ...counted];
    }
    if (keys === undefined) return [];
    const last = keys.last < 0 ? args.length + keys.last : keys.last;
    const only = last === keys.first ? args[last] : undefined;
    if (only !== undefined && targetsAfter !== undefined) {
      return [only, ...targetKeys(args, targetsAfter)];
    }
    if (only !== undefined) return [only];
    return args.filter(
      (_, at) => at >= keys.first && at <= last && (at - keys.first) % keys.step === 0,
    );
  }

  /** Returns the request with `rename-command` undone, for forwarding to other nodes. */
  withCanonicalName(args: readonly Buffer[]): readonly Buffer[] {
    if (!this.isRenamed) return args;
    const [name = ''] = this.fullName.split('|');
    return [Buffer.from(name), ...args.slice(1)];
  }

  /** Returns the read or write path that the request takes in a multi-node ring. */
  pathOf(args: readonly Buffer[]): AccessPath {
    return typeof this.#path === 'function' ? this.#path(args) : this.#path;
  }

  /** Tracks the keys of a read command. A script is tracked through the commands that it calls. */
  trackReads({ notifier, session, txn }: CommandContext, args: readonly Buffer[]): void {
    if (this.#isReadOnly && !this.isScript && txn?.isSpeculative !== true) {
      notifier.caches.trackReads(session, this.keysOf(args));
    }
  }

  /**
   * Runs the command and updates its statistics. Failures become an `ErrorReply`; only internal
   * bugs throw. `handler` replaces the command's own.
   */
  run(call: CommandContext, args: readonly Buffer[], handler = this.#handler): MaybePromise<Reply> {
    const { session } = call;
    if (session.isCountedByOrigin) return this.runUncounted(call, args, handler);
    const { clock } = call.deps.system;
    const startedAtMs = session.lastClockMs === 0 ? clock.monotonicMs() : session.lastClockMs;
    const isRepeated = call.txn?.isRepeating === true;
    if (!isRepeated) this.#statistics.countCommand(startedAtMs);
    if (session.caching !== undefined) this.trackReads(call, args);
    const { diagnostics } = call;
    // MONITOR shows a script before its commands, but EXEC and SELECT after they take effect.
    // Commands inside a transaction are reported by `runInTransaction`.
    const isMonitored = diagnostics.isMonitored && call.txn === undefined;
    const isScript = isMonitored && this.row.flags.includes('skip_monitor');
    const isExec = isMonitored && this.row.name === 'exec';
    if (isScript) diagnostics.feedMonitors(this, call, args);
    const reply = invokeHandler(handler, call, args);
    // Count the call after running it, so that INFO does not report itself and CONFIG RESETSTAT
    // does not erase its own call.
    if (!isRepeated) this.counters.calls += 1;
    if (isMonitored && !isScript && !isExec) diagnostics.feedMonitors(this, call, args);
    const endedAtMs = clock.monotonicMs();
    this.counters.busyMs += endedAtMs - startedAtMs;
    if (session.lastClockMs !== 0) session.lastClockMs = endedAtMs;
    const result = mapResult(reply, this.#onReply, this.#onError);
    if (!isRepeated) diagnostics.recordCall(this, session, args, startedAtMs, endedAtMs, result);
    return isExec ? this.#feedMonitorsAfter(call, retainArguments(args), result) : result;
  }

  /**
   * Like `run`, but records only the execution time. The node that the client is connected to
   * records the other statistics.
   */
  runUncounted(
    call: CommandContext,
    args: readonly Buffer[],
    handler = this.#handler,
  ): MaybePromise<Reply> {
    const { clock } = call.deps.system;
    const startedAtMs = clock.monotonicMs();
    const reply = invokeHandler(handler, call, args);
    this.counters.busyMs += clock.monotonicMs() - startedAtMs;
    return mapResult(reply, (result) => result, toErrorReply);
  }

  #feedMonitorsAfter(
    call: CommandContext,
    args: readonly Buffer[],
    result: MaybePromise<Reply>,
  ): MaybePromise<Reply> {
    return mapResult(result, (reply) => {
      call.diagnostics.feedMonitors(this, call, args);
      return reply;
    });
  }

  readonly #onReply = (reply: Reply): Reply => {
    if (reply instanceof ErrorReply) {
      this.counters.failed += 1;
      if (!reply.isCounted) this.#statistics.countError(reply);
    }
    return reply;
  };

  readonly #onError = (error: unknown): Reply => this.#onReply(toErrorReply(error));
}

function invokeHandler(
  handler: Handler,
  call: CommandContext,
  args: readonly Buffer[],
): MaybePromise<Reply> {
  try {
    return handler(call, args);
  } catch (error) {
    return toErrorReply(error);
  }
}

/** A case-insensitive hash table from command names to entries. */
class NameTable {
  readonly entries: readonly CommandEntry[];
  readonly #buckets: CommandEntry[][];

  constructor(entries: readonly CommandEntry[]) {
    this.entries = entries;
    this.#buckets = Array.from({ length: entries.length * 4 + 1 }, () => []);
    for (const entry of entries) {
      this.#buckets[this.#bucketOf(Buffer.from(entry.name, 'latin1'))]?.push(entry);
    }
  }

  find(name: Buffer | undefined): CommandEntry | undefined {
    if (name === undefined || name.length > maxNameBytes) return undefined;
    const bucket = this.#buckets[this.#bucketOf(name)] ?? [];
    for (const entry of bucket) if (isKeyword(name, entry.name)) return entry;
    return undefined;
  }

  #bucketOf(name: Buffer): number {
    let hash = 0;
    for (let at = 0; at < name.length; at += 1) {
      hash = (Math.imul(hash, 31) + ((name[at] ?? 0) | 0x20)) >>> 0;
    }
    return hash % this.#buckets.length;
  }
}

/** Longer names are treated as unknown without spending time on hashing them. */
const maxNameBytes = 1024;

export class CommandIndex {
  readonly #table: NameTable;
  /**
   * Caches the last lookup. The parser (resp-reader.ts) reuses the same buffer when a connection
   * repeats a command name.
   */
  #lastName: Buffer | undefined;
  #lastEntry: CommandEntry | undefined;

  /** `renames` maps original names to configured names; see renames.ts. */
  constructor(
    rows: readonly Command[],
    statistics: Statistics,
    renames: ReadonlyMap<string, string> = new Map(),
  ) {
    const entries = rows.map((row) => {
      return new CommandEntry(row, undefined, statistics, renames.get(row.name) ?? row.name);
    });
    this.#table = new NameTable(entries.filter(({ name }) => name !== ''));
  }

  /** Top-level commands in table order. */
  get entries(): readonly CommandEntry[] {
    return this.#table.entries;
  }

  /** Commands, each followed by its subcommands. */
  get all(): readonly CommandEntry[] {
    return this.entries.flatMap((entry) => [entry, ...entry.subcommands.entries]);
  }

  /** Returns the request's entry, or undefined for an unknown command or subcommand. */
  find(args: readonly Buffer[]): CommandEntry | undefined {
    const [name] = args;
    if (name !== this.#lastName) {
      this.#lastEntry = this.#table.find(name);
      this.#lastName = name;
    }
    const entry = this.#lastEntry;
    if (entry === undefined || args.length === 1) return entry;
    return entry.row.subcommands === undefined ? entry : entry.subcommands.find(args[1]);
  }

  /** Looks up a top-level command without resolving subcommands. */
  parent(name: Buffer | undefined): CommandEntry | undefined {
    return this.#table.find(name);
  }

  /** Looks up an entry by its case-insensitive full name, such as `get` or `config|get`. */
  findByFullName(fullName: string): CommandEntry | undefined {
    const name = fullName.toLowerCase();
    const entry = this.find(name.split('|').map((part) => Buffer.from(part)));
    return entry?.fullName === name ? entry : undefined;
  }
}

/** Rows of different shapes would make V8 discard the dispatcher's optimized code for each new command. */
function withUniformShape(row: Command): Command {
  const blank: { [Field in keyof Required<Command>]: unknown } = {
    name: undefined,
    arity: undefined,
    flags: undefined,
    keys: undefined,
    channels: undefined,
    keyCountAt: undefined,
    countedKeyStep: undefined,
    keysAfter: undefined,
    targetsAfter: undefined,
    takesEffectOnCommit: undefined,
    looksUp: undefined,
    sloppy: undefined,
    mayReplicate: undefined,
    group: undefined,
    since: undefined,
    summary: undefined,
    syntax: undefined,
    overlaps: undefined,
    path: undefined,
    takesScriptSource: undefined,
    allowedFromPeers: undefined,
    subcommands: undefined,
    handler: undefined,
  };
  return Object.assign(blank, row);
}
