/**
 * Reduces an AOF to the keys that exist at its end, by replaying it on a scratch node.
 *
 * The log never runs against live data: its FLUSHALL cannot delete existing keys, its multi-key
 * commands need no common owner in a ring, clients see no intermediate values, and a load that
 * failed can be repeated without applying an INCR twice.
 */

import { assert } from '../../base/assert.ts';
import { errorPrefix } from '../../base/error-codes.ts';
import { RedisError } from '../../base/errors.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { DumpPart } from '../../redis/rdb/dump-file.ts';
import { ErrorReply, type Reply } from '../../redis/resp/reply.ts';
import type { CommandContext, CommandEntry } from '../core/command.ts';
import type { Dispatch } from '../core/dispatch.ts';
import { quoteArgument } from '../diagnostics/request-format.ts';
import { argument, parseClampedInteger } from '../protocol/arguments.ts';
import { errorPrefixes } from '../protocol/error-prefixes.ts';
import { Session } from '../session/session.ts';
import type { AofSupport } from './aof-support.ts';
import { addNewerCommands } from './replay-commands.ts';
import { ReplayKeyspace } from './replay-keyspace.ts';
import { addStreamCommands } from './replay-streams.ts';
import { type Args, buildRequest, ReplayTable, toKeyword } from './replay-table.ts';
import {
  LoadError,
  readSource,
  type Source,
  type SourceCommand,
  type SourcePart,
} from './source-reader.ts';

/** Limits on the commands in flight on the scratch node. */
const windowCommands = 256;
const windowBytes = 256 * 1024;
/** Distinct script errors that are logged. */
const maxScriptErrors = 100;

/** Commands that are not flagged as writes, but change something that later commands use. */
const statefulCommands = new Set(['script|load', 'script|flush']);
const commandsWithoutEffect = new Set(['ping', 'publish', 'spublish', 'replconf', 'pfdebug']);
const arrayCommand = /^ar(del|delrange|insert|mset|ring|seek|set)$/;

/** Replays `source` and calls `use` with the result, which it may read several times. */
export function replayAof<T>(
  { deps, canonicalCommands }: CommandContext,
  aof: AofSupport | undefined,
  source: Source,
  use: (parts: () => AsyncIterable<SourcePart>) => Promise<T>,
): Promise<T> {
  if (aof === undefined) throw new LoadError('this node cannot replay append-only files');
  const keyspace = new ReplayKeyspace(deps);
  const table = new ReplayTable(canonicalCommands.entries.map(({ row }) => row));
  keyspace.install(table);
  addNewerCommands(table);
  addStreamCommands(table);
  return aof.withScratchNode(table.rows, async (node) => {
    const replay = new Replay(node.dispatch, keyspace);
    for await (const part of readSource(deps, source)) await replay.apply(part);
    await replay.save();
    await node.stop();
    return use(async function* () {
      for (const ignored of replay.ignored) yield { ignored };
      for await (const part of readSource(deps, { format: 'rdb', paths: [node.dumpPath] })) {
        yield 'dump' in part ? keyspace.decode(part) : part;
      }
    });
  });
}

interface InFlight {
  readonly reply: MaybePromise<Reply>;
  /** Undefined for the final SAVE. */
  readonly origin: SourcePart | undefined;
}

class Replay {
  readonly ignored = new Set<string>();
  readonly #dispatch: Dispatch;
  readonly #keyspace: ReplayKeyspace;
  readonly #session = Object.assign(new Session(0, '', '', 0), {
    authenticated: true,
    mayBlock: false,
  });
  #inFlight: InFlight[] = [];
  #inFlightBytes = 0;
  /** The file being replayed, and the database that it has selected. */
  #path = '';
  #db = 0;

  constructor(dispatch: Dispatch, keyspace: ReplayKeyspace) {
    this.#dispatch = dispatch;
    this.#keyspace = keyspace;
  }

  async apply(part: SourcePart): Promise<void> {
    try {
      await ('args' in part ? this.#applyCommand(part) : this.#applyPreamble(part));
    } catch (error) {
      throw error instanceof RedisError ? failure(part, error.message) : error;
    }
  }

  save(): Promise<void> {
    return this.#send(0, buildRequest('save'), undefined);
  }

  async #applyPreamble(part: DumpPart): Promise<void> {
    if ('caveat' in part) return;
    if ('ignored' in part) this.ignored.add(part.ignored);
    else if ('library' in part)
      await this.#send(0, buildRequest('function', 'restore', part.library), part);
    else {
      assert(!('piece' in part), 'a replay must not split values');
      const dump =
        'dump' in part ? part.dump : this.#keyspace.placeholderDump(part.unsupportedType);
      await this.#send(
        part.db,
        buildRequest('restore', part.key, part.expireAtMs, dump, 'absttl'),
        part,
      );
    }
  }

  async #applyCommand(command: SourceCommand): Promise<void> {
    const { args, path } = command;
    if (path !== this.#path) this.#db = 0;
    this.#path = path;
    const name = toKeyword(args[0]);
    if (name === 'select' && args.length === 2) this.#db = parseClampedInteger(argument(args, 1));
    else if (!commandsWithoutEffect.has(name))
      await this.#send(this.#db, this.#translate(name, args), command);
  }

  #translate(name: string, args: Args): Args {
    const [, key, slot, payload] = args;
    if (name === 'cluster' && toKeyword(key) === 'flushslot' && slot !== undefined) {
      return buildRequest('trimslots', 'ranges', 1, slot, slot);
    }
    const entry = this.#dispatch.find(args);
    if (entry !== undefined && isDataCommand(entry)) {
      const restores = name.startsWith('restore') && payload !== undefined;
      return restores ? args.with(3, this.#keyspace.restorable(payload)) : args;
    }
    if (key === undefined || this.#dispatch.find(args.slice(0, 1)) !== undefined) {
      throw new RedisError('ERR this command is not allowed in an append-only file');
    }
    // Array and module commands name their key first.
    const type = arrayCommand.test(name)
      ? 'array'
      : `written by the unknown command ${nameOf(args)}`;
    return buildRequest('set', key, this.#keyspace.placeholder(type), 'keepttl');
  }

  /** Pipelines commands by the same rule as a client connection. */
  async #send(db: number, args: Args, origin: SourcePart | undefined): Promise<void> {
    const session = this.#session;
    const scratchDb = this.#keyspace.scratchDb(db);
    const overlaps = this.#dispatch.overlaps(session, args) === true;
    if (!overlaps || session.db !== scratchDb) await this.#drain();
    session.db = scratchDb;
    this.#inFlight.push({ reply: this.#dispatch.execute(session, args), origin });
    for (const { length } of args) this.#inFlightBytes += length;
    const isFull = this.#inFlight.length >= windowCommands || this.#inFlightBytes >= windowBytes;
    if (!overlaps || isFull) await this.#drain();
  }

  async #drain(): Promise<void> {
    const sent = this.#inFlight;
    this.#inFlight = [];
    this.#inFlightBytes = 0;
    const replies = await Promise.all(sent.map(({ reply }) => reply));
    for (const [at, { origin }] of sent.entries()) {
      const reply = replies[at];
      if (reply instanceof ErrorReply && !this.#tolerates(origin, reply))
        throw failure(origin, reply.text);
    }
  }

  /**
   * Logged commands once succeeded, so an error normally means that the replay has diverged. The
   * exceptions are a command that meets a placeholder, and a script: Redis 5 and 6 also log those
   * that failed after their first write.
   */
  #tolerates(origin: SourcePart | undefined, { text }: ErrorReply): boolean {
    if (origin === undefined || !('args' in origin)) return false;
    const entry = this.#dispatch.find(origin.args);
    const code = errorPrefix(text);
    if (entry?.isScript !== true)
      return code === 'WRONGTYPE' && entry?.keysOf(origin.args).length === 1;
    if (code === 'NOSCRIPT' || errorPrefixes.some((known) => known.code === code)) return false;
    if (this.ignored.size < maxScriptErrors)
      this.ignored.add(`the rest of a failed script: ${text}`);
    return true;
  }
}

export function isDataCommand({ mayWrite, fullName, row }: CommandEntry): boolean {
  if (row.group === 'dynamo' || row.flags.includes('admin')) return false;
  return mayWrite || row.flags.includes('readonly') || statefulCommands.has(fullName);
}

function nameOf(args: Args): string {
  return quoteArgument(Buffer.from(toKeyword(args[0]).toUpperCase()));
}

function failure(origin: SourcePart | undefined, reason: string): LoadError {
  let step = 'the replay';
  if (origin !== undefined && 'args' in origin) {
    step = `${nameOf(origin.args)} at byte ${origin.offset} of ${JSON.stringify(origin.path)}`;
  } else if (origin !== undefined && 'key' in origin)
    step = `restoring ${quoteArgument(origin.key.subarray(0, 200))}`;
  return new LoadError(`${step} failed: ${reason}`);
}
