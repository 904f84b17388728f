/**
 * How the keys of an AOF are represented on the scratch node, and the way back.
 *
 * - No key may expire during replay, because a later command may extend or read it. Every expiry
 *   time is therefore postponed by a fixed amount. Hash fields are kept by freezing expiry.
 * - SWAPDB only changes a mapping of database numbers.
 * - A key of an unsupported type is a placeholder string that names the type, so that the log can
 *   still delete, rename, overwrite or expire it.
 */

import { CodecError } from '../../base/byte-reader.ts';
import { maxU48 } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { andThen } from '../../base/maybe-promise.ts';
import { decodeDump, encodeDump, isValidDump } from '../../redis/rdb/dump.ts';
import type { DumpedKey, UnsupportedKey } from '../../redis/rdb/dump-file.ts';
import { UnsupportedValue } from '../../redis/rdb/extensions.ts';
import { ok } from '../../redis/resp/reply.ts';
import type { CommandDeps } from '../core/deps.ts';
import { argument, expiryForms, parseClampedInteger } from '../protocol/arguments.ts';
import { type Args, buildRequest, type ReplayTable, toKeyword } from './replay-table.ts';

/** Longer than any replay takes. */
const maxReplayMs = 365 * 24 * 3600 * 1000;
/** Commands with an expiry time as their second argument, and its unit in milliseconds. */
const expiryUnits = {
  expire: 1000,
  expireat: 1000,
  setex: 1000,
  pexpire: 1,
  pexpireat: 1,
  psetex: 1,
};
const optionUnits = new Map(
  Object.entries(expiryForms).map(([name, { unitMs }]) => [name, unitMs]),
);

export class ReplayKeyspace {
  /** A random prefix that tells placeholders from user data. */
  readonly marker: string;
  /** A whole number of seconds. */
  readonly #postponementMs: number;
  /** Indexed by the database number in the log. */
  readonly #scratchDbs: number[];

  constructor({ system, settings }: CommandDeps) {
    this.marker = system.random.bytes(16).toString('hex');
    this.#postponementMs = Math.ceil(system.clock.wallMs() / 1000) * 1000 + maxReplayMs;
    this.#scratchDbs = Array.from({ length: settings.number('databases') }, (_, db) => db);
  }

  scratchDb(db: number): number {
    const mapped = this.#scratchDbs[db];
    if (mapped !== undefined) return mapped;
    throw new RedisError(`ERR the file uses database ${db}: increase the databases setting`);
  }

  placeholder(type: string): Buffer {
    return Buffer.from(this.marker + type);
  }

  placeholderDump(type: string): Buffer {
    return encodeDump({ type: 'string', bytes: this.placeholder(type) });
  }

  /** Converts a key of the scratch node into the key that the log describes. */
  decode({ db, key, expireAtMs, dump }: DumpedKey): DumpedKey | UnsupportedKey {
    const isPostponed = expireAtMs !== 0 && expireAtMs !== maxU48;
    const decoded = {
      db: this.#scratchDbs[db] === db ? db : this.#scratchDbs.indexOf(db),
      key,
      expireAtMs: isPostponed ? Math.max(1, expireAtMs - this.#postponementMs) : expireAtMs,
    };
    if (!dump.includes(this.marker)) return { ...decoded, dump };
    const value = decodeDump(dump);
    if (value.type !== 'string') return { ...decoded, dump };
    return { ...decoded, unsupportedType: value.bytes.toString('latin1', this.marker.length, 200) };
  }

  /** Adapts the commands themselves, so that scripts in the log get the same treatment. */
  install(table: ReplayTable): void {
    for (const [name, unitMs] of Object.entries(expiryUnits)) {
      table.rewrite(name, (args) => this.#postpone(args, 2, unitMs));
    }
    table.rewrite('set', (args) => this.#postponeOption(args, 3));
    table.rewrite('getex', (args) => this.#postponeOption(args, 2));
    for (const name of ['restore', 'restore-asking']) {
      table.rewrite(name, (args) =>
        toKeyword(args[2]) === '0' ? args : this.#postpone(args, 2, 1),
      );
    }
    for (const [name, unitMs] of Object.entries({ ttl: 1000, pttl: 1 })) {
      table.wrap(
        name,
        (original) => (call, args) =>
          andThen(original(call, args), (ttl) =>
            typeof ttl === 'number' && ttl > 0
              ? Math.max(0, ttl - this.#postponementMs / unitMs)
              : ttl,
          ),
      );
    }
    table.rewrite('select', (args) => this.#mapDb(args, 1));
    table.rewrite('move', (args) => this.#mapDb(args, 2));
    table.rewrite('copy', (args) => {
      const at = args.findLastIndex((word) => toKeyword(word) === 'db');
      return at > 2 && at + 1 < args.length ? this.#mapDb(args, at + 1) : args;
    });
    table.add('swapdb', 3, ({ txn }, args) => {
      const [a = 0, b = 0] = args.slice(1).map((db) => parseClampedInteger(db));
      if (txn !== undefined) throw new RedisError('ERR SWAPDB cannot be replayed in a script');
      [this.#scratchDbs[a], this.#scratchDbs[b]] = [this.scratchDb(b), this.scratchDb(a)];
      return ok;
    });
  }

  /** The payload of a logged RESTORE, or a placeholder if its type is unsupported. */
  restorable(payload: Buffer): Buffer {
    try {
      if (isValidDump(payload)) decodeDump(payload);
    } catch (error) {
      if (error instanceof UnsupportedValue) return this.placeholderDump(error.type);
      if (!(error instanceof CodecError)) throw error;
    }
    return payload;
  }

  #mapDb(args: Args, at: number): Args {
    return args.toSpliced(
      at,
      1,
      ...buildRequest(this.scratchDb(parseClampedInteger(argument(args, at)))),
    );
  }

  #postpone(args: Args, at: number, unitMs: number): Args {
    const time = Math.min(Math.max(parseClampedInteger(argument(args, at)), 0), maxU48);
    return args.toSpliced(at, 1, ...buildRequest(time + this.#postponementMs / unitMs));
  }

  #postponeOption(args: Args, from: number): Args {
    for (let at = from; at + 1 < args.length; at += 1) {
      const unitMs = optionUnits.get(toKeyword(args[at]));
      if (unitMs !== undefined)
        return this.#postponeOption(this.#postpone(args, at + 1, unitMs), at + 2);
    }
    return args;
  }
}
