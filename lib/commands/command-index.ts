/**
 * The command table made ready for use: names found by their bytes, flags as booleans, counters
 * beside each row. A name is looked up once per request, so it is hashed where it lies, in any
 * case, and no string is made of it.
 */
import { type Later, shaped } from '../base/later.ts';
import { ErrorReply, type Reply } from '../redis/resp/reply.ts';
import { isWord, ownAll } from './arguments.ts';
import type { Call, Command, Handler, KeyWord } from './command.ts';
import { largeRequestArguments } from './dispatch.ts';
import { errorReply, wrongArgumentCount } from './errors.ts';
import type { AccessPath } from './in-flight.ts';
import { CommandCounters, type Statistics } from './statistics.ts';

/** One row, or one subcommand of a row, and what it has done so far. */
export class CommandEntry {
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

/** The keys behind their number; none if that is not one: the command itself says so. */
export function countedKeys(args: readonly Buffer[], countAt: number): readonly Buffer[] {
  const count = Number(args[countAt]?.toString('latin1'));
  return Number.isInteger(count) && count > 0 ? args.slice(countAt + 1, countAt + 1 + count) : [];
}

/** None if the grammar is wrong: the command itself says so. */
function keysBehindWord(args: readonly Buffer[], { word, from }: KeyWord): readonly Buffer[] {
  const at = args.findIndex((argument, index) => index >= from && isWord(argument, word));
  const count = at < 0 ? 0 : Math.floor((args.length - at - 1) / 2);
  return args.slice(at + 1, at + 1 + count);
}

/** The key behind each of these words that is there, and behind the last where one is repeated. */
export function targetKeys(
  args: readonly Buffer[],
  targetsBehind: readonly KeyWord[],
): readonly Buffer[] {
  return targetsBehind.flatMap(({ word, from }) => {
    const at = args.findLastIndex((_, index) => index > from && isWord(args[index - 1], word));
    return at < 0 ? [] : args.slice(at, at + 1);
  });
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
