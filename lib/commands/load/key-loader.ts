/** Validates the keys and libraries of a dump, and stores them in batches. */

import { RedisError } from '../../base/errors.ts';
import { expiryTimeMs } from '../../base/runtime/expiry-time.ts';
import { sleepFor } from '../../base/runtime/interfaces.ts';
import { isExpired } from '../../model/causal/visibility.ts';
import { decodeLibraryDump } from '../../redis/rdb/dump.ts';
import type { DumpedKey, KeyPiece, UnsupportedKey } from '../../redis/rdb/dump-file.ts';
import { ErrorReply, type Reply } from '../../redis/resp/reply.ts';
import type { CommandContext } from '../core/command.ts';
import type { CommandDeps, LoadProgress } from '../core/deps.ts';
import { quoteArgument } from '../diagnostics/request-format.ts';
import {
  batchGroupOf,
  maxBatchBytes,
  maxBatchCommands,
  runInternal,
  runInternalBatch,
} from '../replay/internal-batch.ts';
import { type Args, buildRequest } from '../replay/replay-table.ts';
import { LoadError, type SourcePart } from '../replay/source-reader.ts';
import { compileNewLibrary } from '../scripting/libraries.ts';

/** How many unsupported keys an error names, and how much of each name it shows. */
const maxNamedKeys = 20;
const maxShownKeyBytes = 1024;
/** Enough to keep all coordinators of a small ring busy. */
const maxBatchesInFlight = 6;
/** A refused key is retried for long enough to outlast a failover. */
const retryDelaysMs = [100, 400, 1500];

export interface DumpSummary {
  readonly keys: number;
  /** Describes the keys of unsupported types, if there are any. */
  readonly unsupported: string | undefined;
}

/** Throws a LoadError if the dump is unusable. Stops at the first logged command. */
export async function checkDump(
  call: CommandContext,
  parts: AsyncIterable<SourcePart>,
): Promise<DumpSummary | 'needs replay'> {
  const { deps } = call;
  const named: string[] = [];
  let [keys, unsupported] = [0, 0];
  for await (const part of parts) {
    if ('args' in part) return 'needs replay';
    if ('library' in part) checkLibrary(call, part.library);
    if (!('key' in part) || ('piece' in part && !part.isLast)) continue;
    keys += 1;
    if (hasExpired(deps, part.expireAtMs)) continue;
    if (part.db >= deps.settings.number('databases')) {
      throw new LoadError(
        `the file has keys in database ${part.db}: increase the databases setting`,
      );
    }
    if (!('unsupportedType' in part)) continue;
    unsupported += 1;
    if (unsupported <= maxNamedKeys) named.push(describeKey(part));
  }
  if (unsupported === 0) return { keys, unsupported: undefined };
  const more = unsupported > named.length ? ` and ${unsupported - named.length} more` : '';
  return { keys, unsupported: `unsupported keys: ${named.join(', ')}${more}` };
}

function checkLibrary(call: CommandContext, dump: Buffer): void {
  try {
    for (const source of decodeLibraryDump(dump)) compileNewLibrary(call, source);
  } catch (error) {
    if (!(error instanceof RedisError)) throw error;
    throw new LoadError(`a function library cannot be loaded: ${error.message}`);
  }
}

function hasExpired({ system }: CommandDeps, expireAtMs: number): boolean {
  return isExpired(expireAtMs, expiryTimeMs(system.clock));
}

function describeKey({ db, key, unsupportedType }: UnsupportedKey): string {
  return `${quoteArgument(key.subarray(0, maxShownKeyBytes))} in database ${db} (${unsupportedType})`;
}

export interface KeyLoaderOptions {
  /** Names the operation in the log. */
  readonly name: string;
  readonly replaces: boolean;
  readonly progress: LoadProgress;
  /** Runs a batch of RESTOREs and returns the reply of each. The default retries briefly. */
  readonly restore?: (db: number, requests: readonly Args[]) => Promise<readonly Reply[]>;
  /** Awaited before each piece of a large collection is written. */
  readonly beforePiece?: () => Promise<void>;
}

interface Batch {
  readonly db: number;
  readonly requests: Args[];
  bytes: number;
}

const [restoreWord, noExpiry, absttl, replace] = buildRequest(
  'restore',
  0,
  'absttl',
  'replace',
) as [Buffer, Buffer, Buffer, Buffer];

/** Batches always run to completion, so `stored` is accurate even after a failure. */
export class KeyLoader {
  stored = 0;
  readonly #call: CommandContext;
  readonly #options: KeyLoaderOptions;
  /** The batch that is being filled for each group. */
  readonly #batches = new Map<string | undefined, Batch>();
  readonly #inFlight = new Set<Promise<void>>();
  #inFlightBytes = 0;
  #failure: unknown;
  /** The DYN.RESTORE cursor of the large collection that is being loaded. */
  #cursor = '0';
  readonly #skipped = { existing: 0, expired: 0, unsupported: 0 };
  readonly #ignored = new Set<string>();

  /** `call` must be an internal context. */
  constructor(call: CommandContext, options: KeyLoaderOptions) {
    this.#call = call;
    this.#options = options;
  }

  async load(parts: AsyncIterable<SourcePart>): Promise<void> {
    try {
      for await (const part of parts) await this.#add(part);
      for (const batch of this.#batches.values()) await this.#start(batch);
    } finally {
      await Promise.all(this.#inFlight);
    }
    if (this.#failure !== undefined) throw this.#failure;
    const { log } = this.#call.deps.system;
    const { name } = this.#options;
    for (const data of this.#ignored) log.warning(`${name} ignored ${JSON.stringify(data)}`);
    log.notice(`${name} finished`, { loaded: this.stored, ...this.#skipped });
  }

  #add(part: SourcePart): Promise<void> | undefined {
    const { deps } = this.#call;
    if ('args' in part) throw new LoadError('the file changed while it was being loaded');
    if ('library' in part) return this.#addLibrary(part.library);
    if ('ignored' in part) {
      this.#ignored.add(part.ignored);
      return undefined;
    }
    if ('caveat' in part) {
      deps.system.log.warning(`${this.#options.name} read a dump that is not a snapshot`, {
        reason: part.caveat,
      });
      return undefined;
    }
    if ('piece' in part) return this.#addPiece(part);
    if (hasExpired(deps, part.expireAtMs)) this.#skipped.expired += 1;
    else if ('dump' in part) return this.#addKey(part);
    else {
      this.#skipped.unsupported += 1;
      deps.system.log.warning(
        `${this.#options.name} skipped the unsupported key ${describeKey(part)}`,
      );
    }
    this.#options.progress.processedKeys += 1;
    return undefined;
  }

  async #addLibrary(dump: Buffer): Promise<void> {
    const policy = this.#options.replaces ? 'REPLACE' : 'APPEND';
    throwIfFailed(
      await runInternal(this.#call, 0, buildRequest('function', 'restore', dump, policy)),
    );
  }

  async #addPiece({ db, key, expireAtMs, piece, isFirst, isLast }: KeyPiece): Promise<void> {
    const { beforePiece, progress, replaces } = this.#options;
    if (isLast) progress.processedKeys += 1;
    if (hasExpired(this.#call.deps, expireAtMs)) {
      if (isLast) this.#skipped.expired += 1;
      return;
    }
    const ending = isLast ? ['end', expireAtMs, ...(replaces ? ['replace'] : [])] : [];
    const request = buildRequest(
      'dyn.restore',
      key,
      isFirst ? '0' : this.#cursor,
      piece,
      ...ending,
    );
    await beforePiece?.();
    const reply = await this.#runWithRetries(db, request);
    throwIfFailed(reply);
    if (!isLast) this.#cursor = String(reply);
    else if (reply instanceof ErrorReply) this.#skipped.existing += 1;
    else this.stored += 1;
  }

  #addKey({ db, key, expireAtMs, dump }: DumpedKey): Promise<void> | undefined {
    const expiry = expireAtMs === 0 ? noExpiry : Buffer.from(String(expireAtMs));
    const request = [restoreWord, key, expiry, dump, absttl];
    if (this.#options.replaces) request.push(replace);
    const bytes = key.length + dump.length;
    const group = batchGroupOf(this.#call, db, [key]);
    const batch = this.#batches.get(group);
    const fits = batch?.db === db && batch.bytes + bytes <= maxBatchBytes;
    if (fits && batch.requests.length < maxBatchCommands) {
      batch.requests.push(request);
      batch.bytes += bytes;
      return undefined;
    }
    const next = { db, requests: [request], bytes };
    if (bytes > maxBatchBytes) return this.#start(next);
    this.#batches.set(group, next);
    return batch && this.#start(batch);
  }

  /** Resolves when there is capacity for another batch. */
  async #start(batch: Batch): Promise<void> {
    if (this.#failure !== undefined) throw this.#failure;
    const bytes = Math.max(batch.bytes, maxBatchBytes);
    const done = this.#store(batch)
      .catch((error: unknown) => {
        this.#failure ??= error;
      })
      .then(() => {
        this.#inFlight.delete(done);
        this.#inFlightBytes -= bytes;
      });
    this.#inFlight.add(done);
    this.#inFlightBytes += bytes;
    while (this.#inFlightBytes >= maxBatchesInFlight * maxBatchBytes)
      await Promise.race(this.#inFlight);
  }

  async #store({ db, requests }: Batch): Promise<void> {
    const replies = await (this.#options.restore?.(db, requests) ?? this.#restore(db, requests));
    const rejected = replies.filter((reply) => reply instanceof ErrorReply);
    this.stored += replies.length - rejected.length;
    this.#skipped.existing += rejected.length;
    this.#options.progress.processedKeys += replies.length;
    for (const reply of rejected) throwIfFailed(reply);
  }

  /** If the batch is refused, its keys may still succeed one by one. */
  async #restore(db: number, requests: readonly Args[]): Promise<readonly Reply[]> {
    const result = requests.length > 1 ? await runInternalBatch(this.#call, db, requests) : null;
    if (result instanceof ErrorReply && result.code === 'uncertain') throwIfFailed(result);
    const replies: readonly Reply[] = Array.isArray(result) ? result : [];
    return Promise.all(
      requests.map((request, at) => {
        const reply = replies[at];
        return reply === undefined || isCorrupt(reply) ? this.#restoreOne(db, request) : reply;
      }),
    );
  }

  /**
   * RESTORE reads the key first, so it fails if the key has corrupt rows. With REPLACE, delete such
   * a key and retry.
   */
  async #restoreOne(db: number, request: Args): Promise<Reply> {
    const reply = await this.#runWithRetries(db, request);
    if (!isCorrupt(reply) || !this.#options.replaces) return reply;
    await runInternal(this.#call, db, buildRequest('del', ...request.slice(1, 2)));
    return runInternal(this.#call, db, request);
  }

  async #runWithRetries(db: number, request: Args): Promise<Reply> {
    let reply = await runInternal(this.#call, db, request);
    for (const delayMs of retryDelaysMs) {
      if (!(reply instanceof ErrorReply && reply.code === 'unavailable')) break;
      await sleepFor(this.#call.deps.system.timers, delayMs);
      reply = await runInternal(this.#call, db, request);
    }
    return reply;
  }
}

function isCorrupt(reply: Reply): boolean {
  return reply instanceof ErrorReply && reply.code === 'corrupt';
}

/** A key or library that already exists is not a failure. */
function throwIfFailed(reply: Reply): void {
  if (reply instanceof ErrorReply && reply.code !== 'already-exists')
    throw new RedisError(reply.text, reply.code);
}
