/** DYN.LOAD: imports a dump or an append-only file. */

import { RedisError } from '../../base/errors.ts';
import type { UnsupportedKey } from '../../redis/rdb/dump-file.ts';
import { ErrorReply, type Reply } from '../../redis/resp/reply.ts';
import type { Command, CommandContext, Handler } from '../core/command.ts';
import type { CommandDeps } from '../core/deps.ts';
import { quoteArgument } from '../diagnostics/request-format.ts';
import { OptionReader } from '../protocol/arguments.ts';
import { replayAof } from './aof-replay.ts';
import type { AofSupport } from './aof-support.ts';
import { createInternalContext, withNewSession } from './internal-context.ts';
import { LoadError, readSource, type SourcePart } from './source-reader.ts';
import { type SourceChoice, selectSource } from './source-selection.ts';

/** How many unsupported keys an error names, and how much of each name it shows. */
const maxNamedKeys = 20;
const maxShownKeyBytes = 1024;
/**
 * Limits on each batch of concurrent RESTOREs. The byte limit is low because a payload can hold
 * nearly one element per byte, and each element may become a record.
 */
const maxBatchKeys = 100;
const maxBatchBytes = 64 * 1024;

interface LoadOptions {
  readonly choice: SourceChoice;
  readonly replaces: boolean;
  readonly skipsUnsupported: boolean;
}

function readOptions(args: readonly Buffer[]): LoadOptions {
  const options = new OptionReader(args, 1);
  let choice: SourceChoice = 'newest';
  let [replaces, skipsUnsupported] = [false, false];
  while (!options.done) {
    if (options.take('replace')) replaces = true;
    else if (options.take('skipunsupported')) skipsUnsupported = true;
    else if (choice !== 'newest') options.reject();
    else if (options.take('rdb')) choice = 'rdb';
    else if (options.take('aof')) choice = 'aof';
    else if (options.take('file')) choice = { path: options.value().toString() };
    else options.reject();
  }
  return { choice, replaces, skipsUnsupported };
}

/** Returns the number of keys stored. */
async function load(
  call: CommandContext,
  args: readonly Buffer[],
  aof?: AofSupport,
): Promise<Reply> {
  const options = readOptions(args);
  const { deps } = call;
  try {
    const source = await selectSource({ ...deps, aof }, options.choice);
    deps.system.log.notice('DYN.LOAD started', { files: source.paths });
    const loader = new Loader(call, options.replaces);
    if ((await check(deps, readSource(deps, source), options)) === 'valid') {
      return await loader.load(readSource(deps, source));
    }
    return await replayAof(call, aof, source, async (parts) => {
      await check(deps, parts(), options);
      return loader.load(parts());
    });
  } catch (error) {
    if (!(error instanceof LoadError)) throw error;
    throw new RedisError(`ERR nothing was loaded: ${error.message}`);
  }
}

/** Throws a LoadError unless every key can be stored. Stops at the first logged command. */
async function check(
  ports: CommandDeps,
  parts: AsyncIterable<SourcePart>,
  { skipsUnsupported }: LoadOptions,
): Promise<'valid' | 'needs replay'> {
  const named: string[] = [];
  let unsupported = 0;
  for await (const part of parts) {
    if ('args' in part) return 'needs replay';
    if (!('key' in part) || hasExpired(ports, part.expireAtMs)) continue;
    if (part.db >= ports.settings.number('databases')) {
      throw new LoadError(
        `the file has keys in database ${part.db}: increase the databases setting`,
      );
    }
    if ('dump' in part || skipsUnsupported) continue;
    unsupported += 1;
    if (unsupported <= maxNamedKeys) named.push(describeKey(part));
  }
  if (unsupported === 0) return 'valid';
  const more = unsupported > named.length ? ` and ${unsupported - named.length} more` : '';
  throw new LoadError(
    `unsupported keys: ${named.join(', ')}${more}; add SKIPUNSUPPORTED to load the other keys`,
  );
}

function hasExpired({ system }: CommandDeps, expireAtMs: number): boolean {
  return expireAtMs !== 0 && expireAtMs <= system.clock.wallMs();
}

function describeKey({ db, key, unsupportedType }: UnsupportedKey): string {
  return `${quoteArgument(key.subarray(0, maxShownKeyBytes))} in database ${db} (${unsupportedType})`;
}

type Request = readonly (string | Buffer)[];

/**
 * Stores keys in batches. A batch always runs to completion, so an error can report exactly how
 * many keys were loaded.
 */
class Loader {
  readonly #call: CommandContext;
  readonly #replaces: boolean;
  #batch: { readonly db: number; readonly request: Request }[] = [];
  #batchBytes = 0;
  #stored = 0;
  #existing = 0;
  #expired = 0;
  #unsupported = 0;
  readonly #ignored = new Set<string>();

  constructor(call: CommandContext, replaces: boolean) {
    this.#call = createInternalContext(call);
    this.#replaces = replaces;
  }

  /** Returns the number of keys stored. */
  async load(parts: AsyncIterable<SourcePart>): Promise<number> {
    try {
      for await (const part of parts) await this.#add(part);
    } catch (error) {
      throw error instanceof LoadError ? this.#interrupted(`ERR ${error.message}`) : error;
    }
    await this.#store();
    const { log } = this.#call.deps.system;
    for (const data of this.#ignored) log.warning(`DYN.LOAD ignored ${JSON.stringify(data)}`);
    log.notice('DYN.LOAD finished', {
      loaded: this.#stored,
      existing: this.#existing,
      expired: this.#expired,
      unsupported: this.#unsupported,
    });
    return this.#stored;
  }

  async #add(part: SourcePart): Promise<void> {
    if ('args' in part) throw new LoadError('the file changed while it was being loaded');
    if ('ignored' in part) {
      this.#ignored.add(part.ignored);
      return;
    }
    if ('library' in part) {
      const policy = this.#replaces ? 'REPLACE' : 'APPEND';
      const request = ['FUNCTION', 'RESTORE', part.library, policy];
      this.#check(await this.#run(0, 'function|restore', request));
      return;
    }
    const { deps } = this.#call;
    if (hasExpired(deps, part.expireAtMs)) {
      this.#expired += 1;
      return;
    }
    if ('unsupportedType' in part) {
      this.#unsupported += 1;
      deps.system.log.warning(`DYN.LOAD skipped the unsupported key ${describeKey(part)}`);
      return;
    }
    const { db, key, expireAtMs, dump } = part;
    const replace = this.#replaces ? ['REPLACE'] : [];
    const request = ['RESTORE', key, String(expireAtMs), dump, 'ABSTTL', ...replace];
    this.#batch.push({ db, request });
    this.#batchBytes += dump.length;
    if (this.#batch.length >= maxBatchKeys || this.#batchBytes >= maxBatchBytes)
      await this.#store();
  }

  async #store(): Promise<void> {
    const batch = this.#batch;
    this.#batch = [];
    this.#batchBytes = 0;
    const restores = batch.map(({ db, request }) => this.#restore(db, request));
    const replies = await Promise.all(restores);
    const rejected = replies.filter((reply) => reply instanceof ErrorReply).length;
    this.#stored += replies.length - rejected;
    this.#existing += rejected;
    for (const reply of replies) this.#check(reply);
  }

  /**
   * RESTORE reads the key first, so it fails if the key has corrupt rows. With REPLACE, delete such
   * a key and retry.
   */
  async #restore(db: number, request: Request): Promise<Reply | undefined> {
    const reply = await this.#run(db, 'restore', request);
    const isCorrupt = reply instanceof ErrorReply && reply.code === 'corrupt';
    if (!isCorrupt || !this.#replaces) return reply;
    await this.#run(db, 'del', ['DEL', ...request.slice(1, 2)]);
    return this.#run(db, 'restore', request);
  }

  async #run(db: number, name: string, request: Request): Promise<Reply | undefined> {
    const words = request.map((word) => (typeof word === 'string' ? Buffer.from(word) : word));
    const entry = this.#call.commands.findByFullName(name);
    const refusal = entry?.writes
      ? this.#call.deps.health.diskFullError(entry, words, db)
      : undefined;
    if (refusal !== undefined) return new ErrorReply(refusal);
    return await entry?.run(withNewSession(this.#call, db), words);
  }

  /** Throws on an error reply, unless it only says that the key or library already exists. */
  #check(reply: Reply | undefined): void {
    if (!(reply instanceof ErrorReply) || reply.code === 'already-exists') return;
    throw this.#interrupted(reply.text);
  }

  #interrupted(reason: string): RedisError {
    return new RedisError(`${reason} (${this.#stored} keys were loaded: try again)`);
  }
}

export const loadCommand: Command = {
  group: 'dynamo',
  since: '0.1.0',
  name: 'dyn.load',
  arity: -1,
  flags: ['write', 'denyoom', 'admin', 'noscript', 'no_multi'],
  summary: 'Import a Redis dump or append-only file from the data directory',
  syntax: '[RDB | AOF | FILE path] [REPLACE] [SKIPUNSUPPORTED]',
  handler: load,
};

/**
 * Returns the command table with a DYN.LOAD that replays append-only files through `aof`, which is
 * undefined on nodes that cannot start a scratch node.
 */
export function withAofSupport(
  rows: readonly Command[],
  aof: AofSupport | undefined,
): readonly Command[] {
  const handler: Handler = (call, args) => load(call, args, aof);
  return rows.map((row) => (row.name === loadCommand.name ? { ...row, handler } : row));
}
