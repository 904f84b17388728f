/**
 * The shape of a row of the command table. Everything that Redis says of a command (arity, flags,
 * where its keys are) is data here; COMMAND, the checks of the dispatcher, and docs/commands.md are
 * read from it. A handler parses its arguments, asks the coordinator, and returns a reply; it never
 * sees a socket.
 */

import type { Later } from '../../base/later.ts';
import { shaped } from '../../base/later.ts';
import type { Reply } from '../../redis/resp/reply.ts';
import { ErrorReply } from '../../redis/resp/reply.ts';
import type { Coordinator } from '../../replication/coordinator/common/coordinator.ts';
import type { Unit } from '../../replication/transactions/unit.ts';
import type { Diagnostics } from '../diagnostics/diagnostics.ts';
import type { Statistics } from '../diagnostics/statistics.ts';
import { CommandCounters } from '../diagnostics/statistics.ts';
import type { AccessPath, CommandMetadata, CommandSpec } from '../metadata/command-metadata.ts';
import {
  countedKeys,
  keysBehindWord,
  largeRequestArguments,
  targetKeys,
} from '../metadata/command-metadata.ts';
import type { Notifier } from '../notifications/notifier.ts';
import { isWord, ownAll } from '../protocol/arguments.ts';
import { errorReply, wrongArgumentCount } from '../protocol/errors.ts';
import type { FunctionCache } from '../script-cache/function-cache.ts';
import type { ScriptCache } from '../script-cache/script-cache.ts';
import type { Pause } from '../session/pause.ts';
import type { QueuedRequest, Session } from '../session/session.ts';
import type { Ports } from './ports.ts';

/**
 * One command in the hands of its handler, and all that it may ask. Immutable, so it may be kept.
 */
export interface Call {
  readonly session: Session;
  /** Inside EXEC the one that holds the keys. */
  readonly coordinator: Coordinator;
  readonly ports: Ports;
  readonly statistics: Statistics;
  /** As clients name them, and their scripts. */
  readonly commands: CommandIndex;
  /** By their own names, whatever `rename-command` says: requests of nodes have no others. */
  readonly ownNames: CommandIndex;
  readonly pause: Pause;
  readonly editLines: EditScheduler;
  readonly scripts: ScriptCache;
  readonly functions: FunctionCache;
  readonly notifier: Notifier;
  readonly diagnostics: Diagnostics;
  /** Runs inside EXEC or a script: must not wait for other clients. */
  readonly batched: boolean;
  /** The unit of work around it, whose `coordinator` answers in the turn. */
  readonly unit: Unit | undefined;
  /**
   * Its keys are coordinated here, whichever node is their first owner by now: an EXEC around it
   * holds them, or a peer has sent it for that. What was sent once is not sent on.
   */
  readonly settledHere: boolean;
}

/** Wall clock, ms; the same throughout a unit of work. */
export function wallMsOf({ unit, ports }: Pick<Call, 'unit' | 'ports'>): number {
  return unit?.nowMs ?? ports.system.clock.wallMs();
}

/**
 * What comes of chance or of the clock. A script may name keys by it, and if it has to run again to
 * have those, it must get the same. See `Unit.keep`.
 */
export function drawn<T>(
  { session, unit }: Pick<Call, 'session' | 'unit'>,
  kind: string,
  draw: () => T,
  holds?: (kept: T) => boolean,
): T {
  return session.source === 'lua' && unit !== undefined ? unit.keep(kind, draw, holds) : draw();
}

/** `args[0]` is the name as the client wrote it. Arguments are borrowed: own() what is kept. */
export type Handler = (call: Call, args: readonly Buffer[]) => Later<Reply>;

/** Batches concurrent edits of one string; see `edit-lines.ts`. */
export interface EditScheduler {
  run(call: Call, args: readonly Buffer[], handler: Handler): Later<Reply>;
}

/** A queued request together with the means to execute it. */
export interface QueuedCommand extends QueuedRequest {
  readonly entry: CommandEntry;
}

export function isExecutable(request: QueuedRequest): request is QueuedCommand {
  return request.entry instanceof CommandEntry;
}

export interface Command extends CommandSpec {
  readonly subcommands?: readonly Command[];
  /** A parent that only has subcommands has none. */
  readonly handler?: Handler;
}

// The command table made ready for use: names found by their bytes, flags as booleans, counters
// beside each row. A name is looked up once per request, so it is hashed where it lies, in any
// case, and no string is made of it.

/** One row, or one subcommand of a row, and what it has done so far. */
export class CommandEntry implements CommandMetadata {
  readonly row: Command;
  /** What clients call it: the name of its row, unless `rename-command` says otherwise. */
  readonly name: string;
  /** `get`, `client|list`. */
  readonly fullName: string;
  readonly subcommands: NameTable;
  readonly counters = new CommandCounters();
  readonly writes: boolean;
  /** It may add data, so it is refused when the disk is full. */
  readonly addsData: boolean;
  /** It runs other commands, by a script or a function. */
  readonly isScript: boolean;
  /** It writes, or is a script that may. */
  readonly mayWrite: boolean;
  /** CLIENT PAUSE WRITE holds it. */
  readonly mayReplicate: boolean;
  readonly #onlyReads: boolean;
  readonly withoutAuth: boolean;
  readonly notInMulti: boolean;
  readonly notInScripts: boolean;
  /** Clients call it, or its parent, by another name. */
  readonly isRenamed: boolean;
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
    this.row = row;
    this.name = name;
    this.fullName = fullName;
    this.isRenamed = name !== row.name || parent?.isRenamed === true;
    this.subcommands = new NameTable(
      (row.subcommands ?? []).map((sub) => new CommandEntry(sub, this, statistics)),
    );
    this.writes = row.flags.includes('write');
    this.addsData = row.flags.includes('denyoom');
    this.#onlyReads = row.flags.includes('readonly');
    this.isScript = row.group === 'scripting' && row.keyCountAt !== undefined;
    this.mayWrite = this.writes || (this.isScript && !this.#onlyReads);
    this.mayReplicate = this.mayWrite || row.mayReplicate === true;
    this.withoutAuth = row.flags.includes('no_auth');
    this.notInMulti = row.flags.includes('no_multi');
    this.notInScripts = row.flags.includes('noscript');
    this.#path = row.path ?? (this.#onlyReads ? 'read' : 'change');
    this.#handler = row.handler ?? (() => new ErrorReply(wrongArgumentCount(fullName)));
    this.#statistics = statistics;
  }

  /** Whether the row takes so many arguments, the name included. */
  accepts(count: number): boolean {
    const { arity } = this.row;
    return arity >= 0 ? count === arity : count >= -arity;
  }

  /** Whether it may start while earlier requests are unanswered; a large one never. */
  overlaps(args: readonly Buffer[]): boolean {
    return this.row.overlaps === true && args.length <= largeRequestArguments;
  }

  /** The keys among the arguments, by the positions of the row. */
  keysOf(args: readonly Buffer[]): readonly Buffer[] {
    const { keys, keyCountAt, keysBehind, targetsBehind } = this.row;
    if (keysBehind !== undefined) return keysBehindWord(args, keysBehind);
    if (keyCountAt !== undefined) {
      const counted = countedKeys(args, keyCountAt);
      return keys === undefined ? counted : [...args.slice(keys.first, keys.last + 1), ...counted];
    }
    if (keys === undefined) return [];
    const last = keys.last < 0 ? args.length + keys.last : keys.last;
    const only = last === keys.first ? args[last] : undefined;
    if (only !== undefined && targetsBehind !== undefined) {
      return [only, ...targetKeys(args, targetsBehind)];
    }
    if (only !== undefined) return [only];
    return args.filter(
      (_, at) => at >= keys.first && at <= last && (at - keys.first) % keys.step === 0,
    );
  }

  /** The request by the command's own name, which is how other nodes know it. */
  byOwnName(args: readonly Buffer[]): readonly Buffer[] {
    if (!this.isRenamed) return args;
    const [name = ''] = this.fullName.split('|');
    return [Buffer.from(name), ...args.slice(1)];
  }

  /** How it reaches its keys over a ring. */
  pathOf(args: readonly Buffer[]): AccessPath {
    return typeof this.#path === 'function' ? this.#path(args) : this.#path;
  }

  /** Tracks the keys of a read command. A script is tracked through the commands that it calls. */
  noteReads({ notifier, session, unit }: Call, args: readonly Buffer[]): void {
    if (this.#onlyReads && !this.isScript && unit?.isVoid !== true) {
      notifier.caches.reads(session, this.keysOf(args));
    }
  }

  /** Runs and counts the command; what goes wrong is an ErrorReply, save faults. */
  run(call: Call, args: readonly Buffer[]): Later<Reply> {
    const { session } = call;
    if (session.isCountedElsewhere) return this.runUncounted(call, args);
    const { clock } = call.ports.system;
    const startedAtMs = session.turnAtMs === 0 ? clock.monotonicMs() : session.turnAtMs;
    const isRepeated = call.unit?.isRepeating === true;
    if (!isRepeated) this.#statistics.started(startedAtMs);
    if (session.caching !== undefined) this.noteReads(call, args);
    const { diagnostics } = call;
    // A script comes before its commands, an EXEC and a SELECT behind what they do.
    // `runInside` shows those of a unit of work.
    const isShown = diagnostics.isMonitored && call.unit === undefined;
    const isScript = isShown && this.row.flags.includes('skip_monitor');
    const isExec = isShown && this.row.name === 'exec';
    if (isScript) diagnostics.show(this, call, args);
    const reply = this.#begin(call, args);
    // Not before: INFO and CONFIG RESETSTAT are no part of what they tell and reset.
    if (!isRepeated) this.counters.calls += 1;
    if (isShown && !isScript && !isExec) diagnostics.show(this, call, args);
    const endedAtMs = clock.monotonicMs();
    this.counters.busyMs += endedAtMs - startedAtMs;
    if (session.turnAtMs !== 0) session.turnAtMs = endedAtMs;
    const answer = shaped(reply, this.#answered, this.#failed);
    if (!isRepeated) diagnostics.took(this, session, args, startedAtMs, endedAtMs, answer);
    return isExec ? this.#shownBehind(call, ownAll(args), answer) : answer;
  }

  /** As `run`, but of it only the time is counted: the node of its client does the rest. */
  runUncounted(call: Call, args: readonly Buffer[]): Later<Reply> {
    const { clock } = call.ports.system;
    const startedAtMs = clock.monotonicMs();
    const reply = this.#begin(call, args);
    this.counters.busyMs += clock.monotonicMs() - startedAtMs;
    return shaped(reply, (answer) => answer, errorReply);
  }

  #shownBehind(call: Call, args: readonly Buffer[], answer: Later<Reply>): Later<Reply> {
    return shaped(answer, (reply) => {
      call.diagnostics.show(this, call, args);
      return reply;
    });
  }

  #begin(call: Call, args: readonly Buffer[]): Later<Reply> {
    try {
      return this.#handler(call, args);
    } catch (error) {
      return errorReply(error);
    }
  }

  readonly #answered = (reply: Reply): Reply => {
    if (reply instanceof ErrorReply) {
      this.counters.failed += 1;
      if (!reply.isCounted) this.#statistics.answeredError(reply);
    }
    return reply;
  };

  readonly #failed = (error: unknown): Reply => this.#answered(errorReply(error));
}

/** Entries by the lower-case hash of their names. */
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
    if (name === undefined || name.length > nameBytesMax) return undefined;
    const bucket = this.#buckets[this.#bucketOf(name)] ?? [];
    for (const entry of bucket) if (isWord(name, entry.name)) return entry;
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

/** Longer names are not looked at: hashing them would be work for nothing. */
const nameBytesMax = 1024;

export class CommandIndex {
  readonly #table: NameTable;
  /** A connection says the same name in the same bytes again and again (resp-reader.ts). */
  #lastName: Buffer | undefined;
  #lastEntry: CommandEntry | undefined;

  /** `renames`: see renames.ts. */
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

  /** Commands in the order of the table, without their subcommands. */
  get entries(): readonly CommandEntry[] {
    return this.#table.entries;
  }

  /** Commands, each followed by its subcommands. */
  get all(): readonly CommandEntry[] {
    return this.entries.flatMap((entry) => [entry, ...entry.subcommands.entries]);
  }

  /** The entry that a request names; undefined for an unknown command or subcommand. */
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

  /** The command that the first word alone names. */
  parent(name: Buffer | undefined): CommandEntry | undefined {
    return this.#table.find(name);
  }

  /** By full name in any case: `get`, `config|get`. */
  named(fullName: string): CommandEntry | undefined {
    const name = fullName.toLowerCase();
    const entry = this.find(name.split('|').map((part) => Buffer.from(part)));
    return entry?.fullName === name ? entry : undefined;
  }
}
